//! Tells a restored cluster of the backups that the original one has taken.
//!
//! The restored state is older than some of them. They either protect a volume better than the state
//! says, or show that its data had been replaced. Others that it counts have been deleted since.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    convert::InvalidMessage,
    model::{
        Lineage, StorageName, SucceedingBackup, Timestamp, VolumeBackup, VolumeBackupStatus,
        VolumeRef,
    },
    pb,
};

use super::transfers::backups::set_newest;
use crate::{
    command::{Outcome, rejection::Rejection},
    state::{BackupPlace, Rules, State, Transaction, first_position, row::Row},
};

/// Updates the results of backups from what the repositories have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordFormerBackups {
    /// The newest backup of each lineage, the oldest first.
    pub backups: Vec<VolumeBackup>,
    /// The times of the backups that the state counts, although no repository has them.
    pub missing: BTreeSet<Timestamp>,
}

impl RecordFormerBackups {
    /// Creates the command for the backups that a list of all repositories lacks.
    #[must_use]
    pub fn from_absent(state: &State, all: &[VolumeBackup]) -> Self {
        let listed = BTreeSet::from_iter(all.iter().map(|backup| backup.taken_at));
        let searched = state.backup_statuses().filter(|status| {
            state.follows(Rules::V0_1_4) && state.locate_backup(status) != BackupPlace::FormerTarget
        });
        let former = searched.filter_map(|status| status.taken_at);
        let missing = former.filter(|at| *at < state.restored_at() && !listed.contains(at));
        Self { backups: Vec::new(), missing: missing.collect() }
    }

    /// Creates a command for each deployment from a list of all backups, the oldest first.
    #[must_use]
    pub fn from_list(state: &State, all: Vec<VolumeBackup>) -> Vec<Self> {
        // The original cluster may still run, and its later writes never were this cluster's.
        let is_former = |backup: &VolumeBackup| {
            backup.sequence < Some(first_position(state.incarnation()))
                && backup.taken_at < state.restored_at()
        };

        let mut seen = BTreeSet::new();
        let mut by_deployment: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for backup in all.into_iter().rev().filter(|backup| is_former(backup) && !backup.is_damaged)
        {
            let mut is_newest = false;
            for stored in &backup.volumes {
                is_newest |= seen.insert(backup.lineages.of(&stored.volume.name).id);
            }
            if is_newest {
                let owner = backup.volumes[0].volume.deployment.clone();
                by_deployment.entry(owner).or_default().insert(0, backup);
            }
        }
        let for_deployment = |backups| Self { backups, missing: BTreeSet::new() };
        by_deployment.into_values().map(for_deployment).collect()
    }

    /// Returns the statuses that the command would change, with their new values.
    #[must_use]
    pub fn list_changes(&self, state: &State) -> Vec<VolumeBackupStatus> {
        let stored = self.backups.iter().flat_map(|backup| &backup.volumes);
        let names: BTreeSet<_> = stored.map(|stored| &stored.volume.name).collect();
        let revised = names.into_iter().filter_map(|name| self.revise_status(state, name));
        let mut changes = Vec::from_iter(revised);

        for status in state.backup_statuses().filter(|status| status.coverage.is_some()) {
            if status.taken_at.is_some_and(|at| self.missing.contains(&at)) {
                // Its time and its count stay, because the backup may still turn up.
                let mut status = status.clone();
                status.coverage = None;
                changes.push(status);
            }
        }
        changes
    }

    /// Returns the new status of a volume that the cluster has or awaits, if it differs.
    fn revise_status(&self, state: &State, name: &StorageName) -> Option<VolumeBackupStatus> {
        let volume = find_volume(state, name)?;
        let data = state.find_last_lineage(name)?;
        let old = state.backup_status(name).cloned().unwrap_or(VolumeBackupStatus::new(volume));
        let history = Vec::from_iter(self.backups.iter().filter(|b| b.find_volume(name).is_some()));
        let mut status = old.clone();

        let own = history.iter().rfind(|backup| backup.lineages.of(name).id == data.id);
        if let Some(own) = own.filter(|backup| Some(backup.taken_at) > old.taken_at) {
            set_newest(state, &mut status, own, own.find_volume(name)?);
            status.count += 1;
            status.lineage = Some(data.clone());
            if own.taken_at > status.attempted_at {
                status.attempted_at = own.taken_at;
                status.error = None;
            }
        }

        let is_listed = history.iter().any(|backup| Some(backup.taken_at) == old.taken_at);
        let is_newest = |own: &&&VolumeBackup| {
            has_turned_up(state, &old, own) || (!is_listed && has_lost_newest(state, &old, own))
        };
        if let Some(own) = own.filter(is_newest) {
            set_newest(state, &mut status, own, own.find_volume(name)?);
        }

        // The list lacks the repositories that could not be read, so it takes nothing back.
        let known_at = old.successor.as_ref().map(|known| known.taken_at);
        if let Some(found) = find_successor(&history, name, &data)
            && Some(found.taken_at) >= known_at
        {
            status.successor = Some(Box::new(found));
        }
        (status != old).then_some(status)
    }

    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        for revised in self.list_changes(tx.view()) {
            tx.update_backup_status(&revised.volume.clone(), |status| *status = revised);
        }
        Ok(Outcome::Done)
    }
}

/// Returns whether the backup in a restored status has been deleted since, because its repository
/// has only an older one of the same data.
fn has_lost_newest(state: &State, status: &VolumeBackupStatus, newest: &VolumeBackup) -> bool {
    // An earlier search may have missed both, because their host had not joined yet.
    let lineage = newest.lineages.of(&status.volume.name).id;
    let is_same_data = status.coverage.as_ref().is_none_or(|covered| covered.lineage == lineage);
    let is_same_repository =
        (&status.node, &status.repository) == (&newest.node, &newest.repository);
    let is_missing =
        status.taken_at.is_some_and(|at| newest.taken_at < at && at < state.restored_at());
    state.follows(Rules::V0_1_4) && is_same_data && is_same_repository && is_missing
}

/// Returns whether a backup is the one that an earlier search has missed.
fn has_turned_up(state: &State, status: &VolumeBackupStatus, backup: &VolumeBackup) -> bool {
    let is_same = status.taken_at == Some(backup.taken_at);
    state.follows(Rules::V0_1_4) && status.coverage.is_none() && is_same
}

fn find_volume(state: &State, name: &StorageName) -> Option<VolumeRef> {
    if state.is_awaited_volume(name) {
        return Some(state.backup_status(name)?.volume.clone());
    }
    let record =
        state.used_volume(name).filter(|record| record.confirmed && !record.volume.removing)?;
    Some(state.volume_ref(record))
}

/// Returns the newest backup of a volume if it has data that came after `data`. Times cannot show
/// that, because restored data begins at the instant of its backup.
fn find_successor(
    history: &[&VolumeBackup],
    name: &StorageName,
    data: &Lineage,
) -> Option<SucceedingBackup> {
    let newest = history.last()?;
    let lineage = newest.lineages.of(name);
    let has_existed = history.iter().any(|backup| backup.lineages.of(name).refers_to(data));
    if lineage.id == data.id || !has_existed {
        return None;
    }

    let id = newest.id.clone();
    Some(SucceedingBackup { id, taken_at: newest.taken_at, lineage, replaced: data.id.clone() })
}

impl Row for RecordFormerBackups {
    type Message = pb::RecordFormerBackups;
    fn write(&self) -> pb::RecordFormerBackups {
        pb::RecordFormerBackups {
            backups: self.backups.iter().cloned().map(Into::into).collect(),
            missing: self.missing.iter().map(|at| at.0).collect(),
        }
    }
    fn read(m: pb::RecordFormerBackups) -> Result<Self, InvalidMessage> {
        let backups = m.backups.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        Ok(Self { backups, missing: m.missing.into_iter().map(Timestamp).collect() })
    }
}
