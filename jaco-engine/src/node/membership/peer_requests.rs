//! Answers the requests of other members that are not raft messages.

use std::sync::Arc;

use jaco_control::control::Sessions;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeId,
    pb,
};
use jaco_raft::{
    clock::Clock,
    enrol,
    raft::{PeerAnswer, PeerQuery, PeerRequestHandler, RaftStatus},
};
use jaco_state::{seal::Keyring, state::State};
use tokio::time::Instant;

use super::{
    starts::{Claim, DaemonStarts},
    successor::SuccessorCluster,
};
use crate::node::error::NodeError;

/// Answers other members from this node's sessions, keys and state.
pub(crate) struct NodePeerRequestHandler {
    /// This node.
    pub(crate) id: NodeId,
    /// The random number of this daemon.
    pub(crate) start: u64,
    pub(crate) starts: DaemonStarts,
    pub(crate) keyring: Keyring,
    pub(crate) sessions: Sessions,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) successor: SuccessorCluster,
}

impl PeerRequestHandler for NodePeerRequestHandler {
    fn answer(
        &self,
        caller: NodeId,
        ask: PeerQuery,
        state: &State,
        group: &RaftStatus,
    ) -> Result<PeerAnswer, ApiError> {
        match ask {
            PeerQuery::Heartbeat(beat) => self.heartbeat(caller, beat, state, group),
            PeerQuery::Sign(request) => {
                let node = state.node(caller).ok_or_else(|| not_a_member(caller))?;
                let keyring = &self.keyring;
                let clock = &*self.clock;
                let cert_pem = enrol::sign(state, keyring, node, &request.csr_pem, clock)?;
                Ok(PeerAnswer::Signed(pb::SignReply { cert_pem }))
            }
            PeerQuery::DataKeys => {
                Ok(PeerAnswer::DataKeys(pb::DataKeysReply { keys: enrol::keys(&self.keyring) }))
            }
            PeerQuery::OfferKey(key) => {
                self.keyring.import([enrol::data_key(key)?]).map_err(NodeError::from)?;
                Ok(PeerAnswer::KeyTaken)
            }
            PeerQuery::Overview => self.overview(state, group),
            PeerQuery::HandOver(_) => {
                Err(ApiError::new(ErrorCode::Internal, "raft transfers leadership itself"))
            }
        }
    }

    fn explain_missing_leader(&self) -> Option<ApiError> {
        self.successor.error()
    }
}

impl NodePeerRequestHandler {
    fn heartbeat(
        &self,
        caller: NodeId,
        beat: pb::HeartbeatRequest,
        state: &State,
        group: &RaftStatus,
    ) -> Result<PeerAnswer, ApiError> {
        if beat.incarnation > state.incarnation() {
            return Err(self.successor.record_call(&beat));
        }
        let commit = group.commit;
        // Node ids are never reused, so a node that has applied the removal can be sure.
        let was_assigned = state.cluster().is_some_and(|cluster| caller.0 <= cluster.last_node);
        if was_assigned && state.node(caller).is_none() {
            let reply = pb::HeartbeatReply { removed: true, commit, ..Default::default() };
            return Ok(PeerAnswer::Heartbeat(reply));
        }
        let Some(node) = state.node(caller) else {
            return Err(if group.is_leader { not_a_member(caller) } else { no_leader() });
        };
        let reply = pb::HeartbeatReply { commit, ..Default::default() };
        let refuse = |reply| {
            tracing::warn!(node = %node.name, address = %beat.api_addr,
                "refused a second host with a copy of a node's data directory");
            let other_host = Some(node.facts.api_addr.to_string());
            PeerAnswer::Heartbeat(pb::HeartbeatReply { other_host, ..reply })
        };
        let is_own = beat.start == self.start;
        // Only a second host can call this node with its own key. That needs no leader.
        if caller == self.id && beat.start != 0 && !is_own {
            return Ok(refuse(reply));
        }
        // Every member remembers it, because it may lead before the caller is back.
        self.sessions.set_restarting(caller, beat.start, beat.restarting);
        if !group.is_leader {
            return Err(no_leader());
        }
        let has_known_address = beat.api_addr == node.facts.api_addr.to_string();
        let claim = match beat.start {
            0 => Claim::Confirmed,
            _ if is_own => Claim::Confirmed,
            start => self.starts.judge(caller, start, has_known_address),
        };
        if claim == Claim::Refused {
            return Ok(refuse(reply));
        }
        // The load of a daemon that may not be the node says nothing about the node.
        let load = if claim == Claim::Confirmed || has_known_address {
            beat.load
        } else {
            self.sessions.of(caller).map(|session| session.load)
        };
        self.sessions.heard(caller, load.unwrap_or_default());
        if claim == Claim::Confirmed || has_known_address {
            self.sessions.observations().record(caller, beat.traffic, beat.clock, beat.digest);
        }
        let unconfirmed = claim == Claim::Unconfirmed;
        Ok(PeerAnswer::Heartbeat(pb::HeartbeatReply { unconfirmed, ..reply }))
    }

    fn overview(&self, state: &State, group: &RaftStatus) -> Result<PeerAnswer, ApiError> {
        if !group.is_leader {
            return Err(no_leader());
        }
        let sessions = self.sessions.all();
        let now = Instant::now();
        let view = |id: NodeId| {
            let session = sessions.get(&id);
            let heard = session.map(|s| now.saturating_duration_since(s.heard).as_millis());
            pb::MemberView {
                id: id.0,
                lag: group.members.get(&id).and_then(|m| m.lag),
                heard_ms: heard.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
                load: session.map(|s| s.load.clone()),
            }
        };
        let members = state.nodes().map(|n| view(n.id)).collect();
        Ok(PeerAnswer::Overview(pb::OverviewReply { members }))
    }
}

fn no_leader() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "another node leads")
}

fn not_a_member(caller: NodeId) -> ApiError {
    let message = format!("node {caller} is not a member of this cluster");
    ApiError::new(ErrorCode::PermissionDenied, message)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::{ManualClock, world::World};

    fn handler() -> NodePeerRequestHandler {
        NodePeerRequestHandler {
            id: NodeId(1),
            start: 1,
            starts: DaemonStarts::default(),
            keyring: Keyring::ephemeral(),
            sessions: Sessions::default(),
            clock: Arc::new(ManualClock::default()),
            successor: SuccessorCluster::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_does_not_lead_remembers_which_nodes_restart() {
        let handler = handler();
        let world = World::new(&["a", "b"]);
        let other = world.node_id("b");
        let group = RaftStatus::default();
        let call = |start, restarting| {
            let beat = pb::HeartbeatRequest { start, restarting, ..Default::default() };
            let answer = handler.answer(other, PeerQuery::Heartbeat(beat), world.state(), &group);
            assert_eq!(answer.unwrap_err().code, ErrorCode::NoLeader);
            handler.sessions.expected_back(other).is_some()
        };
        assert!(call(2, true));
        assert!(!call(3, false), "its next daemon has called");
    }

    #[tokio::test(start_paused = true)]
    async fn a_restored_cluster_is_known_as_long_as_it_calls() {
        let handler = handler();
        let world = World::new(&["a"]);
        let group = RaftStatus::default();
        let call = |incarnation| {
            let node = "fresh".to_owned();
            let beat = pb::HeartbeatRequest { incarnation, node, ..Default::default() };
            handler.answer(NodeId(1_001), PeerQuery::Heartbeat(beat), world.state(), &group)
        };
        assert_eq!(call(0).unwrap_err().code, ErrorCode::NoLeader, "a member that joined lately");
        assert_eq!(handler.explain_missing_leader(), None);

        let refusal = call(1_000).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::ClusterRestored);
        assert!(refusal.message.contains("fresh"), "{refusal}");
        assert_eq!(handler.explain_missing_leader(), Some(refusal));
        tokio::time::advance(Duration::from_secs(20)).await;
        assert_eq!(handler.explain_missing_leader(), None);
    }
}
