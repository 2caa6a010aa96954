//! Collects the requests, clocks and digests that nodes report to the leader, on its monotonic clock.
//!
//! A new leader begins without them. It loses at most a minute of evidence, because the findings
//! are in the state.

use std::sync::Mutex;

use jaco_model::{
    model::{Digest, NodeId, Timestamp},
    pb,
    sync::LockExt,
};
use jaco_state::{
    command::ProblemChange,
    state::{State, StateDigest},
    summary::problems::{ClockHistory, DigestHistory},
    traffic::{RequestTrials, TrafficHistory},
};
use tokio::time::Instant;

/// The recent reports of all nodes.
#[derive(Debug)]
pub struct NodeObservations {
    began: Instant,
    traffic: Mutex<TrafficHistory>,
    clocks: Mutex<ClockHistory>,
    digests: Mutex<DigestHistory>,
}

impl Default for NodeObservations {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            traffic: Mutex::default(),
            clocks: Mutex::default(),
            digests: Mutex::default(),
        }
    }
}

impl NodeObservations {
    /// Records the reports in a heartbeat. A node of an earlier release sends none.
    pub fn record(
        &self,
        node: NodeId,
        traffic: Option<pb::TrafficReport>,
        clock: Option<pb::ClockReport>,
        digest: Option<pb::DigestReport>,
    ) {
        let elapsed = self.began.elapsed();
        if let Some(report) = traffic {
            self.traffic.lock_anyway().record(node, report.into(), elapsed.as_secs());
        }
        if let Some(pb::ClockReport { now, jump_ms }) = clock {
            self.clocks.lock_anyway().record(node, Timestamp(now), jump_ms, elapsed);
        }
        // A later version may use a digest of another length.
        if let Some(pb::DigestReport { index, digest, version }) = digest
            && let Ok(digest) = digest.try_into().map(Digest)
        {
            let own = StateDigest { index, digest };
            self.digests.lock_anyway().record(node, version, own, elapsed);
        }
    }

    /// Returns the changes that bring the records of failing entrances, wrong clocks and differing
    /// states up to date.
    pub fn judge(&self, state: &State, now: Timestamp) -> Vec<ProblemChange> {
        let elapsed = self.began.elapsed();
        let mut traffic = self.traffic.lock_anyway();
        traffic.prune(elapsed.as_secs());

        let mut changes = traffic.judge_entrances(state, now, elapsed.as_secs());
        changes.extend(self.clocks.lock_anyway().judge(state, elapsed));
        changes.extend(self.digests.lock_anyway().judge(state, elapsed));
        changes
    }

    /// Forgets all reports. An earlier term's reports would otherwise count as current, although
    /// another leader may have seen the opposite since.
    pub(super) fn clear(&self) {
        *self.traffic.lock_anyway() = TrafficHistory::default();
        *self.clocks.lock_anyway() = ClockHistory::default();
        *self.digests.lock_anyway() = DigestHistory::default();
    }

    pub(super) fn list_trials(&self, state: &State, now: Timestamp) -> RequestTrials {
        self.traffic.lock_anyway().list_trials(state, now, self.began.elapsed().as_secs())
    }
}
