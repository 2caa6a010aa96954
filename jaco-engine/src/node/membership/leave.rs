//! Removes a node's own data after the cluster has removed the node, so that it can join another cluster.
//!
//! The containers and networks of the cluster are removed first, then the files on disk. After a crash in
//! between, the next start continues. Volumes are kept, because they may hold the only copy of a user's data.

use std::time::Duration;

use super::{MembershipController, tls_ports::PortReservation};
use crate::node::{error::NodeError, status::readiness::Readiness};

/// Maximum time to stop and remove containers, and then networks.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

impl MembershipController {
    /// Stops the node's tasks and deletes everything of the cluster but its volumes.
    pub(crate) async fn leave_cluster(&mut self) {
        tracing::warn!(node = %self.node.name,
            "the node was removed from its cluster; deleting its containers and cluster data");
        self.end_membership().await;
        self.node.dependencies.readiness.send_replace(Readiness::Alone);
        match self.reset().await {
            Ok(()) => tracing::info!(node = %self.node.name, "the node has left its cluster"),
            Err(error) => {
                // The next start deletes the rest.
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "cannot delete the data of the former cluster; restart jacod"
                );
                self.node.stop.cancel();
            }
        }
    }

    /// Stops the node's tasks, removes its containers and closes its ports. Keeps its data.
    pub(super) async fn end_membership(&mut self) {
        self.node.dependencies.transport().detached();
        let membership = self.node.membership.send_replace(None);
        if let (Some(tasks), Some(membership)) = (self.tasks.take(), membership) {
            let cluster = membership.cluster;
            let node = membership.name.clone();
            tasks.remove_workloads(&self.node.dependencies, cluster, node, CLEANUP_TIMEOUT).await;
        }
        self.node.ports_open.cancel();
        self.node.stop_log().await;
    }

    /// Resets the node to its state before it joined a cluster: an empty data directory and reserved ports.
    async fn reset(&mut self) -> Result<(), NodeError> {
        self.node.data_dir.delete_cluster_data()?;
        // Without data, nothing has to stay readable for an earlier version.
        self.node.version.release()?;
        self.reopen().await
    }

    /// Opens the storage of the raft log again, and reserves the ports again. Both were closed.
    pub(super) async fn reopen(&mut self) -> Result<(), NodeError> {
        self.node.storage =
            (self.node.open_storage)(&self.node.data_dir.raft()).map_err(NodeError::Storage)?;
        self.node.ports_open = self.node.stop.child_token();
        if self.node.dependencies.transport().needs_ports() {
            let config = &self.node.config;
            let addresses = self.node.addresses();
            let sockets = &self.node.dependencies.sockets;
            let ports = PortReservation::reserve_again(config, addresses, sockets).await?;
            self.node.ports = Some(ports);
        }
        Ok(())
    }
}
