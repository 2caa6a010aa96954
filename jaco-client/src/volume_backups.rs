//! Backs up and restores volumes, and promotes their standing copies.

use bytes::Bytes;
use futures::stream::BoxStream;
use jaco_api::{
    model::{ProtectionGap, Timestamp, TransferKind, VolumeBackupList, VolumeTransfer},
    pb::{self, volume_transfers_client::VolumeTransfersClient},
};

use crate::{Client, Error, TransferOptions, retry::Idempotent, transfers::read_to_end};

/// # Backups of volumes
///
/// Backups, restores and promotions are transfers, which [`wait_for_transfer`](Self::wait_for_transfer) follows.
impl Client {
    /// Starts a backup of a volume and the volumes that are tied to it, or its dump if `jaco.yaml` defines one.
    ///
    /// # Errors
    /// `volume_not_found`, `recovery_key_missing`, `disk_full`, or `transfer_failed` with the obstacle.
    pub async fn back_up_volume(&self, volume: &str) -> Result<VolumeTransfer, Error> {
        self.start_transfer(
            TransferOptions::default().to_request(TransferKind::Backup, Some(volume)),
        )
        .await
    }

    /// Lists the backups of one volume or of all, from their repositories.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn volume_backups(&self, volume: Option<&str>) -> Result<VolumeBackupList, Error> {
        let request = pb::ListVolumeBackupsRequest { volume: volume.map(str::to_owned) };
        let mut list = VolumeBackupList::default();
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).list_backups(r).await
            })
            .await?;
        list.backups = response
            .backups
            .into_iter()
            .map(|b| b.try_into().map_err(Error::answer))
            .collect::<Result<_, _>>()?;
        list.problems = response.problems;
        Ok(list)
    }

    /// Starts to restore a volume together with the others of its backup, or alone into a `destination`. The services restart, on
    /// another node if theirs is down.
    ///
    /// # Errors
    /// `disk_full`, or `transfer_failed` with the obstacle.
    pub async fn restore_volume(
        &self,
        volume: &str,
        destination: Option<&str>,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("restore_volume", &["to", "dry_run", "at", "partial"])?;
        let request = options.to_request(TransferKind::Restore, Some(volume));
        self.start_transfer(pb::StartTransfersRequest {
            destination: destination.map(str::to_owned),
            ..request
        })
        .await
    }

    /// Returns the newest dump of a volume, or the newest up to a time.
    ///
    /// # Errors
    /// `transfer_failed` if there is none. A stream that does not end with an error is complete.
    pub async fn read_dump(
        &self,
        volume: &str,
        at: Option<Timestamp>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let request = pb::DownloadDumpRequest { volume: volume.to_owned(), at: at.map(|at| at.0) };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            VolumeTransfersClient::new(c).download_dump(r).await
        })
        .await
        .map(read_to_end)
    }

    /// Starts the services of a volume whose node is down on its standing copy. The transfer's `reason` states what is lost.
    ///
    /// # Errors
    /// `volume_not_found`, or `transfer_failed` with the obstacle.
    pub async fn promote_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("promote_volume", &["dry_run"])?;
        self.start_transfer(options.to_request(TransferKind::Failover, Some(volume))).await
    }

    /// Lists the volumes without protection, with failing backups, or with a failover that would not work.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn protection_gaps(&self) -> Result<Vec<ProtectionGap>, Error> {
        self.list_transfers(false)
            .await?
            .gaps
            .into_iter()
            .map(|gap| gap.try_into().map_err(Error::answer))
            .collect()
    }

    /// Makes every node try the targets of cluster backups and volume backups, and returns them.
    ///
    /// # Errors
    /// `backup_failed` with the first problem.
    pub async fn test_backup_targets(&self) -> Result<Vec<String>, Error> {
        let response = self.call(Idempotent::Yes, &pb::TestTargetsRequest {}, |c, r| async move {
            VolumeTransfersClient::new(c).test_targets(r).await
        });
        Ok(response.await?.targets)
    }
}
