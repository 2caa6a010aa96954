//! Pairs the backups of a restore with the volumes that they fill. Pure.

use jaco_model::model::{VolumeBackup, VolumeRef};
use jaco_state::state::RestoreOperation;

/// The new data of the volumes of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RestorePlan {
    pub(super) parts: Vec<RestorePart>,
    /// The volumes that start empty.
    pub(super) emptied: Vec<VolumeRef>,
    /// True if damaged files may be left out.
    pub(super) is_partial: bool,
}

/// A backup, and the volumes that it fills. It lists their data in the same order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RestorePart {
    pub(super) backup: VolumeBackup,
    pub(super) volumes: Vec<VolumeRef>,
}

/// The reason why a restore cannot be carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum MalformedRestore {
    #[error("the restore has no backup")]
    NoBackup,
    #[error("the restore has {restored} volumes, but its backup has {stored}")]
    OtherVolumes { restored: usize, stored: usize },
}

impl RestorePlan {
    /// Plans the restore of a transfer's volumes.
    pub(super) fn new(
        restore: &RestoreOperation,
        volumes: &[VolumeRef],
    ) -> Result<Self, MalformedRestore> {
        let RestoreOperation { backups, emptied, is_partial, .. } = restore;
        if backups.is_empty() && emptied.is_empty() {
            return Err(MalformedRestore::NoBackup);
        }

        let restored = volumes.len().saturating_sub(emptied.len());
        let stored = backups.iter().map(|backup| backup.volumes.len()).sum();
        if restored != stored {
            return Err(MalformedRestore::OtherVolumes { restored, stored });
        }

        let mut volumes = volumes.iter().cloned();
        let parts = backups.iter().map(|backup| RestorePart {
            backup: backup.clone(),
            volumes: volumes.by_ref().take(backup.volumes.len()).collect(),
        });
        Ok(Self { parts: parts.collect(), emptied: emptied.clone(), is_partial: *is_partial })
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::TransferKind;

    use super::{MalformedRestore::*, *};
    use crate::node::transfers::test_rows::row;

    #[test]
    fn a_restore_whose_backups_do_not_fit_its_volumes_is_refused() {
        let transfer = row(TransferKind::Restore);
        let backups = transfer.operation.backups().to_vec();
        let restore = RestoreOperation { backups, ..Default::default() };
        assert!(RestorePlan::new(&restore, &transfer.volumes).is_ok());

        assert_eq!(RestorePlan::new(&restore, &[]), Err(OtherVolumes { restored: 0, stored: 1 }));
        let without_backup = RestoreOperation::default();
        assert_eq!(RestorePlan::new(&without_backup, &transfer.volumes), Err(NoBackup));
    }
}
