//! Moves the services whose only data is disposable, when their node is lost or drained.
//!
//! That is a failover without a copy: all its volumes start empty.

use jaco_model::model::{Node, NodeCondition, Replica, Timestamp};

use super::{
    failover::{MeasureOutage, find_outage, is_being_recovered, is_needed, plan_takeover},
    lost::delay_before_move,
    transfers::rank_targets,
};
use crate::state::{DataGroup, FailoverOperation, State, Transfer, VolumeRecord};

/// Plans to start the services of a volume on empty volumes elsewhere. Returns `None` if they have
/// other data, or no node can take them.
fn plan_fresh_start<'a>(
    state: &'a State,
    record: &'a VolumeRecord,
    source: &Node,
) -> Option<(Transfer, DataGroup<'a>)> {
    if !state.own_policy(&record.volume.deployment, &record.volume.name).is_disposable {
        return None;
    }
    let group = state.data_group(record);
    let is_global = group.services.iter().any(|(.., planned)| planned.schedule.is_global());
    if is_global || !group.volumes.iter().all(|volume| state.is_disposable(volume)) {
        return None;
    }

    let seed = format!("disposable {} {}", group.volumes[0].name, state.index());
    let mut targets = rank_targets(state, &group.volumes, source.id).into_iter();
    let transfer = targets.find_map(|to| {
        let failover = FailoverOperation { emptied: group.volumes.clone(), ..Default::default() };
        plan_takeover(state, &group, (source, to), failover, &seed).ok()
    })?;
    Some((transfer, group))
}

/// Returns whether the services of a group may run on two nodes for a moment.
fn may_overlap(group: &DataGroup<'_>) -> bool {
    group.services.iter().all(|(.., planned)| !planned.schedule.never_runs_twice())
}

/// Returns whether a replica leaves a node that is drained, although it has volumes there.
pub(crate) fn leaves_without_data(state: &State, replica: &Replica, node: &Node) -> bool {
    let mut own = state
        .local_volumes_on(node.id)
        .filter(|record| state.mounts_volume(replica, &record.volume.name));
    let planned = own.next().and_then(|record| plan_fresh_start(state, record, node));

    planned.is_some_and(|(_, group)| may_overlap(&group))
}

/// Returns the failovers of disposable volumes that a node must start now, because it gets them.
pub fn plan_disposals(
    state: &State,
    own: &Node,
    now: Timestamp,
    measure: MeasureOutage<'_>,
) -> Vec<Transfer> {
    let mut due: Vec<Transfer> = Vec::new();
    let leaving =
        state.nodes().filter(|node| node.is_being_emptied() || !node.condition.holds_replicas());

    // The leader decides when a node that has not joined a restored cluster is given up.
    for source in leaving.filter(|node| !state.is_former_member(node.id)) {
        for record in state.local_volumes_on(source.id) {
            let Some((transfer, group)) = plan_fresh_start(state, record, source) else { continue };
            let delays = group
                .services
                .iter()
                .map(|(.., planned)| delay_before_move(&planned.schedule, state.settings()));
            let delay = delays.max().unwrap_or_default().to_std();

            let may_leave = match find_outage(state, &[], source) {
                Some(outage) if measure(&outage) < delay => false,
                _ => source.condition == NodeCondition::Down || may_overlap(&group),
            };
            if may_leave
                && transfer.to == own.name
                && is_needed(state, &transfer.volumes)
                && !is_being_recovered(state, &transfer, now)
                && due.iter().all(|other| other.id != transfer.id)
            {
                due.push(transfer);
            }
        }
    }
    due
}
