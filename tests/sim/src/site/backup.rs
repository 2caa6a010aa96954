//! Writes a backup of the cluster, and prepares its restore.

use std::{fs::File, path::PathBuf, sync::Arc};

use jaco_backup::{
    BackupArchive, BackupError, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore,
};
use jaco_control::contents::ContentStore;
use jaco_engine::{backup::BackupSource, testing::Host};
use jaco_model::model::Timestamp;
use jaco_state::state::State;

/// A file with a backup of the cluster, and the key that opens it.
#[derive(Clone)]
pub struct ClusterBackup {
    path: PathBuf,
    key: RecoveryKey,
    state: Arc<State>,
}

impl ClusterBackup {
    /// Writes a backup of a host's state. The API would do that on another thread, which makes a
    /// run unrepeatable. Returns `None` if the host is not a member, or lacks files of manifests.
    pub(crate) fn write(host: &Host, now: Timestamp) -> Result<Option<Self>, BackupError> {
        let Some(membership) = host.membership() else { return Ok(None) };
        let key = RecoveryKey::generate();
        let source = BackupSource {
            cluster: membership.cluster,
            state: membership.state.newest(),
            keyring: membership.keyring.clone(),
            contents: Arc::new(ContentStore::new(host.data_dir().join("contents"))),
            recipients: vec![key.recipient()],
            term: membership.raft.status().borrow().term,
            leader: Some(host.name().clone()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            taken_at: now,
            stale: false,
        };
        if !source.missing_contents().is_empty() {
            return Ok(None);
        }

        let path = host.data_dir().with_file_name(format!("{}.tar.gz", key.recipient()));
        source.write(File::create(&path).map_err(backup_file_error("create", &path))?)?;
        Ok(Some(Self { path, key, state: Arc::clone(&source.state) }))
    }

    /// Returns the state that the file holds.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.state)
    }

    /// Prepares the empty data directory of a host, whose node then starts the restored cluster.
    pub(crate) fn stage(self, host: &Host, now: Timestamp) -> Result<(), BackupError> {
        let file = File::open(&self.path).map_err(backup_file_error("open", &self.path))?;
        let keys = BackupArchive::open(file)?.open_keys(&RecoverySecret::Key(self.key))?;
        let order = RestoreOrder { name: host.name().clone(), at: now };
        StagedRestore::create(host.data_dir(), &self.path, &keys, &order)?;
        Ok(())
    }
}

fn backup_file_error(
    operation: &'static str,
    path: &std::path::Path,
) -> impl FnOnce(std::io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::File { operation, path, source }
}
