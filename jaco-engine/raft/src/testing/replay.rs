//! Applies the committed raft log again from its beginning, without snapshots.
//!
//! In: the entries of a cluster's log, in order. Out: the state after each entry, and the entry's content. The
//! state of every node at an index must equal the state here.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use jaco_model::model::NodeId;
use jaco_state::{
    command::{self, Envelope, Outcome},
    state::State,
};
use openraft::EntryPayload;

use crate::raft::{FormatError, format, storage::Record};

/// An entry that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The bytes are not a raft entry.
    #[error("entry {index} cannot be read")]
    Entry {
        /// Index of the entry.
        index: u64,
        /// The error of the reader.
        source: FormatError,
    },
    /// The entry does not contain a valid command.
    #[error("the command of entry {index} cannot be read")]
    Command {
        /// Index of the entry.
        index: u64,
        /// The error of the decoder.
        source: command::DecodeError,
    },
}

/// The content of an entry.
#[derive(Debug, Clone)]
pub enum EntryContent {
    /// The blank entry that a new leader writes first.
    Blank,
    /// A change of the raft members.
    Members {
        /// The voters. There are two sets while they change.
        voters: Vec<BTreeSet<NodeId>>,
        /// All members.
        all: BTreeSet<NodeId>,
    },
    /// A command.
    Command {
        /// The command with its actor and time.
        envelope: Box<Envelope>,
        /// The outcome of the command.
        outcome: Outcome,
    },
}

/// An entry with the states before and after it.
#[derive(Debug, Clone)]
pub struct ReplayedEntry {
    /// Index of the entry.
    pub index: u64,
    /// Raft term of the entry.
    pub term: u64,
    /// The state before the entry.
    pub before: Arc<State>,
    /// The state after the entry.
    pub after: Arc<State>,
    /// The content of the entry.
    pub content: EntryContent,
}

/// The committed log with the state after each entry.
#[derive(Debug, Default)]
pub struct Replay {
    entries: Vec<Bytes>,
    states: Vec<Arc<State>>,
}

impl Replay {
    /// Returns the index of the next entry.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.entries.len() as u64
    }
    /// Returns an applied entry.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<&Bytes> {
        self.entries.get(usize::try_from(index).ok()?)
    }
    /// Returns the state after an entry.
    #[must_use]
    pub fn state(&self, index: u64) -> Option<&Arc<State>> {
        self.states.get(usize::try_from(index).ok()?)
    }
    /// Returns the state after the last entry.
    #[must_use]
    pub fn newest(&self) -> Arc<State> {
        self.states.last().cloned().unwrap_or_default()
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// [`ReplayError`] if it cannot be read.
    pub fn apply(&mut self, bytes: Bytes) -> Result<ReplayedEntry, ReplayError> {
        let index = self.next();
        let before = self.newest();
        let entry = format::read_entry(&Record { index, bytes: bytes.clone() })
            .map_err(|source| ReplayError::Entry { index, source })?;
        let (after, content) = match entry.payload {
            EntryPayload::Blank => (before.at_index(index), EntryContent::Blank),
            EntryPayload::Membership(members) => {
                let set = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
                let voters = members.get_joint_config().iter().map(set).collect();
                let all = members.nodes().map(|(id, _)| NodeId(*id)).collect();
                (before.at_index(index), EntryContent::Members { voters, all })
            }
            EntryPayload::Normal(proposal) => {
                let envelope = command::decode(&proposal.0)
                    .map_err(|source| ReplayError::Command { index, source })?;
                let (after, outcome) = before.apply(index, &envelope);
                (after, EntryContent::Command { envelope: Box::new(envelope), outcome })
            }
        };
        let after = Arc::new(after);
        self.entries.push(bytes);
        self.states.push(Arc::clone(&after));
        Ok(ReplayedEntry { index, term: entry.log_id.leader_id.term, before, after, content })
    }
}
