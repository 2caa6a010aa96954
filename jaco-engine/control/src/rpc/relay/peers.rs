//! Connections to members of real clusters: mutual TLS, pooled connections for streams.

use std::sync::Arc;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Node,
};
use jaco_raft::raft::{GrpcTransport, Member, Peer};
use tokio::sync::watch;
use tonic::transport::Channel;

use super::Peers;
use crate::rpc::Membership;

impl Peers for GrpcTransport {
    fn channel(&self, to: &Node) -> Result<Channel, ApiError> {
        let member = Member {
            name: to.name.clone(),
            raft_addr: to.facts.raft_addr,
            api_addr: to.facts.api_addr,
        };
        self.streams(&Peer { id: to.id, member }).map_err(|error| {
            ApiError::new(ErrorCode::NodeUnreachable, format!("node {}: {error}", to.name))
        })
    }
}

/// Refuses connections to nodes that have not joined since the cluster was restored. They belong to the former cluster,
/// which may still run.
pub struct JoinedPeers {
    /// Provides the connections.
    pub peers: Arc<dyn Peers>,
    /// The cluster that this node belongs to.
    pub membership: watch::Receiver<Option<Arc<Membership>>>,
}

impl Peers for JoinedPeers {
    fn channel(&self, to: &Node) -> Result<Channel, ApiError> {
        let state = self.membership.borrow().as_ref().map(|cluster| cluster.state.newest());
        if state.is_some_and(|state| state.is_former_member(to.id)) {
            let message = format!("node {} has not joined since the cluster was restored", to.name);
            let hint = format!("run `jaco node join` on {}", to.name);
            return Err(ApiError::new(ErrorCode::NodeUnreachable, message).with("hint", hint));
        }
        self.peers.channel(to)
    }
}
