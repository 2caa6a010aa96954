//! Decides what is wrong with a single replica.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Deployment, Health, Mode, ProblemKind, Replica, ReplicaId, ReplicaState, Timestamp,
};

use crate::{
    state::State,
    summary::{self, deployment::is_rolling_out},
};

/// The number of failures that make a crash loop, if each is within `CRASH_INTERVAL` of the next.
const MIN_CRASHES: u32 = 3;
const CRASH_INTERVAL: Duration = Duration::from_mins(5);
/// The time that a replica may take to start.
pub(super) const START_GRACE: Duration = Duration::from_mins(5);
/// The time for which a replica must run after its last crash to count as recovered.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

/// The way in which a service fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceFault {
    Unplaced,
    NodeLost,
    CannotStart,
    JobFailed,
    LastRunFailed,
    Failed,
    Unhealthy,
    CrashLoop,
    Crashed,
    /// It has no healthy replica, although nothing has failed.
    Down,
}

impl ServiceFault {
    pub(super) fn kind(self) -> ProblemKind {
        match self {
            Self::Unplaced | Self::NodeLost | Self::CannotStart | Self::Down => {
                ProblemKind::ServiceBlocked
            }
            Self::JobFailed | Self::LastRunFailed => ProblemKind::RunFailed,
            Self::Failed | Self::Unhealthy | Self::CrashLoop | Self::Crashed => {
                ProblemKind::CrashLoop
            }
        }
    }

    /// Returns the words that follow the service's name in the title of its problem.
    pub(super) fn verdict(self) -> &'static str {
        match self {
            Self::Unplaced => "cannot be placed",
            Self::NodeLost => "waits for its node",
            Self::CannotStart => "cannot start",
            Self::JobFailed | Self::Failed => "has failed",
            Self::LastRunFailed => "has failed its last run",
            Self::Unhealthy => "is unhealthy",
            Self::CrashLoop => "keeps crashing",
            Self::Crashed => "has crashed",
            Self::Down => "has no healthy replica",
        }
    }
}

/// What is wrong with a service, since when, and why.
pub(super) struct ServiceDiagnosis {
    pub(super) fault: ServiceFault,
    pub(super) since: Timestamp,
    pub(super) cause: String,
    /// The time since which a replica in a crash loop has kept running.
    pub(super) recovered_at: Option<Timestamp>,
}

impl ServiceDiagnosis {
    pub(super) fn new(fault: ServiceFault, since: Timestamp, cause: String) -> Self {
        Self { fault, since, cause, recovered_at: None }
    }
}

/// The latest series of failures of a container.
#[derive(Default)]
struct CrashSeries {
    first: Timestamp,
    last: Timestamp,
    count: u32,
    reason: Option<String>,
}

impl CrashSeries {
    fn is_loop(&self, now: Timestamp) -> bool {
        // A clock that was ahead has dated crashes in the future.
        let distance = now.since(self.last).max(self.last.since(now));
        self.count >= MIN_CRASHES && distance < CRASH_INTERVAL
    }
}

/// Diagnoses replicas from their states and their recent events.
pub(super) struct ReplicaCheck<'a> {
    state: &'a State,
    /// The crashes, by replica and generation.
    crashes: BTreeMap<(&'a ReplicaId, u64), CrashSeries>,
    now: Timestamp,
}

impl<'a> ReplicaCheck<'a> {
    pub(super) fn new(state: &'a State, now: Timestamp) -> Self {
        let mut crashes = BTreeMap::<_, CrashSeries>::new();
        for event in state.events_after(0) {
            if !matches!(event.state, ReplicaState::Degraded | ReplicaState::Failed) {
                continue;
            }

            let series = crashes.entry((&event.replica, event.generation)).or_default();
            if series.count == 0 || event.at.since(series.last) > CRASH_INTERVAL {
                series.first = event.at;
                series.count = 0;
            }
            series.last = event.at;
            series.count += 1;
            series.reason = event.reason.as_ref().map(|reason| reason.message.clone());
        }

        Self { state, crashes, now }
    }

    /// Returns what is wrong with a replica.
    pub(super) fn diagnose(&self, replica: &Replica) -> Option<ServiceDiagnosis> {
        let state = self.state;
        let node = state.node(replica.node)?;
        let crashes = self.crashes.get(&(&replica.id, replica.generation));
        let crash_loop = crashes.filter(|series| series.is_loop(self.now));

        // A replica in a crash loop runs for a moment between its crashes.
        let is_healthy = replica.is_running() && crash_loop.is_none();
        if node.condition.holds_replicas() && is_healthy {
            return None;
        }

        let status = summary::replica(state, replica);
        let has_error = status.reason.as_ref().is_some_and(|reason| reason.code.is_some());
        let is_stuck = has_error
            || state.find_awaited_volume(replica).is_some()
            || state.find_volume_ahead(&replica.id.deployment).is_some()
            || replica.observed.pull_failures > 0
            || self.now.since(status.since) > START_GRACE;

        let fault = match status.state {
            ReplicaState::Lost => ServiceFault::NodeLost,
            ReplicaState::Failed
                if state.service_of_replica(replica)?.schedule.mode == Mode::Job =>
            {
                ServiceFault::JobFailed
            }
            ReplicaState::Degraded if replica.observed.health == Health::Unhealthy => {
                ServiceFault::Unhealthy
            }
            _ if crash_loop.is_some() => ServiceFault::CrashLoop,
            ReplicaState::Failed => ServiceFault::Failed,
            ReplicaState::Degraded => ServiceFault::Crashed,
            _ if is_stuck => ServiceFault::CannotStart,
            _ => return None,
        };

        let since = match fault {
            ServiceFault::NodeLost => node.condition_since,
            ServiceFault::CannotStart => status.since,
            _ => crashes.map_or(status.since, |series| series.first),
        };

        // Between two crashes, the replica's own status has no reason.
        let last_crash = match fault {
            ServiceFault::CrashLoop => crash_loop.and_then(|series| series.reason.clone()),
            _ => None,
        };
        let cause = last_crash.or(status.reason.map(|reason| reason.message)).unwrap_or_default();

        let running_since = replica.running_since.filter(|_| replica.is_running());
        let has_recovered = |since: &Timestamp| {
            fault == ServiceFault::CrashLoop && self.now.since(*since) >= RECOVERY_TIME
        };
        Some(ServiceDiagnosis {
            fault,
            since,
            cause,
            recovered_at: running_since.filter(has_recovered),
        })
    }

    /// Returns whether a running rollout has created the replica, or a transfer holds it. They
    /// report their own failures.
    pub(super) fn is_planned(&self, replica: &Replica, deployment: &Deployment) -> bool {
        let rollout = deployment.rollout.as_ref().filter(|_| is_rolling_out(deployment));
        let is_on_trial = rollout.is_some_and(|rollout| replica.created_at >= rollout.started_at);
        let is_available =
            self.state.node(replica.node).is_some_and(|node| node.condition.holds_replicas());
        is_available && (is_on_trial || self.state.holding_transfer(replica).is_some())
    }
}
