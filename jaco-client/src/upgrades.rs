//! Upgrades of nodes to other versions.

use jaco_model::{
    model::{NodeName, NodeUpgrade, UpgradeMode},
    pb::{self, upgrade_change_request::Change, upgrades_client::UpgradesClient},
};

use crate::{Client, Error, retry::Idempotent};

/// A release for a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The URL of its archive. The node must be able to reach it.
    pub url: String,
    /// Accepts it also if it is earlier than the version of the node.
    pub allow_downgrade: bool,
}

/// # Upgrades
impl Client {
    /// Returns the status of a node for upgrades.
    ///
    /// # Errors
    /// `unknown_node`; `node_unreachable`; `version_mismatch` when the node, or the one that answers, runs a version
    /// without this call; `permission_denied` unless the caller is an administrator.
    pub async fn node_upgrade(&self, node: &NodeName) -> Result<NodeUpgrade, Error> {
        let request = pb::UpgradeStatusRequest { node: node.to_string() };
        let answer = self.call(Idempotent::Yes, &request, |c, r| async move {
            UpgradesClient::new(c).status(r).await
        });
        answer.await?.try_into().map_err(Error::answer)
    }

    /// Has a node upgrade itself. Returns when the upgrade has begun.
    ///
    /// # Errors
    /// As [`Self::node_upgrade`], and `upgrade_unavailable` when nothing on the host of the node upgrades it.
    pub async fn start_upgrade(
        &self,
        node: &NodeName,
        release: &Release,
    ) -> Result<NodeUpgrade, Error> {
        let Release { url, allow_downgrade } = release.clone();
        self.change_upgrade(
            node,
            Change::Start(pb::StartUpgrade { url, allow_downgrade, back: false }),
        )
        .await
    }

    /// Has a node return to the version before its last upgrade. Returns when that has begun.
    ///
    /// # Errors
    /// As [`Self::start_upgrade`].
    pub async fn revert_upgrade(&self, node: &NodeName) -> Result<NodeUpgrade, Error> {
        let back = pb::StartUpgrade { back: true, ..pb::StartUpgrade::default() };
        self.change_upgrade(node, Change::Start(back)).await
    }

    /// Has a node use everything that its version can do. It cannot return to the version before then.
    ///
    /// # Errors
    /// As [`Self::node_upgrade`].
    pub async fn finish_upgrade(&self, node: &NodeName) -> Result<NodeUpgrade, Error> {
        self.change_upgrade(node, Change::Finish(pb::FinishUpgrade {})).await
    }

    /// Tells commands that upgrade the cluster whether they may continue. They ask every node.
    ///
    /// # Errors
    /// As [`Self::node_upgrade`].
    pub async fn set_upgrade_mode(
        &self,
        node: &NodeName,
        mode: UpgradeMode,
    ) -> Result<NodeUpgrade, Error> {
        self.change_upgrade(node, Change::Mode(pb::UpgradeMode::from(mode).into())).await
    }

    async fn change_upgrade(&self, node: &NodeName, change: Change) -> Result<NodeUpgrade, Error> {
        let request = pb::UpgradeChangeRequest { node: node.to_string(), change: Some(change) };
        let answer = self.call(Idempotent::No, &request, |c, r| async move {
            UpgradesClient::new(c).change(r).await
        });
        answer.await?.try_into().map_err(Error::answer)
    }
}
