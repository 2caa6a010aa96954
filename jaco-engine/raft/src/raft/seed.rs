//! Fills an empty storage with a state, so that a new group continues from it.

use std::sync::Arc;

use jaco_model::model::NodeId;
use jaco_state::state::{State, snapshot};
use openraft::storage::RaftLogStorage as _;

use super::{
    error::RaftError,
    format,
    log_store::LogStore,
    storage::{RaftStorage, StoredSnapshot, run_blocking},
    types::Member,
};

/// Stores a state as if this member had just applied it as the only voter of its group, in `term`. The storage must
/// have no entries.
///
/// # Errors
/// [`RaftError::Storage`] when it cannot be written.
pub async fn seed(
    storage: Arc<dyn RaftStorage>,
    id: NodeId,
    member: Member,
    term: u64,
    state: Arc<State>,
) -> Result<(), RaftError> {
    let (meta, vote) = format::first_of_group(member, id.0, term, state.index())?;
    let save = move |storage: &dyn RaftStorage| {
        let data = snapshot::write(&state).into();
        storage.save_snapshot(StoredSnapshot { meta: format::write_meta(&meta), data })
    };
    let saved = run_blocking(Arc::clone(&storage), save).await;
    saved.map_err(|e| RaftError::Stopped(e.into()))?.map_err(Arc::new)?;
    let voted = LogStore::new(storage).save_vote(&vote).await;
    voted.map_err(|e| RaftError::Stopped(e.into()))
}
