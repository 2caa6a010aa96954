//! Determines the progress of replicas with the current content, as far as planning needs it.
//!
//! A node restarts its replicas after an exit, even while they are reported as failed. A replica that its node has
//! given up stays failed until the next apply or restart. This module must not replace replicas.

use std::time::Duration;

use jaco_model::model::{Health, Replica, ReplicaState, ServiceDefinition, Span, Timestamp};

use super::pass::Pass;
use crate::assignment::depend;

/// The progress of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReplicaProgress {
    /// It has run for the monitor period, or has completed.
    Settled,
    /// It has not settled yet. Nothing changes before this time unless something happens.
    UnderWay(Option<Timestamp>),
    /// Its state is unknown, because its node is lost. Its content is not the cause.
    Lost,
    /// It has failed. Contains the reason.
    Failed(String),
}

/// Number of failed attempts to fetch an image that make a step fail.
pub(crate) const MAX_PULL_FAILURES: u32 = 3;
/// Minimum time since the last change of its state, of the leader or of its clock, before a replica
/// times out.
const MIN_RECOVERY_TIME: Duration = Duration::from_secs(10);

/// Returns the progress of a replica. Fetching the image does not count towards the step's `timeout`. A job has
/// none: it fails when its node gives it up.
pub(super) fn progress(
    pass: &Pass<'_>,
    replica: &Replica,
    monitor: Span,
    timeout: Option<Span>,
) -> ReplicaProgress {
    let now = pass.now;
    let node = pass.state.node(replica.node);
    let seen = &replica.observed;
    if !replica.has_ended() && node.is_some_and(|n| !n.condition.holds_replicas()) {
        return ReplicaProgress::Lost;
    }
    if seen.state == ReplicaState::Lost {
        // Its node is back but has not reported its replicas yet.
        return ReplicaProgress::UnderWay(None);
    }
    if seen.generation != replica.generation {
        return ReplicaProgress::UnderWay(None);
    }
    // A rollout keeps this reason long after the replica and its next try are gone.
    let reason = seen.reason.as_ref().map(|reason| {
        let text = reason.to_string();
        text.rsplit_once("; next try at ").map_or(&*text, |(cause, _)| cause).to_owned()
    });
    let failed = |what: &str| match &reason {
        Some(reason) => ReplicaProgress::Failed(format!("{}: {reason}", replica.id)),
        None => ReplicaProgress::Failed(format!("{}: {what}", replica.id)),
    };
    if seen.state == ReplicaState::Failed {
        return failed("failed");
    }
    if seen.pull_failures >= MAX_PULL_FAILURES {
        return failed("its image cannot be fetched");
    }
    if seen.health == Health::Unhealthy {
        return failed("its health check fails");
    }
    if seen.state == ReplicaState::Completed {
        return ReplicaProgress::Settled;
    }
    if seen.state == ReplicaState::Running {
        let settles = replica.running_since.unwrap_or(replica.observed_at).after(monitor.to_std());
        return if settles <= now {
            ReplicaProgress::Settled
        } else {
            ReplicaProgress::UnderWay(Some(settles))
        };
    }
    if seen.state == ReplicaState::Starting && seen.health == Health::Starting {
        // The container engine decides within the time limits of the health check.
        return ReplicaProgress::UnderWay(None);
    }
    // After its host or container engine was down, it may wait for its dependencies again.
    let started = replica.starting_at.filter(|_| depend::is_started(replica));
    let Some((started, timeout)) = started.zip(timeout) else {
        return ReplicaProgress::UnderWay(None);
    };
    // A replica that ran and was restarted gets some time to recover, and its node some time to tell a new leader.
    let last_news = replica.observed_at.max(pass.readings.measuring_since);
    let limit = started.after(timeout.to_std()).max(last_news.after(MIN_RECOVERY_TIME));
    if limit > now {
        return ReplicaProgress::UnderWay(Some(limit));
    }
    let why = format!("not healthy within {timeout} of its start");
    match &seen.reason {
        Some(reason) => ReplicaProgress::Failed(format!("{}: {why} ({reason})", replica.id)),
        None => ReplicaProgress::Failed(format!("{}: {why}", replica.id)),
    }
}

/// Returns whether a container of a replica runs, healthy or not, so that clients may use it while no other is healthy.
pub(super) fn is_reachable(replica: &Replica) -> bool {
    let seen = &replica.observed;
    seen.generation == replica.generation
        && seen.state != ReplicaState::Lost
        && !seen.addresses.is_empty()
}

/// Returns whether a replica does its work: it runs or, if that is allowed, has completed.
pub(super) fn serves(replica: &Replica, schedule: &ServiceDefinition) -> bool {
    replica.is_running() || (schedule.may_complete() && replica.is_completed())
}
