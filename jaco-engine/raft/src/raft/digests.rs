//! Computes digests of this node's state at indexes that all nodes choose alike.
//!
//! Agreeing on an index must not cost an entry, because an idle cluster writes nothing. A node
//! therefore takes each index at which the log has rested for a while. For logs that never rest, it
//! also takes the *checkpoints*, which are the multiples of a fixed number.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::FutureExt as _;
use jaco_model::sync::LockExt as _;
use jaco_state::state::{State, StateDigest};
use tokio::{task::JoinError, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::storage::{RaftStorage, run_blocking};
use crate::watch::StateWatch;

/// The time without a new entry after which a node computes a digest.
const REST_TIME: Duration = Duration::from_secs(15);
/// The number of entries between two checkpoints.
const CHECKPOINT_ENTRIES: u64 = 1_024;

/// The state at the newest checkpoint, until its digest is computed. The watch may skip that state.
#[derive(Clone, Default)]
pub(super) struct CheckpointSlot(Arc<Mutex<Option<Arc<State>>>>);

impl CheckpointSlot {
    /// Keeps a state if it is a checkpoint.
    pub(super) fn offer(&self, state: &Arc<State>) {
        if state.index().is_multiple_of(CHECKPOINT_ENTRIES) {
            *self.0.lock_anyway() = Some(Arc::clone(state));
        }
    }

    fn take(&self) -> Option<Arc<State>> {
        self.0.lock_anyway().take()
    }
}

/// Computes the digests of one node in the background.
pub struct StateDigester {
    storage: Arc<dyn RaftStorage>,
    states: StateWatch,
    checkpoint: CheckpointSlot,
    /// The index at the previous poll.
    seen_index: u64,
    /// The time at which a poll has first seen that index.
    seen_since: Instant,
    computation: Option<AbortOnDropHandle<Result<StateDigest, JoinError>>>,
    latest: Option<StateDigest>,
}

impl fmt::Debug for StateDigester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateDigester").field("latest", &self.latest).finish_non_exhaustive()
    }
}

impl StateDigester {
    pub(super) fn new(
        storage: Arc<dyn RaftStorage>,
        states: StateWatch,
        checkpoint: CheckpointSlot,
    ) -> Self {
        Self {
            storage,
            seen_index: states.newest().index(),
            seen_since: Instant::now(),
            states,
            checkpoint,
            computation: None,
            latest: None,
        }
    }

    /// Returns the latest digest, and starts the next one if it is due. It never waits, and should
    /// be called about once a second.
    pub fn poll(&mut self) -> Option<StateDigest> {
        self.collect_result();

        if self.computation.is_none()
            && let Some(state) = self.checkpoint.take().or_else(|| self.find_rested_state())
        {
            let work = run_blocking(self.storage.clone(), move |_| state.compute_digest());
            self.computation = Some(AbortOnDropHandle::new(tokio::spawn(work)));
        }
        self.latest
    }

    fn collect_result(&mut self) {
        let Some(result) = self.computation.as_mut().and_then(|task| task.now_or_never()) else {
            return;
        };
        self.computation = None;

        match result.flatten() {
            Ok(own) => {
                tracing::debug!(index = own.index, digest = ?own.digest, "digest of the state");
                self.latest = Some(own);
            }
            Err(error) => {
                tracing::warn!(%error, "cannot compute the digest of the state");
                self.seen_since = Instant::now();
            }
        }
    }

    /// Returns the newest state if it has rested long enough, and has no digest yet.
    fn find_rested_state(&mut self) -> Option<Arc<State>> {
        let state = self.states.newest();
        if state.index() != self.seen_index {
            self.seen_index = state.index();
            self.seen_since = Instant::now();
        }

        let is_known = self.latest.is_some_and(|latest| latest.index == state.index());
        if is_known || self.seen_since.elapsed() < REST_TIME {
            return None;
        }
        Some(state)
    }
}
