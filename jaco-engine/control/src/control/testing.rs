//! Gives tests single tasks of the leader, which run one pass when a test asks for it.

use std::sync::Arc;

use jaco_model::{
    error::ApiError,
    model::{NodeId, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::state::State;
use tokio::time::Instant;

use super::{
    Propose, Sampler,
    driver::Task,
    former_hosts::FormerHosts,
    tasks::{CronTask, Rebalance, Schedule},
};

pub use super::certificates::testing::{TermIssuer, name_directory};

/// A task of the leader without the driver that repeats its passes.
pub struct LeaderTask(Box<dyn Task>);

impl LeaderTask {
    /// Creates the task that starts scheduled runs.
    pub fn cron(propose: Arc<dyn Propose>, clock: Arc<dyn Clock>) -> Self {
        Self(Box::new(CronTask::new(propose, clock)))
    }

    /// Creates the task that moves replicas away from nodes with high load.
    pub fn rebalance(
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
        sampler: Arc<dyn Sampler>,
    ) -> Self {
        Self(Box::new(Rebalance::new(propose, clock, sampler)))
    }

    /// Creates the task that plans deployments. It prefers nodes with less load if there is a sampler.
    pub fn schedule(
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
        sampler: Option<Arc<dyn Sampler>>,
    ) -> Self {
        let task = Schedule::new(propose, clock);
        Self(match sampler {
            Some(sampler) => Box::new(task.with_sampler(sampler)),
            None => Box::new(task),
        })
    }

    /// Creates the task that plans deployments of a restored cluster, and the calls from which it learns which hosts of the
    /// former cluster still run.
    pub fn schedule_restored(
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> (Self, FormerHostCalls) {
        let hosts = FormerHosts::new();
        let task = Schedule::new(propose, clock).with_former_hosts(hosts.clone());
        (Self(Box::new(task)), FormerHostCalls(hosts))
    }

    /// Does everything that is due in this state. Returns the time at which the next pass is due without a change.
    ///
    /// # Errors
    /// The reason for the failure.
    pub async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        self.0.pass(state).await
    }
}

/// The calls of a restored cluster's leader to hosts of the former cluster.
pub struct FormerHostCalls(FormerHosts);

impl FormerHostCalls {
    /// Records the result of a call that began at `called`.
    pub fn record(&self, host: NodeId, called: Instant, answered: bool) {
        self.0.record(host, called, answered);
    }
}
