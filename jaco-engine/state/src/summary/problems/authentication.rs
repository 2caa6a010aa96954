//! Finds the routes that are down because their authentication service is, which may belong to
//! another deployment.

use jaco_model::model::{
    DeploymentName, DeploymentPhase, OperatorAction, ProblemKind, ProblemSubject, Remedy,
    ServiceName, Timestamp,
};

use super::Symptom;
use crate::state::{ServedEntrance, State};

/// Reports a route whose authentication service cannot respond. `known` has the symptoms of all
/// services.
pub(super) fn check_authentication(
    state: &State,
    subject: &ProblemSubject,
    entrance: &ServedEntrance<'_>,
    known: &[Symptom],
    since: Timestamp,
) -> Option<Symptom> {
    let ProblemSubject::Route { address } = subject else { return None };
    let auth = entrance.auth?;
    // The maintenance page is served without asking.
    if state.is_closed_to_clients(entrance.deployment) {
        return None;
    }

    let owner = auth.deployment.as_ref().unwrap_or(entrance.deployment);
    let title = format!("{address} cannot authenticate its clients");
    let describe = |since| {
        let symptom = Symptom::new(ProblemKind::RouteDown, subject.clone(), title, since);
        symptom.affecting([entrance.deployment]).critical_if(true)
    };
    if let Some((cause, remedy)) = explain_absence(state, owner, &auth.service) {
        return Some(describe(since).with_advice(cause, remedy));
    }

    let service =
        ProblemSubject::Service { deployment: owner.clone(), service: auth.service.clone() };
    let outage = known.iter().find(|other| other.subject == service && other.is_outage())?;

    // Its team may not see the other deployment, so the cause only names the service.
    let cause = format!("its authentication service {owner}/{} is down", auth.service);
    let mut symptom = describe(outage.problem.since)
        .with_advice(cause, OperatorAction::Explain { name: format!("{owner}/{}", auth.service) })
        .with_origin(Some(outage.root()))
        .with_grace(outage.grace);
    symptom.is_quiet = outage.is_quiet;
    Some(symptom)
}

/// Says why a service is not meant to run, and what helps.
fn explain_absence(
    state: &State,
    owner: &DeploymentName,
    service: &ServiceName,
) -> Option<(String, Remedy)> {
    let subject = format!("its authentication service {owner}/{service}");
    let phase = state.deployment(owner).map(|row| row.phase);
    let planned = state.active_service(owner, service);
    let deployment = owner.clone();

    match (phase, planned) {
        (Some(DeploymentPhase::Running), Some(planned)) => {
            if planned.schedule.replicas > 0 || planned.schedule.is_global() {
                return None;
            }
            let scale = OperatorAction::Scale { deployment, service: service.clone(), replicas: 1 };
            Some((format!("{subject} is scaled to zero"), Remedy::new(scale, "starts it")))
        }
        (Some(DeploymentPhase::Stopped), Some(_)) => {
            let explain = OperatorAction::Explain { name: owner.to_string() };
            Some((format!("{subject} is stopped; `jaco start {owner}` starts it"), explain.into()))
        }
        _ => {
            let apply = super::repos::choose_apply(state, &deployment, false);
            Some((format!("{subject} does not exist"), Remedy::new(apply, "creates it")))
        }
    }
}
