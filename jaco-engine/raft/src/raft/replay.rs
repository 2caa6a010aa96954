//! Applies the log of one node without its group.
//!
//! In: a storage, and a state that its log continues. Out: the state after the last entry. A cluster that has lost its
//! majority can no longer tell which of the last entries were committed. All of them are applied, because an
//! acknowledged write may be among them. A running state machine must never do that.

use std::sync::Arc;

use jaco_state::{
    command,
    state::{State, snapshot},
};
use openraft::EntryPayload;

use super::{
    error::RaftError,
    format,
    storage::{RaftStorage, Record},
};

/// The state in the storage of a stopped node.
#[derive(Debug)]
pub struct StoppedState {
    /// The state after the last entry of the log.
    pub state: State,
    /// The term of that entry.
    pub term: u64,
}

/// Reads the state of a stopped node: its newest snapshot, and the entries after it.
pub fn read_stopped(storage: &dyn RaftStorage) -> Result<StoppedState, RaftError> {
    let stored = storage.snapshot().map_err(Arc::new)?;
    let snapshot = stored.map(|stored| snapshot::read(&stored.data)).transpose()?;
    let state = apply_rest(&snapshot.unwrap_or_default(), storage)?;
    let term = term_of(state.index(), storage)?;
    Ok(StoppedState { state, term })
}

/// Returns the term of a stored entry. If a snapshot has replaced it, returns the term of the snapshot's last entry.
///
/// Of several nodes, the one whose last entry has the highest term has the newest state. The term in which a node has
/// last voted does not tell that.
pub(crate) fn term_of(index: u64, storage: &dyn RaftStorage) -> Result<u64, RaftError> {
    let entries = storage.read(index..index.saturating_add(1)).map_err(Arc::new)?;
    if let Some(entry) = entries.first() {
        return Ok(format::read_entry(entry)?.log_id.leader_id.term);
    }
    let stored = storage.snapshot().map_err(Arc::new)?;
    let meta = stored.map(|stored| format::read_meta(&stored.meta)).transpose()?;
    Ok(meta.and_then(|meta| meta.last_log_id).map_or(0, |last| last.leader_id.term))
}

/// Applies the entries after `state` that the log has, committed or not: an acknowledged write may be among them.
pub(crate) fn apply_rest(state: &State, storage: &dyn RaftStorage) -> Result<State, RaftError> {
    let next = state.index() + 1;
    let first = storage.extent().start;
    if first > next {
        return Err(RaftError::Missing { first: next, last: first - 1 });
    }
    // Reads all entries at once, because a leader may replace the last ones at any time.
    let entries = storage.read(next..u64::MAX).map_err(Arc::new)?;
    entries.iter().try_fold(state.clone(), |state, entry| apply(&state, entry))
}

pub(super) fn apply(state: &State, record: &Record) -> Result<State, RaftError> {
    let index = record.index;
    match format::read_entry(record)?.payload {
        EntryPayload::Normal(proposal) => {
            let envelope = command::decode(&proposal.0)
                .map_err(|source| RaftError::Entry { index, source })?;
            Ok(state.apply(index, &envelope).0)
        }
        EntryPayload::Blank | EntryPayload::Membership(_) => Ok(state.at_index(index)),
    }
}

#[cfg(test)]
mod tests {
    use openraft::{alias::CommittedLeaderIdOf, vote::RaftLeaderId as _};

    use super::*;
    use crate::raft::{
        storage::{Cell, MemoryStorage},
        types::{C, Entry, LogId, Vote},
    };

    #[test]
    fn a_later_vote_does_not_make_the_state_of_a_node_newer() {
        let leader = |term: u64| CommittedLeaderIdOf::<C>::new(term, 1);
        let entry = |index| {
            let log_id = LogId::new(leader(3), index);
            format::write_entry(&Entry { log_id, payload: EntryPayload::Blank })
        };
        let storage = MemoryStorage::default();
        storage.append(vec![entry(1), entry(2)], Box::new(|_| {}));
        let vote = Vote { leader_id: leader(7), committed: false };
        storage.set_cell(Cell::Vote, format::write_vote(&vote), None);
        let stopped = read_stopped(&storage).unwrap();
        assert_eq!((stopped.state.index(), stopped.term), (2, 3));
    }
}
