//! Writes the backups of the schedule to a directory of this host, or to an S3-compatible store.
//!
//! In: the settings of the cluster, and a backup of its present state. Out: a file at the target that was read back, and
//! no old ones beyond the number in the settings. The leader's task decides when that happens.

mod bucket_store;
mod directory;
mod error;
mod local_copy;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{BackupSettings, BackupTarget, FileId, FileKind, Timestamp},
    pb,
    sync::LockExt as _,
};
use jaco_s3::{AccessKey, BucketClient};
use jaco_volumes::backup::{BackupStore, DirectoryStore};
use tokio::{runtime::Handle, task::spawn_blocking};

use crate::{
    backup::{
        BackupSource,
        schedule::{file_name, outdated_files},
    },
    control::TakeBackup,
    mount_table::{MountTable, PathRestriction},
    rpc::{self, Api, Membership},
    seal,
};
use bucket_store::BucketStore;
pub(super) use bucket_store::wait_for;
use error::TargetError;

/// Opens the targets of backups, and writes the cluster's backups while this node is the leader.
pub(crate) struct BackupTargets {
    pub(crate) api: Arc<Api>,
    pub(crate) membership: Arc<Membership>,
    /// The data directory of this node. Backups for a store are written there first.
    pub(crate) data_dir: PathBuf,
}

/// A target that can be used.
pub(super) enum OpenTarget {
    Directory(PathBuf),
    /// A store, and the directory for the copy that is sent to it.
    Store(Box<BucketClient>, PathBuf),
}

#[async_trait]
impl TakeBackup for BackupTargets {
    async fn take(&self, settings: &BackupSettings) -> Result<pb::ScheduledBackup, ApiError> {
        let target = self.open(settings.target.as_ref().ok_or(TargetError::NoTarget)?)?;
        let source = rpc::prepare_backup(&self.api, &self.membership, Vec::new(), false).await?;
        let taken_at = source.taken_at.0;
        let index = source.state.index();
        let name = file_name(source.cluster, source.taken_at);
        let bytes = target.write(source, &name).await?;
        let location = target.location(self.membership.name.as_str(), &name);
        Ok(pb::ScheduledBackup { taken_at, index, bytes, location })
    }

    async fn delete_outdated(
        &self,
        settings: &BackupSettings,
        newest: &pb::ScheduledBackup,
    ) -> Result<(), ApiError> {
        let target = self.open(settings.target.as_ref().ok_or(TargetError::NoTarget)?)?;
        let cluster = self.membership.cluster;
        let newest = file_name(cluster, Timestamp(newest.taken_at));
        let deleted = async {
            let files = target.list(&cluster.to_string()).await?;
            for file in outdated_files(files, cluster, &newest, settings.keep) {
                target.delete(&file).await?;
                tracing::info!(file, "deleted an old backup");
            }
            Ok::<_, ApiError>(())
        }
        .await;
        *self.membership.board.retention_failure.lock_anyway() = deleted
            .as_ref()
            .err()
            .map(|error| format!("old backups were not deleted: {}", error.message));
        deleted
    }
}

impl BackupTargets {
    /// Opens a target. Connects to nothing.
    pub(super) fn open(&self, target: &BackupTarget) -> Result<OpenTarget, TargetError> {
        match target.clone() {
            BackupTarget::Directory(path) => match PathBuf::from(path) {
                path if path.starts_with(&self.data_dir) => Err(TargetError::InDataDirectory(path)),
                // An earlier version, or a node with other mounts, may have accepted the setting.
                path if MountTable::from_process().find_restriction(&path)
                    == Some(PathRestriction::PrivateTmp) =>
                {
                    Err(TargetError::InPrivateTmp(path))
                }
                path => Ok(OpenTarget::Directory(path)),
            },
            BackupTarget::Bucket(bucket) => {
                let settings = Arc::clone(self.membership.state.newest().backup_settings());
                let key = self.access_key(&settings)?;
                let clock = Arc::clone(&self.api.clock);
                let clock = Arc::new(move || clock.now());
                let client = BucketClient::new(bucket, settings.is_host_style, key, clock)?;
                Ok(OpenTarget::Store(Box::new(client), self.data_dir.clone()))
            }
        }
    }

    /// Decrypts the access key of the store.
    fn access_key(&self, settings: &BackupSettings) -> Result<AccessKey, TargetError> {
        let name = settings.credentials.clone().ok_or(TargetError::NoCredentialsSet)?;
        let state = self.membership.state.newest();
        let id = FileId { kind: FileKind::Secret, name: name.clone() };
        let secret = state.file(&id).ok_or_else(|| TargetError::NoCredentials(name.clone()))?;
        let text = self.membership.keyring.open(seal::FILE, &secret.content)?;
        AccessKey::parse(&text).ok_or(TargetError::InvalidCredentials(name))
    }
}

impl OpenTarget {
    /// Returns the target as the store of a repository.
    pub(super) fn into_store(self) -> Arc<dyn BackupStore> {
        match self {
            Self::Directory(path) => Arc::new(DirectoryStore(path)),
            Self::Store(client, _) => Arc::new(BucketStore(client.into(), Handle::current())),
        }
    }

    /// Writes a backup and reads it back. Returns its length.
    async fn write(&self, source: BackupSource, name: &str) -> Result<u64, ApiError> {
        match self {
            Self::Directory(path) => {
                let path = path.clone();
                let name = name.to_owned();
                in_background(move || directory::write(&source, &path, &name)).await
            }
            Self::Store(client, data_dir) => {
                let data_dir = data_dir.clone();
                let copy = in_background(move || local_copy::create(&source, &data_dir)).await?;
                client.store(name, &copy).await.map_err(TargetError::from)?;
                Ok(copy.bytes)
            }
        }
    }

    /// Lists the files whose names may have this beginning.
    pub(super) async fn list(&self, beginning: &str) -> Result<Vec<String>, ApiError> {
        match self {
            Self::Directory(path) => {
                let path = path.clone();
                in_background(move || directory::list(&path)).await
            }
            Self::Store(client, _) => Ok(client
                .list(beginning, false)
                .await
                .map_err(TargetError::from)?
                .into_keys()
                .collect()),
        }
    }

    async fn delete(&self, name: &str) -> Result<(), ApiError> {
        match self {
            Self::Directory(path) => {
                let path = path.clone();
                let name = name.to_owned();
                in_background(move || directory::delete(&path, &name)).await
            }
            Self::Store(client, _) => Ok(client.delete(name).await.map_err(TargetError::from)?),
        }
    }

    /// Returns the place of a file: its URL, or its path after the name of this node.
    fn location(&self, node: &str, name: &str) -> String {
        match self {
            Self::Directory(path) => format!("{node}:{}", path.join(name).display()),
            Self::Store(client, _) => client.bucket.url_of(name),
        }
    }
}

/// Runs work that waits for the disk.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TargetError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = spawn_blocking(work).await;
    let done = done.map_err(|panicked| {
        ApiError::new(ErrorCode::BackupFailed, format!("the backup has failed: {panicked}"))
    })?;
    Ok(done?)
}
