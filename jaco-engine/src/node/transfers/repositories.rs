//! Finds and opens the repositories of volume backups.
//!
//! Each deployment has one at `<target>/<cluster>/<deployment>`. A restored cluster adds
//! `.<incarnation>`, so that it reads the backups of the original one, but never prunes them. The
//! keys derive from the CA's key, which every backup of the cluster contains.

use std::{io, sync::Arc};

use jaco_control::rpc::{BackupListQuery, ProposedTarget};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupTarget, DeploymentName, VolumeBackup, VolumeBackupList},
};
use jaco_state::state::covers;
use jaco_volumes::{
    Cancellation, CopyError,
    backup::{BackupSnapshot, BackupStore, DownloadBudget, Repository, SnapshotMark},
};
use tokio::task::spawn_blocking;
use zeroize::Zeroizing;

use super::{NodeTransfers, error::TransferError, files::FileWorker, remote_store::RemoteStore};
use crate::node::backups::{OpenTarget, StoreUser};

/// Returns the backups in a repository, without the snapshots that restic has made. A damaged
/// snapshot does not hide the others.
pub(super) fn read_backups(
    repository: &Repository,
) -> Result<Vec<Result<VolumeBackup, CopyError>>, CopyError> {
    let kept = repository.list_marked(SnapshotMark::Kept)?;
    let incomplete = repository.list_marked(SnapshotMark::Incomplete)?;
    let describe = |snapshot: BackupSnapshot| {
        let first_id = snapshot.first_id();
        let mut backup: VolumeBackup = serde_json::from_value(snapshot.description).ok()?;
        backup.is_kept = kept.contains(&first_id);
        backup.is_damaged = incomplete.contains(&first_id);
        backup.id = snapshot.id;
        Some(backup)
    };

    let snapshots = repository.snapshots()?.into_iter();
    Ok(snapshots.filter_map(|snapshot| snapshot.map(describe).transpose()).collect())
}

/// The name of a repository in the directory of its cluster.
struct RepositoryName {
    owner: DeploymentName,
    incarnation: u64,
}

impl RepositoryName {
    /// Returns `None` for a directory that is not a repository.
    fn parse(name: &str) -> Option<Self> {
        let (owner, incarnation) = name.split_once('.').unwrap_or((name, "0"));
        Some(Self { owner: owner.parse().ok()?, incarnation: incarnation.parse().ok()? })
    }
}

impl std::fmt::Display for RepositoryName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.incarnation {
            0 => write!(f, "{}", self.owner),
            incarnation => write!(f, "{}.{incarnation}", self.owner),
        }
    }
}

/// Writes, reads, lists and deletes a file.
fn try_store(store: &dyn BackupStore) -> io::Result<()> {
    let name = uuid::Uuid::new_v4().to_string();
    let path = format!("tmp/{name}");
    store.write(&path, name.as_bytes())?;

    // The file is deleted even if it cannot be read or listed.
    let read = store.read(&path, None);
    let listed = store.list("tmp");
    store.remove(&path)?;

    if read? != name.as_bytes() || !listed?.contains_key(&name) {
        return Err(io::Error::other(CopyError::NotStored(path)));
    }
    Ok(())
}

impl NodeTransfers {
    /// Returns the default target. It is beside the data directory, which a recovery deletes.
    fn name_own_target(&self) -> BackupTarget {
        let data = std::path::absolute(&self.targets.data_dir).unwrap_or_default();
        // Going through the components drops a trailing slash.
        BackupTarget::Directory(format!("{}-backups", data.components().as_path().display()))
    }

    /// Returns the target of new backups.
    pub(super) fn name_target(&self) -> BackupTarget {
        let configured = self.state().backup_settings().volume_target.clone();
        configured.unwrap_or_else(|| self.name_own_target())
    }

    /// Opens a target, or a directory in it. That fails only because of the settings.
    pub(super) fn open_target(
        &self,
        target: &BackupTarget,
    ) -> Result<Box<dyn OpenTarget>, TransferError> {
        self.targets.open(target).map_err(|error| TransferError::Fail(error.into()))
    }

    fn locate_backup(&self, backup: &mut VolumeBackup, repository: &BackupTarget) {
        let is_local = matches!(repository, BackupTarget::Directory(_));
        backup.repository = repository.to_string();
        backup.node = is_local.then(|| self.api.node.clone());
    }

    /// Sets the repository of a new backup.
    pub(super) fn choose_repository(
        &self,
        backup: &mut VolumeBackup,
        owner: &DeploymentName,
    ) -> Result<(), TransferError> {
        let name = RepositoryName { owner: owner.clone(), incarnation: self.state().incarnation() };
        let path = format!("{}/{name}", self.membership.cluster);
        let repository = self.name_target().join(&path);

        self.locate_backup(backup, &repository);
        backup.is_on_network = self.open_target(&repository)?.is_on_network();
        Ok(())
    }

    pub(super) fn derive_secret(
        &self,
        purpose: &str,
        deployment: &DeploymentName,
    ) -> Result<Zeroizing<[u8; 32]>, TransferError> {
        self.targets.derive_secret(purpose, deployment.as_str()).map_err(TransferError::fail)
    }

    fn open_own_store(
        &self,
        location: &str,
        user: StoreUser,
    ) -> Result<Arc<dyn BackupStore>, TransferError> {
        let target = location.parse().map_err(TransferError::fail)?;
        Ok(self.open_target(&target)?.into_store(user))
    }

    /// Opens the repository of a backup, on whichever node it is.
    pub(super) async fn open_repository(
        &self,
        backup: &VolumeBackup,
    ) -> Result<FileWorker<Repository>, TransferError> {
        let cancellation = Cancellation::default();
        let store = match &backup.node {
            Some(node) if *node != self.api.node => {
                let api = Arc::clone(&self.api);
                Arc::new(RemoteStore::new(api, node.clone(), backup.repository.clone()))
            }
            _ => {
                self.open_own_store(&backup.repository, StoreUser::Transfer(cancellation.clone()))?
            }
        };

        let Some(first) = backup.volumes.first() else {
            return Err(TransferError::fail("the backup has no volumes"));
        };
        let secret = self.derive_secret("repository", &first.volume.deployment)?;
        let scratch = self.open_store().await?;

        let mut repository = Repository::new(store, &secret, &scratch);
        let is_in_bucket = backup.node.is_none();
        if is_in_bucket {
            let percent = self.state().backup_settings().volume_download_percent;
            let budget = DownloadBudget::new(percent, self.api.clock.now().to_system_time());
            repository = repository.with_download_budget(budget);
        }

        FileWorker::open_with(&self.api.node, cancellation, move |cancellation| {
            Ok(repository.clone().with_cancellation(cancellation))
        })
        .await
    }

    /// Runs a job on the files of a repository or a target. A missing file is `content_missing`.
    pub(super) async fn use_store<T: Send + 'static>(
        &self,
        location: &str,
        job: impl FnOnce(Arc<dyn BackupStore>) -> io::Result<T> + Send + 'static,
    ) -> Result<T, TransferError> {
        let store = self.open_own_store(location, StoreUser::Command)?;
        let result = spawn_blocking(|| job(store)).await.map_err(TransferError::fail)?;

        result.map_err(|error| {
            let code = match error.kind() {
                io::ErrorKind::NotFound => ErrorCode::ContentMissing,
                _ => ErrorCode::TransferFailed,
            };
            TransferError::Fail(ApiError::new(code, format!("{}: {error}", self.api.node)))
        })
    }

    pub(super) async fn find_backups(
        &self,
        query: &BackupListQuery,
    ) -> Result<VolumeBackupList, TransferError> {
        // The default target still has the backups from before another one was set.
        let mut targets = vec![self.name_own_target(), self.name_target()];
        targets.dedup();
        targets.retain(|target| matches!(target, BackupTarget::Bucket(_)) == query.in_bucket);

        let mut list = VolumeBackupList::default();
        for target in targets {
            let directory = target.join(&self.membership.cluster.to_string());
            let names =
                self.open_target(&directory)?.list("").await.map_err(TransferError::Retry)?;

            for name in names {
                let Some(parsed) = RepositoryName::parse(&name) else { continue };
                // A later incarnation is a cluster that was restored from this one.
                let is_own = parsed.incarnation <= self.state().incarnation();
                if is_own && covers(&query.deployments, parsed.owner.as_str()) {
                    self.list_snapshots(&directory.join(&name), &parsed.owner, &mut list).await?;
                }
            }
        }
        Ok(list)
    }

    /// Adds the backups in one repository to `list`.
    async fn list_snapshots(
        &self,
        repository: &BackupTarget,
        owner: &DeploymentName,
        list: &mut VolumeBackupList,
    ) -> Result<(), TransferError> {
        let secret = self.derive_secret("repository", owner)?;
        let scratch = self.targets.data_dir.clone();
        let read = move |store| {
            read_backups(&Repository::new(store, &secret, &scratch)).map_err(io::Error::other)
        };

        for backup in self.use_store(&repository.to_string(), read).await? {
            match backup {
                Ok(mut backup) => {
                    self.locate_backup(&mut backup, repository);
                    list.backups.push(backup);
                }
                Err(error) => {
                    list.problems.push(format!("{}: {repository}: {error}", self.api.node));
                }
            }
        }
        Ok(())
    }

    /// Tries a target that is not set yet.
    pub(super) async fn try_proposed(&self, proposed: &ProposedTarget) -> Result<(), ApiError> {
        let ProposedTarget { target, access_key } = proposed;
        let opened = self.targets.open_with_key(target, access_key.as_ref().map(|key| &key[..]))?;
        let store = opened.into_store(StoreUser::Command);

        let tried = spawn_blocking(move || try_store(&*store)).await.map_err(io::Error::other);
        tried.flatten().map_err(|error| {
            let message = format!("{} cannot use {target}: {error}", self.api.node);
            ApiError::new(ErrorCode::BackupFailed, message).with("hint", "no setting has changed")
        })
    }

    /// Tries the targets of the cluster's backups and of the volumes' backups, and returns them.
    pub(super) async fn try_targets(&self) -> Result<Vec<String>, TransferError> {
        let mut targets = Vec::new();
        if let Some(target) = &self.state().backup_settings().target {
            targets.push(target.to_string());
        }
        targets.push(self.name_target().to_string());

        for target in &targets {
            self.use_store(target, |store| try_store(&*store)).await?;
        }
        Ok(targets)
    }
}
