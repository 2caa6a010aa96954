//! Records the results of backups, and holds back the services whose lost data has one.

use jaco_model::model::{
    CopyRole, DeletionCause, Feature, NodeName, Timestamp, VolumeBackup, VolumeTransfer,
};

use crate::state::{State, Transaction, VolumeRecord};

pub(super) fn record_success(
    tx: &mut Transaction<'_>,
    transfer: &VolumeTransfer,
    backup: &VolumeBackup,
) {
    let now = tx.at();
    for stored in &backup.volumes {
        tx.update_backup_status(&stored.volume, |status| {
            status.taken_at = Some(backup.taken_at);
            status.bytes = stored.bytes;
            status.node = backup.node.clone();
            status.attempted_at = now;
            status.error = None;
            status.warning = transfer.reason.clone();
            status.count += 1;
            status.lineage = backup.lineages.0.get(&stored.volume.name).cloned();
        });
    }

    // A standing copy stays, so that the next backup sends only changes.
    if tx.view().copy(&transfer.copy).is_some_and(|copy| copy.role == CopyRole::Temporary) {
        tx.discard_copy(&transfer.copy, DeletionCause::Temporary);
    }
}

pub(super) fn record_failure(tx: &mut Transaction<'_>, transfer: &VolumeTransfer) {
    if !transfer.kind.is_backup() {
        return;
    }

    let now = tx.at();
    for volume in tx.view().archived_volumes(transfer) {
        tx.update_backup_status(volume, |status| {
            status.attempted_at = now;
            status.error = transfer.reason.clone();
        });
    }
}

/// Handles a node that leaves: the backups on it are due again, and the services of its volumes
/// wait for theirs.
pub(super) fn forget_node(tx: &mut Transaction<'_>, node: &NodeName) {
    let state = tx.view().clone();
    for status in state.backup_statuses().filter(|status| status.node.as_ref() == Some(node)) {
        tx.update_backup_status(&status.volume, |status| {
            status.taken_at = None;
            status.node = None;
            status.attempted_at = Timestamp(0);
            status.warning = Some(format!("its last backup has left the cluster with {node}"));
        });
    }

    let Some(node) = state.node_named(node) else { return };
    for record in state.local_volumes_on(node.id).filter(|record| may_have_backup(&state, record)) {
        let services = state
            .dependants_of_volume(record)
            .map(|(deployment, service, _)| format!("{deployment}/{service}"))
            .collect();

        // A row without data only holds the place of the data that is awaited already.
        let is_placeholder = !record.confirmed && state.is_awaited_volume(&record.volume.name);
        tx.update_backup_status(&state.volume_ref(record), |status| {
            status.awaited_by = services;
            if state.supports(Feature::DataLineage) && !is_placeholder {
                status.lineage = Some(record.data_lineage());
            }
        });
    }
}

fn may_have_backup(state: &State, record: &VolumeRecord) -> bool {
    let volume = state.volume_ref(record);
    let status = state.backup_status(&volume.name).filter(|status| status.count > 0);

    if state.supports(Feature::DataLineage) {
        let mut restores = state.transfers().filter(|t| t.kind.is_recovery() && t.is_undecided());
        if restores.any(|restore| restore.volumes.iter().any(|own| own.name == volume.name)) {
            return true;
        }

        // Many images declare volumes that they never write to.
        if state.is_anonymous(&volume) && status.is_some_and(|status| status.bytes == 0) {
            return false;
        }
    }
    if status.is_some() {
        return true;
    }

    // A restored cluster does not know the backups that are newer than its own.
    state.is_former_member(record.volume.node) && state.backup_policy(&volume).schedule.is_some()
}
