//! Carries out the commands for the trash, for single copies and for single backups.

use std::collections::BTreeMap;

use jaco_client::{Error, RestoreOptions, StartedTransfer, UndeleteOptions};
use jaco_model::model::{BackedUpVolume, CopyId, CopyRole, Hazard, StorageName, VolumeBackup};

use super::operator::{Attempt, Checked, Operator};
use crate::{invariants::require, ledger::files};

const CONFIRMED: [Hazard; 3] =
    [Hazard::VolumeReplaced, Hazard::VolumeLeftOut, Hazard::ImageDowngraded];

impl Operator<'_> {
    pub(super) async fn undelete(&mut self) -> Checked {
        let state = self.world.site.state();
        let trash = state.copies().filter(|copy| copy.role == CopyRole::Trash);
        let volumes = trash.flat_map(|copy| &copy.volumes);
        let own = Vec::from_iter(volumes.filter(|volume| self.is_own(&volume.deployment)));
        let Some(volume) = self.choose(own) else {
            return Ok(Attempt::Skipped);
        };

        self.note(format_args!("undelete {}", volume.id));
        let options = UndeleteOptions::new().with_allowed(CONFIRMED);
        let started =
            self.world.site.client().volume(volume.id.clone()).start_undelete(&options).await;
        self.follow_reinstatement(started).await?;
        self.check_undeleted(&volume.name).await?;
        Ok(Attempt::Made)
    }

    /// Checks that a volume which has left the trash still counts the backups of its data.
    async fn check_undeleted(&mut self, name: &StorageName) -> Checked<()> {
        let Ok(list) = self.world.site.client().volume_backups(None).await else { return Ok(()) };
        let state = self.world.site.state();
        let Some(record) = state.used_volume(name) else { return Ok(()) };

        // The backups of a previous owner stay under its name, and have not counted before either.
        let is_own = |stored: &BackedUpVolume| stored.volume.deployment == record.volume.deployment;
        let is_backed_up = list.backups.iter().any(|backup| {
            backup.find_volume(name).is_some_and(is_own)
                && record.data_lineage().parent == Some(backup.lineages.of(name).id)
        });
        let is_judged = self.world.fault_count == 0 && self.own.has_begun_upgraded;
        let is_forgotten = is_backed_up && is_judged && state.backup_status(name).is_none();
        require(!is_forgotten, "an undeleted volume keeps its backups", || name.to_string())
    }

    pub(super) async fn restore_any_copy(&mut self) -> Checked {
        let state = self.world.site.state();
        let listed = state.copies().filter(|copy| copy.is_listed());
        let own = Vec::from_iter(listed.filter(|copy| self.is_own(&copy.volumes[0].deployment)));
        let Some(copy) = self.choose(own) else {
            return Ok(Attempt::Skipped);
        };
        self.restore_copy(&copy.volumes[0].id, &copy.id).await
    }

    pub(super) async fn restore_copy(&mut self, volume: &str, copy: &str) -> Checked {
        self.note(format_args!("restore {volume} from the copy {copy}"));
        let options = RestoreOptions::new().with_copy(CopyId::from(copy)).with_allowed(CONFIRMED);
        let started = self.world.site.client().volume(volume).start_restore(&options).await;
        self.follow_reinstatement(started).await
    }

    /// Expects the volumes of a restore to end like those in its copy.
    async fn follow_reinstatement(&mut self, started: Result<StartedTransfer, Error>) -> Checked {
        let state = self.world.site.state();
        let mut installs = BTreeMap::new();
        if let Ok(restore) = started.as_ref().map(StartedTransfer::accepted) {
            // A standing copy may get one more update first.
            let copy = state.copy(&restore.copy).filter(|copy| copy.role != CopyRole::Standing);
            for volume in &restore.volumes {
                let directory = copy.map(|copy| self.world.site.locate_in_copy(copy, &volume.name));
                let last = directory.and_then(|directory| files::read(&directory).pop());
                installs.insert(volume.id.to_string(), last);
            }
        }

        self.follow(started, installs).await?;
        Ok(Attempt::Made)
    }

    async fn choose_backup(&mut self) -> Option<VolumeBackup> {
        let mut list = self.world.site.client().volume_backups(None).await.ok()?;
        list.backups.retain(|backup| self.is_own(&backup.volumes[0].volume.deployment));
        let backup = self.choose(list.backups)?;
        self.world.ledger.backups.add(&backup, false, &self.world.ledger.writes);
        Some(backup)
    }

    pub(super) async fn keep_backup(&mut self) -> Checked {
        let Some(backup) = self.choose_backup().await else { return Ok(Attempt::Skipped) };

        self.note(format_args!("keep the backup of {}", backup.taken_at));
        let volume = self.world.site.client().volume(backup.volumes[0].volume.id.clone());
        let result = volume.keep_backup(Some(&backup.backup_id())).await;
        if self.accept(result).is_some() {
            self.world.ledger.backups.keep(&backup.id);
        }
        Ok(Attempt::Made)
    }

    pub(super) async fn remove_backup(&mut self) -> Checked {
        let Some(backup) = self.choose_backup().await else { return Ok(Attempt::Skipped) };

        self.note(format_args!("remove the backup of {}", backup.taken_at));
        let volume = self.world.site.client().volume(backup.volumes[0].volume.id.clone());
        let result = volume.remove_backup(&backup.backup_id()).await;
        if self.accept(result).is_some() {
            self.world.ledger.backups.release(&backup.id);
        }
        Ok(Attempt::Made)
    }
}
