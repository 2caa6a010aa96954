//! Supervises a node: one task handles init, join and removal, and stops all parts in reverse order.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_control::rpc::{ClusterInit, CreatedCluster, Joined, OwnUpgrade, UnixSocket};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Identity, Principal},
};
use jaco_raft::pki::JoinSecret;
use tokio::sync::{mpsc, oneshot, watch};

use super::membership::MembershipController;

/// A request to the [`NodeSupervisor`] to create, join or delete a cluster.
pub(crate) enum SupervisorRequest {
    Init {
        caller: Principal,
        token_name: Identity,
        answer: oneshot::Sender<Result<CreatedCluster, ApiError>>,
    },
    Join {
        peer: String,
        token: JoinSecret,
        answer: oneshot::Sender<Result<Joined, ApiError>>,
    },
    /// Deletes the cluster, whose last node this is.
    Dissolve,
}

/// Sends requests to the [`NodeSupervisor`], one at a time.
pub(crate) struct SupervisorHandle {
    pub(crate) requests: mpsc::Sender<SupervisorRequest>,
    /// The error of all requests while another host runs as this node.
    pub(crate) refusal: watch::Receiver<Option<ApiError>>,
    pub(crate) upgrades: Arc<dyn OwnUpgrade>,
}

#[async_trait]
impl ClusterInit for SupervisorHandle {
    async fn found(
        &self,
        caller: &Principal,
        token_name: Identity,
    ) -> Result<CreatedCluster, ApiError> {
        self.refusal().map_or(Ok(()), Err)?;
        let (answer, result) = oneshot::channel();
        let request = SupervisorRequest::Init { caller: caller.clone(), token_name, answer };
        self.requests.send(request).await.map_err(|_| stopping())?;
        result.await.map_err(|_| stopping())?
    }

    async fn join(&self, peer: String, token: JoinSecret) -> Result<Joined, ApiError> {
        self.refusal().map_or(Ok(()), Err)?;
        let (answer, result) = oneshot::channel();
        let request = SupervisorRequest::Join { peer, token, answer };
        self.requests.send(request).await.map_err(|_| stopping())?;
        result.await.map_err(|_| stopping())?
    }

    async fn dissolve(&self) -> Result<(), ApiError> {
        self.requests.send(SupervisorRequest::Dissolve).await.map_err(|_| stopping())
    }

    fn refusal(&self) -> Option<ApiError> {
        self.refusal.borrow().clone()
    }

    fn upgrades(&self) -> Option<Arc<dyn OwnUpgrade>> {
        Some(Arc::clone(&self.upgrades))
    }
}

fn stopping() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "this node is shutting down")
}

/// Owns all parts of a running node.
pub(crate) struct NodeSupervisor {
    pub(crate) membership: MembershipController,
    /// The local socket. Dropping it removes its file.
    pub(crate) socket: Option<UnixSocket>,
}

impl NodeSupervisor {
    /// Handles requests until the node stops, then stops all parts.
    pub(crate) async fn run(mut self, mut requests: mpsc::Receiver<SupervisorRequest>) {
        let stop = self.membership.node.stop.clone();
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                Some(request) = requests.recv() => self.handle_request(request).await,
                end = self.membership.wait_for_end() => self.membership.end(end).await,
                () = self.membership.node.wait_for_log_failure() => {
                    tracing::error!("the raft log has failed, so the node stops: restart it");
                    break;
                }
            }
        }
        self.shut_down().await;
    }

    async fn handle_request(&mut self, request: SupervisorRequest) {
        // The caller may have disconnected. The result stays valid, so a failed answer is ignored.
        match request {
            SupervisorRequest::Init { caller, token_name, answer } => {
                let result = self.membership.init_cluster(&caller, token_name).await;
                let result =
                    result.inspect_err(|error| tracing::warn!(%error, "cannot create a cluster"));
                let _ = answer.send(result);
            }
            SupervisorRequest::Join { peer, token, answer } => {
                let result = self.membership.join(&peer, &token).await;
                let result = result
                    .inspect_err(|error| tracing::warn!(%error, %peer, "cannot join a cluster"));
                let _ = answer.send(result);
            }
            SupervisorRequest::Dissolve => self.membership.leave_cluster().await,
        }
    }

    /// Stops all parts in reverse order: listeners, streams, member tasks, raft log.
    pub(crate) async fn shut_down(self) {
        let Self { mut membership, socket } = self;
        membership.node.stop.cancel();
        drop(socket);
        let node = &membership.node;
        node.api.streams.close();
        node.api.streams.wait().await;
        node.listeners.close();
        node.listeners.wait().await;
        membership.stop().await;
        tracing::info!(node = %membership.node.name, "node stopped");
    }
}
