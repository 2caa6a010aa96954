//! Backs up and restores volumes, and promotes their standing copies.

use bytes::Bytes;
use futures::stream::BoxStream;
use jaco_model::{
    model::{
        BackupChange, NodeName, ProtectionGap, TransferKind, VolumeBackup, VolumeBackupId,
        VolumeBackupList, VolumeTransfer,
    },
    pb::{
        self, volume_recovery_client::VolumeRecoveryClient,
        volume_transfers_client::VolumeTransfersClient,
    },
};

use super::{
    DumpOptions, PromoteOptions, RestoreOptions, StartedTransfer, VolumeBackupOptions,
    VolumeHandle,
    archives::read_to_end,
    decode_all,
    transfers::{name_hazards, new_request},
};
use crate::{Client, Error, retry::Idempotent};

/// # Back up and recover
impl VolumeHandle {
    /// Starts a backup of the volume and the others to which its container writes, or its dump
    /// if `jaco.yaml` defines one.
    ///
    /// # Errors
    /// `recovery_key_missing` if nobody could open the backup.
    pub async fn start_backup(
        &self,
        options: &VolumeBackupOptions,
    ) -> Result<StartedTransfer, Error> {
        let VolumeBackupOptions {} = options;
        self.client.start_transfer(new_request(TransferKind::Backup, Some(&self.id))).await
    }

    /// Lists the volume's backups, even if the volume was deleted.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn backups(&self) -> Result<VolumeBackupList, Error> {
        self.client.volume_backups(Some(self.id.as_str())).await
    }

    /// Keeps a backup for good, by default the newest one, and returns it.
    ///
    /// # Errors
    /// The subcode `backup_not_found`.
    pub async fn keep_backup(
        &self,
        backup: Option<&VolumeBackupId>,
    ) -> Result<VolumeBackup, Error> {
        self.change_backup(backup, BackupChange::Keep).await
    }

    /// Leaves a kept backup to the retention rules again, and returns it.
    ///
    /// # Errors
    /// The subcode `backup_not_found`, or `permission_denied` unless the caller is an administrator.
    pub async fn release_backup(&self, backup: &VolumeBackupId) -> Result<VolumeBackup, Error> {
        self.change_backup(Some(backup), BackupChange::Release).await
    }

    /// Deletes a backup **with all its volumes**, and returns it.
    ///
    /// # Errors
    /// The same as [`release_backup`](Self::release_backup), or `conflict` if it is kept for good.
    pub async fn remove_backup(&self, backup: &VolumeBackupId) -> Result<VolumeBackup, Error> {
        self.change_backup(Some(backup), BackupChange::Remove).await
    }

    async fn change_backup(
        &self,
        backup: Option<&VolumeBackupId>,
        change: BackupChange,
    ) -> Result<VolumeBackup, Error> {
        let request = pb::ChangeBackupRequest {
            volume: self.id.to_string(),
            backup: backup.map(ToString::to_string),
            change: change.to_string(),
        };
        let changed = self
            .client
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeRecoveryClient::new(c).change_backup(r).await
            })
            .await?;
        changed.try_into().map_err(Error::answer)
    }

    /// Starts to **replace this volume** with its newest backup, and likewise the others to which
    /// its container writes. A dump is loaded. The services restart, on another node and with all
    /// their volumes if theirs is down. The previous data stays for a week.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use jaco_client::{RestoreOptions, VolumeId};
    ///
    /// // Fills `drill/data`, and leaves production alone.
    /// let options = RestoreOptions::new().with_backup_of(VolumeId::from("shop/data"));
    /// client.volume("drill/data").start_restore(&options).await?.wait().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The subcodes `backup_not_found`, `backup_unavailable`, `backup_ambiguous` and
    /// `backup_is_dump`, or `confirmation_required` for a hazard.
    pub async fn start_restore(&self, options: &RestoreOptions) -> Result<StartedTransfer, Error> {
        self.client.start_transfer(self.build_restore(options)).await
    }

    /// Returns what [`start_restore`](Self::start_restore) would do.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_restore(&self, options: &RestoreOptions) -> Result<VolumeTransfer, Error> {
        self.client.plan_transfer(self.build_restore(options)).await
    }

    /// Returns the volume's newest dump. A stream that does not end with an error is complete.
    ///
    /// # Errors
    /// The subcodes `backup_not_found` and `backup_unavailable`.
    pub async fn read_dump(
        &self,
        options: &DumpOptions,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let DumpOptions { latest_time } = options;
        let request = pb::DownloadDumpRequest {
            volume: self.id.to_string(),
            at: latest_time.map(|time| time.0),
        };

        let chunks = self
            .client
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).download_dump(r).await
            })
            .await?;
        Ok(read_to_end(chunks))
    }

    /// Starts the volume's services on its standing copy, because its node is down, or on its
    /// newest copy if it is missing or was given up. The transfer's `reason` states what is lost.
    ///
    /// # Errors
    /// The subcodes `source_not_down` and `copy_not_promotable`.
    pub async fn start_promotion(
        &self,
        options: &PromoteOptions,
    ) -> Result<StartedTransfer, Error> {
        self.client.start_transfer(self.build_promotion(options)).await
    }

    /// Returns what [`start_promotion`](Self::start_promotion) would do.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_promotion(&self, options: &PromoteOptions) -> Result<VolumeTransfer, Error> {
        self.client.plan_transfer(self.build_promotion(options)).await
    }

    fn build_restore(&self, options: &RestoreOptions) -> pb::StartTransfersRequest {
        let RestoreOptions { target_node, latest_time, backup_of, partial, allowed, copy, backup } =
            options;

        // A request names the volume in the backup, and the replaced volume as its destination.
        let backed_up = backup_of.as_ref().unwrap_or(&self.id);
        let destination = if backup_of.is_some() { Some(self.id.to_string()) } else { None };

        pb::StartTransfersRequest {
            to: target_node.as_ref().map(NodeName::to_string),
            destination,
            at: latest_time.map(|time| time.0),
            partial: *partial,
            backup: backup.as_ref().map(ToString::to_string),
            copy: copy.as_ref().map(ToString::to_string),
            allow: name_hazards(allowed),
            ..new_request(TransferKind::Restore, Some(backed_up))
        }
    }

    fn build_promotion(&self, options: &PromoteOptions) -> pb::StartTransfersRequest {
        let PromoteOptions {} = options;
        new_request(TransferKind::Failover, Some(&self.id))
    }
}

/// # Backups of volumes
impl Client {
    /// Lists the backups of one volume or of all, from their repositories.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn volume_backups(&self, volume: Option<&str>) -> Result<VolumeBackupList, Error> {
        let request = pb::ListVolumeBackupsRequest { volume: volume.map(str::to_owned) };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).list_backups(r).await
            })
            .await?;

        let mut list = VolumeBackupList::default();
        list.backups = decode_all(response.backups)?;
        list.problems = response.problems;
        Ok(list)
    }

    /// Lists the volumes without protection, with failing backups, or with a failover that would
    /// not work.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn protection_gaps(&self) -> Result<Vec<ProtectionGap>, Error> {
        decode_all(self.list_transfers(false).await?.gaps)
    }

    /// Makes every node try the targets of cluster backups and volume backups, and returns them.
    ///
    /// # Errors
    /// `backup_failed` with the first problem.
    pub async fn test_backup_targets(&self) -> Result<Vec<String>, Error> {
        let response = self
            .call(Idempotent::Yes, &pb::TestTargetsRequest {}, |c, r| async move {
                VolumeTransfersClient::new(c).test_targets(r).await
            })
            .await?;
        Ok(response.targets)
    }
}
