//! Records what operators do to single backups. The repositories have the result itself.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{AuditType, BackupChange, VolumeBackup, VolumeBackupStatus},
    pb,
};

use super::transfers::backups::set_newest;
use crate::{
    command::{Outcome, rejection::Rejection},
    state::{
        Rules, State, Transaction, payload,
        row::{Row, required},
    },
};

/// Records that an operator has kept, released or deleted a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordBackupChange {
    /// The backup.
    pub backup: Box<VolumeBackup>,
    /// The change.
    pub change: BackupChange,
    /// The newest backup that is left of each of its volumes.
    pub newest: Vec<VolumeBackup>,
}

impl RecordBackupChange {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let audit_type = match self.change {
            BackupChange::Keep => AuditType::VolumeBackupKeep,
            BackupChange::Release => AuditType::VolumeBackupRelease,
            _ => AuditType::VolumeBackupRemove,
        };

        let state = tx.view().clone();
        for volume in self.backup.volumes.iter().map(|stored| &stored.volume) {
            let facts = payload([
                ("deployment", volume.deployment.to_string()),
                ("volume", volume.id.to_string()),
                ("backup", self.backup.id.clone()),
            ]);
            tx.audit(audit_type.clone(), facts);

            if let Some(status) = state.backup_status(&volume.name)
                && self.change == BackupChange::Remove
            {
                tx.update_backup_status(&status.volume, |status| self.fall_back(&state, status));
            }
        }
        if self.change == BackupChange::Remove && state.follows(Rules::V0_1_4) {
            self.update_heirs(tx, &state);
        }
        Ok(Outcome::Done)
    }

    /// Updates the data that counts the backup because it was restored from it, perhaps under
    /// another name, and the data in the trash.
    fn update_heirs(&self, tx: &mut Transaction<'_>, state: &State) {
        let counts_it = |status: &VolumeBackupStatus| {
            let covered = status.coverage.as_ref().map(|coverage| coverage.taken_at);
            [status.taken_at, covered].contains(&Some(self.backup.taken_at))
                && status.repository == self.backup.repository
        };
        for status in state.backup_statuses().filter(|status| counts_it(status)) {
            tx.update_backup_status(&status.volume, |status| self.fall_back(state, status));
        }

        tx.edit_histories(|history| {
            let Some(status) = history.backup.as_deref_mut() else { return };
            if counts_it(status) || self.backup.find_volume(&status.volume.name).is_some() {
                self.fall_back(state, status);
            }
        });
    }

    /// Keeps a status from promising the backup that is gone.
    fn fall_back(&self, state: &State, status: &mut VolumeBackupStatus) {
        let removed = self.backup.taken_at;
        status.coverage.take_if(|coverage| coverage.taken_at == removed);
        status.successor.take_if(|successor| successor.id == self.backup.id);
        if status.taken_at != Some(removed) {
            return;
        }

        let name = status.volume.name.clone();
        let newest =
            self.newest.iter().find_map(|backup| Some((backup, backup.find_volume(&name)?)));
        if let Some((backup, stored)) = newest {
            set_newest(state, status, backup, stored);
        } else {
            status.taken_at = None;
            status.node = None;
            status.bytes = 0;
            status.count = 0;
        }
    }
}

impl Row for RecordBackupChange {
    type Message = pb::RecordBackupChange;
    fn write(&self) -> pb::RecordBackupChange {
        pb::RecordBackupChange {
            backup: Some(VolumeBackup::clone(&self.backup).into()),
            change: self.change.to_string(),
            newest: self.newest.iter().cloned().map(Into::into).collect(),
        }
    }
    fn read(m: pb::RecordBackupChange) -> Result<Self, InvalidMessage> {
        Ok(Self {
            backup: Box::new(required("backup", m.backup)?.try_into()?),
            change: parse("change", &m.change)?,
            newest: m.newest.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}
