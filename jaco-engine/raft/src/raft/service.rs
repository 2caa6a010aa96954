//! Answers calls of other members: the receiving end of every transport.

use std::sync::Arc;

use futures::FutureExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{NodeId, NodeName},
    pb,
};
use jaco_state::command;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;

use super::{
    peer_requests::{PeerAnswer, PeerQuery, PeerRequestHandler},
    status::RaftStatus,
    transport::{PeerReply, PeerRequest},
    types::Snapshot,
    wire::{self, RaftMessage, SnapshotHeader, WireAppendResponse, WireVoteRequest},
    writer::RaftLogWriter,
};
use crate::{submit::Failed, watch::StateWatch};

/// Answers calls of other members. The transport has authenticated the caller: see `server`.
#[derive(Clone)]
pub struct PeerService {
    pub(super) raft: super::handle::OpenraftHandle,
    pub(super) writer: Arc<RaftLogWriter>,
    pub(super) request_handler: Arc<dyn PeerRequestHandler>,
    pub(super) state: StateWatch,
    pub(super) status: watch::Receiver<RaftStatus>,
}

impl std::fmt::Debug for PeerService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PeerService")
    }
}

/// The callers that a call accepts, among the nodes with a certificate of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AllowedCallers {
    /// Members, and nodes that this node does not know yet. A node that joins or lags does not know the newest members,
    /// but must accept their calls.
    MembersAndUnknown,
    /// Only members.
    Members,
    /// All nodes, also removed ones: a node that was removed while it was away learns of it this way.
    Everyone,
}

impl PeerRequest {
    fn allowed_callers(&self) -> AllowedCallers {
        match self {
            Self::AppendEntries(_)
            | Self::Vote(_)
            | Self::PreVote(_)
            | Self::TransferLeader(_)
            | Self::Snapshot { .. } => AllowedCallers::MembersAndUnknown,
            Self::Ask(PeerQuery::Heartbeat(_)) => AllowedCallers::Everyone,
            Self::Propose { .. } | Self::ReadIndex | Self::Ask(_) => AllowedCallers::Members,
        }
    }
}

/// The relation of a caller to the cluster, as far as this node knows.
enum CallerStatus {
    Member,
    /// It was a member and has been removed.
    Removed,
    /// It may be a member that was admitted after this node's newest state.
    Unknown,
}

pub(super) fn denied(why: &str) -> ApiError {
    ApiError::new(ErrorCode::PermissionDenied, why)
}

impl PeerService {
    /// Refuses a call that the caller may not make. The transport has authenticated the caller.
    ///
    /// # Errors
    /// `permission_denied`, or `cluster_restored` for a node that still belongs to the cluster before it was restored.
    pub fn admit(
        &self,
        caller: NodeId,
        name: &NodeName,
        request: &PeerRequest,
    ) -> Result<(), ApiError> {
        self.admit_caller(request.allowed_callers(), caller, name)
    }

    pub(super) fn admit_caller(
        &self,
        allowed: AllowedCallers,
        caller: NodeId,
        name: &NodeName,
    ) -> Result<(), ApiError> {
        // It must not take this for its removal: then it would delete its containers.
        if self.state.newest().is_former_member(caller) {
            let message = format!("{name} has not joined since the cluster was restored");
            return Err(ApiError::new(ErrorCode::ClusterRestored, message));
        }
        match (allowed, self.caller_status(caller, name)) {
            (AllowedCallers::Everyone, _)
            | (_, CallerStatus::Member)
            | (AllowedCallers::MembersAndUnknown, CallerStatus::Unknown) => Ok(()),
            _ => Err(denied("the certificate's node is not a member of the cluster")),
        }
    }

    /// Looks up the relation of a caller to the cluster.
    fn caller_status(&self, caller: NodeId, name: &NodeName) -> CallerStatus {
        let status = self.status.borrow();
        let state = self.state.newest();
        if status.members.get(&caller).is_some_and(|m| m.member.name == *name)
            || state.node(caller).is_some_and(|n| n.name == *name)
        {
            return CallerStatus::Member;
        }
        match state.cluster() {
            Some(cluster) if caller.0 <= cluster.last_node => CallerStatus::Removed,
            _ => CallerStatus::Unknown,
        }
    }

    /// Writes an entry that need not be a command, as a newer version may do.
    #[cfg(any(test, feature = "testing"))]
    #[doc(hidden)]
    pub async fn write_entry(&self, entry: bytes::Bytes) {
        // The group stops when it applies an unknown entry, so there may be no answer.
        let _ = self.raft.client_write(super::types::Proposal(entry)).boxed().await;
    }

    /// Answers one call of a member.
    ///
    /// # Errors
    /// `no_leader` when this node cannot answer now, `version_mismatch` when it does not understand
    /// the caller, or the rejection of a proposed command's format.
    pub async fn handle(
        &self,
        caller: NodeId,
        request: PeerRequest,
    ) -> Result<PeerReply, ApiError> {
        // Boxed, because the compiler would examine openraft's futures again for every caller of this function.
        self.handle_request(caller, request).boxed().await
    }

    async fn handle_request(
        &self,
        caller: NodeId,
        request: PeerRequest,
    ) -> Result<PeerReply, ApiError> {
        let raft = &self.raft;
        let decode_vote = |bytes: &[u8]| {
            let own = raft.metrics().borrow_watched().vote;
            decode::<WireVoteRequest>(bytes).map(|wire| wire.into_request(own))
        };
        match request {
            PeerRequest::AppendEntries(bytes) => {
                self.writer.network.contacts.record_leader(caller);
                answer(raft.append_entries(decode(&bytes)?).await.map(WireAppendResponse::from))
            }
            PeerRequest::Vote(bytes) => answer(raft.vote(decode_vote(&bytes)?).await),
            PeerRequest::PreVote(bytes) => answer(raft.pre_vote(decode_vote(&bytes)?).await),
            PeerRequest::TransferLeader(bytes) => {
                answer(raft.handle_transfer_leader(decode(&bytes)?).await)
            }
            PeerRequest::Snapshot { header, data } => {
                let SnapshotHeader { vote, meta } = decode(&header)?;
                let snapshot = Snapshot { meta, snapshot: data };
                answer(raft.install_full_snapshot(vote, snapshot).await)
            }
            PeerRequest::Propose { envelope, relayed } => {
                self.propose(caller, &envelope, relayed).await
            }
            PeerRequest::ReadIndex => {
                super::handle::leader_read_index(raft).await.map(PeerReply::ReadIndex)
            }
            PeerRequest::Ask(PeerQuery::HandOver(to)) => {
                let asked = raft.trigger().transfer_leader(to.0).await;
                asked.map_err(|e| ApiError::new(ErrorCode::NoLeader, e.to_string()))?;
                Ok(PeerReply::Told(PeerAnswer::HandingOver))
            }
            PeerRequest::Ask(PeerQuery::Heartbeat(beat)) => self.answer_heartbeat(caller, beat),
            PeerRequest::Ask(ask) => {
                let status = self.status.borrow().clone();
                self.request_handler
                    .answer(caller, ask, &self.state.newest(), &status)
                    .map(PeerReply::Told)
            }
        }
    }

    /// Answers a heartbeat. A node that does not lead returns the addresses of the members, because the caller may not
    /// know the present ones.
    fn answer_heartbeat(
        &self,
        caller: NodeId,
        beat: pb::HeartbeatRequest,
    ) -> Result<PeerReply, ApiError> {
        let network = &self.writer.network;
        let api_addr = beat.api_addr.clone();
        let raft_addr = beat.raft_addr.clone();
        network.learn(vec![pb::MemberAddress { id: caller.0, api_addr, raft_addr }]);
        // Earlier versions take every answer for a lease.
        let wants_addresses = beat.start != 0;
        let status = self.status.borrow().clone();
        let ask = PeerQuery::Heartbeat(beat);
        match self.request_handler.answer(caller, ask, &self.state.newest(), &status) {
            Err(error) if error.code == ErrorCode::NoLeader && wants_addresses => {
                let members = network.addresses();
                if members.is_empty() {
                    return Err(error);
                }
                let reply = pb::HeartbeatReply { members, ..Default::default() };
                Ok(PeerReply::Told(PeerAnswer::Heartbeat(reply)))
            }
            answer => answer.map(PeerReply::Told),
        }
    }

    async fn propose(
        &self,
        caller: NodeId,
        bytes: &[u8],
        relayed: bool,
    ) -> Result<PeerReply, ApiError> {
        let mut envelope = command::decode(bytes).map_err(|e| {
            ApiError::new(ErrorCode::VersionMismatch, "cannot decode the proposed command")
                .with("cause", e)
        })?;
        // All times in the state come from the leader's clock.
        envelope.at = self.writer.clock.now();
        let proposed = if relayed {
            self.writer.propose_or_forward(caller, envelope).await
        } else {
            self.writer.propose_here(envelope).await
        };
        match proposed {
            Ok(applied) => {
                let outcome = command::encode_outcome(&applied.outcome).into();
                Ok(PeerReply::Applied { index: applied.index, outcome })
            }
            Err(Failed::Again) => Err(self.writer.present_obstacle()),
            Err(Failed::ForGood(error)) => Err(error),
        }
    }
}

fn decode<T: RaftMessage>(bytes: &[u8]) -> Result<T, ApiError> {
    wire::decode(bytes).map_err(|e| {
        ApiError::new(ErrorCode::VersionMismatch, "cannot decode a raft message").with("cause", e)
    })
}

/// Encodes an answer of openraft. Refusals are part of the answer; an error means that openraft has stopped.
fn answer<A: RaftMessage, E: std::error::Error>(
    result: Result<A, E>,
) -> Result<PeerReply, ApiError> {
    let answer = result.map_err(|e| {
        ApiError::new(ErrorCode::NoLeader, "raft has stopped on this node").with("cause", e)
    })?;
    Ok(PeerReply::Message(wire::encode(answer)))
}
