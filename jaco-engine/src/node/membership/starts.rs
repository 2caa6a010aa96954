//! Tells a node that was restarted from a second host with a copy of its data directory.
//!
//! In: the heartbeats that this node receives as the leader. Each contains a random number that its daemon has chosen at
//! its start. Out: whether the sender is the node. The host that is alive keeps the node. Another one takes over when
//! the former has been silent for as long as a lease lasts.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_control::control::LEASE;
use jaco_model::{model::NodeId, sync::LockExt as _};
use tokio::time::Instant;

/// Time for which two daemons must have sent heartbeats as the same node to count as two hosts. A late heartbeat of a
/// daemon that was just killed must not count.
const MIN_OVERLAP: Duration = Duration::from_millis(1_500);

/// The relation of a daemon to the node that it claims to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    /// It is the node.
    Confirmed,
    /// It has just started, and the daemon before it may still run.
    Unconfirmed,
    /// Another daemon is the node, and runs.
    Refused,
}

/// The daemons that have sent heartbeats recently. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct DaemonStarts {
    nodes: Arc<Mutex<BTreeMap<NodeId, NodeStarts>>>,
}

#[derive(Debug, Default)]
struct NodeStarts {
    /// The recent daemons by their numbers.
    daemons: BTreeMap<u64, Daemon>,
    /// The one that is the node.
    holder: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Daemon {
    first: Instant,
    last: Instant,
    has_known_address: bool,
}

impl DaemonStarts {
    /// Judges a heartbeat of the daemon `start`. `has_known_address` tells if it comes from the address by which the
    /// cluster knows the node.
    pub(crate) fn judge(&self, node: NodeId, start: u64, has_known_address: bool) -> Claim {
        let mut nodes = self.nodes.lock_anyway();
        nodes.entry(node).or_default().judge(start, has_known_address, Instant::now())
    }
}

impl NodeStarts {
    fn judge(&mut self, start: u64, has_known_address: bool, now: Instant) -> Claim {
        self.daemons.retain(|_, daemon| now.duration_since(daemon.last) < LEASE);
        let new = Daemon { first: now, last: now, has_known_address };
        let daemon = self.daemons.entry(start).or_insert(new);
        daemon.last = now;
        daemon.has_known_address = has_known_address;
        let first = daemon.first;
        let holder = self.holder.filter(|holder| self.daemons.contains_key(holder));
        match holder {
            Some(holder) if holder == start => Claim::Confirmed,
            Some(holder) if self.daemons[&holder].last >= first + MIN_OVERLAP => Claim::Refused,
            Some(_) => Claim::Unconfirmed,
            None if has_known_address || self.can_move(start, first, now) => {
                self.holder = Some(start);
                Claim::Confirmed
            }
            None => Claim::Unconfirmed,
        }
    }

    /// Returns true if the node can move to another address: for the time of a lease, no daemon has sent heartbeats from
    /// the known one.
    fn can_move(&self, start: u64, first: Instant, now: Instant) -> bool {
        let mut others = self.daemons.iter().filter(|(other, _)| **other != start);
        now >= first + LEASE && !others.any(|(_, daemon)| daemon.has_known_address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The address by which the cluster knows the node, and another one.
    const HERE: bool = true;
    const THERE: bool = false;

    /// Sends the heartbeats of these daemons once a second. Returns the last answers.
    async fn beat(starts: &DaemonStarts, seconds: u64, daemons: &[(u64, bool)]) -> Vec<Claim> {
        let mut claims = Vec::new();
        for _ in 0..seconds {
            let judge = |(start, at): &(u64, bool)| starts.judge(NodeId(1), *start, *at);
            claims = daemons.iter().map(judge).collect();
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        claims
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_host_is_refused_while_the_first_is_alive() {
        use Claim::{Confirmed, Refused, Unconfirmed};
        let starts = DaemonStarts::default();
        assert_eq!(beat(&starts, 10, &[(1, HERE)]).await, [Confirmed]);
        assert_eq!(beat(&starts, 1, &[(1, HERE), (2, THERE)]).await, [Confirmed, Unconfirmed]);
        assert_eq!(beat(&starts, 3, &[(1, HERE), (2, THERE)]).await, [Confirmed, Refused]);
        // A new leader has heard of neither, and the second host is first.
        let starts = DaemonStarts::default();
        assert_eq!(beat(&starts, 1, &[(2, THERE), (1, HERE)]).await, [Unconfirmed, Confirmed]);
        assert_eq!(beat(&starts, 3, &[(2, THERE), (1, HERE)]).await, [Refused, Confirmed]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarted_daemon_is_the_node_and_may_have_moved() {
        let starts = DaemonStarts::default();
        beat(&starts, 10, &[(1, HERE)]).await;
        // A late heartbeat of the former daemon does not count.
        assert_eq!(beat(&starts, 1, &[(2, HERE), (1, HERE)]).await[0], Claim::Unconfirmed);
        for _ in 0..3 {
            assert_eq!(beat(&starts, 1, &[(2, HERE)]).await, [Claim::Unconfirmed]);
        }
        assert_eq!(beat(&starts, 1, &[(2, HERE)]).await, [Claim::Confirmed]);
        // The next daemon is on another host. The former one comes back too late.
        assert_eq!(beat(&starts, 4, &[(3, THERE)]).await, [Claim::Unconfirmed]);
        assert_eq!(beat(&starts, 1, &[(3, THERE)]).await, [Claim::Confirmed]);
        let both = beat(&starts, 4, &[(3, THERE), (4, HERE)]).await;
        assert_eq!(both, [Claim::Confirmed, Claim::Refused]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_was_cut_off_is_still_the_node() {
        let starts = DaemonStarts::default();
        beat(&starts, 10, &[(1, HERE)]).await;
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(beat(&starts, 1, &[(1, HERE)]).await, [Claim::Confirmed]);
        // Its host has another address now.
        assert_eq!(beat(&starts, 1, &[(1, THERE)]).await, [Claim::Confirmed]);
    }
}
