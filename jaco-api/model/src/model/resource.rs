//! Volumes and published ports, for display.

use serde::{Deserialize, Serialize};

use super::{DeploymentName, NodeName, Protocol, ServiceName, StorageName};

/// A volume of the container engine on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSummary {
    /// Its name in the engine.
    pub name: StorageName,
    /// The node that has it.
    pub node: NodeName,
    /// The deployment that created it. It may have been deleted.
    pub deployment: DeploymentName,
    /// The services that mount it.
    pub services: Vec<ServiceName>,
    /// True if its deployment was deleted.
    pub kept: bool,
    /// True if it existed before. JACO never removes it.
    pub external: bool,
    /// True while it is being removed.
    pub removing: bool,
}

/// A port that every node opens for a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortSummary {
    /// The port on the nodes.
    pub port: u16,
    /// Its transport protocol.
    pub protocol: Protocol,
    /// The deployment.
    pub deployment: DeploymentName,
    /// The service.
    pub service: ServiceName,
    /// The port in its containers.
    pub target: u16,
}
