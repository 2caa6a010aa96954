//! Decides whether services can start on a standing copy, and whether they do so by themselves.
//!
//! `docs/design/failover.md` explains why the old and the new writer never overlap.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use jaco_model::model::{
    CopyConsistency, DeploymentPhase, FailoverPolicy, Node, NodeCondition, NodeId, NodeName, Span,
    StopCause, Timestamp, TransferPhase, VolumeCopy, VolumeRef, WriterStatus,
};

use super::{lost::FENCE_MARGIN, transfers::refuse_new_target};
use crate::state::{
    DataGroup, FailoverOperation, State, StorageCondition, Transfer, TransferOperation,
};

/// The time after which an automatic failover is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// The time that a node gets to kill a container once its fence has closed.
const KILL_TIME: Duration = Duration::from_secs(2);
/// The time for which the last update of a copy must keep failing before older data is used.
const FINAL_UPDATE_TIMEOUT: Duration = Duration::from_secs(30);

/// A reason why services cannot use their data. Each node measures its length with its own clock.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outage {
    /// A node is down, or its engine is, since this time.
    Node(NodeId, Timestamp),
    /// The volume with this name has vanished.
    Volume(String),
    /// The engine of a node has a disk that has failed.
    Disk(NodeId),
}

/// Returns for how long this node has known of an outage.
pub type MeasureOutage<'a> = &'a dyn Fn(&Outage) -> Duration;

/// Lists all outages.
#[must_use]
pub fn list_outages(state: &State) -> BTreeSet<Outage> {
    let nodes = state.nodes().filter_map(|node| find_outage(state, &[], node));
    let missing = state
        .volume_records()
        .filter(|record| !record.spare && record.condition == StorageCondition::Missing)
        .map(|record| Outage::Volume(record.volume.name.to_string()));
    let disks = state.nodes().filter(|node| state.has_failed_disk(node));

    nodes.chain(missing).chain(disks.map(|node| Outage::Disk(node.id))).collect()
}

/// Returns the outage that keeps services from volumes of a node.
#[must_use]
pub fn find_outage(state: &State, volumes: &[VolumeRef], node: &Node) -> Option<Outage> {
    if !node.condition.holds_replicas() {
        return Some(Outage::Node(node.id, node.condition_since));
    }
    if !volumes.is_empty() && state.has_failed_disk(node) {
        return Some(Outage::Disk(node.id));
    }
    find_missing(state, volumes).map(|volume| Outage::Volume(volume.name.to_string()))
}

pub(crate) fn find_missing<'a>(state: &State, volumes: &'a [VolumeRef]) -> Option<&'a VolumeRef> {
    volumes.iter().find(|volume| {
        state
            .used_volume(&volume.name)
            .is_some_and(|record| record.condition == StorageCondition::Missing)
    })
}

/// Returns the longest period of writes that a copy lacks once its services have stopped.
pub(crate) fn measure_loss(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
    now: Timestamp,
) -> Span {
    let stopped_at = match state.writer_status(copy) {
        WriterStatus::Stopped { is_copied: true, .. } => return Span(0),
        WriterStatus::Stopped { at, .. } => at,
        _ if source.condition != NodeCondition::Down => now,
        _ => assume_stop(copy, source),
    };

    round_up(&(copy.taken_at.unwrap_or_default()..stopped_at))
}

/// Returns the length of a loss. It is an upper bound, so it is rounded up.
fn round_up(loss: &Range<Timestamp>) -> Span {
    Span::secs(loss.end.since(loss.start).as_secs() + 1)
}

/// Returns the time by which a node that is down should have stopped the writers of a copy.
fn assume_stop(copy: &VolumeCopy, source: &Node) -> Timestamp {
    let delay = copy.standby.fence_delay;
    let fence_time = delay.map_or(FENCE_MARGIN, |delay| allow_for_drift(delay) + KILL_TIME);
    source.condition_since.after(fence_time)
}

/// Returns the period of writes that a failover announces as lost, if its end is only assumed.
pub(crate) fn find_assumed_loss(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
) -> Option<Range<Timestamp>> {
    match state.writer_status(copy) {
        WriterStatus::Running | WriterStatus::Stopping(_) => {
            Some(copy.taken_at?..assume_stop(copy, source))
        }
        // Stopped writers need no assumption, and the loss of unattended ones has no announced end.
        WriterStatus::Stopped { .. } | WriterStatus::Unattended => None,
    }
}

/// Describes the loss of a failover again, if its source has written for longer than was assumed.
pub(crate) fn correct_loss(failover: &Transfer, last_write: Timestamp) -> Option<String> {
    let assumed = failover.operation.assumed_loss().filter(|assumed| last_write > assumed.end)?;
    let loss = round_up(&(assumed.start..last_write));
    let announcement = describe_limited_loss(assumed.start, loss, &failover.from);

    Some(format!("{announcement}, because it kept running there until {last_write}"))
}

/// Describes the loss of a failover again, if its source cannot check what was assumed.
pub(crate) fn describe_unchecked_loss(failover: &Transfer) -> Option<String> {
    let assumed = failover.operation.assumed_loss()?;
    let node = &failover.from;
    let announcement = describe_limited_loss(assumed.start, round_up(assumed), node);

    Some(format!(
        "{announcement}, or more if it kept running there; {node} cannot read the old files to \
         check that, and its log says why"
    ))
}

fn describe_limited_loss(taken_at: Timestamp, loss: Span, node: &NodeName) -> String {
    format!("its data is from {taken_at}: up to {loss} of writes on {node} are lost")
}

/// Returns the longest time that another node's clock may take for a fence delay.
fn allow_for_drift(delay: Span) -> Duration {
    delay.to_std() * 10 / 9
}

/// Describes what a failover to a copy loses.
fn describe_loss(state: &State, copy: &VolumeCopy, source: &Node, now: Timestamp) -> String {
    let taken_at = copy.taken_at.unwrap_or_default();
    let loss = measure_loss(state, copy, source, now);
    let node = &source.name;

    match state.writer_status(copy) {
        WriterStatus::Stopped { is_copied: true, .. } => {
            format!(
                "its data is from {taken_at}, when it had stopped on {node}: no writes are lost"
            )
        }
        WriterStatus::Unattended => format!(
            "its data is from {taken_at}: all later writes on {node} are lost, and it may still \
             run there"
        ),
        _ => describe_limited_loss(taken_at, loss, node),
    }
}

/// Plans the failover to a standing copy. The node of its volumes need not be down.
///
/// # Errors
/// The reason why the services could not start on the copy.
pub fn plan_failover(
    state: &State,
    copy: &VolumeCopy,
    seed: &str,
    now: Timestamp,
) -> Result<Transfer, String> {
    let nodes = state.find_copy_source(copy).zip(state.node_named(&copy.node));
    let (from, to) =
        nodes.filter(|(from, to)| from.id != to.id).ok_or("no other node has a copy")?;
    if copy.taken_at.is_none() {
        return Err("its copy is incomplete".to_owned());
    }
    if copy.consistency == CopyConsistency::Live {
        return Err("its copy is not of one instant".to_owned());
    }

    let incomplete = || "its services also use volumes that are not in its copy".to_owned();
    let record = state.live_volume(&copy.volumes[0].name, &from.name).ok_or_else(incomplete)?;
    let mut group = state.data_group(record);
    let is_left_out = |member: &mut VolumeRef| {
        copy.find_volume(&member.name).is_none() && state.is_disposable(member)
    };
    let emptied: Vec<_> = group.volumes.extract_if(.., is_left_out).collect();
    if !group
        .volumes
        .iter()
        .map(|member| &member.name)
        .eq(copy.volumes.iter().map(|member| &member.name))
    {
        return Err(incomplete());
    }
    group.volumes.extend(emptied.iter().cloned());

    let has_vanished_source = find_missing(state, &copy.volumes).is_some();
    let failover = FailoverOperation { emptied, has_vanished_source, ..Default::default() };
    let mut transfer = plan_takeover(state, &group, (from, to), failover, seed)?;
    transfer.copy = copy.id.clone();
    transfer.reason = Some(describe_loss(state, copy, from, now));
    Ok(transfer)
}

/// Plans to start the services of a group on another node.
pub(super) fn plan_takeover(
    state: &State,
    group: &DataGroup<'_>,
    (from, to): (&Node, &Node),
    failover: FailoverOperation,
    seed: &str,
) -> Result<Transfer, String> {
    for (.., service) in &group.services {
        let written = service.schedule.written_data();
        if let Some(path) = written.iter().find(|data| data.starts_with('/')) {
            return Err(format!("its services also write to {path}"));
        }
    }
    if let Some(reason) = refuse_new_target(state, group, to) {
        return Err(reason);
    }

    let mut transfer = Transfer::new(
        seed,
        TransferOperation::Failover(failover),
        group.volumes.clone(),
        from.name.clone(),
        to.name.clone(),
    );
    transfer.services = group.service_ids();
    Ok(transfer)
}

/// Returns whether any service that uses one of these volumes is meant to run.
pub(super) fn is_needed(state: &State, volumes: &[VolumeRef]) -> bool {
    let records = volumes.iter().filter_map(|volume| state.used_volume(&volume.name));

    records.flat_map(|record| state.volume_users(record)).any(|(deployment, _, service)| {
        let phase = state.deployment(deployment).map(|row| &row.phase);
        phase == Some(&DeploymentPhase::Running) && service.schedule.replicas > 0
    })
}

/// Returns the policy under which a copy may be promoted without an operator, if it has all writes.
pub(super) fn find_active_policy(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
) -> Option<FailoverPolicy> {
    // A node that has not joined a restored cluster may still serve the original one.
    let is_fenced = (copy.fails_over || copy.standby.fence_delay.is_some())
        && !state.is_former_member(source.id);

    state.failover_policy(copy).filter(|_| is_fenced && is_needed(state, &copy.volumes))
}

/// Returns the reason why a failover under a policy must not use the data that a copy has now.
pub(crate) fn refuse_older_data(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
    now: Timestamp,
) -> Option<String> {
    let policy = state.failover_policy(copy)?;
    let writers = state.writer_status(copy);
    let node = &source.name;

    if writers.is_copied() {
        None
    } else if source.is_being_emptied() {
        Some(format!("{node} was drained"))
    } else if writers == WriterStatus::Unattended {
        Some(format!("the daemon of {node} was stopped"))
    } else if writers.stop_cause() == Some(StopCause::Shutdown) {
        Some(format!("{node} was shut down before its copy was complete"))
    } else if copy.standby.is_suspended {
        Some(format!(
            "{node} has not been back since a drain, or since {} was shut down",
            copy.node
        ))
    } else if measure_loss(state, copy, source, now) > policy.max_loss {
        Some(format!("its copy is older than its `max_loss` of {}", policy.max_loss))
    } else {
        None
    }
}

/// Returns the policy under which services that have lost their data start on a copy without an
/// operator.
pub fn find_automatic_policy(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
    now: Timestamp,
) -> Option<FailoverPolicy> {
    find_outage(state, &copy.volumes, source)?;
    let policy = find_active_policy(state, copy, source)?;

    // A living node can still send all writes.
    let may_be_updated = expects_final_update(state, copy, source);
    (may_be_updated || refuse_older_data(state, copy, source, now).is_none()).then_some(policy)
}

/// Returns whether a node whose engine or disk has failed is about to bring a copy up to date.
fn expects_final_update(state: &State, copy: &VolumeCopy, source: &Node) -> bool {
    let is_over = match state.writer_status(copy) {
        WriterStatus::Stopped { is_copied: true, .. } => true,
        WriterStatus::Stopped { at, .. } => {
            copy.error.is_some() && copy.attempted_at.since(at) >= FINAL_UPDATE_TIMEOUT
        }
        _ => false,
    };

    (source.condition == NodeCondition::Degraded || state.has_failed_disk(source))
        && !is_over
        && find_missing(state, &copy.volumes).is_none()
}

/// Returns what a recovery must wait for before it starts the services of a copy on another node.
pub fn find_takeover_obstacle(
    state: &State,
    copy: &VolumeCopy,
    measure: MeasureOutage<'_>,
) -> Option<String> {
    let source = state.find_copy_source(copy)?;
    let outage = find_outage(state, &copy.volumes, source)?;
    let node = &source.name;

    let has_stopped = match (state.writer_status(copy), copy.standby.fence_delay) {
        (WriterStatus::Stopped { .. }, _) => true,
        _ if source.condition != NodeCondition::Down => false,
        // Nothing fences these, so waiting does not help.
        (WriterStatus::Unattended, _) | (_, None) => true,
        (_, Some(delay)) => measure(&outage) >= allow_for_drift(delay) + KILL_TIME,
    };

    if !has_stopped {
        Some(format!("waiting for {node} to stop its containers"))
    } else if expects_final_update(state, copy, source) {
        Some(format!("waiting for {node} to send its last writes"))
    } else {
        None
    }
}

/// Returns the reason why a failover that is due, or soon will be, does not happen.
pub(crate) fn find_failover_blocker(
    state: &State,
    copy: &VolumeCopy,
    now: Timestamp,
) -> Option<String> {
    let source = state.find_copy_source(copy)?;
    find_automatic_policy(state, copy, source, now)?;
    if let Err(refusal) = plan_failover(state, copy, "", now) {
        return Some(refusal);
    }

    // The state does not show everything that the target finds wrong. A repeated attempt changes
    // nothing until it has passed its checks.
    let attempts = state.transfers().filter(|transfer| {
        transfer.operation.is_failover()
            && transfer.copy == copy.id
            && transfer.phase != TransferPhase::Queued
    });
    let last = attempts.max_by_key(|attempt| attempt.changed_at)?;

    // An attempt of an earlier outage says nothing about this one.
    let is_current =
        last.changed_at >= source.condition_since && Some(last.changed_at) >= copy.taken_at;
    if last.phase != TransferPhase::Failed || !is_current {
        return None;
    }
    let reason = last.reason.as_ref()?;
    Some(format!("the last attempt has failed: {reason}"))
}

/// Returns the failover that the node of a copy must start now.
pub fn plan_automatic_failover(
    state: &State,
    copy: &VolumeCopy,
    now: Timestamp,
    measure: MeasureOutage<'_>,
) -> Option<Transfer> {
    let source = state.find_copy_source(copy)?;
    let outage = find_outage(state, &copy.volumes, source)?;
    let policy = find_automatic_policy(state, copy, source, now)?;
    if measure(&outage) < policy.after.to_std()
        || find_takeover_obstacle(state, copy, measure).is_some()
    {
        return None;
    }

    let seed = format!("{} {}", copy.id, state.index());
    let transfer = plan_failover(state, copy, &seed, now).ok()?;
    (!is_being_recovered(state, &transfer, now)).then_some(transfer)
}

/// Returns whether another recovery of the same volumes is under way, or has just failed.
pub(super) fn is_being_recovered(state: &State, planned: &Transfer, now: Timestamp) -> bool {
    let is_recent = |other: &Transfer| {
        other.is_undecided()
            || (other.phase == TransferPhase::Failed && now.since(other.changed_at) < RETRY_DELAY)
    };

    // A restore on the source itself waits for a node that is down.
    let can_proceed = |other: &Transfer| other.to != planned.from || !state.is_down(&other.to);
    state.transfers().any(|other| {
        other.operation.is_recovery()
            && can_proceed(other)
            && other.overlaps(planned)
            && is_recent(other)
    })
}

#[cfg(test)]
mod tests;
