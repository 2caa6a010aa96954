//! Gives tests the log of one node without its group.

use std::sync::Arc;

use jaco_model::model::NodeId;
use jaco_state::state::State;

use super::{
    Member, Raft, RaftError, RaftStorage,
    replay::{self, StoppedState},
    seed,
};

/// Fills an empty storage with a state, so that `member` continues from it as the only voter, in `term`.
///
/// # Errors
/// [`RaftError`] when the storage cannot be written.
pub async fn seed_storage(
    storage: Arc<dyn RaftStorage>,
    id: NodeId,
    member: Member,
    term: u64,
    state: Arc<State>,
) -> Result<(), RaftError> {
    seed(storage, id, member, term, state).await
}

/// Reads the state of a stopped node, and the term of its last entry.
///
/// # Errors
/// [`RaftError`] when the storage cannot be read, or its log cannot be applied.
pub fn read_stopped(storage: &dyn RaftStorage) -> Result<(State, u64), RaftError> {
    replay::read_stopped(storage).map(|StoppedState { state, term }| (state, term))
}

/// Applies the entries after `state` that the log has, committed or not.
///
/// # Errors
/// As [`read_stopped`].
pub fn apply_rest(state: &State, storage: &dyn RaftStorage) -> Result<State, RaftError> {
    replay::apply_rest(state, storage)
}

/// Returns the state after every entry in the log of a running node, committed or not.
///
/// # Errors
/// As [`read_stopped`].
pub async fn state_with_rest_of_log(raft: &Raft) -> Result<Arc<State>, RaftError> {
    raft.state_with_rest_of_log().await
}
