//! Restores all volumes of an application.

use jaco_model::{
    model::{DeploymentName, Hazard, NodeName, Timestamp, TransferKind, VolumeTransfer},
    pb,
};

use super::{
    StartedTransfer,
    transfers::{name_hazards, new_request},
};
use crate::{Client, Error};

/// The options of [`Client::start_deployment_restore`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct DeploymentRestoreOptions {
    is_only_lost: bool,
    latest_time: Option<Timestamp>,
    target_node: Option<NodeName>,
    partial: bool,
    allowed: Vec<Hazard>,
}

impl DeploymentRestoreOptions {
    /// Returns the options that replace every volume with its newest backup.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Replaces only the volumes that are missing, were given up, or are on a node that is down.
    #[must_use]
    pub fn with_only_lost(mut self, is_only_lost: bool) -> Self {
        self.is_only_lost = is_only_lost;
        self
    }

    /// Takes the newest backups up to this time.
    #[must_use]
    pub fn with_latest_time(mut self, time: impl Into<Option<Timestamp>>) -> Self {
        self.latest_time = time.into();
        self
    }

    /// Puts all volumes on this node.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }

    /// Leaves out the files that are damaged in a backup, instead of failing.
    #[must_use]
    pub fn with_partial(mut self, partial: bool) -> Self {
        self.partial = partial;
        self
    }

    /// Accepts these hazards.
    #[must_use]
    pub fn with_allowed(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.allowed = hazards.into_iter().collect();
        self
    }

    fn to_request(&self, deployment: &DeploymentName) -> pb::StartTransfersRequest {
        let Self { is_only_lost, latest_time, target_node, partial, allowed } = self;
        pb::StartTransfersRequest {
            deployment: Some(deployment.to_string()),
            lost: *is_only_lost,
            at: latest_time.map(|time| time.0),
            to: target_node.as_ref().map(NodeName::to_string),
            partial: *partial,
            allow: name_hazards(allowed),
            ..new_request(TransferKind::Restore, None)
        }
    }
}

/// # Restore an application
impl Client {
    /// Starts to **replace all volumes of a deployment** with their newest backups. Returns a
    /// transfer for each group of volumes that share services; none if only lost volumes are
    /// wanted, and there are none. The previous data stays for a week.
    ///
    /// # Errors
    /// The errors of [`VolumeHandle::start_restore`](crate::VolumeHandle::start_restore). Nothing
    /// has started then.
    pub async fn start_deployment_restore(
        &self,
        deployment: &DeploymentName,
        options: &DeploymentRestoreOptions,
    ) -> Result<Vec<StartedTransfer>, Error> {
        let restores = self.send_transfers(options.to_request(deployment)).await?;
        Ok(restores.into_iter().map(|accepted| StartedTransfer::new(self, accepted)).collect())
    }

    /// Returns what [`start_deployment_restore`](Self::start_deployment_restore) would do.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_deployment_restore(
        &self,
        deployment: &DeploymentName,
        options: &DeploymentRestoreOptions,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        self.plan_transfers(options.to_request(deployment)).await
    }
}
