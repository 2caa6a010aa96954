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
const START_GRACE: Duration = Duration::from_mins(5);

/// The way in which a service fails.
#[derive(Clone, Copy)]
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
}

impl ServiceFault {
    pub(super) fn kind(self) -> ProblemKind {
        match self {
            Self::Unplaced | Self::NodeLost | Self::CannotStart => ProblemKind::ServiceBlocked,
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
        }
    }
}

/// What is wrong with a service, since when, and why.
pub(super) struct ServiceDiagnosis {
    pub(super) fault: ServiceFault,
    pub(super) since: Timestamp,
    pub(super) cause: String,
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
        self.count >= MIN_CRASHES && now.since(self.last) < CRASH_INTERVAL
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

    /// Returns what is wrong with a replica of a deployment that was last applied at `applied_at`.
    pub(super) fn diagnose(
        &self,
        replica: &Replica,
        deployment: &Deployment,
        applied_at: Timestamp,
    ) -> Option<ServiceDiagnosis> {
        let state = self.state;
        let node = state.node(replica.node)?;
        let crashes = self.crashes.get(&(&replica.id, replica.generation));
        let crash_loop = crashes.filter(|series| series.is_loop(self.now));

        // A replica in a crash loop runs for a moment between its crashes.
        let is_healthy = replica.is_running() && crash_loop.is_none();
        if node.condition.holds_replicas() && (is_healthy || self.is_planned(replica, deployment)) {
            return None;
        }

        let status = summary::replica(state, replica);
        let has_error = status.reason.as_ref().is_some_and(|reason| reason.code.is_some());
        let is_stuck = has_error
            || state.find_awaited_volume(replica).is_some()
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
            ServiceFault::CannotStart => replica.created_at.max(applied_at),
            _ => crashes.map_or(status.since, |series| series.first),
        };

        // Between two crashes, the replica's own status has no reason.
        let last_crash = match fault {
            ServiceFault::CrashLoop => crash_loop.and_then(|series| series.reason.clone()),
            _ => None,
        };
        let cause = last_crash.or(status.reason.map(|reason| reason.message)).unwrap_or_default();

        Some(ServiceDiagnosis { fault, since, cause })
    }

    /// Returns whether a rollout or a transfer holds the replica. They report their own failures.
    fn is_planned(&self, replica: &Replica, deployment: &Deployment) -> bool {
        let is_rolled_out = is_rolling_out(deployment) && replica.revision == deployment.revision;
        is_rolled_out || self.state.holding_transfer(replica).is_some()
    }
}
