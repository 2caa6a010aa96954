//! Switches services to a backup or a standing copy, whether or not their node responds.

use jaco_model::model::{Node, NodeId, TransferPhase, VolumeRef};

use super::{fail, reject, switch};
use crate::{
    command::{
        rejection::Rejection,
        volumes::{
            leftovers,
            selection::{remove_users, remove_waiting_replicas},
        },
    },
    scheduler::{
        failover::{find_assumed_loss, find_outage, plan_failover},
        lost::FENCE_MARGIN,
    },
    state::{ReplicaVolume, Rules, Transaction, Transfer, TransferOperation, parse_anonymous_id},
};

/// Ends the other restores of a whole application when one fails or is cancelled, so that its
/// volumes do not end up at different times. Lost data is better old than absent, and is restored.
pub(super) fn end_rest_of_application(tx: &mut Transaction<'_>, failed: &Transfer) {
    if !failed.operation.holds_clients() {
        return;
    }

    let state = tx.view().clone();
    let is_owned =
        |volume: &VolumeRef| failed.volumes.iter().any(|v| v.deployment == volume.deployment);
    let rest = state.transfers().filter(|other| {
        let may_end = other.is_undecided() && other.phase != TransferPhase::Installing;
        let replaces_data =
            other.volumes.iter().all(|volume| is_owned(volume) && !state.has_lost_data(volume));
        other.operation.holds_clients() && other.id != failed.id && may_end && replaces_data
    });

    let reason = format!("it stays as it is, like {}", VolumeRef::join(&failed.volumes));
    for other in rest {
        fail(tx, other.clone(), &reason);
    }
}

/// Ends the transfers that a recovery would otherwise wait for, because they wait for its lost
/// source or read its copy.
pub(super) fn end_stranded_transfers(tx: &mut Transaction<'_>, recovery: &Transfer) {
    let state = tx.view().clone();
    let lost = &recovery.from;
    if !recovery.operation.is_recovery() || !state.is_down(lost) {
        return;
    }

    let is_in_the_way = |other: &&Transfer| other.is_undecided() && other.overlaps(recovery);
    for other in state.transfers().filter(is_in_the_way) {
        let continues = other.operation.is_recovery() || other.phase == TransferPhase::Installing;
        if other.to == *lost || !continues {
            fail(tx, other.clone(), &format!("{lost} is down"));
        }
    }
}

/// Decides a failover. From this entry on, the lost node does not start the services again.
pub(super) fn begin_failover(
    tx: &mut Transaction<'_>,
    transfer: &mut Transfer,
) -> Result<(), Rejection> {
    if transfer.is_disposal() {
        transfer.reason = Some("it is disposable, and starts empty".to_owned());
        return stop_replicas(tx, transfer);
    }

    let state = tx.view();
    let from = &transfer.from;
    let copy = state.copy(&transfer.copy);
    let has_stopped = copy.is_some_and(|copy| state.writer_status(copy).is_stopped());
    let is_lost =
        |source: &Node| match copy.and_then(|copy| find_outage(state, &copy.volumes, source)) {
            Some(_) if state.follows(Rules::V0_1_3) => true,
            _ => state.is_down(from),
        };
    let source = state
        .node_named(from)
        .filter(|source| is_lost(source))
        .ok_or_else(|| reject(format!("{from} is back")))?;

    let is_fenced = state.is_down(from) && tx.at().since(source.condition_since) >= FENCE_MARGIN;
    if !has_stopped && !is_fenced {
        return Err(Rejection::conflict(format!("waiting for {from} to stop its containers")));
    }

    // Planning again checks the copy and the target, and describes the loss as it is now.
    let copy = copy.ok_or_else(|| reject("its copy was removed".to_owned()))?;
    transfer.reason = plan_failover(state, copy, "", tx.at()).map_err(reject)?.reason;
    if let TransferOperation::Failover(failover) = &mut transfer.operation
        && state.follows(Rules::V0_1_3)
    {
        failover.assumed_loss = find_assumed_loss(state, copy, source);
    }
    stop_replicas(tx, transfer)
}

/// Holds the replicas of a recovery. Runs and tasks are removed instead, because they must not
/// start twice.
pub(super) fn stop_replicas(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<(), Rejection> {
    switch::check_source(tx.view(), transfer)?;
    switch::check_obstacle(tx.view(), transfer)?;

    for replica in tx.view().interrupted_replicas(transfer) {
        switch::remove_run(tx, &replica, "its data was replaced")?;
    }
    switch::stop_replicas(tx, transfer)
}

/// Gives the services the installed data, and returns the next phase.
pub(super) fn switch(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<TransferPhase, Rejection> {
    let to = switch::find_node(tx.view(), &transfer.to)?;
    let judge = |volume: &VolumeRef| switch::judge_former_data(tx.view(), transfer, &volume.name);
    let former: Vec<_> = transfer.volumes.iter().map(judge).collect();

    // An anonymous volume that is deleted or given up no longer belongs to its replica.
    let is_detached = |volume: &&VolumeRef| {
        let state = tx.view();
        let is_new = state.follows(Rules::V0_1_3) && state.volume(&volume.name).is_none();
        is_new || state.is_awaited_volume(&volume.name)
    };
    let detached: Vec<_> = transfer.volumes.iter().filter(is_detached).collect();

    for volume in &transfer.volumes {
        release_placeholder(tx, transfer, volume);
    }
    let moves = transfer.from != transfer.to;
    if moves {
        // The data is already installed, so the target must repeat its report, and not give up.
        switch::move_group(tx, transfer, to)
            .map_err(|refusal| Rejection::conflict(refusal.error.message))?;
    }

    for volume in detached {
        attach_anonymous_volume(tx, volume, to);
    }
    switch::record_filled(tx, transfer, &transfer.volumes, &former)?;
    Ok(if moves { TransferPhase::Retiring } else { TransferPhase::Done })
}

/// Takes waiting services off a node that is no part of their recovery, so that they are placed
/// beside their data.
fn release_placeholder(tx: &mut Transaction<'_>, transfer: &Transfer, volume: &VolumeRef) {
    let state = tx.view().clone();
    let Some(placeholder) = state.find_placeholder(&volume.name) else { return };
    let node = placeholder.volume.node;
    if [&transfer.from, &transfer.to].contains(&&state.node_name(node)) {
        return;
    }

    // Other data binds the services to that node, so the restored volume becomes a spare.
    let group = state.placement_group(placeholder).volumes;
    let records = || group.iter().filter_map(|member| state.volume_record(&member.name, node));
    if records().any(|record| record.confirmed) {
        return;
    }

    for record in records() {
        remove_users(tx, &record.volume.name, node);
    }
    for record in records() {
        leftovers::remove_volume(tx, &record.volume.name, node);
    }
}

/// Gives a restored volume back to its replica, if it is an anonymous one.
fn attach_anonymous_volume(tx: &mut Transaction<'_>, volume: &VolumeRef, node: NodeId) {
    let Some((replica, path)) = parse_anonymous_id(&volume.id) else { return };

    let mut rows: Vec<_> = tx.view().volumes_of_replica(&replica).cloned().collect();
    remove_waiting_replicas(tx, &replica);
    rows.push(ReplicaVolume {
        replica: replica.clone(),
        path: path.to_owned(),
        name: volume.name.clone(),
        node,
    });
    tx.put_replica_volumes(&replica, rows);
}
