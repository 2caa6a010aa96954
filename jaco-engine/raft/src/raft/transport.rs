//! Calls between members: the trait `PeerTransport`.
//!
//! A transport sends bytes to one member and returns its answer. It must not depend on consensus and retries nothing:
//! openraft and the submitter do.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use jaco_model::{error::ApiError, model::NodeId, pb};

use super::{
    peer_requests::{PeerAnswer, PeerQuery},
    service::PeerService,
    types::Peer,
};
use crate::pki::CaPin;

/// A request from one member to another.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "heartbeats are the largest and the most frequent")]
pub enum PeerRequest {
    /// Log entries, or a heartbeat of raft.
    AppendEntries(Bytes),
    /// A request for a vote.
    Vote(Bytes),
    /// A request for a pre-vote.
    PreVote(Bytes),
    /// A request to take over leadership.
    TransferLeader(Bytes),
    /// A snapshot to install.
    Snapshot {
        /// Vote and metadata.
        header: Bytes,
        /// The state.
        data: Bytes,
    },
    /// A command to propose.
    Propose {
        /// The encoded envelope.
        envelope: Bytes,
        /// True if the caller knows no leader that answers. The called member may forward the command once.
        relayed: bool,
    },
    /// A request for the log index up to which everything is committed now.
    ReadIndex,
    /// Any other question.
    Ask(PeerQuery),
}

/// The answer to a [`PeerRequest`].
#[derive(Debug, Clone)]
pub enum PeerReply {
    /// openraft's answer.
    Message(Bytes),
    /// A command was applied.
    Applied {
        /// Its index in the log.
        index: u64,
        /// Its encoded outcome.
        outcome: Bytes,
    },
    /// The log index up to which everything is committed.
    ReadIndex(u64),
    /// The answer to any other question.
    Told(PeerAnswer),
}

/// The error of a call that failed or was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The member cannot be reached.
    #[error("node {peer} cannot be reached")]
    Unreachable {
        /// The member.
        peer: NodeId,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The member has not answered in time.
    #[error("node {peer} did not respond within {after:?}")]
    TimedOut {
        /// The member.
        peer: NodeId,
        /// The time limit.
        after: Duration,
    },
    /// The member answered with an error.
    #[error("node {peer} refused the call")]
    Refused {
        /// The member.
        peer: NodeId,
        /// Its answer.
        source: ApiError,
    },
}

/// Calls members.
#[async_trait]
pub trait PeerTransport: Send + Sync + 'static {
    /// Calls one member. Fails if the answer takes longer than `timeout`.
    async fn call(
        &self,
        to: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerReply, TransportError>;

    /// Asks the member at this address to admit this node, which is not a member yet. The secret in the request must
    /// not be sent before the other end has proved that it belongs to the CA of `pin`.
    ///
    /// # Errors
    /// `ca_mismatch`, `peer_unreachable`, or the member's refusal.
    async fn enrol(
        &self,
        address: &str,
        pin: &CaPin,
        request: pb::EnrolRequest,
    ) -> Result<pb::EnrolReply, ApiError>;

    /// Returns true if members are called through this node's TLS ports. Otherwise the ports stay closed, and the
    /// configured addresses are only names.
    fn needs_ports(&self) -> bool {
        true
    }
    /// Tells the transport that this node is a member from now on, and how to answer calls. Transports with a listening
    /// port can ignore it.
    fn attached(&self, _me: &Peer, _calls: PeerService, _admits: Arc<dyn Admits>) {}
    /// Tells the transport that this node no longer answers.
    fn detached(&self) {}
}

/// A transport that several users share.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<T: PeerTransport + ?Sized> PeerTransport for Arc<T> {
    async fn call(
        &self,
        to: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerReply, TransportError> {
        (**self).call(to, request, timeout).await
    }
    async fn enrol(
        &self,
        address: &str,
        pin: &CaPin,
        request: pb::EnrolRequest,
    ) -> Result<pb::EnrolReply, ApiError> {
        (**self).enrol(address, pin, request).await
    }
    fn needs_ports(&self) -> bool {
        (**self).needs_ports()
    }
    fn attached(&self, me: &Peer, calls: PeerService, admits: Arc<dyn Admits>) {
        (**self).attached(me, calls, admits);
    }
    fn detached(&self) {
        (**self).detached();
    }
}

/// Admits nodes that are not members yet.
#[async_trait]
pub trait Admits: Send + Sync {
    /// Admits the node that sent the request.
    ///
    /// # Errors
    /// The reason for a refusal.
    async fn admit(&self, request: pb::EnrolRequest) -> Result<pb::EnrolReply, ApiError>;
}
