//! The latest heartbeats of the nodes, in the leader's memory. They are not in the log.
//!
//! In: heartbeats. Out: the time and the load of each node's last heartbeat, and the restarts that nodes have
//! announced. Every member remembers these, because it may lead before the node is back. This module must not decide
//! anything: the `liveness` task does.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use super::observations::NodeObservations;
use jaco_model::{model::NodeId, pb, sync::LockExt as _};
use tokio::time::Instant;

/// Interval of a node's heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// Time without a heartbeat after which a node is down.
pub const LEASE: Duration = Duration::from_secs(4);

/// Time that the daemon of a node may take for a restart that it has announced. After that, the node is down.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(60);

/// Time before the end of its lease at which a node stops everything that must not run twice: enough to kill it.
const FENCE_MARGIN: Duration = Duration::from_secs(1);

/// The lease of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// Time at which the last answered heartbeat was sent.
    pub granted: Instant,
    /// The leader's commit index at that time. Once this node has applied it, it knows for certain what it owns.
    pub commit: u64,
}

impl Lease {
    /// Returns the lease of a node that has just started, so that its containers continue to run for now.
    #[must_use]
    pub fn at_start() -> Self {
        Self { granted: Instant::now(), commit: 0 }
    }

    /// Returns the time at which a node must stop what must not run twice. From then on its state may be out of date.
    #[must_use]
    pub fn fence_at(&self) -> Instant {
        self.granted + LEASE - FENCE_MARGIN
    }
}

/// The latest heartbeat of one node.
#[derive(Debug, Clone, PartialEq)]
pub struct Session {
    /// Time of its arrival.
    pub heard: Instant,
    /// The load of the node.
    pub load: pb::NodeLoad,
}

/// A restart that the daemon of a node has announced.
#[derive(Debug, Clone, Copy)]
struct AnnouncedRestart {
    /// The random number of the daemon that ends.
    start: u64,
    /// The time by which the next daemon must have called.
    deadline: Instant,
}

/// The latest heartbeats that this node received. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Sessions {
    latest: Arc<Mutex<BTreeMap<NodeId, Session>>>,
    /// The nodes whose daemons have announced a restart.
    restarting: Arc<Mutex<BTreeMap<NodeId, AnnouncedRestart>>>,
    /// What the heartbeats have said about requests and clocks.
    observations: Arc<NodeObservations>,
}

impl Sessions {
    /// Records a heartbeat.
    pub fn heard(&self, node: NodeId, load: pb::NodeLoad) {
        self.lock().insert(node, Session { heard: Instant::now(), load });
    }

    /// Returns what the heartbeats have said about requests and clocks.
    #[doc(hidden)]
    #[must_use]
    pub fn observations(&self) -> &NodeObservations {
        &self.observations
    }

    /// Returns the latest heartbeat of a node.
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<Session> {
        self.lock().get(&node).cloned()
    }

    /// Returns the time of a node's latest heartbeat.
    #[must_use]
    pub fn heard_at(&self, node: NodeId) -> Option<Instant> {
        self.lock().get(&node).map(|session| session.heard)
    }

    /// Records whether a heartbeat of the daemon `start` has announced a restart. Only another daemon ends the restart: an
    /// earlier heartbeat of the same one can arrive late.
    pub fn set_restarting(&self, node: NodeId, start: u64, is_restarting: bool) {
        let mut restarting = self.restarting.lock_anyway();
        if is_restarting {
            let deadline = Instant::now() + RESTART_TIME;
            restarting.insert(node, AnnouncedRestart { start, deadline });
        } else if restarting.get(&node).is_some_and(|restart| restart.start != start) {
            restarting.remove(&node);
        }
    }

    /// Returns the time by which a node must be back from a restart that it has announced.
    pub fn expected_back(&self, node: NodeId) -> Option<Instant> {
        self.restarting.lock_anyway().get(&node).map(|restart| restart.deadline)
    }

    /// Returns all sessions.
    #[must_use]
    pub fn all(&self) -> BTreeMap<NodeId, Session> {
        self.lock().clone()
    }

    /// Removes the sessions of nodes that are no longer members.
    pub fn keep(&self, member: impl Fn(NodeId) -> bool) {
        self.lock().retain(|node, _| member(*node));
        self.restarting.lock_anyway().retain(|node, _| member(*node));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Session>> {
        self.latest.lock_anyway()
    }
}
