//! Decides the steps of a safety point that is being taken or restored.

use std::time::Duration;

use jaco_model::model::{CopyId, Deployment};

use super::{
    input::{ServiceInput, active_rollout, may_roll},
    pass::Pass,
    rollout::{ReplacementCounters, preparation_failed},
};
use crate::{
    command::{Action, RolloutEnd, SafetyStep},
    state::{PendingSafetyPoint, SafetyStage, State, is_cut_off},
};

/// The time between two plans. Changes of transfers and of other nodes cause none.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

type Services<'a> = [(ServiceInput<'a>, ReplacementCounters<'a>)];

/// The effect of a safety point on the plan for its deployment.
pub(super) enum SafetyGate {
    /// The plan consists of these actions alone.
    Only(Vec<Action>),
    /// The services that the new revision changes stay as they are.
    Closed,
    /// The rollout takes its first step, and the last changes are copied afterwards.
    Opening,
    /// The rollout takes its steps.
    Open,
}

impl From<SafetyStep> for SafetyGate {
    fn from(step: SafetyStep) -> Self {
        Self::Only(vec![Action::SafetyPoint(step)])
    }
}

/// Decides about the pending safety point of a running deployment.
pub(super) fn plan_safety_point<'a>(
    pass: &mut Pass<'a>,
    deployment: &Deployment,
    services: &Services<'a>,
) -> SafetyGate {
    let state = pass.state;
    let Some(pending) = &state.updates(&deployment.name).pending else { return SafetyGate::Open };

    // The rollout could not be rolled back, and waits for the next apply.
    let is_own =
        deployment.rollout.as_ref().is_some_and(|rollout| rollout.to > pending.point.revision);
    if is_own && !may_roll(deployment) {
        return SafetyGate::Closed;
    }
    if let Some(reason) = find_failure(state, deployment, pending, services) {
        return SafetyStep::Abandon(format!("the new version was not started: {reason}")).into();
    }

    pass.wake(pass.now.after(POLL_INTERVAL));
    if pending.stage == SafetyStage::Capturing {
        return SafetyGate::Open;
    }
    if let Some(gate) = fetch_images(pass, services) {
        return gate;
    }

    let name = &deployment.name;

    match pending.stage {
        _ if state.find_job_before_safety_point(name).is_some() => SafetyGate::Closed,
        SafetyStage::Preparing if state.find_disruptive_transfer(name).is_none() => {
            SafetyStep::Copy.into()
        }
        SafetyStage::Copying if pending.primed.len() == pending.point.parts.len() => {
            SafetyGate::Opening
        }
        _ => SafetyGate::Closed,
    }
}

fn find_failure(
    state: &State,
    deployment: &Deployment,
    pending: &PendingSafetyPoint,
    services: &Services<'_>,
) -> Option<String> {
    let name = &deployment.name;
    let is_gone = |copy: &CopyId| {
        state.copy(copy).is_none() && state.transfers().all(|transfer| transfer.copy != *copy)
    };
    let removed = pending.point.parts.iter().find(|part| is_gone(&part.copy));
    let failure = pending
        .failure
        .clone()
        .or_else(|| state.find_safety_obstacle(name))
        .or_else(|| removed.map(|part| format!("its copy on {} was removed", part.node)));
    if let Some(reason) = failure {
        return Some(format!("no safety point could be taken: {reason}"));
    }

    for (service, counters) in services.iter().filter(|(service, _)| is_waiting(state, service)) {
        let mut replicas = state.replicas_of_service(name, service.name);
        if let Some(reason) =
            replicas.find_map(|replica| preparation_failed(replica, service.planned))
        {
            return Some(reason);
        }
        if let Some(reason) = counters.failures.first() {
            return Some(reason.clone());
        }

        // Only the previous version can replace a lost replica now.
        for replica in state.replicas_of_service(name, service.name) {
            if let Some(node) = state.node(replica.node)
                && is_cut_off(state, node.id)
                && node.condition_since > pending.point.taken_at
            {
                return Some(format!("{} went down", node.name));
            }
        }
    }
    None
}

/// Returns whether the containers of a service would have to wait for the safety point.
pub(super) fn is_waiting(state: &State, service: &ServiceInput<'_>) -> bool {
    state.needs_safety_point(&service.deployment.name, service.name, service.planned.container)
}

/// Fetches the new images before the data is copied, so that a slow registry does not make the
/// safety point older. Returns `None` when all are there.
fn fetch_images<'a>(pass: &mut Pass<'a>, services: &Services<'a>) -> Option<SafetyGate> {
    let state = pass.state;
    let mut actions = Vec::new();
    let mut is_fetching = false;
    for (service, _) in services.iter().filter(|(service, _)| is_waiting(state, service)) {
        let serving = service
            .outgoing
            .iter()
            .filter(|old| old.outdated && !old.lost && old.replica.is_running());
        for replica in serving.map(|old| old.replica) {
            let preparation = replica.preparation.as_ref();
            match preparation.filter(|prepared| prepared.container == service.planned.container) {
                Some(preparation) => is_fetching |= preparation.result.is_none(),
                None if pass.blocks.refuse(state, service, replica.node).is_none() => {
                    pass.blocks.reserve(state, service, replica.node);
                    actions.push(Action::Prepare { replica: replica.id.clone() });
                }
                None => {}
            }
        }
    }

    if actions.is_empty() {
        is_fetching.then_some(SafetyGate::Closed)
    } else {
        Some(SafetyGate::Only(actions))
    }
}

/// Returns the action that ends a rollback with data, if it is due.
pub(super) fn end_data_rollback(state: &State, deployment: &Deployment) -> Option<Action> {
    let open = state.updates(&deployment.name).rollback.as_ref()?;
    if !open.transfers.is_empty() {
        return None;
    }
    if let Some(reason) = open.failure.clone() {
        active_rollout(deployment)?;
        return Some(Action::EndRollout(RolloutEnd::Failed { reason }));
    }

    let has_stopped = state.find_undone_replica(&deployment.name).is_none();
    has_stopped.then_some(Action::SafetyPoint(SafetyStep::Release))
}
