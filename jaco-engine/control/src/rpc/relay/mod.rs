//! Forwards calls to the node that runs the replica.
//!
//! In: a call of an operator to this node. Out: the messages of the node that executes it. The call was authenticated,
//! authorized and written to the audit log before. The [`RelayHeader`](pb::RelayHeader) names the operator. Messages
//! are not inspected, and nothing is retried here.

mod peers;
mod pipe;
mod service;

use std::{io, sync::Arc};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, Node, NodeName, ReplicaId},
    pb,
};
use tonic::{Code, Status, transport::Channel};

pub use peers::JoinedPeers;
pub(super) use pipe::{MessageSender, pass_back, pass_on};
pub(crate) use service::RelayService;
pub(super) use service::no_start;

/// Provides connections to other members.
pub trait Peers: Send + Sync {
    /// Returns a connection to a member's API port for streams. Calls of raft use another one, because they must not
    /// wait for slow readers. The connection is opened on first use.
    ///
    /// # Errors
    /// `node_unreachable` when this node has no certificate yet.
    fn channel(&self, to: &Node) -> Result<Channel, ApiError>;
}

/// Connections that several users share.
#[deny(clippy::missing_trait_methods)]
impl<P: Peers + ?Sized> Peers for Arc<P> {
    fn channel(&self, to: &Node) -> Result<Channel, ApiError> {
        (**self).channel(to)
    }
}

/// Returns the header of a forwarded call: the operator and the container.
pub(super) fn header(actor: &Actor, replica: &ReplicaId, container: &str) -> pb::RelayHeader {
    pb::RelayHeader {
        identity: actor.identity.to_string(),
        uid: actor.uid,
        node: actor.node.as_ref().map(NodeName::to_string).unwrap_or_default(),
        replica: replica.to_string(),
        container: container.to_owned(),
    }
}

/// Converts the error of a call to another node: returns the error of the node itself, or that it does not answer.
pub(crate) fn relayed(node: &NodeName, status: Status) -> ApiError {
    if !status.details().is_empty() {
        return ApiError::from(status);
    }
    if status.code() == Code::Unimplemented {
        let message = format!("node {node} runs a version that cannot do this");
        return ApiError::new(ErrorCode::VersionMismatch, message);
    }
    let cause = cause(&status);
    ApiError::new(ErrorCode::NodeUnreachable, format!("node {node} does not answer: {cause}"))
}

/// Returns the innermost cause of an error.
fn cause(status: &Status) -> String {
    let mut deepest: &dyn std::error::Error = status;
    while let Some(next) = deepest.source() {
        deepest = next;
        // The description of this error by TLS is too long.
        if let Some(io) = next.downcast_ref::<io::Error>()
            && io.kind() == io::ErrorKind::UnexpectedEof
        {
            return "the connection was closed unexpectedly".to_owned();
        }
    }
    match std::error::Error::source(status) {
        None => status.message().to_owned(),
        Some(_) => deepest.to_string(),
    }
}
