//! Finds the problems that clients meet at the routes and published ports of a deployment.

use std::time::Duration;

use jaco_model::model::{OperatorAction, ProblemKind, ProblemSubject, Remedy, ServiceName};

use super::{
    Symptom,
    services::{DeploymentCheck, ServiceSymptoms},
};
use crate::{
    state::{EntranceFailure, FailingEntrance, ServedEntrance},
    summary::listeners::why_closed,
};

/// The time after which maintenance mode has probably been forgotten.
const MAINTENANCE_GRACE: Duration = Duration::from_hours(1);

impl DeploymentCheck<'_> {
    /// Reports an entrance that fails its clients, or a route whose service is down.
    pub(super) fn check_entrance(
        &self,
        subject: &ProblemSubject,
        entrance: &ServedEntrance<'_>,
        services: &ServiceSymptoms<'_>,
    ) -> Option<Symptom> {
        let own = services.get(entrance.service).filter(|symptom| symptom.is_failing());
        let outage = own.filter(|symptom| symptom.is_outage());
        let failing = self.state.monitoring().failing_entrances.get(&subject.to_string());

        let symptom = match (subject, outage, failing) {
            // A maintenance page needs no replica.
            (ProblemSubject::Route { address }, Some(cause), _)
                if self.state.maintenance(entrance.deployment).is_none() =>
            {
                let title = format!("{address} has no healthy replica");
                let mut symptom = Symptom::new(
                    ProblemKind::RouteDown,
                    subject.clone(),
                    title,
                    cause.problem.since,
                )
                .with_remedies(cause.problem.remedies.clone())
                .with_origin(Some(cause.root()));
                symptom.problem.cause.clone_from(&cause.problem.title);
                symptom.is_quiet = cause.is_quiet;

                // Clients that have noticed the outage end its grace.
                symptom.with_grace(if failing.is_some() { Duration::ZERO } else { cause.grace })
            }
            (_, _, Some(failing)) => {
                let errors = self.describe_failures(subject, entrance.service, failing);
                let cause =
                    own.or_else(|| self.find_outage_behind(entrance.service, &errors, services));
                errors.with_origin(cause.map(Symptom::root))
            }
            _ => return None,
        };
        Some(symptom.affecting([entrance.deployment]).critical_if(true))
    }

    fn describe_failures(
        &self,
        subject: &ProblemSubject,
        service: &ServiceName,
        failing: &FailingEntrance,
    ) -> Symptom {
        let deployment = &self.row.name;
        let percent = |failed: u64, all: u64| failed * 100 / all.max(1);
        let id = format!("{deployment}/{service}");

        let (title, cause) = match (subject, &failing.failure) {
            (ProblemSubject::Route { address }, &EntranceFailure::Errors { failed, all }) => (
                format!("{address} answers {}% of requests with errors", percent(failed, all)),
                format!("{failed} of the first {all} requests got a 5xx status or no response"),
            ),
            (ProblemSubject::Route { address }, &EntranceFailure::Timeouts { failed, all }) => (
                format!("{address} does not respond to {}% of requests", percent(failed, all)),
                format!(
                    "{failed} of the first {all} requests got no response in time, or an error"
                ),
            ),
            (ProblemSubject::Route { address }, EntranceFailure::Check { node, reason }) => (
                format!("{address} fails its check"),
                format!("{node} has sent it three times, and {reason}"),
            ),
            (_, failure) => {
                let port = if let ProblemSubject::Port { name } = subject { name } else { "" };
                let count = match failure {
                    EntranceFailure::Errors { failed, all } => format!("{failed} of {all}"),
                    _ => "most".to_owned(),
                };
                (
                    format!("Port {port} of {deployment} refuses connections"),
                    format!("no replica of {id} has accepted {count} connections"),
                )
            }
        };

        let is_check = matches!(failing.failure, EntranceFailure::Check { .. });
        let cause = if is_check { cause } else { cause + "; it ends when clients succeed again" };

        let own = Some(service.clone());
        let logs =
            OperatorAction::ShowLogs { deployment: deployment.clone(), service: own.clone() };
        let restart = OperatorAction::Restart { deployment: deployment.clone(), service: own };
        Symptom::new(ProblemKind::RequestsFailing, subject.clone(), title, failing.since)
            .with_advice(cause, logs)
            // The service behind a route is often only a proxy for the one that has changed.
            .with_remedies(self.blame_update(None, failing.since))
            .with_remedies([Remedy::new(restart, "helps if the application hangs")])
    }

    pub(super) fn check_ports(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let cause = why_closed(self.state, self.row)?;

        let subject = ProblemSubject::Ports(name.clone());
        let title = format!("A port of {name} is closed");
        let symptom = Symptom::new(ProblemKind::RouteDown, subject, title, self.now)
            .with_advice(cause, OperatorAction::Diagnose { node: None })
            .affecting([name])
            .critical_if(true);
        Some(symptom)
    }

    pub(super) fn check_label_routes(&self) -> Option<Symptom> {
        let name = &self.row.name;
        if !self.state.has_outdated_routes(self.state.active_revision(name)?) {
            return None;
        }

        let subject = ProblemSubject::LabelRoutes(name.clone());
        let title = format!("The routes of {name} do not follow the current traefik_config");
        let mut symptom = Symptom::new(ProblemKind::RoutesOutdated, subject, title, self.now);
        "its Traefik labels were translated with another value of that setting, whose users, \
         address lists and other guards still apply"
            .clone_into(&mut symptom.problem.cause);
        Some(symptom.with_remedies(self.suggest_apply("translates them again")).affecting([name]))
    }

    pub(super) fn check_maintenance(&self) -> Option<Symptom> {
        let name = &self.row.name;
        self.state.maintenance(name)?;

        // An earlier release has not recorded the beginning, so it is timed from now on.
        let (since, grace) = match self.state.maintenance_since(name) {
            Some(since) if self.now.since(since) < MAINTENANCE_GRACE && since <= self.now => {
                return None;
            }
            Some(since) if since <= self.now => (since, Duration::ZERO),
            _ => (self.now, MAINTENANCE_GRACE),
        };

        let subject = ProblemSubject::Maintenance(name.clone());
        let title = format!("{name} is still in maintenance mode");
        let cause = "its clients have got the maintenance page for more than an hour";
        let symptom = Symptom::new(ProblemKind::Maintenance, subject, title, since)
            .with_advice(cause, OperatorAction::EndMaintenance { deployment: name.clone() })
            .with_grace(grace)
            .affecting([name]);
        Some(symptom)
    }
}
