//! Watches the new version of a service during a rollout.
//!
//! In: a service with its replicas. Out: the time at which a new replica has settled, or its crash.
//! A running process is all that is known of a service without a health check, so its version must
//! prove itself for some time, but only once.

use jaco_model::{
    error::ErrorCode,
    model::{Health, Mode, Replica, ReplicaState, RolloutPhase, Span, Timestamp},
};

use super::{input::ServiceInput, restart::ReplicaProgress};

/// Time for which the first new replica is watched, unless `update_config.monitor` sets another
/// one.
const DEFAULT_WATCH_TIME: Span = Span::secs(10);

/// The watch over the new replicas of one service.
#[derive(Debug, Clone, Copy)]
pub(super) struct VersionWatch {
    /// The time at which the replica that has run the longest proves the version; absent while none
    /// runs.
    ends_at: Option<Timestamp>,
    /// True if the previous version still runs, so that the service is meant to keep running.
    replaces_running: bool,
}

impl VersionWatch {
    /// Returns the watch over a service that gets a new version. An automatic rollback restores a
    /// version that ran.
    pub(super) fn find(service: &ServiceInput<'_>) -> Option<Self> {
        let is_watched = service.rolled
            && service.deployment.rollout.as_ref()?.phase == RolloutPhase::Rolling
            && service.planned.schedule.mode == Mode::Service;
        if !is_watched {
            return None;
        }

        let time = match service.monitor() {
            Span(0) => DEFAULT_WATCH_TIME,
            monitor => monitor,
        };
        let running = service.current.iter().filter(|replica| replica.is_running());
        let first = running.filter_map(|replica| replica.running_since).min();
        let replaces_running =
            service.outgoing.iter().any(|old| old.outdated && old.replica.is_running());
        Some(Self { ends_at: first.map(|since| since.after(time.to_std())), replaces_running })
    }

    /// Corrects the progress of a replica. A container that exits before it has ever counted as
    /// running may just have missed a dependency, and keeps its further attempts.
    pub(super) fn judge(
        self,
        replica: &Replica,
        found: ReplicaProgress,
        now: Timestamp,
    ) -> ReplicaProgress {
        let seen = &replica.observed;
        let is_proven = self.ends_at.is_some_and(|end| end <= now);
        let crash = seen.reason.as_ref().filter(|why| {
            why.code == Some(ErrorCode::ContainerExited) && replica.running_since.is_some()
        });

        match (&found, seen.state, crash) {
            (ReplicaProgress::Lost | ReplicaProgress::Failed(_), ..) => found,
            _ if replica.is_completed() && self.replaces_running && self.ends_at.is_none() => {
                let why = "it exited with code 0, while the previous version keeps running";
                ReplicaProgress::Failed(format!("{}: {why}", replica.id))
            }
            _ if seen.health != Health::None => found,
            (_, ReplicaState::Running, _) if is_proven => ReplicaProgress::Settled,
            (_, ReplicaState::Running, _) => ReplicaProgress::UnderWay(self.ends_at),
            (_, ReplicaState::Degraded, Some(why)) if !is_proven => {
                ReplicaProgress::Failed(format!("{}: {why}", replica.id))
            }
            _ => found,
        }
    }
}
