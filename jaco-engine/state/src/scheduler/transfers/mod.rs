//! Chooses the nodes to which volumes are moved or copied, and decides which transfers are due.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::{
    Availability, CopyRole, DeletionCause, Node, NodeCondition, NodeId, NodeName, NodeStatus,
    Placement, ServiceDefinition, StorageName, Timestamp, TransferPhase, Volume, VolumeCopy,
    VolumeRef,
};

use super::{
    backups::{find_next_backup, plan_backup},
    filter::{PlacementRequirements, find_expulsion, find_refusal},
};
use crate::{
    command::RemoveCopy,
    state::{DataGroup, State, Transfer, TransferOperation, VolumeRecord, unbind_from_paths},
};

/// The time for which a standing copy waits for its node before another node gets one.
const NODE_OUTAGE_GRACE: Duration = Duration::from_mins(10);
/// The longest delay after a standing copy or a backup has failed.
pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_mins(15);

/// Returns the reason why a node takes no volumes at all.
pub(crate) fn refuse_node(state: &State, node: &Node) -> Option<String> {
    if state.is_witness(node.id) {
        return Some(format!("{} is a witness, which stores no volumes", node.name));
    }
    if node.status != NodeStatus::Ready {
        return Some(format!("{} is {}", node.name, node.status));
    }

    let reason = node.reason.as_ref()?;
    let cause = node.disk_fault().map_or_else(|| reason.clone(), |fault| fault.to_string());
    Some(format!("{}: {cause}", node.name))
}

/// Returns the reason why a group cannot move to a node.
pub fn refuse_target(state: &State, group: &DataGroup<'_>, node: &Node) -> Option<String> {
    if let Some(reason) = refuse_node(state, node) {
        return Some(reason);
    }

    // Sidecars are placed with their main services.
    let mains = || group.services.iter().filter(|(.., planned)| planned.schedule.beside.is_none());
    for (deployment, service, planned) in mains() {
        let mut schedule = planned.schedule.clone();
        // The directories that bind a service to its node are about to move.
        unbind_from_paths(&mut schedule, |_| true);
        let placement = schedule.placement.as_ref().unwrap_or(&state.settings().default_placement);
        if let Some(refusal) =
            find_refusal(&PlacementRequirements { schedule: &schedule, placement, pins: &[] }, node)
        {
            return Some(format!(
                "{deployment}/{service} cannot run on {}: {}",
                node.name,
                refusal.explain(1)
            ));
        }
    }

    let exceeds = |capacity: u64, reserved: fn(&ServiceDefinition) -> u64| {
        let there = state
            .replicas_on(node.id)
            .filter(|r| r.takes_room() && r.beside.is_none())
            .filter_map(|r| state.service_of_replica(r));
        let needed = mains()
            .map(|(.., s)| reserved(&s.schedule).saturating_mul(s.schedule.replicas.into()))
            .fold(0, u64::saturating_add);
        let total = there.map(|s| reserved(&s.schedule)).fold(needed, u64::saturating_add);

        // A capacity of zero is unknown.
        capacity > 0 && needed > 0 && total > capacity
    };
    let is_short = exceeds(node.facts.memory_bytes, |s| s.reserved_memory_bytes)
        || exceeds(node.facts.cpu_millis, |s| s.reserved_cpu_millis);
    is_short.then(|| format!("{} is short of unreserved memory or CPU", node.name))
}

/// Works like [`refuse_target`] before a transfer has begun, when the node must not have any of the
/// volumes.
pub fn refuse_new_target(state: &State, group: &DataGroup<'_>, node: &Node) -> Option<String> {
    if let Some(reason) = refuse_target(state, group, node) {
        return Some(reason);
    }

    // A directory of the host is not in the way, because the data goes into a volume of the engine.
    let is_there = |volume: &&VolumeRef| {
        let there = state.volume_record(&volume.name, node.id);
        there.is_some_and(|there| !there.location().starts_with('/'))
    };
    let id = &group.volumes.iter().find(is_there)?.id;
    let node = &node.name;
    Some(format!(
        "{node} has another volume {id}, which `jaco volume remove {id} --node {node}` deletes"
    ))
}

/// Lists the other nodes, the best first: those with a standing copy, and then those with the least
/// data and the fewest replicas. Nodes that are running out of disk space come last.
pub fn rank_targets<'a>(state: &'a State, volumes: &[VolumeRef], from: NodeId) -> Vec<&'a Node> {
    let mut nodes: Vec<_> =
        state.servers().map(|node| &**node).filter(|node| node.id != from).collect();
    nodes.sort_by_cached_key(|node| {
        let lacks_copy = state.standing_copies(volumes).all(|copy| copy.node != node.name);
        let copy_count = state.copies().filter(|copy| copy.node == node.name).count();
        let volume_count = state.volumes().filter(|volume| volume.node == node.id).count();
        let is_filling = state.monitoring().filling_disks.contains_key(&node.id);
        (is_filling, lacks_copy, copy_count + volume_count, state.load(node.id))
    });
    nodes
}

/// Returns whether a node may store a group's data. Constraints apply, except those that pin a
/// service to certain hosts.
fn may_store(group: &DataGroup<'_>, node: &Node) -> bool {
    group.services.iter().all(|(.., planned)| {
        let mut schedule = planned.schedule.clone();
        schedule.constraints.retain(|constraint| !constraint.starts_with("node.hostname == "));
        // Host paths and the platforms of the image do not restrict where data is stored.
        schedule.nodes_with_path.clear();
        schedule.image_platforms.clear();
        find_expulsion(
            &PlacementRequirements {
                schedule: &schedule,
                placement: &Placement::Spread,
                pins: &[],
            },
            node,
        )
        .is_none()
    })
}

/// The drawbacks of a node for a standing copy, the most serious first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CopyNodeRank {
    cannot_fail_over: bool,
    needs_new_copy: bool,
    lacks_backups: bool,
    cannot_run_services: bool,
}

/// Chooses the node for a standing copy. It is the group's own node if no other one may store it.
pub(super) fn choose_copy_node<'a>(
    state: &'a State,
    group: &DataGroup<'_>,
    own: &'a Node,
    now: Timestamp,
) -> &'a Node {
    let mut nodes = rank_targets(state, &group.volumes, own.id);
    let keeps_copy = |node: &Node| {
        // A node that is being emptied, or has not joined a restored cluster, is not waited for.
        let is_leaving =
            matches!(node.availability, Availability::Draining | Availability::Leaving)
                || (state.is_former_member(node.id) && state.is_down(&node.name));
        state.standing_copies(&group.volumes).any(|copy| copy.node == node.name)
            && !is_leaving
            && (node.condition.holds_replicas()
                || now.since(node.condition_since) < NODE_OUTAGE_GRACE)
    };
    nodes.retain(|node| {
        may_store(group, node) && (node.status == NodeStatus::Ready || keeps_copy(node))
    });

    let fails_over = state.copy_policy(&group.volumes).failover.is_some();
    let rank = |node: &&Node| {
        let is_refused = refuse_new_target(state, group, node).is_some();
        let mut statuses =
            group.volumes.iter().filter_map(|volume| state.backup_status(&volume.name));
        let has_backups = statuses.any(|status| status.node.as_ref() == Some(&node.name));
        CopyNodeRank {
            cannot_fail_over: fails_over && is_refused,
            needs_new_copy: !keeps_copy(node),
            lacks_backups: !has_backups,
            cannot_run_services: is_refused,
        }
    };
    nodes.into_iter().min_by_key(rank).unwrap_or(own)
}

/// Lists the volumes of a node that ask for a standing copy, each with the time between updates.
fn list_copied_volumes<'a>(
    state: &'a State,
    node: &'a Node,
) -> impl Iterator<Item = (&'a StorageName, Duration)> {
    let own = state.volume_records().filter(|record| {
        let is_copyable = record.confirmed && !record.condition.is_uncopyable();
        // While a volume is awaited, its row may be an outdated spare that only holds its place.
        let has_data = !record.volume.removing && !state.is_awaited_volume(&record.volume.name);
        record.volume.node == node.id && is_copyable && has_data
    });
    own.filter_map(move |record| {
        let Volume { name, deployment, .. } = &*record.volume;
        let interval = state.own_policy(deployment, name).interval?;

        // The copy of a volume that nothing uses stays as it is.
        state.dependants_of_volume(record).next()?;
        Some((name, interval.to_std()))
    })
}

/// Returns whether the standing copy of a volume on `own` must be updated, or made elsewhere.
fn is_copy_due(
    state: &State,
    own: &Node,
    name: &StorageName,
    interval: Duration,
    now: Timestamp,
) -> bool {
    // A copy on the node of its volume is lost with it, so it must not wait for its interval.
    let can_leave = || {
        let group = state.live_volume(name, &own.name).map(|record| state.owned_group(record));
        group.is_some_and(|group| choose_copy_node(state, &group, own, now).id != own.id)
    };
    // Neither must a copy that cannot fail over, because an apply has added or removed a volume.
    let is_outdated = |copy: &VolumeCopy| {
        state.live_volume(name, &own.name).is_some_and(|record| is_regrouped(state, record, copy))
    };
    let is_recent = |copy: &VolumeCopy| {
        let delay = if copy.error.is_some() {
            MAX_RETRY_DELAY.min(interval)
        } else if copy.taken_at.is_none() {
            Duration::ZERO
        } else if state.find_copy_reader(copy).is_some() {
            // The update would have to send all the data again, which a short backup is not worth.
            interval + interval / 2
        } else {
            interval
        };
        now.since(copy.attempted_at) < delay
    };

    !state
        .copies()
        .filter(|copy| copy.role == CopyRole::Standing && copy.find_volume(name).is_some())
        .any(|copy| {
            is_recent(copy) && !(copy.node == own.name && can_leave()) && !is_outdated(copy)
        })
}

/// Returns whether a new copy of a volume would have other volumes than this one, and can be made.
fn is_regrouped(state: &State, record: &VolumeRecord, copy: &VolumeCopy) -> bool {
    // These are only in the copies that they ask for themselves, which would replace the others in turn.
    let counts = |volume: &&VolumeRef| !state.is_uncopyable(volume) && !state.is_disposable(volume);
    let group = state.owned_group(record).volumes;
    let wanted = BTreeSet::from_iter(group.iter().filter(counts).map(|volume| &volume.name));
    let copied = BTreeSet::from_iter(copy.volumes.iter().filter(counts).map(|volume| &volume.name));

    let exists = |name: &&StorageName| {
        state.volume_record(name, record.volume.node).is_some_and(|stored| stored.has_data())
    };
    wanted != copied && wanted.iter().all(exists)
}

/// Returns whether another transfer is in the way of an update of a standing copy.
pub(super) fn is_copy_blocked(state: &State, update: &Transfer) -> bool {
    state.transfers().any(|other| {
        // A move refuses what would queue behind it, and a backup is about to update the copy.
        let counts_in_queue = other.operation.is_move()
            || (other.phase == TransferPhase::Queued
                && other.operation.writes_backup()
                && state.find_earlier_transfer(other).is_none());
        if counts_in_queue {
            other.is_undecided() && other.overlaps(update)
        } else {
            state.blocks_standing_copy(other, update)
        }
    })
}

/// Returns the update of a standing copy that a node should start now.
fn plan_standing_copy(state: &State, own: &Node, now: Timestamp) -> Option<Transfer> {
    let plan = |name: &StorageName| {
        let group = state.owned_group(state.live_volume(name, &own.name)?);
        let to = choose_copy_node(state, &group, own, now).name.clone();
        let seed = format!("{name} {}", state.index());
        let operation = TransferOperation::StandingCopy { is_final: false };
        let mut transfer = Transfer::new(&seed, operation, group.volumes, own.name.clone(), to);
        transfer.consistency = state.copy_policy(&transfer.volumes).consistency;
        Some(transfer)
    };

    list_copied_volumes(state, own)
        .filter(|(name, interval)| is_copy_due(state, own, name, *interval, now))
        .filter_map(|(name, _)| plan(name))
        .find(|update| !is_copy_blocked(state, update))
}

/// Returns the reason to delete a copy now, if there is one.
fn find_deletion_cause(state: &State, copy: &VolumeCopy, now: Timestamp) -> Option<DeletionCause> {
    let cause = if copy.expires_at.is_some_and(|at| at <= now) {
        DeletionCause::Expired
    } else if copy.role == CopyRole::Standing && !state.wants_standing_copy(&copy.volumes) {
        DeletionCause::Unwanted
    } else {
        return None;
    };

    if state.find_reason_to_keep(copy, cause, now).is_some() || state.is_copy_in_use(copy) {
        return None;
    }
    Some(cause)
}

/// Returns whether a node decides when a copy is deleted. The nodes of its volumes take turns, and
/// a copy without volumes is left to its own node.
fn is_witness(state: &State, copy: &VolumeCopy, node: &Node) -> bool {
    match copy.volumes.iter().find_map(|volume| state.find_witness(copy, volume)) {
        Some(witness) => witness == node.id,
        None => copy.node == node.name,
    }
}

/// Returns the trash that a node deletes next if it is running out of space. There is none while
/// earlier deletions may still free enough.
pub fn find_oldest_trash<'a>(
    state: &'a State,
    node: &NodeName,
    now: Timestamp,
) -> Option<&'a VolumeCopy> {
    // During an upgrade, the state machine would accept the deletion before the problem.
    if state.tombstones_on(node).next().is_some() || !state.has_reported_disk(node, now) {
        return None;
    }

    let trash = state.copies().filter(|copy| copy.role == CopyRole::Trash && copy.node == *node);
    trash.filter(|copy| !state.is_copy_in_use(copy)).min_by_key(|copy| copy.expires_at)
}

/// The work that keeps the copies and backups of one node current.
#[derive(Debug)]
pub struct CopyUpkeep {
    /// The removal of a copy. The node must first examine the copy's volumes.
    pub removal: Option<RemoveCopy>,
    /// The backup or the update of a standing copy to start.
    pub due_transfer: Option<Transfer>,
    /// The time of the node's next scheduled backup.
    pub next_backup_at: Option<Timestamp>,
    /// True if other work can become due without a change of the state.
    pub has_timers: bool,
}

/// Returns what a node must start or remove now.
pub fn plan_upkeep(state: &State, own: &Node, now: Timestamp) -> CopyUpkeep {
    let stores_copies = state.copies().any(|copy| copy.node == own.name);
    let witnessed: Vec<_> = state.copies().filter(|copy| is_witness(state, copy, own)).collect();
    let removal = witnessed.iter().find_map(|copy| {
        let cause = find_deletion_cause(state, copy, now)?;
        let witness = Some(own.id);
        Some(RemoveCopy { id: copy.id.clone(), cause, witness })
    });

    // A backup goes first, because it also updates the standing copy of its volumes.
    let next_backup = find_next_backup(state, own, now);
    let due_transfer = match next_backup {
        Some((at, record)) if at <= now => {
            let seed = format!("backup {} {}", record.volume.name, state.index());
            Some(plan_backup(state, record, own, &seed, now))
        }
        // Without its engine, a node can only send the last writes of services that have stopped.
        _ if own.condition == NodeCondition::Degraded => None,
        _ => plan_standing_copy(state, own, now),
    };

    CopyUpkeep {
        removal,
        due_transfer,
        next_backup_at: next_backup.map(|(at, _)| at),
        has_timers: stores_copies
            || !witnessed.is_empty()
            || list_copied_volumes(state, own).next().is_some(),
    }
}

#[cfg(test)]
mod tests;
