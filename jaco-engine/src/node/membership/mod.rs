//! Membership of this node in a cluster: init, join, removal, and the tasks that run while it lasts. A member can join
//! its cluster again after that was restored from a backup.
//!
//! In: the [parts of the node](super::parts) and the data on disk. Out: a
//! [`Membership`](jaco_control::rpc::Membership) for the API, and running [tasks]. This module must not decide which
//! nodes belong to the cluster.

mod caught_up;
mod data_keys;
pub(super) mod departure;
mod identity;
mod init;
mod join;
mod leave;
pub(super) mod peer_requests;
mod rejoin;
pub(super) mod restart;
mod second_host;
mod session;
pub(super) mod starts;
pub(super) mod successor;
mod tasks;
pub(super) mod tls_ports;

use std::sync::Arc;

use self::{session::MembershipEnd, tasks::MemberTasks};
use super::{
    data_dir::MemberFile,
    error::NodeError,
    parts::{FIRST_NODE_ID, NodeParts},
    status::readiness::Readiness,
};

/// Starts and ends the membership of this node.
pub(crate) struct MembershipController {
    pub(crate) node: NodeParts,
    /// The tasks of a member. `None` while the node does not belong to a cluster.
    tasks: Option<MemberTasks>,
}

impl MembershipController {
    /// Creates the controller of a node that has not started yet.
    pub(crate) fn new(node: NodeParts) -> Self {
        Self { node, tasks: None }
    }

    /// Continues from the data on disk: as a member, or with an interrupted creation of a cluster.
    pub(crate) async fn resume(&mut self, member: Option<MemberFile>) -> Result<(), NodeError> {
        if let Some(member) = member {
            return self.become_member(member).await;
        }
        if self.node.storage.extent().is_empty() {
            return Ok(());
        }
        // An interrupted creation has started the log. The only voter elects itself, and then the log shows
        // whether the cluster exists.
        let consensus = self.node.open_log(FIRST_NODE_ID).await?;
        match consensus.committed_state().await {
            Ok(state) => match state.cluster() {
                Some(cluster) => self.become_member(self.node.first_member(cluster.id)).await,
                None => Ok(()),
            },
            Err(error) => {
                tracing::warn!(%error,
                    "cannot read the raft log of an interrupted `jaco cluster init`; run it again");
                Ok(())
            }
        }
    }

    /// Starts the member's tasks and saves the membership for the next start. Starts nothing if another host runs as
    /// this node.
    pub(crate) async fn become_member(&mut self, member: MemberFile) -> Result<(), NodeError> {
        let cluster = member.cluster;
        let id = member.node;
        let consensus = self.node.open_log(id).await?;
        let identity = identity::load_or_issue(&self.node, &consensus, cluster, id).await?;
        if self.node.data_dir.member()?.as_ref() != Some(&member) {
            self.node.data_dir.save_member(&member)?;
        }
        self.node.dependencies.tls.trust(&identity.ca_pem, identity.credentials.clone());
        let addresses = self.node.addresses();
        if let Some(other_host) = second_host::find_other_host(&consensus, addresses).await {
            self.node.stop_log().await;
            self.refuse(&other_host);
            return Ok(());
        }
        let membership = Arc::new(consensus.membership(&member));
        self.tasks = Some(MemberTasks::start(&mut self.node, Arc::clone(&membership), identity)?);
        self.node.membership.send_replace(Some(membership));
        Ok(())
    }

    /// Refuses all further requests, because another host runs as this node.
    fn refuse(&self, other_host: &str) {
        let here = self.node.addresses().0;
        let refusal = second_host::refusal(&self.node.name, here, other_host);
        tracing::error!(error = %refusal, hint = refusal.hint(), "this host was refused");
        self.node.dependencies.readiness.send_replace(Readiness::Alone);
        self.node.refusal.send_replace(Some(refusal));
    }

    /// Waits until the membership ends while the daemon runs.
    pub(crate) async fn wait_for_end(&self) -> MembershipEnd {
        let Some(tasks) = &self.tasks else { return std::future::pending().await };
        let mut end = tasks.end.clone();
        let ended = end.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        match ended {
            Some(end) => end,
            None => std::future::pending().await,
        }
    }

    /// Ends the membership of this node.
    pub(crate) async fn end(&mut self, end: MembershipEnd) {
        match end {
            MembershipEnd::Removed => self.leave_cluster().await,
            MembershipEnd::OtherHost(other_host) => {
                self.end_membership().await;
                self.refuse(&other_host);
            }
        }
    }

    /// Stops the member's tasks and the raft log.
    pub(crate) async fn stop(&mut self) {
        if let Some(tasks) = self.tasks.take() {
            tasks.stop().await;
        }
        self.node.membership.send_replace(None);
        if !self.node.stop_log().await {
            self.node.storage.close();
        }
    }
}
