//! Proposes the scheduled runs that are due.
//!
//! It makes no decisions: the state determines which runs are due. When two leaders propose the same run, the state
//! machine decides about it once. Between runs nothing is written.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, StartScheduledRun},
    scheduler::cron::due,
    state::State,
};

use super::super::{driver::Task, propose::Propose};

/// Maximum number of proposals at a time.
const MAX_PROPOSALS: usize = 64;
/// Maximum time between two checks while there are schedules, so that a change of the clock is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Checks the schedules.
pub(in crate::control) struct CronTask {
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    /// The version of each deployment with schedules, and the time of its next run.
    known: BTreeMap<DeploymentName, NextRun>,
    /// Time of the last check.
    checked_at: Timestamp,
}

/// The next run of a deployment, computed from this version of it.
struct NextRun {
    version: u64,
    next: Option<Timestamp>,
}

impl CronTask {
    pub(in crate::control) fn new(propose: Arc<dyn Propose>, clock: Arc<dyn Clock>) -> Self {
        Self { propose, clock, known: BTreeMap::new(), checked_at: Timestamp(0) }
    }

    /// Returns the runs that are due. Computes only deployments again that have changed or are due.
    fn due(&mut self, state: &State, now: Timestamp) -> Vec<StartScheduledRun> {
        if now < self.checked_at {
            // The clock was set back.
            self.known.clear();
        }
        self.checked_at = now;
        self.known.retain(|name, _| state.deployment(name).is_some());
        let mut runs = Vec::new();
        for deployment in state.deployments() {
            let known = self.known.get(&deployment.name);
            let waits = |known: &NextRun| {
                known.version == deployment.version && known.next.is_none_or(|next| next > now)
            };
            if known.is_some_and(waits) {
                continue;
            }
            let found = due(state, deployment, now);
            let version = deployment.version;
            self.known.insert(deployment.name.clone(), NextRun { version, next: found.next });
            if !found.ticks.is_empty() {
                // Their execution changes the version. If it does not, they are due again.
                self.known.remove(&deployment.name);
                runs.extend(found.ticks);
            }
        }
        runs
    }

    /// Proposes every run.
    ///
    /// # Errors
    /// The first failure that the next check does not correct.
    async fn carry_out(&self, runs: Vec<StartScheduledRun>) -> Result<(), ApiError> {
        let propose = &self.propose;
        let results: Vec<_> = stream::iter(runs)
            .map(|run| async move {
                let what = format!("{}/{} at {}", run.deployment, run.service, run.tick);
                (what, propose.propose(None, Command::Tick(run)).await)
            })
            .buffer_unordered(MAX_PROPOSALS)
            .collect()
            .await;
        let mut first = Ok(());
        for (run, result) in results {
            match result {
                Ok(_) => {}
                Err(error)
                    if matches!(
                        error.code,
                        ErrorCode::Conflict | ErrorCode::DeploymentNotFound
                    ) =>
                {
                    tracing::debug!(tick = run, %error, "a run was computed from an older state");
                }
                Err(error) => first = first.and(Err(error)),
            }
        }
        first
    }
}

#[async_trait]
impl Task for CronTask {
    fn name(&self) -> &'static str {
        "cron"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let now = self.clock.now();
        let runs = self.due(&state, now);
        let busy = !runs.is_empty();
        self.carry_out(runs).await?;
        let next = self.known.values().filter_map(|known| known.next).min();
        let latest = now.after(POLL_INTERVAL);
        Ok(match next {
            _ if busy => Some(now.after(Duration::from_secs(1))),
            Some(next) => Some(next.min(latest)),
            None => None,
        })
    }
}
