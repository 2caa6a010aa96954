//! Prepares the copy that a restore or a failover installs.

use std::sync::Arc;

use jaco_api::{
    error::ApiError,
    model::{TransferKind, VolumeTransfer, transferred_volume_name},
};
use jaco_volumes::CopyError;

use super::{NodeTransfers, refuse};
use crate::command::TransferEvent;

impl NodeTransfers {
    /// Fills the copy of a restore from its backup.
    pub(super) async fn extract(
        self: &Arc<Self>,
        transfer: &VolumeTransfer,
    ) -> Result<TransferEvent, ApiError> {
        let backup =
            transfer.backup.as_deref().ok_or_else(|| refuse("the restore has no backup"))?;
        let pairs = backup.volumes.iter().zip(&transfer.volumes);
        let roots = pairs
            .map(|(stored, volume)| (stored.path.clone(), transferred_volume_name(&volume.name)))
            .collect();
        // Dropping the workers cancels the restore.
        let worker = self.open_repository(backup).await?;
        let mirror = self.open_mirror(&transfer.copy).await?;
        let repository = worker.run(|own| Ok(own.clone())).await?;
        let id = backup.id.clone();
        let count = self.count_progress(transfer);
        match mirror
            .run(move |mirror| {
                repository.restore(&repository.snapshot(&id)?, &roots, mirror, count)
            })
            .await?
        {
            damaged if damaged.count == 0 => Ok(TransferEvent::Extracted(None)),
            damaged if transfer.is_partial => Ok(TransferEvent::Extracted(Some(format!(
                "damaged files were left out: {damaged}"
            )))),
            damaged => Err(refuse(format!(
                "the backup has damaged files: {damaged}; choose another with `--at`, or restore the rest with `--partial`"
            ))),
        }
    }

    /// Checks that the copy of a failover can be installed, because there is no way back once it has begun.
    pub(super) async fn prepare_failover(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        if transfer.kind != TransferKind::Failover {
            return Ok(());
        }
        self.check_as_target(transfer).await?;
        let roots: Vec<_> =
            transfer.volumes.iter().map(|volume| transferred_volume_name(&volume.name)).collect();
        let mirror = self.open_mirror(&transfer.copy).await?;
        mirror
            .run(move |mirror| {
                roots.iter().try_for_each(|root| {
                    mirror.root(root)?.is_dir().then_some(()).ok_or(CopyError::Incomplete)
                })
            })
            .await
    }
}
