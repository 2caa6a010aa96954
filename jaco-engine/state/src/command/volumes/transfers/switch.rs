//! Stops the replicas of a transfer, and switches them to its copy.
//!
//! A replica keeps its id throughout. It gets a new generation, which waits while the transfer
//! holds it. If the transfer fails, the replica therefore starts in place, even on a node that
//! takes no new replicas.

use std::sync::Arc;

use jaco_model::model::{
    DeletionCause, Intent, MainContainerRef, NodeId, NodeName, NodeStatus, Observation, Replica,
    StorageName, Volume, VolumeRef,
};

use super::{backups, copies, reject};
use crate::{
    command::{
        cron, placing,
        rejection::Rejection,
        subnet,
        volumes::{
            data_loss,
            leftovers::{self, FormerData},
            records, selection,
        },
    },
    scheduler::transfers::refuse_target,
    state::{
        ReplicaVolume, RestoreCheck, Rules, State, StorageCondition, StoredRevision, Transaction,
        Transfer, TransferOperation, VolumeRecord, is_host_path, unbind_from_replaced_paths,
    },
};

pub(super) fn find_node(state: &State, name: &NodeName) -> Result<NodeId, Rejection> {
    state.node_named(name).map(|node| node.id).ok_or_else(|| reject(format!("{name} was removed")))
}

/// Checks that the source of a transfer is what it was at the request.
pub(super) fn check_source(state: &State, transfer: &Transfer) -> Result<(), Rejection> {
    find_node(state, &transfer.from)?;
    find_node(state, &transfer.to)?;

    for volume in &transfer.volumes {
        if !is_on_source(state, transfer, volume) {
            return Err(reject(format!("{} is no longer on {}", volume.id, transfer.from)));
        }
    }
    Ok(())
}

fn is_on_source(state: &State, transfer: &Transfer, volume: &VolumeRef) -> bool {
    if transfer.source_copy().is_some_and(|copy| state.copy(copy).is_none()) {
        return false;
    }

    let is_live = state.live_volume(&volume.name, &transfer.from).is_some();
    match transfer.operation {
        // A restore may create a volume, or fill one that only holds the place of lost data.
        TransferOperation::Restore(_) | TransferOperation::Reinstate { .. } => {
            is_live
                || state.volume(&volume.name).is_none()
                || state.find_placeholder(&volume.name).is_some()
        }
        // These read no volume.
        TransferOperation::Import { .. }
        | TransferOperation::Clone { source_copy: Some(_), .. } => true,
        _ => is_live,
    }
}

/// Checks that the group of a move is unchanged, and may still run on the target.
pub(super) fn check_target(state: &State, transfer: &Transfer) -> Result<NodeId, Rejection> {
    let seed =
        transfer.volumes.first().and_then(|volume| state.live_volume(&volume.name, &transfer.from));
    let group =
        seed.map(|seed| state.data_group(seed)).filter(|group| group.volumes == transfer.volumes);
    let (Some(group), Some(to)) = (group, state.node_named(&transfer.to)) else {
        return Err(reject("the volumes of its services have changed".to_owned()));
    };

    match refuse_target(state, &group, to) {
        // The node may have just restarted, so the report is repeated.
        Some(reason) if to.status != NodeStatus::Ready => Err(Rejection::conflict(reason)),
        Some(reason) => Err(reject(reason)),
        None => Ok(to.id),
    }
}

fn is_elsewhere(state: &State, volume: &VolumeRef, node: &NodeName) -> bool {
    state.volume(&volume.name).is_some() && state.live_volume(&volume.name, node).is_none()
}

/// Checks that the volumes which a transfer replaces have not appeared elsewhere.
pub(super) fn check_destination(state: &State, transfer: &Transfer) -> Result<(), Rejection> {
    let mut filled = transfer.filled_volumes().iter();
    match filled.find(|volume| is_elsewhere(state, volume, &transfer.to)) {
        Some(volume) => Err(reject(format!("{} is no longer on {}", volume.id, transfer.to))),
        None => Ok(()),
    }
}

pub(super) fn check_obstacle(state: &State, transfer: &Transfer) -> Result<(), Rejection> {
    match state.find_stop_obstacle(transfer) {
        Some(obstacle) => Err(Rejection::conflict(obstacle)),
        None => Ok(()),
    }
}

/// Gives each running replica of a transfer a new generation, which the transfer holds.
pub(super) fn stop_replicas(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<(), Rejection> {
    check_obstacle(tx.view(), transfer)?;

    let mut replicas = tx.view().interrupted_replicas(transfer);
    replicas.retain(|replica| {
        replica.intent == Intent::Run && !tx.view().stays_ended(replica, transfer)
    });
    // A sidecar refers to the new generation of its main replica.
    replicas.sort_by_key(|replica| replica.beside.is_some());

    for old in replicas {
        let generation = tx.view().next_generation(old.generation);
        let at = tx.at();
        let main = tx
            .view()
            .main_replica_of(&old)
            .map(|main| MainContainerRef { replica: main.id.clone(), generation: main.generation });
        tx.put_replica(Replica {
            generation,
            beside: main.or_else(|| old.beside.clone()),
            observed: Observation { generation, ..Observation::default() },
            observed_at: at,
            created_at: at,
            starting_at: None,
            running_since: None,
            log_tail: None,
            ..Replica::clone(&old)
        });
    }
    Ok(())
}

/// Returns the row that a volume gets on the target of a transfer. A directory of a host becomes a
/// volume of the engine there.
fn relocate(record: &VolumeRecord, transfer: &Transfer, node: NodeId) -> VolumeRecord {
    let name = &record.volume.name;
    let external = record.volume.external && !is_host_path(name);
    let installed = transfer.lineages.0.get(name);
    VolumeRecord {
        volume: Arc::new(Volume { node, external, ..Volume::clone(&record.volume) }),
        confirmed: true,
        spare: false,
        lineage: installed.or(record.lineage.as_ref()).cloned(),
        // The mark is part of the installation. A node that fails right afterwards could not report
        // it, and would take an empty namesake for the installed data.
        is_marked: installed.is_some(),
        condition: StorageCondition::Present,
        directory: None,
        // A move brings the same data, so it is no answer to the question whether that fits.
        check: if transfer.operation.is_move() { record.check } else { RestoreCheck::Passed },
        ..record.clone()
    }
}

/// Says whether the data that a transfer replaces in a volume stays at hand.
pub(super) fn judge_former_data(
    state: &State,
    transfer: &Transfer,
    name: &StorageName,
) -> FormerData {
    let is_present = state.used_volume(name).is_some_and(VolumeRecord::has_data);
    if is_present && !transfer.operation.has_lost_source() {
        FormerData::Kept
    } else {
        FormerData::OutOfReach
    }
}

/// Puts volumes and replicas on the target.
pub(super) fn move_group(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
    to: NodeId,
) -> Result<(), Rejection> {
    let replicas = tx.view().interrupted_replicas(transfer);
    let in_memory = list_in_memory(tx.view(), transfer);
    forget_ended_runs(tx, transfer)?;

    for volume in &transfer.volumes {
        move_volume(tx, transfer, volume, to);
    }

    for replica in replicas.iter().filter(|replica| replica.intent == Intent::Run) {
        if let Some(planned) = tx.view().service_of_replica(replica).cloned() {
            subnet::provide(tx, &replica.id.deployment, &planned.schedule, to)
                .map_err(|refusal| reject(refusal.error.message))?;
            placing::bind_added_volumes(tx, &replica.id.deployment, &planned, to);
        }

        let observed = if tx.view().stays_ended(replica, transfer) {
            replica.observed.clone()
        } else {
            Observation { generation: replica.generation, ..Observation::default() }
        };
        tx.put_replica(Replica {
            node: to,
            preparation: None,
            observed,
            ..Replica::clone(replica)
        });
    }

    // This also takes along the services that mount nothing else.
    for old in in_memory {
        let record = VolumeRecord {
            volume: Arc::new(Volume { node: to, ..Volume::clone(&old.volume) }),
            confirmed: false,
            ..old
        };
        tx.put_volume_record(record.clone());
        selection::select(tx, &record);
    }

    consume_copy(tx, transfer);
    Ok(())
}

/// Lists the volumes in memory that are placed with those of a transfer on its source.
fn list_in_memory(state: &State, transfer: &Transfer) -> Vec<VolumeRecord> {
    let find = |volume: &VolumeRef| state.live_volume(&volume.name, &transfer.from);
    let Some(seed) = transfer.volumes.iter().find_map(find) else { return Vec::new() };

    let mut placed = state.placement_group(seed).volumes;
    placed.retain(|volume| state.is_in_memory(volume));
    placed.iter().filter_map(find).cloned().collect()
}

/// Records a volume on the target. The source's volume is a spare until it has been set aside.
fn move_volume(tx: &mut Transaction<'_>, transfer: &Transfer, volume: &VolumeRef, to: NodeId) {
    let Some(old) = tx.view().live_volume(&volume.name, &transfer.from) else { return };
    let old = VolumeRecord { key: tx.view().volume_key(old), ..old.clone() };
    let users: Vec<_> = tx.view().volume_users(&old).map(|(user, ..)| user.clone()).collect();

    // An anonymous volume is also recorded with its replica.
    let owners: Vec<_> = tx
        .view()
        .anonymous_volumes_of(&volume.deployment)
        .filter(|row| row.name == volume.name && row.node == old.volume.node)
        .map(|row| row.replica.clone())
        .collect();
    for owner in owners {
        let mut rows: Vec<ReplicaVolume> = tx.view().volumes_of_replica(&owner).cloned().collect();
        for row in rows.iter_mut().filter(|row| row.name == volume.name) {
            row.node = to;
        }
        tx.put_replica_volumes(&owner, rows);
    }

    tx.put_volume_record(relocate(&old, transfer, to));
    tx.put_volume_record(VolumeRecord { spare: true, ..old });
    tx.outdate_plans(users);
}

/// Deletes the ended runs that mount the source's volumes. Their containers would keep these
/// volumes in the engine, and a cluster that is restored from an older backup would start on them,
/// although they are empty.
fn forget_ended_runs(tx: &mut Transaction<'_>, transfer: &Transfer) -> Result<(), Rejection> {
    let state = tx.view().clone();
    for replica in state.replicas_on(find_node(&state, &transfer.from)?) {
        let id = &replica.id;
        let mounts = |volume: &VolumeRef| state.mounts_volume(replica, &volume.name);
        if let Some(tick) = replica.tick
            && replica.has_ended()
            && transfer.volumes.iter().any(mounts)
            && state.deployment(&id.deployment).is_some_and(|row| state.is_kept_run(row, replica))
        {
            let service = state.task(id).map_or(&id.service, |task| &task.service);
            cron::forget(tx, &id.deployment, service, tick)?;
        }
    }
    Ok(())
}

/// Removes a replica if it is an open run or a task.
pub(in crate::command) fn remove_run(
    tx: &mut Transaction<'_>,
    replica: &Replica,
    reason: &str,
) -> Result<(), Rejection> {
    let Some(tick) = replica.tick else { return Ok(()) };
    let id = &replica.id;
    let state = tx.view().clone();

    // A scheduled run stays in the history of its service.
    if state.task(id).is_none()
        && replica.intent == Intent::Run
        && state.deployment(&id.deployment).is_some_and(|row| state.is_kept_run(row, replica))
    {
        return cron::give_up(tx, &id.deployment, &id.service, tick, reason);
    }
    placing::remove(tx, replica);
    Ok(())
}

/// Records the volumes that a transfer has filled on its target. `former` says what has become of
/// the data that each of them had.
pub(super) fn record_filled(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
    volumes: &[VolumeRef],
    former: &[FormerData],
) -> Result<(), Rejection> {
    let node = find_node(tx.view(), &transfer.to)?;
    let mut replaced = Vec::new();
    for volume in volumes {
        let name = &volume.name;
        let old = tx.view().volume_record(name, node).map(|record| VolumeRecord::clone(record));
        if let Some(old) = old.as_ref().filter(|old| leaves_previous_data(tx.view(), old)) {
            replaced.push((volume.clone(), old.clone()));
        }

        let old = old.unwrap_or_else(|| describe_new_volume(tx.view(), volume, node));
        let mut record = relocate(&old, transfer, node);
        record.spare = is_elsewhere(tx.view(), volume, &transfer.to);
        data_loss::forget_loss(tx, &record);

        // The backups of a namesake do not protect this data.
        let backed_up = tx.view().backup_status(name).and_then(|status| status.lineage.as_ref());
        if !record.spare
            && backed_up.is_some_and(|data| !data.is_related_to(&record.data_lineage()))
        {
            tx.remove_backup_status(name);
        }
        backups::recall_status(tx, volume, &record);
        backups::carry_coverage(tx, transfer, volume, &record);
        tx.put_volume_record(record);
    }

    consume_copy(tx, transfer);
    for (volume, former) in volumes.iter().zip(former) {
        leftovers::detach_standing_copies(tx, &volume.name, *former);
    }

    // A recovery that changes the node leaves the previous data on its source.
    let (previous_node, _) = transfer.interrupted_volumes();
    if *previous_node == transfer.to {
        copies::keep_previous(tx, transfer, &transfer.to, &replaced);
    }
    Ok(())
}

/// Returns whether a node sets data aside when it replaces a volume.
fn leaves_previous_data(state: &State, old: &VolumeRecord) -> bool {
    // A directory of a host stays in place.
    if old.location().starts_with('/') || old.condition == StorageCondition::Bound {
        return false;
    }

    // If the row is wrong, the node reports the data that it has set aside.
    if state.follows(Rules::V0_1_3) {
        old.has_data()
    } else {
        !state.is_awaited_volume(&old.volume.name)
    }
}

fn describe_new_volume(state: &State, volume: &VolumeRef, node: NodeId) -> VolumeRecord {
    let key = volume.id.key();
    let mut record = VolumeRecord::new(&volume.name, node, &volume.deployment, false);
    record.key = key.to_owned();

    record.is_provisional = records::is_unclaimed(state, &record);
    record
}

/// Removes the row of an installed copy, and frees services from the hosts whose directories it has
/// replaced.
fn consume_copy(tx: &mut Transaction<'_>, transfer: &Transfer) {
    // A restore may take only some of the volumes in an existing copy.
    let is_left =
        |copied: &VolumeRef| transfer.volumes.iter().all(|volume| volume.name != copied.name);
    let has_rest = matches!(transfer.operation, TransferOperation::Reinstate { .. })
        && tx.view().copy(&transfer.copy).is_some_and(|copy| copy.volumes.iter().any(is_left));
    if has_rest {
        tx.edit_copy(&transfer.copy, |copy| copy.volumes.retain(is_left));
    } else {
        tx.discard_copy(&transfer.copy, DeletionCause::Installed);
    }

    if !transfer.all_volumes().any(|volume| is_host_path(&volume.name)) {
        return;
    }

    let state = tx.view().clone();
    for deployment in state.deployments() {
        for old in state.stored_revisions(&deployment.name) {
            let mut new = StoredRevision::clone(old);
            for service in new.services.values_mut() {
                unbind_from_replaced_paths(&state, &mut service.schedule);
            }
            if new != **old {
                tx.put_revision(&deployment.name, new);
            }
        }
    }
}

/// Replaces the source's rows with a copy. Volumes that JACO has not created stay in place as
/// spares.
pub(super) fn retire(tx: &mut Transaction<'_>, transfer: &Transfer) -> Result<(), Rejection> {
    let node = find_node(tx.view(), &transfer.from)?;
    let has_lineages = tx.view().follows(Rules::V0_1_3);

    let mut retired = Vec::new();
    for volume in &transfer.volumes {
        let record = tx.view().volume_record(&volume.name, node);
        let Some(record) = record.filter(|record| record.may_retire()).cloned() else { continue };

        leftovers::remove_volume(tx, &volume.name, node);
        if record.has_data() || !has_lineages {
            retired.push((volume.clone(), VolumeRecord::clone(&record)));
        }
    }
    copies::keep_previous(tx, transfer, &transfer.from, &retired);
    Ok(())
}

/// Lists as spares the volumes that the target of a failed move may have installed.
pub(super) fn record_leftovers(tx: &mut Transaction<'_>, transfer: &Transfer) {
    let Ok(to) = find_node(tx.view(), &transfer.to) else { return };
    for VolumeRef { name, .. } in &transfer.volumes {
        if let Some(record) = tx.view().live_volume(name, &transfer.from)
            && tx.view().volume_record(name, to).is_none()
        {
            tx.put_volume_record(VolumeRecord {
                spare: true,
                confirmed: false,
                is_marked: false,
                ..relocate(record, transfer, to)
            });
        }
    }
}
