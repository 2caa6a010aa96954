//! Creates the cluster of a backup that `jaco restore` has put into the data directory.
//!
//! The backup stays there until everything is written, and raft starts only after that. So an interrupted start begins
//! again from the backup, and no other node has ever seen what is replaced.

use std::{collections::BTreeMap, sync::Arc};

use jaco_backup::{BackupError, StagedRestore};
use jaco_control::contents::ContentStore;
use jaco_model::model::NodeFacts;
use jaco_raft::raft::{self, Member, RaftError, RaftStorage};
use jaco_state::{
    restore::{RestoredHost, begin_incarnation},
    seal::{DataKey, Keyring, SealError},
    state::snapshot::{self, SnapshotError},
};

use super::{
    data_dir::{DataDirectory, MemberFile},
    error::NodeError,
};

/// The reason why a cluster cannot be created from a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup cannot be read.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// This version cannot read the state.
    #[error("the state in the backup cannot be read")]
    State(#[from] SnapshotError),
    /// The state contains no cluster.
    #[error("the backup contains no cluster")]
    NoCluster,
    /// The data keys cannot be stored.
    #[error("cannot store the data keys")]
    Keys(#[from] SealError),
    /// The raft log cannot be written.
    #[error("cannot write the raft log")]
    Log(#[from] RaftError),
}

/// Finds a backup in the data directory. Deletes what an interrupted start has created from it.
pub(super) fn find_staged(data_dir: &DataDirectory) -> Result<Option<StagedRestore>, NodeError> {
    let staged = StagedRestore::find(data_dir.path()).map_err(RestoreError::from)?;
    if staged.is_some() {
        data_dir.delete_cluster_data()?;
    }
    Ok(staged)
}

/// Creates the cluster of a backup. This node, with these facts, is its only member.
pub(super) async fn create_cluster(
    staged: StagedRestore,
    data_dir: &DataDirectory,
    storage: Arc<dyn RaftStorage>,
    facts: NodeFacts,
) -> Result<(), NodeError> {
    let member = fill(&staged, data_dir, storage, facts).await?;
    data_dir.mark_returned()?;
    data_dir.save_member(&member)?;
    staged.remove().map_err(RestoreError::from)?;
    tracing::info!(
        cluster = %member.cluster,
        node = %member.name,
        "restored the cluster from a backup"
    );
    Ok(())
}

/// Writes the keys, the files of manifests and the state of the cluster.
async fn fill(
    staged: &StagedRestore,
    data_dir: &DataDirectory,
    storage: Arc<dyn RaftStorage>,
    facts: NodeFacts,
) -> Result<MemberFile, RestoreError> {
    let mut archive = staged.archive()?;
    let order = staged.order()?;
    let backup = snapshot::read(archive.snapshot())?;
    let host = RestoredHost { name: order.name.clone(), facts };
    let begun = begin_incarnation(&backup, &host, order.at);
    let (state, node) = begun.ok_or(RestoreError::NoCluster)?;
    let cluster = state.cluster().ok_or(RestoreError::NoCluster)?.id;
    let keys = staged.keys()?.into_iter().map(|(id, key)| DataKey { id, key });
    Keyring::load(data_dir.keys())?.import(keys)?;
    let contents = ContentStore::new(data_dir.contents());
    archive.read_contents(|content, sealed| -> Result<(), BackupError> {
        let path = data_dir.contents();
        let stored = contents.put_sealed(content, sealed);
        stored.map_err(|source| BackupError::File { operation: "write", path, source })
    })?;
    let api_addr = host.facts.api_addr;
    let raft_addr = host.facts.raft_addr;
    let member = Member { name: host.name, raft_addr, api_addr };
    let term = state.incarnation();
    raft::seed(storage, node, member, term, Arc::new(state)).await?;
    Ok(MemberFile { cluster, node, name: order.name, others: BTreeMap::new() })
}
