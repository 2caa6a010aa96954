//! Prepares the copy that a restore or a failover installs.

use std::collections::BTreeMap;

use jaco_api::model::{VolumeBackup, VolumeTransfer, transferred_volume_name};
use jaco_volumes::CopyError;

use super::{NodeTransfers, error::TransferError, store::name_roots};
use crate::command::TransferEvent;

impl NodeTransfers {
    /// Fills the copy of a restore from its backup, and returns the report.
    pub(super) async fn extract(
        &self,
        transfer: &VolumeTransfer,
        backup: &VolumeBackup,
        is_partial: bool,
    ) -> Result<TransferEvent, TransferError> {
        let mut roots = BTreeMap::new();
        for (stored, volume) in backup.volumes.iter().zip(&transfer.volumes) {
            roots.insert(stored.path.clone(), transferred_volume_name(&volume.name));
        }

        // Both workers stay open, because dropping them is what cancels the restore.
        let reader = self.open_repository(backup).await?;
        let mirror = self.open_mirror(&transfer.copy).await?;
        let repository = reader.run(|repository| Ok(repository.clone())).await?;

        let id = backup.id.clone();
        let count = self.progress.restart_count(&transfer.id);
        let damaged = mirror
            .run(move |mirror| {
                let snapshot = repository.snapshot(&id)?;
                repository.restore(&snapshot, &roots, mirror, count)
            })
            .await?;

        if damaged.count == 0 {
            Ok(TransferEvent::Extracted(None))
        } else if is_partial {
            Ok(TransferEvent::Extracted(Some(format!("damaged files were left out: {damaged}"))))
        } else {
            Err(TransferError::fail(format!(
                "the backup has damaged files: {damaged}; choose another with `--at`, or restore \
                 the rest with `--partial`"
            )))
        }
    }

    /// Returns the disk space that the volumes of a backup take once they are restored.
    pub(super) async fn measure_restore(
        &self,
        backup: &VolumeBackup,
    ) -> Result<u64, TransferError> {
        let id = backup.id.clone();
        let roots: Vec<_> = backup.volumes.iter().map(|stored| stored.path.clone()).collect();

        let repository = self.open_repository(backup).await?;
        repository
            .run(move |repository| repository.measure_restore(&repository.snapshot(&id)?, &roots))
            .await
    }

    /// Checks that an existing copy can be installed.
    pub(super) async fn check_copy(&self, transfer: &VolumeTransfer) -> Result<(), TransferError> {
        self.check_as_target(transfer).await?;

        let roots = name_roots(&transfer.volumes);
        let mirror = self.open_mirror(&transfer.copy).await?;
        mirror
            .run(move |mirror| {
                for root in &roots {
                    if !mirror.root(root)?.is_dir() {
                        return Err(CopyError::Incomplete);
                    }
                }
                Ok(())
            })
            .await
    }
}
