//! Keeps the members of the raft group equal to the nodes of the cluster, one change at a time.
//!
//! [`voters`](jaco_raft::raft::voters) decides the next change. This task measures how long nodes have been reachable, and
//! makes the change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{Availability, Node, NodeCondition, NodeId, Timestamp},
};
use jaco_raft::{
    clock::Clock,
    raft::voters::{self, Change, Reach},
};
use jaco_state::{
    command::{Command, RemoveNode},
    edge::explain_remaining_traffic,
    scheduler::{self, standby::owes_final_update},
    state::State,
    version_gate::plan_removals,
};
use tokio::time::Instant;

use super::{
    super::{
        driver::Task,
        group::Group,
        propose::Propose,
        sessions::{HEARTBEAT, Sessions},
    },
    lost::LostNodes,
};

/// Time for which a node must have been reachable before it gets a vote.
const STEADY_TIME: Duration = Duration::from_secs(3);
/// Time without a heartbeat after which a node counts as unreachable.
const MAX_SILENCE: Duration = Duration::from_millis(2_500);
/// Interval between checks while something changes that the state does not show.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which the removal of a node waits for the last updates of its standing copies.
const FINAL_UPDATE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which it waits until clients go elsewhere.
const TRAFFIC_TIMEOUT: Duration = Duration::from_mins(3);

/// Changes the members of the raft group.
pub(in crate::control) struct MembersTask {
    me: NodeId,
    group: Arc<dyn Group>,
    sessions: Sessions,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    /// Since when each node has sent heartbeats without a gap.
    steady_since: BTreeMap<NodeId, Instant>,
    /// Since when each node is down. A change of the clock must not replace a voter.
    lost: LostNodes,
    /// Since when each leaving node has no replicas.
    emptied_since: BTreeMap<NodeId, Instant>,
}

impl MembersTask {
    pub(in crate::control) fn new(
        me: NodeId,
        group: Arc<dyn Group>,
        sessions: Sessions,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let steady_since = BTreeMap::new();
        let lost = LostNodes::default();
        Self {
            me,
            group,
            sessions,
            propose,
            clock,
            steady_since,
            lost,
            emptied_since: BTreeMap::new(),
        }
    }

    /// Lists the nodes that have nothing left to do before their removal.
    fn list_emptied(&mut self, state: &State, at: Timestamp) -> BTreeSet<NodeId> {
        let emptied: Vec<_> = state.nodes().filter(|node| is_emptied(state, node, at)).collect();
        self.emptied_since.retain(|id, _| emptied.iter().any(|node| node.id == *id));

        let mut done = BTreeSet::new();
        for node in emptied {
            let since = self.emptied_since.entry(node.id).or_insert_with(Instant::now);
            let awaits_update =
                owes_final_update(state, node) && since.elapsed() < FINAL_UPDATE_TIMEOUT;
            let awaits_clients = explain_remaining_traffic(state, node).is_some()
                && !node.forced
                && since.elapsed() < TRAFFIC_TIMEOUT;
            if !awaits_update && !awaits_clients {
                done.insert(node.id);
            }
        }
        done
    }

    fn measure_reach(&mut self, state: &State) -> Reach {
        let now = Instant::now();
        let at = self.clock.now();
        let mut steady = BTreeSet::new();
        for node in state.nodes() {
            let heard = self.sessions.heard_at(node.id);
            if heard.is_none_or(|heard| now.duration_since(heard) > MAX_SILENCE.max(HEARTBEAT)) {
                self.steady_since.remove(&node.id);
            } else if now.duration_since(*self.steady_since.entry(node.id).or_insert(now))
                >= STEADY_TIME
            {
                steady.insert(node.id);
            }
        }
        self.steady_since.retain(|id, _| state.node(*id).is_some());
        let replace_after = state.settings().voter_replace_after.to_std();
        let emptied = self.list_emptied(state, at);
        let lost = self.lost.update(state, at);
        let given_up = |n: &&Arc<Node>| {
            n.condition == NodeCondition::Down
                && lost.get(&n.id).is_some_and(|since| at.since(*since) >= replace_after)
        };
        Reach { steady, given_up: state.nodes().filter(given_up).map(|n| n.id).collect(), emptied }
    }

    /// Returns true if something is changing that the state does not show.
    fn is_changing(&self, state: &State) -> bool {
        let group = self.group.status();
        let leaving = |n: &Arc<Node>| n.availability == Availability::Leaving;
        let joined = state.nodes().filter(|n| !state.is_former_member(n.id));
        let joined: Vec<&Arc<Node>> = joined.collect();
        let stay = joined.iter().filter(|n| !leaving(n)).count();
        group.members.len() != joined.len()
            || state.is_witness(self.me)
            || group.voters().count() != voters::voters_of(stay)
            || state.nodes().any(|n| leaving(n) || n.condition == NodeCondition::Down)
    }

    async fn carry_out(&self, change: Change) -> Result<(), ApiError> {
        tracing::info!(?change, "changing the raft group");
        match change {
            Change::Remove(node) => {
                let command = Command::RemoveNode(RemoveNode { node });
                self.propose.propose(None, command).await.map(|_| ())
            }
            change => self.group.change(change).await,
        }
    }
}

/// Returns true if a node is leaving and has nothing left.
fn is_emptied(state: &State, node: &Node, now: Timestamp) -> bool {
    node.availability == Availability::Leaving
        && scheduler::drain::remaining_replicas(state, node.id, now).is_empty()
}

#[async_trait]
impl Task for MembersTask {
    fn name(&self) -> &'static str {
        "members"
    }

    fn runs_with_outdated_members(&self) -> bool {
        true
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        // The status already shows the new voters, so the decision below would leave a change unfinished.
        self.group.finish_voter_change().await?;
        let reach = self.measure_reach(&state);
        let change = voters::next(&state, &self.group.status(), self.me, &reach);
        let busy = change.is_some();
        if let Some(change) = change {
            self.carry_out(change).await?;
        }
        for batch in plan_removals(&state) {
            self.propose.propose(None, Command::Reconcile(batch)).await?;
        }
        Ok((busy || self.is_changing(&state)).then(|| self.clock.now().after(POLL_INTERVAL)))
    }
}
