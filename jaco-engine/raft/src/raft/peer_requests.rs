//! Questions between members besides raft's own messages. The transport knows the caller and the node knows the answer;
//! [`PeerRequestHandler`] is the trait between them.

use std::fmt;

use jaco_model::{error::ApiError, model::NodeId, pb};
use jaco_state::state::State;

use super::status::RaftStatus;

/// A question from one member to another.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "heartbeats are the largest and the most frequent")]
pub enum PeerQuery {
    /// A heartbeat, for the leader.
    Heartbeat(pb::HeartbeatRequest),
    /// A request for a new certificate of the caller.
    Sign(pb::SignRequest),
    /// A request for the data keys of the cluster.
    DataKeys,
    /// A new data key to store before it is used.
    OfferKey(pb::DataKey),
    /// A request for the leader's view of the members, which is not part of the replicated state.
    Overview,
    /// A request to the leader to transfer leadership to this voter.
    HandOver(NodeId),
}

/// The answer to an [`PeerQuery`].
#[derive(Clone)]
pub enum PeerAnswer {
    /// The answer to a heartbeat.
    Heartbeat(pb::HeartbeatReply),
    /// The signed certificate.
    Signed(pb::SignReply),
    /// The data keys.
    DataKeys(pb::DataKeysReply),
    /// The data key is stored.
    KeyTaken,
    /// The leader's view of the members.
    Overview(pb::OverviewReply),
    /// The leader has asked the voter to take over.
    HandingOver,
}

// Keys and certificates are not printed.
impl fmt::Debug for PeerQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Heartbeat(_) => "Heartbeat",
            Self::Sign(_) => "Sign",
            Self::DataKeys => "DataKeys",
            Self::OfferKey(_) => "OfferKey",
            Self::Overview => "Overview",
            Self::HandOver(_) => "HandOver",
        })
    }
}
impl fmt::Debug for PeerAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Heartbeat(_) => "Heartbeat",
            Self::Signed(_) => "Signed",
            Self::DataKeys(_) => "DataKeys",
            Self::KeyTaken => "KeyTaken",
            Self::Overview(_) => "Overview",
            Self::HandingOver => "HandingOver",
        })
    }
}

/// Answers questions of other members. The transport has authenticated the caller.
pub trait PeerRequestHandler: Send + Sync + 'static {
    /// Answers one question from this node's state and its view of the raft group.
    ///
    /// # Errors
    /// `no_leader` when only the leader can answer, or the reason for a refusal.
    fn answer(
        &self,
        caller: NodeId,
        ask: PeerQuery,
        state: &State,
        group: &RaftStatus,
    ) -> Result<PeerAnswer, ApiError>;

    /// Returns the error for writes that fail because no leader accepts them, if this node knows the reason. By default,
    /// it does not.
    fn explain_missing_leader(&self) -> Option<ApiError> {
        None
    }
}

/// Refuses every question: for raft groups without a node around them.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeerRequests;

impl PeerRequestHandler for NoPeerRequests {
    fn answer(
        &self,
        _: NodeId,
        _: PeerQuery,
        _: &State,
        _: &RaftStatus,
    ) -> Result<PeerAnswer, ApiError> {
        use jaco_model::error::ErrorCode;
        Err(ApiError::new(
            ErrorCode::Internal,
            "this node does not handle requests from other members",
        ))
    }
}
