//! Keeps backups in a bucket, with the access key that the cluster stores.

use std::{
    fs::{self, File, OpenOptions},
    io::Seek as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use jaco_backup::check_archive;
use jaco_control::rpc::Membership;
use jaco_model::{
    error::ApiError,
    model::{BackupBucket, FileId, FileKind, FileName},
};
use jaco_raft::clock::Clock;
use jaco_s3::{AccessKey, BucketClient, ListDepth, UploadFile};
use jaco_state::{seal, state::State};
use jaco_volumes::backup::BackupStore;

use super::{
    blocking::run_blocking,
    bucket_store::BucketStore,
    error::TargetError,
    retries::{RequestContext, RequestRetries, repeat_briefly},
    target::{OpenTarget, StoreUser},
};
use crate::backup::BackupSource;

/// The name of the local copy, for the moment between its creation and its removal.
const LOCAL_COPY: &str = "backup.tmp";

/// A bucket for backups.
pub(super) struct BucketTarget {
    pub(super) client: BucketClient,
    /// The directory for a local copy, because a signature needs the digest of the whole backup.
    pub(super) scratch: PathBuf,
}

/// The reason why the access key of a store is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CredentialsError {
    #[error("`backup_credentials` is not set")]
    NotSet,
    #[error("the secret {0}, which `backup_credentials` refers to, does not exist")]
    Missing(FileName),
    #[error(
        "the secret {0} is not of the form <access key>:<secret key>, nor an environment file with \
         one AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in UTF-8"
    )]
    Invalid(FileName),
    #[error(
        "the access key is not of the form <access key>:<secret key>, and has not both \
         AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    )]
    InvalidProposal,
    #[error("the access key of the store cannot be decrypted")]
    Seal(#[from] seal::SealError),
}

impl BucketTarget {
    pub(super) fn open(
        bucket: &BackupBucket,
        key: Option<&[u8]>,
        membership: &Membership,
        clock: Arc<dyn Clock>,
        scratch: &Path,
    ) -> Result<Self, TargetError> {
        let state = membership.state.newest();
        let key = match key {
            Some(given) => AccessKey::parse(given).ok_or(CredentialsError::InvalidProposal)?,
            None => open_access_key(&state, membership)?,
        };
        let is_host_style = state.backup_settings().is_host_style;
        let client = BucketClient::new(bucket.clone(), is_host_style, key, move || clock.now())?;
        Ok(Self { client, scratch: scratch.to_owned() })
    }
}

#[async_trait]
impl OpenTarget for BucketTarget {
    async fn write(&self, source: BackupSource, name: &str) -> Result<u64, ApiError> {
        let source = Arc::new(source);
        let mut retries = RequestRetries::new(RequestContext::FirstContact);
        loop {
            // An attempt that has failed may still be reading its copy.
            let source = Arc::clone(&source);
            let path = self.scratch.join(LOCAL_COPY);
            let copy = run_blocking(move || write_local_copy(&source, &path)).await?;

            let bytes = copy.bytes();
            match self.client.upload_checked(name, copy).await {
                Ok(()) => return Ok(bytes),
                Err(error) => retries.wait(error).await.map_err(TargetError::Store)?,
            }
        }
    }

    async fn list(&self, beginning: &str) -> Result<Vec<String>, ApiError> {
        let files = repeat_briefly(|| self.client.list(beginning, ListDepth::OneLevel)).await;
        Ok(files.map_err(TargetError::Store)?.into_keys().collect())
    }

    async fn delete(&self, name: &str) -> Result<(), ApiError> {
        Ok(repeat_briefly(|| self.client.delete(name)).await.map_err(TargetError::Store)?)
    }

    fn location(&self, _node: &str, name: &str) -> String {
        self.client.bucket().url_of(name)
    }

    fn into_store(self: Box<Self>, user: StoreUser) -> Arc<dyn BackupStore> {
        Arc::new(BucketStore::new(self.client, user))
    }
}

/// Decrypts the secret that the setting `backup_credentials` refers to.
fn open_access_key(state: &State, membership: &Membership) -> Result<AccessKey, CredentialsError> {
    let name = state.backup_settings().credentials.clone().ok_or(CredentialsError::NotSet)?;
    let id = FileId { kind: FileKind::Secret, name: name.clone() };
    let secret = state.file(&id).ok_or_else(|| CredentialsError::Missing(name.clone()))?;
    let plain = membership.keyring.open(seal::FILE, &secret.content)?;
    AccessKey::parse(&plain).ok_or(CredentialsError::Invalid(name))
}

/// Writes a backup to the disk, and checks it.
fn write_local_copy(source: &BackupSource, path: &Path) -> Result<UploadFile, TargetError> {
    let mut file = create_unnamed_file(path)?;
    source.write(&mut file)?;

    file.rewind().map_err(TargetError::file("read", path))?;
    check_archive(&file)?;
    UploadFile::from_file(file).map_err(TargetError::file("read", path))
}

/// Creates a file that disappears with its handle, also if the process dies.
fn create_unnamed_file(path: &Path) -> Result<File, TargetError> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true).mode(0o600);
    let file = options.open(path).map_err(TargetError::file("create", path))?;
    fs::remove_file(path).map_err(TargetError::file("delete", path))?;
    Ok(file)
}
