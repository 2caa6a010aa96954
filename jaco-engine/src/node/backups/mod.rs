//! Connects the backups of the cluster and of volumes with their targets: a directory of this host,
//! or an S3-compatible store.
//!
//! In: the settings of the cluster, and a backup of its current state. Out: a file at the target
//! that was read back, and no old ones beyond the number in the settings. The leader's task decides
//! when that happens.

mod blocking;
#[cfg(feature = "s3")]
mod bucket;
#[cfg(feature = "s3")]
mod bucket_store;
mod directory;
mod error;
mod images;
#[cfg(feature = "s3")]
mod retries;
mod target;
#[cfg(all(test, feature = "s3"))]
mod tests;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use aws_lc_rs::hmac;
use jaco_control::{
    control::TakeBackup,
    rpc::{self, Api, Membership},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupSettings, BackupTarget, DeploymentName, Timestamp, VolumeBackupList},
    pb,
    sync::LockExt as _,
};
use jaco_runtime::ContainerRuntime;
use jaco_state::seal;
use zeroize::Zeroizing;

pub(super) use self::{
    blocking::wait_for,
    target::{OpenTarget, StoreUser},
};
use self::{directory::DirectoryTarget, error::TargetError};
use super::mounts::MountReader;
use crate::backup::schedule::{file_name, outdated_files};

/// Opens the targets of backups, and writes the cluster's backups while this node is the leader.
pub(crate) struct BackupTargets {
    pub(crate) api: Arc<Api>,
    pub(crate) membership: Arc<Membership>,
    /// The data directory of this node. Backups for a store are written there first.
    pub(crate) data_dir: PathBuf,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) read_mounts: MountReader,
}

#[async_trait]
impl TakeBackup for BackupTargets {
    async fn take(&self, settings: &BackupSettings) -> Result<pb::ScheduledBackup, ApiError> {
        let target = self.open_configured(settings)?;
        let source = rpc::prepare_backup(&self.api, &self.membership, Vec::new(), false).await?;
        let taken_at = source.taken_at.0;
        let index = source.state.index();
        let name = file_name(source.cluster, source.taken_at);

        let bytes = target.write(source, &name).await?;
        let location = target.location(self.membership.name.as_str(), &name);
        let on_network = target.is_on_network();
        Ok(pb::ScheduledBackup { taken_at, index, bytes, location, on_network })
    }

    async fn delete_outdated(
        &self,
        settings: &BackupSettings,
        newest: &pb::ScheduledBackup,
    ) -> Result<(), ApiError> {
        let target = self.open_configured(settings)?;
        let deleted =
            self.apply_retention(&*target, Timestamp(newest.taken_at), settings.keep).await;

        // The backup itself has succeeded, so the status reports this failure separately.
        *self.membership.board.retention_failure.lock_anyway() = match &deleted {
            Ok(()) => None,
            Err(error) => Some(format!("old backups were not deleted: {}", error.message)),
        };
        deleted
    }

    async fn store_images(&self, settings: &BackupSettings) -> Result<(), ApiError> {
        self.back_up_images(settings).await.map_err(|error| {
            let message = format!("images were not backed up: {}", error.message);
            *self.membership.board.retention_failure.lock_anyway() = Some(message.clone());
            ApiError::new(ErrorCode::BackupFailed, message)
        })
    }

    async fn drill(&self, deployment: &DeploymentName) -> Result<(), ApiError> {
        rpc::run_drill(&self.api, &self.membership, deployment).await
    }

    async fn list_volume_backups(&self) -> VolumeBackupList {
        rpc::read_reachable_repositories(&self.api, &self.membership.state.newest(), &[]).await
    }
}

impl BackupTargets {
    /// Opens a target without connecting to it.
    pub(super) fn open(&self, target: &BackupTarget) -> Result<Box<dyn OpenTarget>, TargetError> {
        self.open_with_key(target, None)
    }

    /// Does the same, with another access key than the cluster's if one is given.
    #[cfg_attr(not(feature = "s3"), expect(unused_variables, reason = "only buckets have keys"))]
    pub(super) fn open_with_key(
        &self,
        target: &BackupTarget,
        key: Option<&[u8]>,
    ) -> Result<Box<dyn OpenTarget>, TargetError> {
        match target {
            BackupTarget::Directory(path) => {
                let mounts = (self.read_mounts)();
                Ok(Box::new(DirectoryTarget::open(path.into(), &self.data_dir, &mounts)?))
            }
            #[cfg(feature = "s3")]
            BackupTarget::Bucket(bucket) => {
                let clock = Arc::clone(&self.api.clock);
                let target = bucket::BucketTarget::open(
                    bucket,
                    key,
                    &self.membership,
                    clock,
                    &self.data_dir,
                )?;
                Ok(Box::new(target))
            }
            #[cfg(not(feature = "s3"))]
            BackupTarget::Bucket(_) => Err(super::optional::OptionalPart::S3.into()),
        }
    }

    /// Returns a key for the repository of an owner. It derives from the CA's key, which every
    /// backup of the cluster contains.
    pub(super) fn derive_secret(
        &self,
        purpose: &str,
        owner: &str,
    ) -> Result<Zeroizing<[u8; 32]>, ApiError> {
        let fail = |cause: &dyn ToString| ApiError::new(ErrorCode::Internal, cause.to_string());
        let state = self.membership.state.newest();
        let cluster = state.cluster().ok_or_else(|| fail(&"there is no cluster"))?;
        let ca_key = self
            .membership
            .keyring
            .open(seal::CA, &cluster.ca_key)
            .map_err(|error| fail(&error))?;

        let key = hmac::Key::new(hmac::HMAC_SHA256, &ca_key);
        let secret = hmac::sign(&key, format!("volume backups {purpose} {owner}").as_bytes());
        secret.as_ref().try_into().map(Zeroizing::new).map_err(|error| fail(&error))
    }

    fn open_configured(
        &self,
        settings: &BackupSettings,
    ) -> Result<Box<dyn OpenTarget>, TargetError> {
        self.open(settings.target.as_ref().ok_or(TargetError::NoTarget)?)
    }

    /// Deletes this cluster's oldest backups, until `keep` are left.
    async fn apply_retention(
        &self,
        target: &dyn OpenTarget,
        newest: Timestamp,
        keep: u32,
    ) -> Result<(), ApiError> {
        let cluster = self.membership.cluster;
        let files = target.list(&cluster.to_string()).await?;
        for file in outdated_files(files, cluster, &file_name(cluster, newest), keep) {
            target.delete(&file).await?;
            tracing::info!(file, "deleted an old backup");
        }
        Ok(())
    }
}
