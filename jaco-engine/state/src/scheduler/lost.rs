//! Decides what happens to a replica on a lost node: one that is down or has no working container engine.
//!
//! In: the replica, its service and its node. Out: the time at which it is replaced on another node, or the reason
//! why it waits for its own. `plan` acts on the result, and `summary` shows it.

use std::time::Duration;

use jaco_model::model::{
    Mode, Node, NodeCondition, Placement, Replica, RestartCondition, ServiceDefinition, Settings,
    Span, Timestamp,
};

use super::{Readings, pass::Pass};
use crate::state::JOB_FENCE_DELAY;

/// Additional time before a singleton or a job is started elsewhere.
///
/// A node that is cut off kills its singletons 3 s after it requested its last granted lease, by its own monotonic
/// clock, and its jobs [`JOB_FENCE_DELAY`] later. The leader declares the node down 4 s after that request, so the copy
/// is gone by then. These 5 s are for a container engine that is slow to kill it.
pub const FENCE_MARGIN: Duration = Duration::from_secs(5);

/// The fate of a replica on a lost node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is replaced on another node from this time on.
    Moves(Timestamp),
    /// It waits for its node.
    Waits(Tie),
}

/// The reason why a replica waits for its lost node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// Its data is on the node.
    Data,
    /// Its placement lists its hosts.
    Hosts,
    /// It is the replica of a global service for that node.
    Global,
    /// It is a singleton, a job or the only writer of a network volume, and may still run there.
    Unfenced,
    /// It is a scheduled run that must not start again.
    Once,
}

/// Returns the fate of a replica, or `None` if its node is available or the replica has ended.
#[must_use]
pub fn decide_fate(
    replica: &Replica,
    schedule: &ServiceDefinition,
    placement: &Placement,
    node: &Node,
    settings: &Settings,
    readings: &Readings,
) -> Option<Fate> {
    if node.condition.holds_replicas() || schedule.has_ended(replica) {
        return None;
    }
    let tie = match placement {
        Placement::Global => Some(Tie::Global),
        _ if schedule.is_tied() => Some(Tie::Data),
        _ if schedule.needs_fencing() => Some(Tie::Unfenced),
        Placement::Hosts(_) => Some(Tie::Hosts),
        _ if replica.tick.is_some() && schedule.restart.condition == RestartCondition::None => {
            Some(Tie::Once)
        }
        _ if schedule.never_runs_twice() && node.condition != NodeCondition::Down => {
            Some(Tie::Unfenced)
        }
        Placement::Spread | Placement::Pack => None,
    };
    Some(match tie {
        Some(tie) => Fate::Waits(tie),
        None if schedule.never_runs_twice() => {
            Fate::Moves(cut_off_until(node, schedule, settings, readings))
        }
        None => {
            let delay = delay_before_move(schedule, settings).to_std();
            Fate::Moves(readings.lost_since(node).after(delay))
        }
    })
}

/// Returns the fate of a replica on which the plan acts.
///
/// A node that has not joined since the cluster was restored counts as lost since the time that the leader has measured,
/// whatever the state says. The leader waits for such a node while it still answers, because it may join again, unless
/// operators have given it up.
pub(super) fn planned_fate(
    pass: &Pass<'_>,
    replica: &Replica,
    schedule: &ServiceDefinition,
    placement: &Placement,
    node: &Node,
) -> Option<Fate> {
    let settings = pass.state.settings();
    let readings = pass.readings;
    let may_join = pass.state.is_former_member(node.id) && !node.gives_up_replicas();
    match decide_fate(replica, schedule, placement, node, settings, readings)? {
        Fate::Moves(at) if may_join => {
            let delay = delay_before_move(schedule, settings).to_std();
            Some(Fate::Moves(at.max(readings.certainly_lost_since(node).after(delay))))
        }
        fate => Some(fate),
    }
}

/// Returns the time that a replica's node may be lost before the replica is replaced.
#[must_use]
pub fn grace_period(schedule: &ServiceDefinition, settings: &Settings) -> Span {
    schedule.reschedule_after.unwrap_or(settings.node_down_grace)
}

/// Returns whether a replica on a lost node may still serve clients: only the container engine does not answer.
pub(super) fn may_serve(replica: &Replica, node: &Node) -> bool {
    node.condition == NodeCondition::Degraded && replica.starting_at.is_some()
}

/// Returns the time between the loss of a node and the replacement of a replica that may move.
#[must_use]
pub fn delay_before_move(schedule: &ServiceDefinition, settings: &Settings) -> Span {
    let grace = grace_period(schedule, settings).to_std();
    let delay = match schedule.mode {
        Mode::Job => grace.max(JOB_FENCE_DELAY) + FENCE_MARGIN,
        Mode::Service if schedule.singleton => grace + FENCE_MARGIN,
        Mode::Service => grace,
    };
    delay.into()
}

/// Returns the time at which a singleton or a job on a node that is down may start elsewhere.
pub(super) fn cut_off_until(
    node: &Node,
    schedule: &ServiceDefinition,
    settings: &Settings,
    readings: &Readings,
) -> Timestamp {
    readings.certainly_lost_since(node).after(delay_before_move(schedule, settings).to_std())
}
