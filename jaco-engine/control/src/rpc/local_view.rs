//! Follows the state as this node knows it: with what it sees of its own containers, while it
//! cannot report that.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{Observation, ReplicaId};
use jaco_raft::watch::{Closed, StateWatch};
use jaco_state::state::State;
use tokio::sync::watch;

use super::Membership;

/// The observations that a node could not report. Empty while it has a quorum.
pub type UnreportedObservations = BTreeMap<ReplicaId, Observation>;

/// A subscription to the newest state and the node's unreported observations.
#[derive(Debug)]
pub struct LocalView {
    state: StateWatch,
    unreported: watch::Receiver<UnreportedObservations>,
}

impl Membership {
    /// Subscribes to the state as this node knows it.
    #[must_use]
    pub fn subscribe_to_local_view(&self) -> LocalView {
        LocalView { state: self.state.subscribe(), unreported: self.unreported.subscribe() }
    }
}

impl LocalView {
    /// Returns the newest view.
    #[must_use]
    pub fn newest(&self) -> Arc<State> {
        let state = self.state.newest();
        let unreported = self.unreported.borrow();
        if unreported.is_empty() { state } else { Arc::new(state.with_observations(&unreported)) }
    }

    /// Waits for another view.
    ///
    /// # Errors
    /// [`Closed`] when there will be no newer state.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        tokio::select! {
            changed = self.state.changed() => changed.map(drop),
            Ok(()) = self.unreported.changed() => Ok(()),
        }
    }
}
