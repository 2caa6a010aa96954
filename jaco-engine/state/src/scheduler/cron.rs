//! Finds scheduled services that are due.
//!
//! In: the state, a deployment and the leader's time. Out: the runs to decide now, and the time of the next one. If
//! a service has missed several runs, only the latest is due: it does the work that is needed now. The command that
//! decides the run also decides if it may still start.

use jaco_model::model::{Deployment, DeploymentPhase, Timestamp, Timetable};

use crate::{command::StartScheduledRun, state::State};

/// The due runs of one deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    /// Runs to decide now, at most one per service.
    pub ticks: Vec<StartScheduledRun>,
    /// The time of the next run, if nothing happens before.
    pub next: Option<Timestamp>,
}

/// Returns the runs of a deployment that are due at the leader's time `now`.
#[must_use]
pub fn due(state: &State, deployment: &Deployment, now: Timestamp) -> Due {
    let mut due = Due::default();
    let revision = state.stored_revision(&deployment.name, deployment.revision);
    let Some(revision) = revision else {
        return due;
    };
    if deployment.phase != DeploymentPhase::Running {
        return due;
    }
    for (name, planned) in revision.services.iter().filter(|(_, s)| s.schedule.replicas > 0) {
        let (Some(cron), Some(history)) = (&planned.schedule.cron, deployment.ticks.get(name))
        else {
            continue;
        };
        let Some(table) = Timetable::of(cron) else { continue };
        match table.latest(now).filter(|time| *time > history.last) {
            Some(scheduled_at) => due.ticks.push(StartScheduledRun {
                deployment: deployment.name.clone(),
                service: name.clone(),
                revision: deployment.revision,
                tick: scheduled_at,
            }),
            None => {
                let next = table.next_after(now.max(history.last));
                due.next = due.next.into_iter().chain(next).min();
            }
        }
    }
    due
}
