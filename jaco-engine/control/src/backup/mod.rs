//! Writes backups of the cluster.
//!
//! In: one state, the data keys, and the files of manifests on this node. Out: an archive from which `jaco restore`
//! creates the cluster again. Only a recovery key opens it, and writing it needs none.

pub(crate) mod exposure;
pub mod schedule;

use std::{fmt, io::Write, sync::Arc};

use jaco_backup::{BackupMeta, BackupPart, write_backup};
use jaco_model::model::{BackupRecipient, ClusterId, Digest, NodeName, Timestamp};
use jaco_state::{
    seal::Keyring,
    state::{State, snapshot},
};

pub use jaco_backup::BackupError;

use crate::contents::{self, ContentStore};

/// Everything that a backup consists of.
pub struct BackupSource {
    /// The cluster.
    pub cluster: ClusterId,
    /// The state. The backup has exactly what was committed up to its index.
    pub state: Arc<State>,
    /// The data keys that open the secrets in the state.
    pub keyring: Keyring,
    /// The files of manifests on this node.
    pub contents: Arc<ContentStore>,
    /// The recovery keys that open the backup.
    pub recipients: Vec<BackupRecipient>,
    /// The raft term of the last entry in the state.
    pub term: u64,
    /// The present leader.
    pub leader: Option<NodeName>,
    /// The version of JACO.
    pub version: String,
    /// The present time.
    pub taken_at: Timestamp,
    /// True if no leader has confirmed that the state has the last changes.
    pub stale: bool,
}

impl fmt::Debug for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupSource({})", self.state.index())
    }
}

impl BackupSource {
    /// Returns the id of the active data key if this node does not have it. Secrets could not be restored without it.
    pub fn missing_key(&self) -> Option<u32> {
        let key = self.state.cluster()?.data_key;
        (!self.keyring.has(key)).then_some(key)
    }

    /// Returns the files of manifests that this node lacks or cannot open. The backup will lack them, and names them.
    /// Reads every file, because a damaged one would be noticed only when its container starts. Deletes damaged ones.
    #[must_use]
    pub fn missing_contents(&self) -> Vec<Digest> {
        let named = contents::named(&self.state).into_iter();
        named.filter(|content| self.contents.read(&self.keyring, content).is_none()).collect()
    }

    /// Writes the archive, and returns its length. Waits for the disk and for the target.
    ///
    /// # Errors
    /// [`BackupError::NoRecipient`] if nobody could open the backup, [`BackupError::Read`] when a file cannot be read or
    /// the target cannot be written.
    pub fn write(&self, target: impl Write) -> Result<u64, BackupError> {
        let snapshot = snapshot::write(&self.state);
        let missing_contents = self.missing_contents();
        let mut contents = contents::named(&self.state);
        contents.retain(|content| !missing_contents.contains(content));
        let meta = BackupMeta {
            cluster_id: self.cluster,
            snapshot_index: self.state.index(),
            snapshot_term: self.term,
            version: self.version.clone(),
            taken_at: self.taken_at,
            leader: self.leader.clone(),
            schema_version: snapshot::VERSION,
            snapshot: BackupPart::of(&snapshot),
            contents: contents.into_iter().collect(),
            missing_contents,
            stale: self.stale,
        };
        let keys = self.keyring.export().into_iter().map(|key| (key.id, key.key)).collect();
        let read = |content: &Digest| self.contents.read_sealed(content);
        write_backup(target, &meta, &keys, &self.recipients, snapshot, read)
    }
}

/// Returns the recovery keys that open a backup of this state: the configured keys and `further`.
pub fn recipients(state: &State, further: Vec<BackupRecipient>) -> Vec<BackupRecipient> {
    let mut all = state.backup_settings().recipients.clone();
    for recipient in further {
        if !all.contains(&recipient) {
            all.push(recipient);
        }
    }
    all
}
