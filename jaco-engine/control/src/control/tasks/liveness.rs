//! Marks nodes as down when their lease has expired.
//!
//! A node reports itself that it is back, once it has stopped what it no longer owns. A new leader gives every node a
//! fresh lease, because its sessions begin with its term. Only the lease of the former leader begins with its last call
//! as leader: this node has waited for the next one since then. A node that joins or comes back also gets a fresh
//! lease, because its first heartbeat may come after its first entry in the log. A node that has announced a restart
//! gets more time. The leader itself needs no lease: this task runs as long as its daemon.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{NodeCondition, NodeId, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, UpdateNode},
    state::State,
};
use tokio::time::Instant;

use super::super::{
    driver::Task,
    propose::Propose,
    sessions::{LEASE, RESTART_TIME, Sessions},
};

/// Maximum duration of an election.
const ELECTION_TIME: Duration = Duration::from_millis(2_500);

/// Checks the leases.
pub(in crate::control) struct Liveness {
    /// This node. Its heartbeats end some seconds before this task when it stops.
    me: NodeId,
    sessions: Sessions,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    /// Start of this term.
    since: Instant,
    /// The former leader, and the time of its last call as leader.
    former: Option<(NodeId, Instant)>,
    /// Start of the first lease of each node that is not down.
    granted: BTreeMap<NodeId, Instant>,
}

impl Liveness {
    pub(in crate::control) fn new(
        me: NodeId,
        former: Option<(NodeId, Instant)>,
        sessions: Sessions,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let since = Instant::now();
        let granted = BTreeMap::new();
        Self { me, sessions, propose, clock, since, former, granted }
    }

    /// Gives a first lease to nodes that are up and have none.
    fn grant(&mut self, up: &BTreeSet<NodeId>, now: Instant) {
        let term_begins = self.granted.is_empty();
        self.granted.retain(|node, _| up.contains(node));
        for node in up.difference(&self.granted.keys().copied().collect()) {
            let from = if term_begins { self.inherited(*node) } else { now };
            self.granted.insert(*node, from);
        }
    }

    /// Returns the start of the first lease of a node that was up when the term began.
    fn inherited(&self, node: NodeId) -> Instant {
        match self.former {
            // A leader whose last call is longer ago did not lose this election.
            Some((former, heard)) if former == node && heard + ELECTION_TIME >= self.since => heard,
            _ => self.since,
        }
    }

    /// Returns the end of a node's lease.
    fn find_lease_end(&self, node: NodeId) -> Option<Instant> {
        let granted = self.granted.get(&node).copied();
        self.sessions.heard_at(node).max(granted).map(|last| last + LEASE)
    }

    /// Returns the time that is left until a node is down, unless it sends another heartbeat.
    fn left(&self, node: NodeId, now: Instant) -> Duration {
        let end = self.find_lease_end(node).max(self.sessions.expected_back(node));
        end.map_or(Duration::ZERO, |end| end.saturating_duration_since(now))
    }

    /// Returns the reason why a node is down.
    fn explain_silence(&self, node: NodeId) -> String {
        // If another node led when this one came back from a restart, its announcement is still known here.
        if self.sessions.expected_back(node) > self.find_lease_end(node) {
            format!("its daemon has not restarted within {} s", RESTART_TIME.as_secs())
        } else {
            format!("no heartbeat for {} s", LEASE.as_secs())
        }
    }

    async fn declare_down(&self, node: NodeId) -> Result<(), ApiError> {
        let condition = Some((NodeCondition::Down, Some(self.explain_silence(node))));
        let update = UpdateNode { node, facts: None, condition, closed_listeners: None };
        self.propose.propose(None, Command::UpdateNode(update)).await.map(|_| ())
    }
}

#[async_trait]
impl Task for Liveness {
    fn name(&self) -> &'static str {
        "liveness"
    }

    fn runs_with_outdated_members(&self) -> bool {
        true
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        self.sessions.keep(|node| state.node(node).is_some());
        let now = Instant::now();
        let up = state.nodes().filter(|n| n.condition != NodeCondition::Down);
        let up: BTreeSet<NodeId> = up.map(|n| n.id).collect();
        self.grant(&up, now);
        let mut next: Option<Duration> = None;
        for node in up.into_iter().filter(|node| *node != self.me) {
            let left = self.left(node, now);
            if left.is_zero() {
                self.declare_down(node).await?;
            } else {
                // A node that comes back from a restart has only a lease again.
                let left = left.min(LEASE);
                next = Some(next.map_or(left, |next| next.min(left)));
            }
        }
        // Heartbeats extend the leases in the meantime; the next pass checks them again.
        Ok(next.map(|span| self.clock.now().after(span + Duration::from_millis(1))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_raft::testing::{ManualClock, world::World};
    use jaco_state::command::Outcome;

    const ME: NodeId = NodeId(9);

    struct NoProposals;

    #[async_trait]
    impl Propose for NoProposals {
        async fn propose(&self, _: Option<String>, _: Command) -> Result<Outcome, ApiError> {
            unreachable!("nothing is declared")
        }
    }

    fn seconds(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    /// Creates the task of a term that begins now, with these nodes up.
    fn task(former: Option<(u64, Instant)>, up: &[u64]) -> Liveness {
        let former = former.map(|(id, heard)| (NodeId(id), heard));
        let clock = Arc::new(ManualClock::default());
        let mut task = Liveness::new(ME, former, Sessions::default(), Arc::new(NoProposals), clock);
        task.grant(&ids(up), Instant::now());
        task
    }

    fn ids(up: &[u64]) -> BTreeSet<NodeId> {
        up.iter().copied().map(NodeId).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn the_former_leader_has_its_lease_since_it_was_last_heard_of() {
        tokio::time::advance(seconds(60)).await;
        let heard = Instant::now();
        tokio::time::advance(seconds(2)).await;
        let began = Instant::now();
        let leads = task(Some((1, heard)), &[1, 2]);
        assert_eq!(leads.left(NodeId(1), began), seconds(2));
        assert_eq!(leads.left(NodeId(2), began), seconds(4), "all others a fresh one");
        let long_ago = task(Some((1, heard - seconds(30))), &[1]);
        assert_eq!(long_ago.left(NodeId(1), began), seconds(4), "another node has led since");
        // A heartbeat counts for every node alike.
        leads.sessions.heard(NodeId(1), jaco_model::pb::NodeLoad::default());
        assert_eq!(leads.left(NodeId(1), began), LEASE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_has_announced_a_restart_gets_a_minute_once() {
        let task = task(None, &[1]);
        let former = 7;
        let next = 8;
        task.sessions.set_restarting(NodeId(1), former, true);
        // The heartbeat before the announcement is handled after it.
        task.sessions.set_restarting(NodeId(1), former, false);
        tokio::time::advance(seconds(59)).await;
        assert_eq!(task.left(NodeId(1), Instant::now()), seconds(1));
        // It is back.
        task.sessions.heard(NodeId(1), jaco_model::pb::NodeLoad::default());
        task.sessions.set_restarting(NodeId(1), next, false);
        assert_eq!(task.left(NodeId(1), Instant::now()), LEASE);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_restart_that_has_not_ended_explains_why_a_node_is_down() {
        let task = task(None, &[1]);
        task.sessions.set_restarting(NodeId(1), 7, true);
        tokio::time::advance(seconds(60)).await;
        assert!(task.explain_silence(NodeId(1)).contains("has not restarted"));
        // It came back while another node led. Now this one leads, and the node fails.
        task.sessions.heard(NodeId(1), jaco_model::pb::NodeLoad::default());
        tokio::time::advance(LEASE).await;
        assert!(task.explain_silence(NodeId(1)).contains("no heartbeat"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_never_declares_its_own_node_down() {
        let world = World::new(&["a"]);
        let mut task = task(None, &[1]);
        task.me = world.node_id("a");
        tokio::time::advance(seconds(60)).await;
        let next = task.pass(world.state().clone()).await.unwrap();
        assert_eq!(next, None, "it sends no heartbeats any more, because it stops");
    }

    #[tokio::test(start_paused = true)]
    async fn who_joins_or_comes_back_is_given_a_lease_before_its_first_sign_of_life() {
        let mut task = task(None, &[1]);
        tokio::time::advance(seconds(60)).await;
        task.grant(&ids(&[1, 2]), Instant::now());
        assert_eq!(task.left(NodeId(2), Instant::now()), LEASE);
        assert_eq!(task.left(NodeId(1), Instant::now()), seconds(0), "its own ran out long ago");
        tokio::time::advance(seconds(3)).await;
        task.grant(&ids(&[1, 2]), Instant::now());
        assert_eq!(task.left(NodeId(2), Instant::now()), seconds(1));
        // The node was down for a while and has reported that it is up.
        task.grant(&ids(&[1]), Instant::now());
        tokio::time::advance(seconds(60)).await;
        task.grant(&ids(&[1, 2]), Instant::now());
        assert_eq!(task.left(NodeId(2), Instant::now()), LEASE);
    }
}
