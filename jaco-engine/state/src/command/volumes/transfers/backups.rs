//! Records the results of backups, and holds back the services whose lost data has one.

use jaco_model::model::{
    BackedUpVolume, BackupCoverage, CopyRole, DeletionCause, NodeName, Timestamp, VolumeBackup,
    VolumeBackupStatus, VolumeRef,
};

use crate::state::{
    Rules, State, Transaction, Transfer, TransferOperation, VolumeRecord, find_coverage,
};

/// Makes a backup the newest one of a volume in it.
pub(in crate::command) fn set_newest(
    state: &State,
    status: &mut VolumeBackupStatus,
    backup: &VolumeBackup,
    stored: &BackedUpVolume,
) {
    status.taken_at = Some(backup.taken_at);
    status.bytes = stored.bytes;
    status.node.clone_from(&backup.node);

    if state.follows(Rules::V0_1_3) {
        status.repository.clone_from(&backup.repository);
        status.is_dump = backup.is_dump;
        status.is_on_network = backup.is_on_network;
        status.coverage = None;
        if !backup.is_damaged {
            let lineage = backup.lineages.of(&stored.volume.name).id;
            status.coverage = Some(BackupCoverage { lineage, taken_at: backup.taken_at });
        }
    }
}

/// Gives a volume that returns from the trash the results that its backups have had.
pub(super) fn recall_status(tx: &mut Transaction<'_>, volume: &VolumeRef, record: &VolumeRecord) {
    let state = tx.view().clone();
    let parent = record.data_lineage().parent;
    let deleted = state.data_histories().find(|history| Some(&history.lineage) == parent.as_ref());
    if let Some(earlier) = deleted.and_then(|history| history.backup.as_deref())
        && earlier.volume == *volume
        && state.backup_status(&volume.name).is_none()
        && !record.spare
    {
        tx.update_backup_status(volume, |status| status.clone_from(earlier));
    }
}

/// Records which backup protects the data that a transfer has installed in a volume: the one that
/// it has restored, or one of the data from which the new one has forked.
pub(super) fn carry_coverage(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
    volume: &VolumeRef,
    record: &VolumeRecord,
) {
    let state = tx.view().clone();
    if !state.follows(Rules::V0_1_3) || record.spare {
        return;
    }
    let data = record.data_lineage();
    let old = state.backup_status(&volume.name);

    // Under another id, a restore would not find that backup again.
    if let TransferOperation::Restore(restore) = &transfer.operation
        && let Some((backup, stored)) = transfer.find_restored(volume)
        && stored.volume.id == volume.id
        && !restore.is_partial
    {
        return tx.update_backup_status(volume, |status| {
            // A restored cluster does not know the backups that are newer than its own.
            if status.taken_at <= Some(backup.taken_at) {
                set_newest(&state, status, backup, stored);
                status.count = status.count.max(1);
                status.attempted_at = status.attempted_at.max(backup.taken_at);
            }

            let is_same_place = status.node == backup.node
                && (status.repository.is_empty() || status.repository == backup.repository);
            if is_same_place {
                let taken_at = backup.taken_at;
                status.coverage = Some(BackupCoverage { lineage: data.id, taken_at });
            }
        });
    }

    if let Some(BackupCoverage { lineage, taken_at }) = old.and_then(find_coverage)
        && data.parent == Some(lineage)
        && taken_at <= data.began_at
    {
        let coverage = BackupCoverage { lineage: data.id, taken_at };
        tx.update_backup_status(volume, |status| status.coverage = Some(coverage));
    }
}

pub(super) fn record_success(tx: &mut Transaction<'_>, transfer: &Transfer, backup: &VolumeBackup) {
    let now = tx.at();
    let state = tx.view().clone();
    for stored in &backup.volumes {
        tx.update_backup_status(&stored.volume, |status| {
            set_newest(&state, status, backup, stored);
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

pub(super) fn record_failure(tx: &mut Transaction<'_>, transfer: &Transfer) {
    if !transfer.operation.writes_backup() {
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
    let is_on_node = |status: &VolumeBackupStatus| status.node.as_ref() == Some(node);
    let forget = |status: &mut VolumeBackupStatus| {
        status.taken_at = None;
        status.node = None;
        status.attempted_at = Timestamp(0);
        status.warning = Some(format!("its last backup has left the cluster with {node}"));
    };
    for status in state.backup_statuses().filter(|status| is_on_node(status)) {
        tx.update_backup_status(&status.volume, forget);
    }
    // A volume in the trash would bring its status back.
    tx.edit_histories(|history| {
        if let Some(status) = history.backup.as_deref_mut().filter(|status| is_on_node(status)) {
            forget(status);
        }
    });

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
            if state.follows(Rules::V0_1_3) && !is_placeholder {
                status.lineage = Some(record.data_lineage());
            }
        });
    }
}

fn may_have_backup(state: &State, record: &VolumeRecord) -> bool {
    let volume = state.volume_ref(record);
    let status = state.backup_status(&volume.name).filter(|status| status.count > 0);

    if state.is_disposable(&volume) {
        return false;
    }
    if state.follows(Rules::V0_1_3) {
        let mut restores =
            state.transfers().filter(|t| t.operation.is_recovery() && t.is_undecided());
        if restores
            .any(|restore| restore.volumes.iter().any(|restored| restored.name == volume.name))
        {
            return true;
        }

        // Its owner would rather promote a copy than have the services start empty.
        let own_node = state.node_name(record.volume.node);
        let has_copy = state.copies().any(|copy| {
            let is_complete = copy.role == CopyRole::Standing && copy.taken_at.is_some();
            is_complete && copy.node != own_node && copy.find_volume(&volume.name).is_some()
        });
        let is_wanted = state.copy_policy(std::slice::from_ref(&volume)).interval.is_some()
            || (state.follows(Rules::V0_1_4) && !state.backup_policy(&volume).is_off);
        if has_copy && is_wanted {
            return true;
        }
        // Many images declare volumes that they never write to.
        if state.is_anonymous(&volume) && status.is_some_and(|status| status.bytes == 0) {
            return false;
        }
    }
    if status.is_some() || state.find_succeeding_backup(&volume.name).is_some() {
        return true;
    }

    // A restored cluster does not know the backups that are newer than its own.
    state.is_former_member(record.volume.node) && state.backup_policy(&volume).schedule.is_some()
}
