//! Adds to each heartbeat what this node's clients have got, what its clock says, and the digest of
//! its state.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use jaco_control::rpc::Membership;
use jaco_model::{
    build,
    model::{ProblemSubject, ReplicaId, RequestOutcomes, Timestamp},
    pb,
    sync::LockExt,
};
use jaco_raft::{clock::Clock, raft::StateDigester};
use jaco_state::{
    state::State,
    traffic::{TrafficReport, find_judged_version},
};

use super::{NodeMonitoring, checks::CheckResults};
use crate::node::ingress::served::NodeIngress;

/// A wall clock that moves by less than this against the monotonic one has only been adjusted.
const MIN_JUMP_MS: u64 = 5_000;
/// The time for which a jump is reported.
const JUMP_NOTICE: Duration = Duration::from_hours(1);

/// What the clients of a node have got.
#[derive(Debug, Default)]
#[cfg_attr(not(feature = "testing"), allow(unreachable_pub, reason = "only `testing` exports it"))]
pub struct NodeOutcomes {
    /// By route or published port.
    pub entrances: Vec<(ProblemSubject, RequestOutcomes)>,
    /// By replica.
    pub replicas: Vec<(ReplicaId, RequestOutcomes)>,
}

/// Counts the requests of a node's clients: its ingress, or a simulation of it.
#[cfg_attr(not(feature = "testing"), allow(unreachable_pub, reason = "only `testing` exports it"))]
pub trait TrafficSource: Send + Sync {
    /// Returns the outcomes since the previous call.
    fn take_outcomes(&self) -> NodeOutcomes;
}

impl TrafficSource for NodeIngress {
    fn take_outcomes(&self) -> NodeOutcomes {
        let taken = self.ingress.take_outcomes();
        let mut entrances = Vec::new();
        for (route, outcomes) in taken.routes {
            entrances.push((ProblemSubject::from_route(&route.domain, &route.path), outcomes));
        }
        for (name, port) in self.ports.borrow().iter() {
            let outcomes = port.take_outcomes();
            if !outcomes.is_empty() {
                entrances.push((ProblemSubject::Port { name: name.clone() }, outcomes));
            }
        }
        NodeOutcomes { entrances, replicas: taken.replicas }
    }
}

/// Builds the reports of a node.
pub(in crate::node) struct HeartbeatReporter {
    membership: Arc<Membership>,
    monitoring: Arc<NodeMonitoring>,
    source: Arc<dyn TrafficSource>,
    clock: Arc<dyn Clock>,
    /// The state at the previous report.
    previous: Arc<State>,
    jumps: ClockJumps,
    digester: StateDigester,
}

impl HeartbeatReporter {
    pub(in crate::node) fn new(
        membership: Arc<Membership>,
        monitoring: Arc<NodeMonitoring>,
        source: Arc<dyn TrafficSource>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let previous = membership.state.newest();
        let jumps = ClockJumps::default();
        let digester = membership.raft.create_digester();
        Self { membership, monitoring, source, clock, previous, jumps, digester }
    }

    pub(in crate::node) fn add_reports(&mut self, heartbeat: &mut pb::HeartbeatRequest) {
        heartbeat.traffic = Some(self.report_traffic().into());

        let now = self.clock.now();
        let jump_ms = self.jumps.measure(now, self.clock.uptime());
        heartbeat.clock = Some(pb::ClockReport { now: now.0, jump_ms });

        heartbeat.digest = self.digester.poll().map(|computed| pb::DigestReport {
            index: computed.index,
            digest: computed.digest.0.to_vec(),
            version: build::full_version().to_owned(),
        });
    }

    fn report_traffic(&mut self) -> TrafficReport {
        let state = self.membership.state.newest();
        let previous = std::mem::replace(&mut self.previous, Arc::clone(&state));
        let NodeOutcomes { entrances, replicas } = self.source.take_outcomes();

        let mut report = TrafficReport::default();
        for (entrance, outcomes) in entrances {
            *report.entrances.entry(entrance).or_default() += outcomes;
        }

        // A replica that has started or stopped meanwhile has failed requests for that reason.
        let find_version = |state: &State, id: &ReplicaId| {
            let replica = state.replica(id)?;
            Some((find_judged_version(state, replica)?, replica.running_since))
        };
        for (id, outcomes) in replicas {
            let current = find_version(&state, &id);
            if current == find_version(&previous, &id)
                && let Some((version, _)) = current
            {
                *report.versions.entry(version).or_default() += outcomes;
            }
        }

        let CheckResults { failed, passed } = &mut *self.monitoring.checks.lock_anyway();
        report.failed_checks = BTreeMap::clone(failed);
        report.passed_checks = std::mem::take(passed).into_iter().collect();
        report
    }
}

/// Notices when the wall clock is set.
#[derive(Debug, Default)]
struct ClockJumps {
    /// The wall clock minus the uptime at the previous measurement.
    offset_ms: Option<i64>,
    /// The recent jumps, each with the uptime at which it was noticed.
    recent: VecDeque<(Duration, i64)>,
}

impl ClockJumps {
    /// Returns the sum of the recent jumps. It is about zero again once a jump has been corrected.
    fn measure(&mut self, now: Timestamp, uptime: Duration) -> i64 {
        let offset_ms = now.0.cast_signed().saturating_sub(uptime.as_millis() as i64);
        let jump_ms = self.offset_ms.replace(offset_ms).map_or(0, |previous| offset_ms - previous);
        if jump_ms.unsigned_abs() >= MIN_JUMP_MS {
            tracing::warn!(jump_ms, "the clock of this host has jumped");
            self.recent.push_back((uptime, jump_ms));
        }

        // All are forgotten together. Otherwise, a correction would be left over as a jump.
        if self.recent.back().is_some_and(|(at, _)| uptime >= *at + JUMP_NOTICE) {
            self.recent.clear();
        }
        self.recent.iter().map(|(_, jump_ms)| jump_ms).sum()
    }
}
