//! The state machine: committed entries in, states and outcomes out.
//!
//! It applies entries in order, publishes the last state of each batch and answers the proposers. An entry that this
//! version cannot decode stops it permanently, with the reason in the status: skipping the entry would make this node
//! differ from the others. A snapshot replaces the whole state.

use std::{
    io,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use jaco_state::{
    command,
    state::{State, snapshot},
};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};

use super::{
    digests::CheckpointSlot,
    error::{RaftError, io_error},
    format,
    snapshots::SnapshotStore,
    storage::{RaftStorage, StorageError, run_blocking},
    types::{C, Entry, LogId, Reply, Snapshot, SnapshotMeta, StoredMembership},
};
use crate::{
    submit::Applied,
    watch::{self, StatePublisher, StateWatch},
};

/// The error that has stopped the state machine, once there is one.
pub(super) type Halt = Arc<OnceLock<Arc<RaftError>>>;

/// The state machine of one node.
pub(crate) struct StateMachine {
    storage: Arc<dyn RaftStorage>,
    snapshots: SnapshotStore,
    publisher: StatePublisher,
    state: Arc<State>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    halt: Halt,
    checkpoint: CheckpointSlot,
}

impl StateMachine {
    /// Creates the state machine from the newest snapshot. openraft applies the entries after it.
    pub(super) fn load(storage: Arc<dyn RaftStorage>) -> Result<(Self, StateWatch), RaftError> {
        let (meta, state) = match storage.snapshot().map_err(Arc::new)? {
            Some(stored) => (format::read_meta(&stored.meta)?, snapshot::read(&stored.data)?),
            None => (SnapshotMeta::default(), State::default()),
        };
        let state = Arc::new(state);
        let (publisher, watch) = watch::channel(state.clone());
        let machine = Self {
            snapshots: SnapshotStore::new(storage.clone(), meta.last_log_id),
            storage,
            publisher,
            state,
            last_applied: meta.last_log_id,
            membership: meta.last_membership,
            halt: Halt::default(),
            checkpoint: CheckpointSlot::default(),
        };
        Ok((machine, watch))
    }

    pub(super) fn halt(&self) -> Halt {
        self.halt.clone()
    }

    pub(super) fn checkpoint(&self) -> CheckpointSlot {
        self.checkpoint.clone()
    }

    fn apply_entry(&mut self, entry: Entry) -> Result<Reply, RaftError> {
        let index = entry.log_id.index;
        let reply = match entry.payload {
            EntryPayload::Normal(proposal) => {
                let envelope = command::decode(&proposal.0)
                    .map_err(|source| RaftError::Entry { index, source })?;
                let (state, outcome) = self.state.apply(index, &envelope);
                self.state = Arc::new(state);
                Reply { applied: Some(Applied { index, outcome }) }
            }
            EntryPayload::Blank => {
                self.state = Arc::new(self.state.at_index(index));
                Reply::default()
            }
            EntryPayload::Membership(members) => {
                self.membership = StoredMembership::new(Some(entry.log_id), members);
                self.state = Arc::new(self.state.at_index(index));
                Reply::default()
            }
        };
        self.last_applied = Some(entry.log_id);
        self.checkpoint.offer(&self.state);
        Ok(reply)
    }

    /// Records the error that stops the state machine.
    fn stop(&self, error: RaftError) -> io::Error {
        let error = Arc::new(error);
        tracing::error!(error = &*error as &dyn std::error::Error, "the state machine has stopped");
        let _ = self.halt.set(error.clone());
        io_error(error)
    }
}

impl RaftStateMachine<C> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        let result = loop {
            match entries.try_next().await {
                Ok(Some((entry, responder))) => match self.apply_entry(entry) {
                    Ok(reply) => answers.extend(responder.map(|r| (r, reply))),
                    Err(error) => break Err(self.stop(error)),
                },
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        // The state is published first, so that proposers find their change in it.
        self.publisher.publish(self.state.clone());
        for (responder, reply) in answers {
            responder.send(reply);
        }
        result
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            storage: self.storage.clone(),
            snapshots: self.snapshots.clone(),
            state: self.state.clone(),
            meta: SnapshotMeta {
                last_log_id: self.last_applied,
                last_membership: self.membership.clone(),
            },
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> io::Result<()> {
        let snapshot = Snapshot { meta: meta.clone(), snapshot: data };
        let bytes = snapshot.snapshot.clone();
        let state = run_blocking(self.storage.clone(), move |_| snapshot::read(&bytes));
        let state = state.await.map_err(io_error)?.map_err(|error| self.stop(error.into()))?;
        // A follower that cannot store the state must not acknowledge it.
        let saved = self.snapshots.save(&snapshot, StorageError::passes).await;
        saved.map_err(|error| self.stop(error))?;
        self.state = Arc::new(state);
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publisher.publish(self.state.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let stored = self.snapshots.load().await.map_err(io_error)?;
        let Some(stored) = stored else { return Ok(None) };
        let meta = format::read_meta(&stored.meta).map_err(io_error)?;
        Ok(Some(Snapshot { meta, snapshot: stored.data }))
    }
}

/// Writes a snapshot of one state. It shares the state instead of copying it.
pub(crate) struct SnapshotBuilder {
    storage: Arc<dyn RaftStorage>,
    snapshots: SnapshotStore,
    state: Arc<State>,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<C> for SnapshotBuilder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let state = self.state.clone();
        let data = run_blocking(self.storage.clone(), move |_| snapshot::write(&state));
        let data = Bytes::from(data.await.map_err(io_error)?);
        let snapshot = Snapshot { meta: self.meta.clone(), snapshot: data };
        // Without this snapshot the log grows, but nothing is lost.
        let waits = |error: &StorageError| !matches!(error, StorageError::Closed);
        self.snapshots.save(&snapshot, waits).await.map_err(io_error)?;
        Ok(snapshot)
    }
}
