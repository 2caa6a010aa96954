//! Moves this node to its restored cluster: `jaco node join` on a host that still belongs to the former one.
//!
//! The containers, networks, volumes, data keys and files of manifests stay. Only the membership and the raft log are
//! replaced. That is decided when the next membership is on disk: until then nothing has changed, and from then on a
//! restart finishes it.

use std::time::Duration;

use jaco_control::rpc::Membership;
use jaco_model::error::{ApiError, ErrorCode};
use jaco_raft::{
    pki::{CaPin, JoinSecret, NodeFiles, token_digest},
    raft::{RaftError, storage::Cell},
};

use super::MembershipController;
use crate::node::{data_dir::MemberFile, error::NodeError};

/// Maximum time for the present cluster to tell which join tokens it has issued.
const PRESENT_STATE_TIMEOUT: Duration = Duration::from_secs(3);

impl MembershipController {
    /// Refuses a join token that is not from another incarnation of this member's cluster.
    pub(super) async fn check_other_incarnation(
        &self,
        membership: &Membership,
        token: &JoinSecret,
    ) -> Result<(), ApiError> {
        let files = NodeFiles::at(self.node.data_dir.node());
        let certificate = files.load(&self.node.name).map_err(NodeError::from)?;
        let is_same_ca = |ca_pem: &str| CaPin::of(ca_pem).is_ok_and(|pin| pin == token.pin);
        let is_of_cluster = certificate.is_some_and(|(ca_pem, _)| is_same_ca(&ca_pem));
        if is_of_cluster && !has_issued(membership, token).await {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::ClusterAlreadyInitialized,
            format!("node {} belongs to cluster {}", self.node.name, membership.cluster),
        ))
    }

    /// Continues as `member`, whose certificates are in the directory for the next membership. If that fails, the daemon
    /// stops, and its next start finishes it.
    pub(super) async fn rejoin(&mut self, member: MemberFile) -> Result<(), NodeError> {
        self.node.data_dir.decide_rejoin(&member)?;
        let changed = self.change_membership(member).await;
        if let Err(error) = &changed {
            tracing::error!(
                error = error as &dyn std::error::Error,
                "this node was admitted to the restored cluster, but cannot change to it; \
                 restart jacod"
            );
            self.node.stop.cancel();
        }
        changed
    }

    async fn change_membership(&mut self, member: MemberFile) -> Result<(), NodeError> {
        self.node.dependencies.transport().detached();
        self.node.membership.send_replace(None);
        if let Some(tasks) = self.tasks.take() {
            tasks.stop().await;
        }
        // The restored cluster may publish other ports.
        self.node.dependencies.sockets.release_all();
        self.node.ports_open.cancel();
        self.node.stop_log().await;
        self.node.data_dir.finish_rejoin()?;
        // The former data is gone, so nothing has to stay readable for an earlier version.
        self.node.version.release()?;
        self.reopen().await?;
        let storage = &self.node.storage;
        if !storage.extent().is_empty() || storage.cell(Cell::Vote).is_some() {
            // A storage outside of the data directory still has the former log.
            return Err(NodeError::Raft(RaftError::AlreadyInitialized));
        }
        self.become_member(member).await
    }
}

/// Returns whether the present cluster has issued a join token. Then this node cannot use it, because it is a member already. A
/// cluster without a leader may have issued tokens that this node does not know, but cannot admit a node either.
async fn has_issued(membership: &Membership, token: &JoinSecret) -> bool {
    let present = tokio::time::timeout(PRESENT_STATE_TIMEOUT, membership.raft.present()).await;
    let state = match present {
        Ok(Ok(state)) => state,
        _ => membership.state.newest(),
    };
    state.join_token(&token_digest(&token.secret)).is_some()
}
