//! Finds the scheduled services whose last run has failed, or that do not run at all.

use std::time::Duration;

use jaco_model::model::{
    CronStatus, OperatorAction, ProblemKind, ProblemSubject, Remedy, RunState, ServiceName,
    ServiceStatus, Timestamp, units,
};

use super::{
    Symptom,
    replicas::{ServiceDiagnosis, ServiceFault},
    services::DeploymentCheck,
};
use crate::{command::MAX_SCHEDULE_LEAD, summary::cron::last_failure};

/// The time for which a due run may be undecided.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(2);
/// The time for which a run may keep later ones from starting, if it is longer than the next limit.
const MAX_BLOCKED_TIME: Duration = Duration::from_hours(1);
/// The number of runs in a row that may be skipped for an earlier one.
const MAX_SKIPPED_RUNS: usize = 2;
/// The time that a leader gets to decide the runs that became due while there was none.
const OVERDUE_GRACE: Duration = Duration::from_secs(45);

impl DeploymentCheck<'_> {
    /// Returns whether an operator has run a service successfully after a time.
    fn has_run_manually(&self, service: &ServiceName, after: Timestamp) -> bool {
        let runs = self.state.monitoring().manual_runs.get(&self.row.name);
        runs.and_then(|runs| runs.get(service)).is_some_and(|at| *at > after)
    }

    pub(super) fn check_last_run(&self, service: &ServiceStatus) -> Option<Symptom> {
        let run = last_failure(service.cron.as_ref()?)?;
        let ended_at = run.ended_at.unwrap_or(run.tick);
        if self.has_run_manually(&service.name, ended_at) {
            return None;
        }

        let replica =
            run.replica.as_ref().and_then(|id| self.state.replica(id)).map(|replica| &**replica);
        let reason = replica.and_then(|replica| replica.observed.reason.as_ref());
        let cause = reason.map(|reason| reason.message.clone()).or_else(|| run.reason.clone());
        let diagnosis =
            ServiceDiagnosis::new(ServiceFault::LastRunFailed, ended_at, cause.unwrap_or_default());
        Some(self.describe(service, diagnosis, replica))
    }

    pub(super) fn check_schedule(&self, service: &ServiceStatus) -> Option<Symptom> {
        let cron = service.cron.as_ref()?;
        let deployment = &self.row.name;
        let name = &service.name;
        if self.state.active_service(deployment, name)?.schedule.replicas == 0 {
            return None;
        }

        let describe = |since| {
            let subject =
                ProblemSubject::Schedule { deployment: deployment.clone(), service: name.clone() };
            let title = format!("The schedule of {deployment}/{name} does not run");
            Symptom::new(ProblemKind::ScheduleStalled, subject, title, since)
                .affecting([deployment])
        };
        let explain = OperatorAction::Explain { name: format!("{deployment}/{name}") };

        let lead = self.row.ticks.get(name)?.last.since(self.now);
        if lead > MAX_SCHEDULE_LEAD {
            let cause = format!(
                "its last run is dated {} from now, so a clock was ahead or is behind",
                units::span(lead)
            );
            let restart = OperatorAction::Restart {
                deployment: deployment.clone(),
                service: Some(name.clone()),
            };
            let remedy =
                Remedy::new(restart, "resumes it from the current time; first check the clocks");
            return Some(describe(self.now).with_advice(cause, remedy));
        }

        let Some(next) = cron.next else {
            let cause = "its expression or its time zone gives no further run";
            let symptom = describe(self.now).with_advice(cause, explain);
            return Some(symptom.with_remedies(self.suggest_apply("applies a corrected schedule")));
        };
        if self.now.since(next) > CLOCK_TOLERANCE {
            let cause = "the leader has not started a run that is due";
            return Some(
                describe(next)
                    .with_advice(cause, OperatorAction::ShowCluster)
                    .with_grace(OVERDUE_GRACE),
            );
        }

        if let Some(since) = find_blocked_since(cron, self.now) {
            let cause = "its runs are skipped, because an earlier run has not ended";
            return Some(describe(since).with_advice(cause, explain));
        }

        let missed = cron.runs.first().filter(|run| run.state == RunState::Missed)?;
        if self.has_run_manually(name, missed.tick) {
            return None;
        }
        let run = OperatorAction::Run { deployment: deployment.clone(), service: name.clone() };
        let cause = format!("its last run {}", missed.reason.as_deref()?);
        Some(describe(missed.tick).with_advice(cause, Remedy::new(run, "makes up for it")))
    }
}

/// Returns the time of a run that has kept too many later ones from starting.
fn find_blocked_since(cron: &CronStatus, now: Timestamp) -> Option<Timestamp> {
    let skipped = cron.runs.iter().take_while(|run| run.state == RunState::Skipped).count();
    let is_open = |state| matches!(state, RunState::Pending | RunState::Running | RunState::Lost);
    let blocking = cron.runs.iter().find(|run| is_open(run.state))?;
    (skipped > MAX_SKIPPED_RUNS && now.since(blocking.tick) > MAX_BLOCKED_TIME)
        .then_some(blocking.tick)
}
