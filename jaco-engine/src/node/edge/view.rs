//! Tells a task of the edge what this node knows, and whether that is current.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{
    error::ApiError,
    model::{Actor, Node, NodeId},
};
use jaco_raft::watch::StateWatch;
use jaco_state::{
    command::UpdateEdge, edge::SteadyTimes, scheduler::standby::Departure, state::State,
};
use tokio::{sync::watch, time::Instant};

/// One task's view of the cluster.
pub(super) struct EdgeView {
    membership: Arc<Membership>,
    states: StateWatch,
    caught_up: watch::Receiver<bool>,
    departure: watch::Receiver<Option<Departure>>,
    /// The end of the last lease whose entries this node has applied.
    current_until: Instant,
}

impl EdgeView {
    pub(super) fn new(
        membership: Arc<Membership>,
        caught_up: watch::Receiver<bool>,
        departure: watch::Receiver<Option<Departure>>,
    ) -> Self {
        let states = membership.state.subscribe();
        Self { membership, states, caught_up, departure, current_until: Instant::now() }
    }

    pub(super) fn id(&self) -> NodeId {
        self.membership.id
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.states.newest()
    }

    pub(super) fn departure(&self) -> Option<Departure> {
        *self.departure.borrow()
    }

    pub(super) fn has_caught_up(&self) -> bool {
        *self.caught_up.borrow()
    }

    /// Returns whether a state has everything that a leader had committed a few seconds ago.
    pub(super) fn is_current(&mut self, state: &State) -> bool {
        let lease = *self.membership.lease.borrow();
        if self.has_caught_up() && state.index() >= lease.commit {
            self.current_until = lease.fence_at();
        }
        Instant::now() < self.current_until
    }

    /// Waits for another state, for the end of the catch-up, or for the departure.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            biased;
            Ok(_) = self.states.changed() => {}
            Ok(()) = self.caught_up.changed() => {}
            Ok(()) = self.departure.changed() => {}
            else => std::future::pending().await,
        }
    }

    /// Works like [`Self::changed`], but ignores states that have the same edge as `seen`.
    pub(super) async fn edge_changed(&mut self, seen: &State) {
        let departure = self.departure();
        while self.state().edge() == seen.edge() && self.departure() == departure {
            self.changed().await;
        }
    }

    pub(super) async fn submit(&self, change: UpdateEdge) -> Result<(), ApiError> {
        let actor = Actor::system(Some(self.membership.name.clone()));
        self.membership.submitter.submit(actor, None, change.into()).await?;
        Ok(())
    }
}

/// Measures for how long a value has stayed the same.
pub(super) struct Streak<T> {
    last: Option<(T, Instant)>,
}

impl<T> Default for Streak<T> {
    fn default() -> Self {
        Self { last: None }
    }
}

impl<T: PartialEq> Streak<T> {
    /// Records the current value, and returns the time since it was first seen.
    pub(super) fn observe(&mut self, value: T) -> Duration {
        self.last.take_if(|(last, _)| *last != value);
        let (_, since) = self.last.get_or_insert_with(|| (value, Instant::now()));
        since.elapsed()
    }
}

/// Measures for how long each node has met a condition, or has not.
#[derive(Default)]
pub(super) struct NodeStreaks(BTreeMap<NodeId, Streak<bool>>);

impl NodeStreaks {
    pub(super) fn observe(&mut self, state: &State, holds: impl Fn(&Node) -> bool) -> SteadyTimes {
        self.0.retain(|id, _| state.node(*id).is_some());
        let mut measure = |node: &Node| self.0.entry(node.id).or_default().observe(holds(node));
        state.nodes().map(|node| (node.id, measure(node))).collect()
    }
}
