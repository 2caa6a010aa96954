//! Decides what a node does so that planned work loses nothing. Pure.
//!
//! Whenever the writers of a standing copy stop, their node holds them, confirms that none runs, and
//! updates the copy once more. It releases them when one of them needs to run again.

use std::time::Duration;

use jaco_model::model::{
    CopyConsistency, Intent, Node, NodeCondition, Replica, StopCause, Timestamp, TransferPhase,
    VolumeCopy, WriterStatus,
};

use super::{
    failover::{MeasureOutage, find_automatic_policy, find_missing, find_outage, plan_failover},
    transfers::is_copy_blocked,
};
use crate::{
    command::StandbyReport,
    state::{State, Transfer, TransferOperation},
    version_gate::has_outdated_member,
};

/// The delay after the last update of a copy has failed while somebody waits for it.
const URGENT_RETRY_DELAY: Duration = Duration::from_secs(2);
/// The same while the services are only idle.
const IDLE_RETRY_DELAY: Duration = Duration::from_secs(30);
/// The time after a node's start by which the leader has found out which nodes are down.
const SETTLE_TIME: Duration = Duration::from_secs(8);

/// The way in which a daemon ends in good order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Departure {
    /// The next daemon starts immediately.
    Restart,
    /// The daemon stays stopped, and its containers keep running.
    Stop,
    /// The host shuts down.
    Shutdown,
}

/// What a node knows besides the state.
#[derive(Clone, Copy)]
pub struct StandbyFacts<'a> {
    /// The current time.
    pub now: Timestamp,
    /// Present once the daemon is ending.
    pub departure: Option<Departure>,
    /// The time since the daemon has caught up with the cluster.
    pub time_as_member: Duration,
    /// Measures outages.
    pub measure: MeasureOutage<'a>,
}

/// One step of a node for one standing copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StandbyStep {
    /// Report a change.
    Report(StandbyReport),
    /// Report `Stopped` if no writer runs.
    AwaitWriters,
    /// Stop the writers in good order, and report `Stopped`.
    StopWriters,
    /// Kill all services of the volumes, and report `Stopped`.
    KillServices,
    /// End the transfer with this id, which is in the way of the last update.
    Cancel(String),
    /// Start the last update.
    Update(Box<Transfer>),
    /// Look whether a missing volume is back. The agent no longer does, because it holds the writers.
    Examine,
    /// Look again soon.
    Wait,
}

/// Lists the next step of a node for each standing copy that needs one.
#[must_use]
pub fn plan_standby<'a>(
    state: &'a State,
    own: &Node,
    facts: StandbyFacts<'_>,
) -> Vec<(&'a VolumeCopy, StandbyStep)> {
    // The node could record none of its steps.
    if has_outdated_member(state) {
        return Vec::new();
    }

    let plan = |copy: &'a VolumeCopy| {
        let source = state.find_copy_source(copy)?;
        let step = if source.id == own.id {
            SourceView { state, copy, own, facts }.plan()
        } else if copy.node == own.name {
            plan_for_target(state, copy, source, facts)
        } else {
            None
        };
        Some((copy, step?))
    };
    state.copies().filter_map(plan).collect()
}

/// Returns whether a node can still bring one of its standing copies up to date, and has not.
#[must_use]
pub fn owes_final_update(state: &State, node: &Node) -> bool {
    let is_owed = |copy: &VolumeCopy| {
        let has_target =
            state.node_named(&copy.node).is_some_and(|target| target.condition.holds_replicas());

        has_target
            && is_current(state, copy, node)
            && !copy.standby.writers.is_copied()
            && find_missing(state, &copy.volumes).is_none()
    };

    !has_outdated_member(state)
        && node.condition.holds_replicas()
        && state.standing_copies_from(node.id).any(is_owed)
}

/// Returns whether a copy is of the present data of a node, and is meant to follow it.
fn is_current(state: &State, copy: &VolumeCopy, source: &Node) -> bool {
    let has_originals = copy.volumes.iter().all(|volume| {
        let record = state.find_original(copy, volume);
        record.is_some_and(|record| record.volume.node == source.id && !record.volume.removing)
            && !state.is_deleting_volumes(&volume.deployment)
    });
    let is_wanted = state.copy_policy(&copy.volumes).interval.is_some() || is_promoted(state, copy);

    has_originals && is_wanted && copy.taken_at.is_some() && copy.node != source.name
}

/// Returns whether a failover to a copy waits for the node of its volumes.
fn is_promoted(state: &State, copy: &VolumeCopy) -> bool {
    state.transfers().any(|transfer| {
        transfer.operation.is_failover()
            && transfer.phase == TransferPhase::Queued
            && transfer.copy == copy.id
    })
}

fn plan_for_target(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
    facts: StandbyFacts<'_>,
) -> Option<StandbyStep> {
    let report = |is_suspended| StandbyStep::Report(StandbyReport::Suspended(is_suspended));

    match (facts.departure, copy.standby.is_suspended) {
        (Some(Departure::Stop | Departure::Shutdown), false) => {
            state.failover_policy(copy).map(|_| report(true))
        }
        // An operator may activate a drained node while it is still booting.
        (None, false) if source.condition == NodeCondition::Down && source.is_being_emptied() => {
            state.failover_policy(copy).map(|_| report(true))
        }
        (None, true) if facts.time_as_member < SETTLE_TIME => Some(StandbyStep::Wait),
        (None, true) if source.condition != NodeCondition::Down => Some(report(false)),
        _ => None,
    }
}

/// A standing copy, as the node of its volumes sees it.
struct SourceView<'a> {
    state: &'a State,
    copy: &'a VolumeCopy,
    own: &'a Node,
    facts: StandbyFacts<'a>,
}

impl SourceView<'_> {
    fn plan(&self) -> Option<StandbyStep> {
        // The other nodes have been counting since this one went down. A release would let them
        // take over immediately.
        if self.own.condition == NodeCondition::Down {
            return None;
        }

        let standby = self.copy.standby;
        let fence_delay = self.state.wanted_fence_delay(self.copy);
        if fence_delay != standby.fence_delay {
            return Some(StandbyStep::Report(StandbyReport::FenceDelay(fence_delay)));
        }

        let Some(cause) = self.find_stop_cause() else {
            let (wanted, report) = if self.facts.departure.is_some() && fence_delay.is_some() {
                (WriterStatus::Unattended, StandbyReport::Unattended)
            } else {
                (WriterStatus::Running, StandbyReport::Released)
            };
            return (standby.writers != wanted).then_some(StandbyStep::Report(report));
        };

        if standby.writers.stop_cause() != Some(cause) {
            return Some(StandbyStep::Report(StandbyReport::Stopping(cause)));
        }
        match standby.writers {
            WriterStatus::Stopped { is_copied: true, .. } if cause == StopCause::DataMissing => {
                Some(StandbyStep::Examine)
            }
            WriterStatus::Stopped { is_copied: true, .. } => None,
            WriterStatus::Stopped { at, .. } => self.plan_update(cause, at),
            _ if cause == StopCause::Shutdown => Some(StandbyStep::StopWriters),
            _ if self.is_failover_due() => Some(StandbyStep::KillServices),
            _ => Some(StandbyStep::AwaitWriters),
        }
    }

    /// Returns the reason why no writer should start now, if there is one.
    fn find_stop_cause(&self) -> Option<StopCause> {
        let Self { state, copy, own, .. } = *self;
        if !is_current(state, copy, own) {
            return None;
        }

        // A stop of the daemon leaves running containers alone, but stopped ones stay stopped.
        let has_stopped = copy.standby.writers.is_stopped();
        match self.facts.departure {
            Some(Departure::Shutdown) => return Some(StopCause::Shutdown),
            Some(Departure::Stop) if has_stopped => return Some(StopCause::Shutdown),
            Some(_) if !has_stopped => return None,
            _ => {}
        }

        let needs_to_write = |replica: &Replica| {
            replica.intent == Intent::Run
                && !state.has_ended_for_good(replica)
                && state.writes_to(replica, &copy.volumes)
        };
        // Without failover, services stay on a failed disk, from which they may still read.
        let leaves_disk = state.has_failed_disk(own) && copy.standby.fence_delay.is_some();
        if own.condition == NodeCondition::Degraded || leaves_disk {
            Some(StopCause::EngineDown)
        } else if find_missing(state, &copy.volumes).is_some() {
            // Without failover, the other services of the group keep running and restarting.
            copy.standby.fence_delay.map(|_| StopCause::DataMissing)
        } else if state.replicas_on(own.id).any(|replica| needs_to_write(replica)) {
            None
        } else {
            Some(StopCause::Idle)
        }
    }

    /// Returns whether another node takes over as soon as the services have stopped. Containers that
    /// have outlived their engine keep serving until then.
    fn is_failover_due(&self) -> bool {
        let Self { state, copy, own, facts } = *self;
        let Some(outage) = find_outage(state, &copy.volumes, own) else { return false };
        let policy = find_automatic_policy(state, copy, own, facts.now);
        let has_waited =
            policy.is_some_and(|policy| (facts.measure)(&outage) >= policy.after.to_std());

        is_promoted(state, copy)
            || (has_waited && plan_failover(state, copy, "", facts.now).is_ok())
    }

    /// Returns the next step towards the last update, for writers that stopped at a time.
    fn plan_update(&self, cause: StopCause, stopped_at: Timestamp) -> Option<StandbyStep> {
        let Self { state, copy, own, facts } = *self;
        let seed = format!("final {} {}", copy.id, state.index());
        let volumes = copy.volumes.clone();
        // The state machine marks it as the last one when it begins.
        let operation = TransferOperation::StandingCopy { is_final: false };
        let mut update =
            Transfer::new(&seed, operation, volumes, own.name.clone(), copy.node.clone());
        update.copy.clone_from(&copy.id);
        update.consistency = CopyConsistency::Pause;

        let is_obstacle = |other: &&Transfer| {
            other.is_undecided() && other.overlaps(&update) && !other.operation.is_final_update()
        };
        let mut obstacles = state.transfers().filter(is_obstacle);
        // A shutdown or a failover would end these transfers anyway.
        if (cause == StopCause::Shutdown || self.is_failover_due())
            && let Some(other) = obstacles.find(|other| may_cancel(other))
        {
            return Some(StandbyStep::Cancel(other.id.clone()));
        }

        if cause == StopCause::DataMissing {
            return Some(StandbyStep::Examine);
        }
        let target = state.node_named(&copy.node)?;
        if !target.condition.holds_replicas() || find_missing(state, &copy.volumes).is_some() {
            return (cause != StopCause::Shutdown).then_some(StandbyStep::Wait);
        }

        let delay = if cause == StopCause::Idle { IDLE_RETRY_DELAY } else { URGENT_RETRY_DELAY };
        let has_just_failed = copy.error.is_some()
            && copy.attempted_at >= stopped_at
            && facts.now.since(copy.attempted_at) < delay;
        if has_just_failed
            || state.find_copy_reader(copy).is_some()
            || is_copy_blocked(state, &update)
        {
            return Some(StandbyStep::Wait);
        }
        Some(StandbyStep::Update(Box::new(update)))
    }
}

fn may_cancel(transfer: &Transfer) -> bool {
    // An update in the queue becomes the last one when it begins.
    let is_next_update =
        transfer.operation.is_standing_copy() && transfer.phase == TransferPhase::Queued;

    !transfer.operation.is_recovery()
        && transfer.phase != TransferPhase::Installing
        && !is_next_update
}
