//! Chooses the nodes to which volumes are moved or copied, and decides when standing copies are due.

use std::time::Duration;

use jaco_model::model::{
    CopyRole, Node, NodeId, NodeStatus, Placement, ServiceSchedule, Timestamp, TransferKind,
    VolumeCopy, VolumeRef, VolumeTransfer,
};

use super::filter::{NodeRequirements, expels, refuses};
use crate::state::{DataGroup, State, unbind_from_paths};

/// The time for which a standing copy waits for its node before another node gets one.
const NODE_OUTAGE_GRACE: Duration = Duration::from_mins(10);
/// The longest delay after a standing copy or a backup has failed.
pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_mins(15);

/// Returns the reason why a group cannot move to a node.
pub fn refuse_target(state: &State, group: &DataGroup<'_>, node: &Node) -> Option<String> {
    if node.status != NodeStatus::Ready {
        return Some(format!("{} is {}", node.name, node.status));
    }
    if let Some(reason) = &node.reason {
        return Some(format!("{}: {reason}", node.name));
    }
    let mains = || group.services.iter().filter(|(.., planned)| planned.schedule.beside.is_none());
    for (deployment, service, planned) in mains() {
        let mut schedule = planned.schedule.clone();
        unbind_from_paths(&mut schedule, |_| true);
        let placement = schedule.placement.as_ref().unwrap_or(&state.settings().default_placement);
        if let Some(refusal) =
            refuses(&NodeRequirements { schedule: &schedule, placement, pins: &[] }, node)
        {
            return Some(format!(
                "{deployment}/{service} cannot run on {}: {}",
                node.name,
                refusal.explain(1)
            ));
        }
    }
    let exceeds = |capacity: u64, reserved: fn(&ServiceSchedule) -> u64| {
        let there = state
            .replicas_on(node.id)
            .filter(|r| r.takes_room() && r.beside.is_none())
            .filter_map(|r| state.service_of(r));
        let needed = mains()
            .map(|(.., s)| reserved(&s.schedule).saturating_mul(s.schedule.replicas.into()))
            .fold(0, u64::saturating_add);
        capacity > 0
            && needed > 0
            && there.map(|s| reserved(&s.schedule)).fold(needed, u64::saturating_add) > capacity
    };
    let is_short = exceeds(node.facts.memory_bytes, |s| s.reserved_memory_bytes)
        || exceeds(node.facts.cpu_millis, |s| s.reserved_cpu_millis);
    is_short.then(|| format!("{} is short of unreserved memory or CPU", node.name))
}

/// Works like [`refuse_target`] before a transfer has begun, when the node must not have any of the volumes.
pub fn refuse_new_target(state: &State, group: &DataGroup<'_>, node: &Node) -> Option<String> {
    let is_there = |v: &&VolumeRef| {
        state
            .volume_record(&v.name, node.id)
            .is_some_and(|there| !there.location().starts_with('/'))
    };
    refuse_target(state, group, node).or_else(|| {
        let id = &group.volumes.iter().find(is_there)?.id;
        let node = &node.name;
        Some(format!(
            "{node} has another volume {id}, which `jaco volume remove {id} --node {node}` deletes"
        ))
    })
}

/// Lists the other nodes, the best first: those with a standing copy, and then those with the least data and the fewest replicas.
pub fn rank_targets<'a>(state: &'a State, volumes: &[VolumeRef], from: NodeId) -> Vec<&'a Node> {
    let mut nodes: Vec<_> =
        state.nodes().map(|node| &**node).filter(|node| node.id != from).collect();
    nodes.sort_by_cached_key(|node| {
        let lacks_copy = state.standing_copies(volumes).all(|copy| copy.node != node.name);
        let copies = state.copies().filter(|copy| copy.node == node.name).count();
        (
            lacks_copy,
            copies + state.volumes().filter(|volume| volume.node == node.id).count(),
            state.load(node.id),
        )
    });
    nodes
}

/// Returns whether a node may store a group's data. Constraints apply, except those that pin a service to certain hosts.
fn may_store(group: &DataGroup<'_>, node: &Node) -> bool {
    group.services.iter().all(|(.., planned)| {
        let mut schedule = planned.schedule.clone();
        schedule.constraints.retain(|constraint| !constraint.starts_with("node.hostname == "));
        schedule.service_labels.clear();
        expels(
            &NodeRequirements { schedule: &schedule, placement: &Placement::Spread, pins: &[] },
            node,
        )
        .is_none()
    })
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
        state.standing_copies(&group.volumes).any(|copy| copy.node == node.name)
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
        (fails_over && is_refused, !keeps_copy(node), !has_backups, is_refused)
    };
    nodes.into_iter().min_by_key(rank).unwrap_or(own)
}

/// Lists the volumes of a node that ask for a standing copy.
pub fn list_copied_volumes<'a>(
    state: &'a State,
    node: &'a Node,
) -> impl Iterator<Item = (&'a str, Duration)> {
    let policies = state.services_in_force().filter(|(.., s)| !s.schedule.is_global());
    policies.flat_map(move |(deployment, _, service)| {
        let is_own = move |name: &str| {
            state
                .live_volume(name, &node.name)
                .is_some_and(|r| r.confirmed && r.volume.deployment == *deployment)
        };
        service
            .schedule
            .copy_policies()
            .filter(move |(name, _)| is_own(name))
            .filter_map(|(name, policy)| Some((name, policy.interval?.to_std())))
    })
}

/// Returns the update of a standing copy that a node should start now.
pub fn plan_standing_copy(state: &State, own: &Node, now: Timestamp) -> Option<VolumeTransfer> {
    let (name, _) = list_copied_volumes(state, own).find(|(name, interval)| {
        let delay = |copy: &VolumeCopy| {
            if copy.error.is_some() { MAX_RETRY_DELAY.min(*interval) } else { *interval }
        };
        let mut copies = state
            .copies()
            .filter(|copy| copy.role == CopyRole::Standing && copy.find_volume(name).is_some());
        let mut busy =
            state.transfers().filter(|t| t.is_undecided()).flat_map(VolumeTransfer::all_volumes);
        copies.all(|copy| now.since(copy.attempted_at) >= delay(copy))
            && busy.all(|volume| volume.name != *name)
    })?;
    let seed = state.live_volume(name, &own.name)?;
    let group = state.owned_group(seed);
    let to = choose_copy_node(state, &group, own, now).name.clone();
    let mut transfer = VolumeTransfer::new(
        &format!("{name} {}", state.index()),
        TransferKind::Copy,
        group.volumes,
        own.name.clone(),
        to,
    );
    transfer.consistency = state.copy_policy(&transfer.volumes).consistency;
    Some(transfer)
}

/// Returns whether a copy has expired, or is a standing copy that no manifest asks for and whose volumes are reachable.
pub fn is_unwanted(state: &State, copy: &VolumeCopy, now: Timestamp) -> bool {
    copy.expires_at.is_some_and(|at| at <= now)
        || (copy.role == CopyRole::Standing
            && !state.wants_standing_copy(&copy.volumes)
            && !state.is_last_copy(copy))
}
