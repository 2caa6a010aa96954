//! Backs the cluster up and restores it on one of its hosts. The former cluster keeps running on the others until they join.

use std::{fs::File, path::PathBuf, sync::Arc};

use jaco_backup::{
    BackupArchive, BackupError, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore,
};
use jaco_control::contents::ContentStore;
use jaco_engine::{backup::BackupSource, testing::Host};
use jaco_model::model::{NodeName, Timestamp};
use jaco_state::state::State;

use super::{World, WorldError};

/// The progress from a backup to the restored cluster.
#[derive(Default)]
pub enum Recovery {
    /// There is no backup.
    #[default]
    NoBackup,
    /// There is a backup.
    BackedUp(ClusterBackup),
    /// The backup was restored on this host.
    Restored(usize),
}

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

impl World {
    /// Writes a backup of the leader's state.
    ///
    /// # Errors
    /// [`WorldError::Backup`].
    pub fn back_up(&mut self) -> Result<(), WorldError> {
        let Some(leader) = self.cluster.leader() else {
            self.note(format_args!("no backup without a leader"));
            return Ok(());
        };
        let Some(backup) = ClusterBackup::write(self.cluster.host(leader), self.true_time())?
        else {
            self.note(format_args!("no backup, because the leader lacks files"));
            return Ok(());
        };

        self.note(format_args!("backup at {}", backup.state.index()));
        self.recovery = Recovery::BackedUp(backup);
        Ok(())
    }

    /// Ends all faults and restores the backup on a host, if there is a backup.
    ///
    /// # Errors
    /// [`WorldError::Backup`], [`WorldError::Start`].
    pub async fn restore(&mut self, at: usize) -> Result<(), WorldError> {
        let Recovery::BackedUp(backup) = std::mem::take(&mut self.recovery) else {
            return Ok(());
        };
        self.end_all_faults().await?;
        self.note(format_args!("--- restore on {at}"));
        self.cluster.crash(at).await;
        self.cluster.wipe(at);
        backup.stage(self.cluster.host(at), self.true_time())?;
        self.recovery = Recovery::Restored(at);
        // Without a replay, the voters are unknown, so no further node loses its disk.
        self.voters.clear();
        self.start(at).await
    }

    /// Returns whether the cluster was restored. Its log then begins with a snapshot, and is not replayed.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        matches!(self.recovery, Recovery::Restored(_))
    }

    /// Lists the nodes of the restored cluster that have not joined it yet.
    pub(super) fn list_former_members(&self) -> Vec<NodeName> {
        let state = self.newest_state();
        let former = state.nodes().filter(|node| state.is_former_member(node.id));
        former.map(|node| node.name.clone()).collect()
    }

    /// Returns whether the node of a host still belongs to the cluster from before the restore.
    pub(super) fn is_in_former_cluster(&self, at: usize) -> bool {
        let state = self.cluster.host(at).state().filter(|state| state.cluster().is_some());
        self.is_restored() && state.is_some_and(|state| state.incarnation() == 0)
    }
}

fn backup_file_error(
    operation: &'static str,
    path: &std::path::Path,
) -> impl FnOnce(std::io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::File { operation, path, source }
}
