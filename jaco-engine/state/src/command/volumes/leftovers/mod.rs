//! Decides what becomes of the copies of a volume whose data is replaced, given up or deleted.

use std::time::Duration;

use jaco_model::model::{CopyRole, DeletionCause, NodeId, StorageName, VolumeCopy};

use super::trash::{move_to_trash, trash_copies_instead};
use crate::state::{DataHistory, Rules, Transaction, VolumeRecord};

/// The time for which replaced and deleted data stays.
pub(in crate::command) const RETENTION_TIME: Duration = Duration::from_hours(7 * 24);

/// Removes the row of a volume. Its data was deleted if the row says so, and is otherwise given up.
pub(in crate::command) fn remove_volume(
    tx: &mut Transaction<'_>,
    name: &StorageName,
    node: NodeId,
) {
    let Some(old) = tx.remove_volume_row(name, node) else { return };
    tx.tidy_protection(&old.volume.deployment);
    if old.spare {
        return;
    }

    remember_last_lineage(tx, &old);
    close_history(tx, &old);
    if old.volume.removing {
        tx.remove_backup_status(name);
        if old.disposal.trash.is_some() {
            // Its node has left the cluster with the data.
            trash_copies_instead(tx, &old);
        }
        delete_copies(tx, &old);
    } else if old.confirmed || !tx.view().follows(Rules::V0_1_3) {
        for copy in list_lasting_copies(tx, name) {
            keep_for_good(tx, copy, &format!("{} was given up", tx.view().volume_id(&old)));
        }
    }
}

/// Records what a later apply or an undelete must know of a deleted volume.
fn close_history(tx: &mut Transaction<'_>, old: &VolumeRecord) {
    let data = old.data_lineage();
    let backup = tx.view().backup_status(&old.volume.name).cloned().map(Box::new);
    // A clone that no service has mounted counts as expendable, but somebody may have backed it up.
    if tx.view().is_expendable(old) && (backup.is_none() || old.disposal.is_purged) {
        return tx.remove_history(&data);
    }
    if old.volume.removing {
        // An import has no history until a service mounts it.
        let state = tx.view();
        if backup.is_some() && state.data_history(&data).is_none() && state.follows(Rules::V0_1_4) {
            let is_lasting = state.is_lasting(&data);
            tx.put_history(DataHistory { is_lasting, ..DataHistory::new(state, old) });
        }
        tx.edit_history(&data, |history| {
            history.deleted_by.clone_from(&old.disposal.deleted_by);
            history.backup = backup;
        });
    }
}

fn list_lasting_copies(tx: &Transaction<'_>, name: &StorageName) -> Vec<VolumeCopy> {
    tx.select_copies(|copy| copy.is_listed() && copy.find_volume(name).is_some())
}

/// Lets the copies of a volume know which data it had last. Only its row has known that so far.
fn remember_last_lineage(tx: &mut Transaction<'_>, old: &VolumeRecord) {
    if !old.confirmed || !tx.view().follows(Rules::V0_1_3) {
        return;
    }

    let name = &old.volume.name;
    for mut copy in list_lasting_copies(tx, name) {
        copy.last_lineages.0.insert(name.clone(), old.data_lineage());
        tx.put_copy(copy);
    }
}

/// Takes a deleted volume out of its standing copies. Its previous data goes to the trash, and what
/// was kept for good stays.
fn delete_copies(tx: &mut Transaction<'_>, deleted: &VolumeRecord) {
    let name = &deleted.volume.name;
    let has_trash = tx.view().follows(Rules::V0_1_3);

    for mut copy in list_lasting_copies(tx, name) {
        if has_trash && copy.role != CopyRole::Standing {
            if copy.expires_at.is_none() {
                continue;
            }
            if !deleted.disposal.is_purged {
                let mut volumes = copy.volumes.iter();
                if volumes.all(|volume| tx.view().used_volume(&volume.name).is_none()) {
                    move_to_trash(tx, copy, deleted.disposal.deleted_by.clone());
                }
                continue;
            }
        }

        copy.volumes.retain(|volume| volume.name != *name);
        copy.lineages.0.remove(name);
        copy.last_lineages.0.remove(name);
        if copy.volumes.is_empty() {
            tx.discard_copy(&copy.id, DeletionCause::VolumeDeleted);
        } else {
            tx.put_copy(copy);
        }
    }
}

/// Keeps a copy that may be all that is left of some data. It must neither expire, nor be updated
/// from a successor.
pub(in crate::command) fn keep_for_good(
    tx: &mut Transaction<'_>,
    mut copy: VolumeCopy,
    reason: &str,
) {
    let has_lineages = tx.view().follows(Rules::V0_1_3);
    if has_lineages && copy.role != CopyRole::Standing && copy.expires_at.is_none() {
        return;
    }
    if copy.taken_at.is_none() {
        return tx.discard_copy(&copy.id, DeletionCause::Temporary);
    }

    copy.role = CopyRole::Previous;
    copy.expires_at = None;
    copy.error = None;
    if has_lineages {
        copy.reason = Some(reason.to_owned());
    }
    tx.put_copy(copy);
}

/// Says whether the data that a volume had before is still at hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FormerData {
    /// It has become previous data, or a spare.
    Kept,
    /// It is missing, or on a node that is down.
    OutOfReach,
}

/// Ends the standing copies of the data that a volume no longer has.
pub(super) fn detach_standing_copies(
    tx: &mut Transaction<'_>,
    name: &StorageName,
    former: FormerData,
) {
    let state = tx.view();
    if !state.follows(Rules::V0_1_3) {
        return;
    }

    let outdated = tx.select_copies(|copy| {
        let is_outdated = |volume| state.find_original(copy, volume).is_none();
        copy.role == CopyRole::Standing && copy.find_volume(name).is_some_and(is_outdated)
    });
    let reason =
        format!("it was the standing copy before {} got other data", state.describe_volume(name));

    for copy in outdated {
        let id = copy.id.clone();
        keep_for_good(tx, copy, &reason);
        if former == FormerData::Kept {
            let expires_at = tx.at().after(RETENTION_TIME);
            tx.edit_copy(&id, |copy| copy.expires_at = Some(expires_at));
        }
    }

    // The missing data cannot stand in for what it has replaced earlier.
    if former == FormerData::OutOfReach
        && let Some(newest) = tx.view().find_newest_copy(name).cloned()
        && newest.role == CopyRole::Previous
    {
        keep_for_good(tx, newest, "the data that had replaced it was lost");
    }
}

#[cfg(test)]
mod tests;
