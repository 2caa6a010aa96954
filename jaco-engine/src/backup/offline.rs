//! Reads the data directory of a stopped node for a backup.
//!
//! In: the directory. Out: all inputs of a backup. Nothing in the directory changes, except that the log loses an
//! incomplete entry at its end, as at every start, and that damaged files of manifests are deleted, as by every node.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use jaco_control::contents::ContentStore;
use jaco_model::{
    error::ErrorCode,
    model::{BackupRecipient, Timestamp},
};
use jaco_raft::raft::{self, DiskStorage, RaftError, storage::StorageError};
use jaco_state::seal::{Keyring, SealError};

use super::BackupSource;
use crate::node::{DataDirectory, NodeError};

/// The reason why the data of a stopped node cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OfflineError {
    /// The data directory does not exist, or a daemon uses it.
    #[error(transparent)]
    Directory(#[from] NodeError),
    /// The raft log cannot be opened.
    #[error("cannot open the raft log in the data directory")]
    Log(#[from] StorageError),
    /// The raft log cannot be applied.
    #[error("cannot read the state in the data directory")]
    State(#[from] RaftError),
    /// The node belongs to no cluster.
    #[error("{path} contains no cluster", path = path.display())]
    NoCluster {
        /// The data directory.
        path: PathBuf,
    },
    /// The data keys cannot be read.
    #[error("cannot read the data keys in the data directory")]
    Keys(#[from] SealError),
    /// The node does not have the data key in force.
    #[error(
        "the data directory lacks data key {key}, which encrypts the secrets of the cluster: \
         use the one of another host, or an older backup"
    )]
    MissingKey {
        /// The id of the key.
        key: u32,
    },
}

impl OfflineError {
    /// Returns the stable code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Directory(NodeError::DataDirectoryInUse(_)) => ErrorCode::DaemonRunning,
            _ => ErrorCode::BackupFailed,
        }
    }
}

/// Reads the state of a stopped node. Locks its data directory, and changes nothing in it but what is damaged.
/// `recipients` open the backup besides the recovery keys of the cluster.
///
/// # Errors
/// [`OfflineError`].
pub fn open_stopped(
    data_dir: &Path,
    recipients: Vec<BackupRecipient>,
    version: &str,
    now: Timestamp,
) -> Result<BackupSource, OfflineError> {
    let directory = DataDirectory::open_stopped(data_dir)?;
    let no_cluster = || OfflineError::NoCluster { path: data_dir.to_owned() };
    // Otherwise, a new log would be created.
    if !directory.raft().is_dir() {
        return Err(no_cluster());
    }
    let stopped = raft::read_stopped(&DiskStorage::open(directory.raft())?)?;
    let cluster = stopped.state.cluster().ok_or_else(no_cluster)?.id;
    let source = BackupSource {
        cluster,
        recipients: super::recipients(&stopped.state, recipients),
        state: Arc::new(stopped.state),
        keyring: Keyring::load_existing(&directory.keys())?,
        contents: Arc::new(ContentStore::new(directory.contents())),
        term: stopped.term,
        leader: None,
        version: version.to_owned(),
        taken_at: now,
        stale: true,
    };
    match source.missing_key() {
        Some(key) => Err(OfflineError::MissingKey { key }),
        None => Ok(source),
    }
}
