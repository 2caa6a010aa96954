//! Writes the submitter's commands to the log: proposes them here if this node leads, otherwise at the leader.
//!
//! Every command passes the [version gate](version_gate) here.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::{FutureExt as _, future::join_all};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeId,
};
use jaco_state::{
    command::{self, Envelope},
    version_gate,
};
use openraft::{
    async_runtime::WatchReceiver as _,
    errors::{ClientWriteError, RaftError as OpenraftError},
};
use tokio::time::Instant;

use super::{
    error::RaftError,
    handle::OpenraftHandle,
    network::PeerNetwork,
    peer_requests::{PeerQuery, PeerRequestHandler},
    status::minority_since,
    storage::{RaftStorage, StorageError},
    transport::{PeerReply, PeerRequest, TransportError},
    types::{Peer, Proposal},
};
use crate::{
    clock::Clock,
    submit::{Applied, Failed, LogWriter},
    watch::StateWatch,
};

/// Time limit for a call to the leader. The submitter repeats a call that exceeds it.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(4);
/// A member that answered within this time counts as reachable. The leader calls each member twice in this time.
const PING_TIMEOUT: Duration = Duration::from_millis(500);

/// Proposes this node's commands to the raft log.
pub(super) struct RaftLogWriter {
    pub(super) raft: OpenraftHandle,
    pub(super) network: PeerNetwork,
    pub(super) storage: Arc<dyn RaftStorage>,
    pub(super) state: StateWatch,
    pub(super) halt: super::machine::Halt,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) request_handler: Arc<dyn PeerRequestHandler>,
    /// Selects the next member to relay through when no leader is known.
    pub(super) turn: AtomicUsize,
}

impl RaftLogWriter {
    /// Proposes on this node, which must lead.
    pub(super) async fn propose_here(&self, envelope: Envelope) -> Result<Applied, Failed> {
        match self.write(&envelope).await? {
            LocalWrite::Applied(applied) => Ok(applied),
            LocalWrite::NotLeader(_) => Err(Failed::Again),
        }
    }

    /// Proposes here or at the leader that this node knows, for a member that knows no leader.
    pub(super) async fn propose_or_forward(
        &self,
        caller: NodeId,
        envelope: Envelope,
    ) -> Result<Applied, Failed> {
        match self.write(&envelope).await? {
            LocalWrite::Applied(applied) => Ok(applied),
            LocalWrite::NotLeader(Some(leader))
                if leader.id != caller && leader.id != self.network.me =>
            {
                self.forward(&leader, &envelope, false).await
            }
            LocalWrite::NotLeader(_) => Err(Failed::Again),
        }
    }

    /// Sends a command through another member, a different one each time. Needed when no leader answers this node, for
    /// example because its address has changed and the leader cannot reach it.
    async fn relay(&self, leader: Option<NodeId>, envelope: &Envelope) -> Result<Applied, Failed> {
        let others: Vec<Peer> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members = metrics.membership_config.membership().nodes();
            let peers = members.map(|(id, m)| Peer { id: NodeId(*id), member: m.clone() });
            peers.filter(|p| p.id != self.network.me && Some(p.id) != leader).collect()
        };
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        match others.get(turn % others.len().max(1)) {
            Some(other) => self.forward(other, envelope, true).await,
            None => Err(Failed::Again),
        }
    }

    async fn write(&self, envelope: &Envelope) -> Result<LocalWrite, Failed> {
        if let Err(error) = self.check_writable() {
            // A follower that cannot write must still tell the leader so. Any other command was admitted against a state that
            // no longer changes here.
            let is_report = matches!(envelope.command, command::Command::UpdateNode(_))
                && self.halt.get().is_none();
            return self
                .other_leader()
                .filter(|_| is_report)
                .map(|leader| LocalWrite::NotLeader(Some(leader)))
                .ok_or(error);
        }
        let entry = command::encode(envelope);
        self.check_versions(&envelope.command, &entry)?;

        let proposal = Proposal(entry.into());
        match self.raft.client_write(proposal).boxed().await {
            Ok(response) => response.data.applied.map(LocalWrite::Applied).ok_or(Failed::Again),
            Err(OpenraftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                let leader = forward.leader_id.zip(forward.leader_node);
                let leader = leader.map(|(id, member)| Peer { id: NodeId(id), member });
                Ok(LocalWrite::NotLeader(leader))
            }
            Err(_) => Err(Failed::Again),
        }
    }

    /// Passes an entry through the version gate. Followers do so too before they forward it, because
    /// the leader may run an earlier version, which has no gate.
    fn check_versions(&self, command: &command::Command, entry: &[u8]) -> Result<(), Failed> {
        let state = self.state.newest();
        match version_gate::check_entry(&state, command, entry) {
            Ok(()) => Ok(()),
            Err(_) if version_gate::awaits_own_report(&state, self.network.me) => {
                Err(Failed::Again)
            }
            Err(error) => Err(Failed::ForGood(error)),
        }
    }

    /// Returns the leader, if it is another node.
    fn other_leader(&self) -> Option<Peer> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader.filter(|id| NodeId(*id) != self.network.me)?;
        let member = metrics.membership_config.membership().get_node(&id)?.clone();
        Some(Peer { id: NodeId(id), member })
    }

    /// Returns the reason why no write succeeds now, for this node and for members that write through it.
    pub(super) fn present_obstacle(&self) -> ApiError {
        if let Err(Failed::ForGood(error)) = self.check_writable() {
            return error;
        }
        match self.minority_since() {
            None => ApiError::new(ErrorCode::NoLeader, "no leader accepted the write in time"),
            Some(_) => ApiError::new(
                ErrorCode::QuorumLost,
                "too few voters are reachable to accept a write",
            ),
        }
    }

    /// Returns an error if this node cannot write at all.
    fn check_writable(&self) -> Result<(), Failed> {
        if let Some(error) = self.halt.get() {
            let code = match **error {
                RaftError::Entry { .. } | RaftError::Snapshot(_) => ErrorCode::VersionMismatch,
                _ => ErrorCode::Internal,
            };
            return Err(Failed::ForGood(refusal(code, &**error)));
        }
        match self.storage.fault() {
            Some(fault) if matches!(*fault, StorageError::DiskFull { .. }) => {
                Err(Failed::ForGood(refusal(ErrorCode::DiskFull, &*fault).with(
                    "hint",
                    "free some space on the disk of the data directory; \
                     writes continue automatically",
                )))
            }
            Some(fault) => Err(Failed::ForGood(refusal(ErrorCode::Internal, &*fault))),
            None => Ok(()),
        }
    }

    async fn forward(
        &self,
        to: &Peer,
        envelope: &Envelope,
        relayed: bool,
    ) -> Result<Applied, Failed> {
        if !self.is_reachable(to).await {
            return Err(Failed::Again);
        }
        let envelope = command::encode(envelope).into();
        let request = PeerRequest::Propose { envelope, relayed };
        // An isolated leader never answers, and another one may have taken over.
        let answer = tokio::select! {
            answer = self.network.call(to, request, FORWARD_TIMEOUT) => answer,
            () = self.wait_for_other_leader(to.id), if !relayed => return Err(Failed::Again),
        };
        match answer {
            Ok(PeerReply::Applied { index, outcome }) => {
                let outcome = command::decode_outcome(&outcome)
                    .map_err(|e| refusal(ErrorCode::VersionMismatch, &e))?;
                Ok(Applied { index, outcome })
            }
            Err(TransportError::Refused { source, .. }) if !is_transient(source.code) => {
                Err(Failed::ForGood(source))
            }
            Ok(_) | Err(_) => Err(Failed::Again),
        }
    }

    /// Returns true if a member answers. Only members that answered recently are sent commands: a command sent into a
    /// broken connection may arrive after its repair, long after the caller was told that it failed.
    async fn is_reachable(&self, peer: &Peer) -> bool {
        if self.network.contacts.answered_within(peer.id, PING_TIMEOUT) {
            return true;
        }
        // Any answer counts; most members refuse this question at once.
        let answer =
            self.network.call(peer, PeerRequest::Ask(PeerQuery::Overview), PING_TIMEOUT).await;
        matches!(answer, Ok(_) | Err(TransportError::Refused { .. }))
    }

    /// Waits until this node no longer considers `leader` the leader.
    async fn wait_for_other_leader(&self, leader: NodeId) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_watched().current_leader == Some(leader.0) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}

enum LocalWrite {
    Applied(Applied),
    NotLeader(Option<Peer>),
}

/// Returns true for refusals of a leader that is stepping down, or cannot reach the others at the moment.
fn is_transient(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NoLeader | ErrorCode::QuorumLost)
}

fn refusal(code: ErrorCode, cause: &(dyn std::error::Error + 'static)) -> ApiError {
    let mut error = ApiError::new(code, cause.to_string());
    if let Some(source) = cause.source() {
        error = error.with("cause", source);
    }
    error
}

#[async_trait]
impl LogWriter for RaftLogWriter {
    async fn propose(&self, envelope: Envelope) -> Result<Applied, Failed> {
        match self.write(&envelope).await? {
            LocalWrite::Applied(applied) => Ok(applied),
            LocalWrite::NotLeader(Some(leader)) if leader.id != self.network.me => {
                match self.forward(&leader, &envelope, false).await {
                    Err(Failed::Again) => self.relay(Some(leader.id), &envelope).await,
                    result => result,
                }
            }
            // This node was just elected, and its leadership is not confirmed yet.
            LocalWrite::NotLeader(Some(_)) => Err(Failed::Again),
            LocalWrite::NotLeader(None) => self.relay(None, &envelope).await,
        }
    }

    fn obstacle(&self) -> ApiError {
        let obstacle = self.present_obstacle();
        let explained =
            is_transient(obstacle.code).then(|| self.request_handler.explain_missing_leader());
        explained.flatten().unwrap_or(obstacle)
    }

    fn minority_since(&self) -> Option<Instant> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        minority_since(&metrics, self.network.me, &self.network.contacts)
    }

    async fn look_around(&self) {
        let voters: Vec<Peer> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            let voters: BTreeSet<u64> = membership.voter_ids().collect();
            let voters = membership.nodes().filter(|(id, _)| voters.contains(id));
            let voters = voters.map(|(id, m)| Peer { id: NodeId(*id), member: m.clone() });
            voters.filter(|p| p.id != self.network.me).collect()
        };
        join_all(voters.iter().map(|voter| self.is_reachable(voter))).await;
    }
}
