//! The states of a deployment that no revision contains: maintenance, the lifetime of a preview, and drills.

use ipnet::IpNet;
use jaco_model::{
    convert::InvalidMessage,
    model::{DeploymentName, Drill, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};

/// The mode of a deployment. An ordinary deployment has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeploymentMode {
    pub(crate) maintenance: Option<Vec<IpNet>>,
    pub(crate) preview: Option<PreviewLease>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) drill: Option<Drill>,
    /// The beginning of the maintenance, unless an earlier release has begun it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) maintenance_since: Option<Timestamp>,
}

/// The claim of a preview to its name. It lasts as long as the preview or any of its volumes exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewLease {
    /// The deployment whose manifest it runs.
    pub of: DeploymentName,
    /// The time at which it is deleted.
    pub expires_at: Timestamp,
}

impl State {
    /// Returns the clients that still reach a deployment in maintenance, or `None` if it is not in maintenance.
    pub fn maintenance(&self, deployment: &DeploymentName) -> Option<&Vec<IpNet>> {
        self.modes.find(deployment)?.maintenance.as_ref()
    }

    /// Returns the beginning of a deployment's maintenance, if it is known.
    pub(crate) fn maintenance_since(&self, deployment: &DeploymentName) -> Option<Timestamp> {
        self.modes.find(deployment)?.maintenance_since
    }

    /// Returns the lease of a deployment that is a preview.
    pub fn preview(&self, deployment: &DeploymentName) -> Option<&PreviewLease> {
        self.modes.find(deployment)?.preview.as_ref()
    }

    /// Returns the drill of a deployment that has had one.
    pub fn drill(&self, deployment: &DeploymentName) -> Option<&Drill> {
        self.modes.find(deployment)?.drill.as_ref()
    }

    /// Lists the drills of all deployments.
    pub fn drills(&self) -> impl Iterator<Item = &Drill> {
        self.modes.iter().filter_map(|(_, mode)| mode.drill.as_ref())
    }

    /// Returns whether a deployment is the copy in which a drill runs.
    pub fn is_drill(&self, deployment: &DeploymentName) -> bool {
        deployment.as_str() == Drill::DEPLOYMENT && self.preview(deployment).is_some()
    }

    /// Lists all previews.
    pub fn previews(&self) -> impl Iterator<Item = (&DeploymentName, &PreviewLease)> {
        self.modes.iter().filter_map(|(name, mode)| Some((name, mode.preview.as_ref()?)))
    }
}

impl Row for DeploymentMode {
    type Message = Vec<u8>;
    fn write(&self) -> Vec<u8> {
        json(self)
    }
    fn read(m: Vec<u8>) -> Result<Self, InvalidMessage> {
        from_json("mode", &m)
    }
}
