//! Collects the requests and the clocks that nodes report to the leader, on its monotonic clock.
//!
//! A new leader begins without them. It loses at most a minute of evidence, because the findings
//! are in the state.

use std::sync::Mutex;

use jaco_api::{
    model::{NodeId, Timestamp},
    pb,
    sync::LockExt,
};
use jaco_state::traffic::{RequestTrials, TrafficHistory};
use tokio::time::Instant;

use crate::{command::ProblemChange, state::State, summary::problems::ClockHistory};

/// The recent reports of all nodes.
#[derive(Debug)]
pub struct NodeObservations {
    began: Instant,
    traffic: Mutex<TrafficHistory>,
    clocks: Mutex<ClockHistory>,
}

impl Default for NodeObservations {
    fn default() -> Self {
        Self { began: Instant::now(), traffic: Mutex::default(), clocks: Mutex::default() }
    }
}

impl NodeObservations {
    /// Records the reports in a heartbeat. A node of an earlier release sends none.
    pub fn record(
        &self,
        node: NodeId,
        traffic: Option<pb::TrafficReport>,
        clock: Option<pb::ClockReport>,
    ) {
        let elapsed = self.began.elapsed();
        if let Some(report) = traffic {
            self.traffic.lock_anyway().record(node, report.into(), elapsed.as_secs());
        }
        if let Some(pb::ClockReport { now, jump_ms }) = clock {
            self.clocks.lock_anyway().record(node, Timestamp(now), jump_ms, elapsed);
        }
    }

    /// Returns the changes that bring the failing entrances and the wrong clocks in the state up to
    /// date.
    pub fn judge(&self, state: &State, now: Timestamp) -> Vec<ProblemChange> {
        let elapsed = self.began.elapsed();
        let mut traffic = self.traffic.lock_anyway();
        traffic.prune(elapsed.as_secs());

        let mut changes = traffic.judge_entrances(state, now, elapsed.as_secs());
        changes.extend(self.clocks.lock_anyway().judge(state, elapsed));
        changes
    }

    pub(super) fn list_trials(&self, state: &State, now: Timestamp) -> RequestTrials {
        self.traffic.lock_anyway().list_trials(state, now, self.began.elapsed().as_secs())
    }
}
