//! Chooses among the backups of a volume's name, which may be of unrelated data. Pure.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{Lineage, StorageName, Timestamp, VolumeBackup, VolumeId},
};
use jaco_state::state::State;

use super::transfers::refuse;

/// The time for which a new volume with an old name may still be an accident.
const NAMESAKE_GRACE: Duration = Duration::from_hours(30 * 24);

/// The backups of one volume, the oldest first.
pub(crate) struct BackupHistory<'a> {
    /// The id that the request has.
    pub(crate) id: &'a str,
    /// The volume's name, under which backups have it even if its id has changed.
    pub(crate) name: &'a StorageName,
    pub(crate) backups: Vec<&'a VolumeBackup>,
}

impl<'a> BackupHistory<'a> {
    fn find_lineage(&self, backup: &VolumeBackup) -> Option<Lineage> {
        backup.find_lineage(self.id).or_else(|| backup.find_lineage(self.name))
    }

    /// Returns whether a backup has this data, or an ancestor or a descendant of it.
    fn is_of(&self, backup: &VolumeBackup, data: &Lineage) -> bool {
        self.find_lineage(backup).is_some_and(|lineage| lineage.is_related_to(data))
    }

    fn measure(&self, backup: &VolumeBackup) -> u64 {
        let stored = backup.find_volume(self.id).or_else(|| backup.find_volume(self.name));
        stored.map_or(0, |stored| stored.bytes)
    }

    /// Finds a backup by its id, or by the beginning of that in any letter case.
    pub(crate) fn find(&self, prefix: &str) -> Result<&'a VolumeBackup, ApiError> {
        let id = self.id;
        let wanted = prefix.trim().to_ascii_lowercase();
        let mut matching = self.backups.iter().filter(|backup| backup.id.starts_with(&wanted));

        let hint = format!("`jaco volume backups {id}` lists them");
        match (matching.next(), matching.next()) {
            (Some(only), None) if !wanted.is_empty() => Ok(only),
            (Some(_), Some(_)) => {
                let message = format!("several backups of {id} begin with {prefix:?}");
                Err(refuse(ErrorSubcode::BackupAmbiguous, message, hint))
            }
            _ => {
                let message = format!("{id} has no backup {prefix:?}");
                Err(refuse(ErrorSubcode::BackupNotFound, message, hint))
            }
        }
    }

    /// Returns the newest backup of the data that the volume has now, or else of any data.
    pub(crate) fn find_newest(&self, current: Option<&Lineage>) -> Option<&'a VolumeBackup> {
        let related = current.and_then(|data| self.backups.iter().rfind(|b| self.is_of(b, data)));
        related.or(self.backups.last()).copied()
    }

    /// Returns whether a backup has writes that were set aside in favour of the `current` data. A
    /// backup that is newer than the `recorded` one may be of data that a restored cluster has
    /// yet to learn of.
    fn is_replaced(
        &self,
        backup: &VolumeBackup,
        current: &Lineage,
        recorded: Option<Timestamp>,
    ) -> bool {
        let is_other = self.find_lineage(backup).is_some_and(|lineage| lineage.id != current.id);
        is_other && backup.taken_at > current.began_at && Some(backup.taken_at) <= recorded
    }

    /// Checks that a backup is not just of a volume that has recently begun empty in place of the
    /// one that the caller means. Returns a warning if that is unlikely but possible, as when
    /// the backup `recovers` the very data that was lost.
    fn check_namesake(
        &self,
        chosen: &VolumeBackup,
        recovers: bool,
    ) -> Result<Option<String>, ApiError> {
        let Some(data) = self.find_lineage(chosen) else { return Ok(None) };
        let Some(at) = self.backups.iter().position(|backup| self.is_of(backup, &data)) else {
            return Ok(None);
        };
        let Some(earlier) = self.backups[..at].last() else { return Ok(None) };
        if chosen.taken_at.since(self.backups[at].taken_at) > NAMESAKE_GRACE {
            return Ok(None);
        }

        let id = self.id;
        let message = format!(
            "the newest backup of {id} is of a new volume; an earlier one of that name was last \
             backed up at {}",
            earlier.taken_at
        );
        let hint = format!("`--at {}` takes the earlier volume", earlier.taken_at);
        // Whoever backs a volume up by hand knows of it. Scripts do that before they restore it.
        if recovers || chosen.is_manual || self.measure(chosen) > self.measure(earlier) {
            return Ok(Some(format!("{message}; {hint}")));
        }

        let hint = format!("{hint}, and `--at {}` the new one", chosen.taken_at);
        Err(refuse(ErrorSubcode::BackupAmbiguous, message, hint))
    }
}

/// Chooses the backup for a request that names neither one nor a time, and says what speaks against
/// it. `recorded` is the time of the newest backup that the state knows.
pub(crate) fn choose_default_backup<'a>(
    state: &State,
    history: &BackupHistory<'a>,
    newest: &'a VolumeBackup,
    recorded: Option<Timestamp>,
) -> Result<(&'a VolumeBackup, Option<String>), ApiError> {
    let BackupHistory { id, name, .. } = history;
    let Some(current) = find_current_data(state, name) else {
        return Ok((newest, history.check_namesake(newest, false)?));
    };
    let is_replaced = |backup: &VolumeBackup| history.is_replaced(backup, &current, recorded);
    let mut backups = history.backups.iter().copied();
    let own = backups.rfind(|backup| history.is_of(backup, &current) && !is_replaced(backup));

    // A recovery continues the lost data. Whoever restores a volume that is at hand may be undoing
    // an earlier restore, and gets the newest backup, as in 0.1.2.
    let is_lost =
        state.backup_status(name).is_some_and(|status| state.has_lost_data(&status.volume));
    let related = history.find_newest(Some(&current));
    let chosen = own.filter(|_| is_lost).or(related).unwrap_or(newest);
    let namesake = history.check_namesake(chosen, is_lost && own.is_some())?;
    let successor = state.find_succeeding_backup(name);
    let skipped = successor.filter(|other| {
        history.find_lineage(chosen).is_some_and(|data| !data.refers_to(&other.lineage))
    });

    let warning = if !history.is_of(chosen, &current) {
        Some(format!("the backup is of another volume that had the name {id}"))
    } else if is_replaced(chosen) {
        let other =
            own.map(|backup| format!("; `--at {}` takes one without them", backup.taken_at));
        let other = other.unwrap_or_default();
        Some(format!("the backup has writes that were later set aside from {id}{other}"))
    } else if let Some(successor) = skipped {
        Some(format!(
            "the backup is of data that had been replaced before the cluster was restored; \
             `--at {}` takes the newer data",
            successor.taken_at
        ))
    } else if chosen.id != newest.id {
        Some(format!("a newer backup of {id} has other data; `--at {}` takes it", newest.taken_at))
    } else {
        None
    };
    let warnings = warning.into_iter().chain(namesake);
    Ok((chosen, warnings.reduce(|first, second| format!("{first}; {second}"))))
}

/// Returns the data that a volume has, or for which its services wait.
pub(crate) fn find_current_data(state: &State, name: &StorageName) -> Option<Lineage> {
    if state.is_awaited_volume(name) {
        return state.backup_status(name)?.lineage.clone();
    }
    Some(state.used_volume(name)?.data_lineage())
}

/// Returns the ids of the volumes for which `own` has backups that no other one equals or follows,
/// or that are kept for good.
pub(crate) fn list_last_backed_up(
    own: &[VolumeBackup],
    others: &[VolumeBackup],
) -> BTreeSet<VolumeId> {
    let mut ids = BTreeSet::new();
    for backup in own {
        for volume in backup.volumes.iter().map(|stored| &stored.volume) {
            let data = backup.lineages.of(&volume.name);
            let replaces = |other: &VolumeBackup| {
                let mut lineages =
                    other.volumes.iter().filter(|stored| stored.volume.id == volume.id);
                let is_related = lineages
                    .any(|stored| other.lineages.of(&stored.volume.name).is_related_to(&data));
                other.id == backup.id
                    || (is_related && other.compare_age(backup).is_gt() && !backup.is_kept)
            };
            if !others.iter().any(replaces) {
                ids.insert(volume.id.clone());
            }
        }
    }
    ids
}
