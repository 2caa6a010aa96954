//! Switches services to a backup or a standing copy, whether or not their node responds.

use jaco_model::model::{ReplicaId, TransferPhase, VolumeRef, VolumeTransfer};

use super::{fail, reject, switch};
use crate::{
    command::{placing, rejection::Rejection},
    scheduler::{failover::plan_failover, lost::FENCE_MARGIN},
    state::{ReplicaVolume, Transaction},
};

/// Ends the transfers that a recovery would otherwise wait for, because they wait for its lost source or read its copy.
pub(super) fn end_stranded_transfers(tx: &mut Transaction<'_>, recovery: &VolumeTransfer) {
    let state = tx.view().clone();
    let lost = &recovery.from;
    if !recovery.kind.is_recovery() || !state.is_down(lost) {
        return;
    }
    for other in state.transfers().filter(|t| t.is_undecided() && t.overlaps(recovery)) {
        let continues = other.kind.is_recovery() || other.phase == TransferPhase::Installing;
        if other.to == *lost || !continues {
            fail(tx, other.clone(), &format!("{lost} is down"));
        }
    }
}

/// Decides a failover. From this entry on, the lost node does not start the services again.
pub(super) fn begin_failover(
    tx: &mut Transaction<'_>,
    transfer: &mut VolumeTransfer,
) -> Result<(), Rejection> {
    let state = tx.view();
    let from = &transfer.from;
    let source = state
        .node_named(from)
        .filter(|_| state.is_down(from))
        .ok_or_else(|| reject(format!("{from} is back")))?;
    if tx.at().since(source.condition_since) < FENCE_MARGIN {
        return Err(Rejection::conflict(format!("waiting for {from} to stop its containers")));
    }
    let copy =
        state.copy(&transfer.copy).ok_or_else(|| reject("its copy was removed".to_owned()))?;
    transfer.reason = plan_failover(state, copy, "").map_err(reject)?.reason;
    stop_replicas(tx, transfer)
}

/// Holds the replicas of a recovery. Runs and tasks are removed instead, because they must not start twice.
pub(super) fn stop_replicas(
    tx: &mut Transaction<'_>,
    transfer: &VolumeTransfer,
) -> Result<(), Rejection> {
    switch::check_source(tx.view(), transfer)?;
    switch::check_obstacle(tx.view(), transfer)?;
    for replica in tx.view().interrupted_replicas(transfer) {
        switch::remove_run(tx, &replica)?;
    }
    switch::stop_replicas(tx, transfer)
}

/// Gives the services the installed data, and returns the next phase.
pub(super) fn switch(
    tx: &mut Transaction<'_>,
    transfer: &VolumeTransfer,
) -> Result<TransferPhase, Rejection> {
    let to = switch::find_node(tx.view(), &transfer.to)?;
    let moves = transfer.from != transfer.to;
    if moves {
        switch::move_group(tx, transfer, to)
            .map_err(|refusal| Rejection::conflict(refusal.error.message))?;
    }
    for VolumeRef { id, name, deployment } in &transfer.volumes {
        // The id of an anonymous volume, such as `shop/db.1:/data`, has its last replica and its path.
        let anonymous = id.split_once(':').and_then(|(owner, path)| {
            Some((owner.replace('/', ".").parse::<ReplicaId>().ok()?, path))
        });
        let Some((replica, path)) = anonymous.filter(|_| tx.view().is_awaited_volume(name)) else {
            continue;
        };
        // The scheduler creates the waiting replicas again, beside the volume.
        let state = tx.view().clone();
        let waiting = state
            .replicas_of_service(deployment, &replica.service)
            .filter(|r| r.starting_at.is_none());
        waiting.for_each(|waiting| placing::remove(tx, waiting));
        let row = ReplicaVolume {
            replica: replica.clone(),
            path: path.to_owned(),
            name: name.clone(),
            node: to,
        };
        tx.put_replica_volumes(
            &replica,
            state.volumes_of_replica(&replica).cloned().chain([row]).collect(),
        );
    }
    switch::record_filled(tx, transfer, &transfer.volumes)?;
    Ok(if moves { TransferPhase::Retiring } else { TransferPhase::Done })
}
