//! Describes a backup: the content of `meta.json`.

use jaco_model::model::{ClusterId, Digest, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

/// The description of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMeta {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The raft index of the state. The backup has everything that was committed up to it, and nothing else.
    pub snapshot_index: u64,
    /// The raft term of the last entry in the state. Of several nodes, the one with the highest term knows the most.
    pub snapshot_term: u64,
    /// The version of JACO that wrote the backup.
    pub version: String,
    /// The time at which it was taken.
    pub taken_at: Timestamp,
    /// The leader at that time; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeName>,
    /// The version of the format of `snapshot.bin`.
    pub schema_version: u32,
    /// Length and digest of `snapshot.bin`.
    pub snapshot: BackupPart,
    /// The files of manifests in the backup, ascending. Format 2 has names here that do not reveal the digests.
    pub contents: Vec<Digest>,
    /// The files of manifests that no reachable node had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_contents: Vec<Digest>,
    /// True if the state may lack the last changes, because no leader confirmed it.
    #[serde(default)]
    pub stale: bool,
}

/// Length and digest of a part of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPart {
    /// Its length in bytes.
    pub bytes: u64,
    /// Its digest.
    pub sha256: Digest,
}

impl BackupPart {
    /// Describes a part.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self { bytes: bytes.len() as u64, sha256: Digest::of(bytes) }
    }
}
