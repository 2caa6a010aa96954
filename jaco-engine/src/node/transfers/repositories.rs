//! Finds and opens the repositories of volume backups.
//!
//! Each deployment has one at `<target>/<cluster>/<deployment>`. A restored cluster adds `.<incarnation>`, so that it reads the backups
//! of the original one, but never prunes them. The keys derive from the CA's key, which every backup of the cluster contains.

use std::{collections::BTreeMap, fmt, io, ops::Range, sync::Arc};

use aws_lc_rs::hmac;
use futures::TryStreamExt as _;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{BackupTarget, DeploymentName, NodeName, VolumeBackup, VolumeBackupList},
};
use jaco_volumes::{
    CopyError,
    backup::{BackupSnapshot, BackupStore, Repository},
};
use tokio::runtime::Handle;
use zeroize::Zeroizing;

use super::{NodeTransfers, files::FileWorker, refuse};
use crate::{
    node::backups::wait_for,
    rpc::{Api, VolumeData, reach_volume_data},
    seal,
    state::covers,
};

/// Returns the backup that a snapshot describes, unless restic has made it.
pub(super) fn describe_snapshot(snapshot: BackupSnapshot) -> Option<VolumeBackup> {
    let mut backup: VolumeBackup = serde_json::from_value(snapshot.description).ok()?;
    backup.id = snapshot.id;
    Some(backup)
}

impl NodeTransfers {
    /// Returns the default target. It is beside the data directory, which a recovery deletes.
    fn name_own_target(&self) -> BackupTarget {
        let data = std::path::absolute(&self.targets.data_dir).unwrap_or_default();
        BackupTarget::Directory(format!("{}-backups", data.components().as_path().display()))
    }

    pub(super) fn name_target(&self) -> BackupTarget {
        self.state()
            .backup_settings()
            .volume_target
            .clone()
            .unwrap_or_else(|| self.name_own_target())
    }

    fn locate_backup(&self, backup: &mut VolumeBackup, repository: &BackupTarget) {
        backup.repository = repository.to_string();
        backup.node =
            matches!(repository, BackupTarget::Directory(_)).then(|| self.api.node.clone());
    }

    /// Sets the repository of a new backup.
    pub(super) fn choose_repository(&self, backup: &mut VolumeBackup, deployment: &DeploymentName) {
        let suffix = Some(self.state().incarnation())
            .filter(|number| *number > 0)
            .map(|number| format!(".{number}"));
        let path =
            format!("{}/{deployment}{}", self.membership.cluster, suffix.unwrap_or_default());
        self.locate_backup(backup, &self.name_target().join(&path));
    }

    pub(super) fn derive_secret(
        &self,
        purpose: &str,
        deployment: &DeploymentName,
    ) -> Result<Zeroizing<[u8; 32]>, ApiError> {
        let state = self.state();
        let cluster = state.cluster().ok_or_else(|| refuse("there is no cluster"))?;
        let key = hmac::Key::new(
            hmac::HMAC_SHA256,
            &self.membership.keyring.open(seal::CA, &cluster.ca_key).map_err(refuse)?,
        );
        let secret = hmac::sign(&key, format!("volume backups {purpose} {deployment}").as_bytes());
        secret.as_ref().try_into().map(Zeroizing::new).map_err(refuse)
    }

    fn open_own_store(&self, repository: &str) -> Result<Arc<dyn BackupStore>, ApiError> {
        Ok(self.targets.open(&repository.parse().map_err(refuse)?)?.into_store())
    }

    /// Opens the repository of a backup, on whichever node it is.
    pub(super) async fn open_repository(
        &self,
        backup: &VolumeBackup,
    ) -> Result<FileWorker<Repository>, ApiError> {
        let store = match backup.node.clone().filter(|node| *node != self.api.node) {
            Some(node) => Arc::new(RemoteStore {
                api: Arc::clone(&self.api),
                runtime: Handle::current(),
                node,
                repository: backup.repository.clone(),
            }),
            None => self.open_own_store(&backup.repository)?,
        };
        let owner = &backup
            .volumes
            .first()
            .ok_or_else(|| refuse("the backup has no volumes"))?
            .volume
            .deployment;
        let repository = Repository::new(
            store,
            &*self.derive_secret("repository", owner)?,
            &self.open_store().await?,
        );
        FileWorker::open(&self.api.node, move |cancellation| {
            Ok(repository.clone().with_cancellation(cancellation))
        })
        .await
    }

    /// Runs a job on the files of a repository or a target. A missing file is `content_missing`.
    pub(super) async fn use_store<T: Send + 'static>(
        &self,
        location: &str,
        job: impl FnOnce(Arc<dyn BackupStore>) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let store = self.open_own_store(location)?;
        tokio::task::spawn_blocking(|| job(store)).await.map_err(refuse)?.map_err(|error| {
            let code = if error.kind() == io::ErrorKind::NotFound {
                ErrorCode::ContentMissing
            } else {
                ErrorCode::TransferFailed
            };
            ApiError::new(code, format!("{}: {error}", self.api.node))
        })
    }

    pub(super) async fn find_backups(
        &self,
        deployments: &[String],
        in_bucket: bool,
    ) -> Result<VolumeBackupList, ApiError> {
        let mut targets = vec![self.name_own_target(), self.name_target()];
        let mut list = VolumeBackupList::default();
        targets.dedup();
        targets.retain(|target| matches!(target, BackupTarget::Bucket(_)) == in_bucket);
        for target in targets {
            let directory = target.join(&self.membership.cluster.to_string());
            for name in self.targets.open(&directory)?.list("").await? {
                let (owner, incarnation) = name.split_once('.').unwrap_or((&name, "0"));
                let is_own = incarnation
                    .parse()
                    .is_ok_and(|number: u64| number <= self.state().incarnation());
                if let Ok(owner) = owner.parse::<DeploymentName>()
                    && is_own
                    && covers(deployments, owner.as_str())
                {
                    self.list_snapshots(&directory.join(&name), &owner, &mut list).await?;
                }
            }
        }
        Ok(list)
    }

    async fn list_snapshots(
        &self,
        repository: &BackupTarget,
        owner: &DeploymentName,
        list: &mut VolumeBackupList,
    ) -> Result<(), ApiError> {
        let secret = self.derive_secret("repository", owner)?;
        let scratch = self.targets.data_dir.clone();
        let read = move |store| {
            Repository::new(store, &secret, &scratch).snapshots().map_err(io::Error::other)
        };
        for snapshot in self.use_store(&repository.to_string(), read).await? {
            match snapshot.map(describe_snapshot) {
                Ok(Some(mut backup)) => {
                    self.locate_backup(&mut backup, repository);
                    list.backups.push(backup);
                }
                Ok(None) => {}
                Err(error) => {
                    list.problems.push(format!("{}: {repository}: {error}", self.api.node))
                }
            }
        }
        Ok(())
    }

    /// Writes, reads, lists and deletes a file at the targets of both kinds of backups.
    pub(super) async fn try_targets(&self) -> Result<Vec<String>, ApiError> {
        let targets = [self.state().backup_settings().target.clone(), Some(self.name_target())];
        let targets: Vec<_> = targets.iter().flatten().map(ToString::to_string).collect();
        for target in &targets {
            self.use_store(target, |store| {
                let name = uuid::Uuid::new_v4().to_string();
                let path = format!("tmp/{name}");
                store.write(&path, name.as_bytes())?;
                let read = store.read(&path, None);
                let listed = store.list("tmp");
                store.remove(&path)?;
                let is_whole = read? == name.as_bytes() && listed?.contains_key(&name);
                is_whole.then_some(()).ok_or_else(|| io::Error::other(CopyError::NotStored(path)))
            })
            .await?;
        }
        Ok(targets)
    }
}

/// Reads a repository on another node.
struct RemoteStore {
    api: Arc<Api>,
    runtime: Handle,
    node: NodeName,
    repository: String,
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.repository)
    }
}

impl RemoteStore {
    /// Waits for a call to the repository's node.
    fn call<T, F>(
        &self,
        call: impl FnOnce(Arc<dyn VolumeData>) -> F + Send + 'static,
    ) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        let api = Arc::clone(&self.api);
        let node = self.node.clone();
        let response = wait_for(&self.runtime, async move {
            let data = reach_volume_data(&api, &node)?;
            call(data).await
        })?;

        response.map_err(|error| match error.code {
            ErrorCode::ContentMissing => io::ErrorKind::NotFound.into(),
            _ => io::Error::other(error.message),
        })
    }
}

impl BackupStore for RemoteStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        let repository = self.repository.clone();
        let directory = directory.to_owned();
        self.call(move |data| async move { data.list_repository(&repository, &directory).await })
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let repository = self.repository.clone();
        let path = path.to_owned();
        self.call(move |data| async move {
            let content = data.read_repository(&repository, &path, range).await?;
            let chunks: Vec<_> = content.try_collect().await?;
            Ok(chunks.concat())
        })
    }

    fn write(&self, _: &str, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
