//! Deployments, their revisions and rollouts.

mod stored;

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{
    ContainerSpec, DeploymentName, NetworkName, NodeName, Password, RouteDefinition, RunHistory,
    ServiceDefinition, ServiceName, StorageName, Timestamp, VolumeName,
};

/// A network of a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSpec {
    /// True if its containers cannot reach addresses outside of the cluster.
    pub internal: bool,
    /// The user's labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Options of the engine's bridge driver.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub driver_opts: BTreeMap<String, String>,
}

/// A network with its services, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSummary {
    /// `<deployment>/<network>`; for a shared network, its name in the cluster.
    pub name: String,
    /// True if it is a shared network.
    pub shared: bool,
    /// Its services, as `<deployment>/<service>`.
    pub services: Vec<String>,
    /// The nodes with containers on it.
    pub nodes: Vec<NodeName>,
}

impl NetworkSpec {
    /// Returns the name of the network in the engine: `jaco_<deployment>_<network>`.
    #[must_use]
    pub fn engine_name(deployment: &DeploymentName, network: &NetworkName) -> String {
        format!("jaco_{deployment}_{network}")
    }
}

/// A volume of a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeSpec {
    /// The volume's name in the engine.
    pub engine_name: StorageName,
    /// True if it must already exist in the engine. JACO never removes it.
    pub external: bool,
    /// Driver; empty means `local`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub driver: String,
    /// Options of the driver.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub driver_opts: BTreeMap<String, String>,
    /// The user's labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

impl VolumeSpec {
    /// Returns the default name in the engine: `jaco_<deployment>_<volume>`.
    #[must_use]
    pub fn engine_name(deployment: &DeploymentName, volume: &VolumeName) -> StorageName {
        format!("jaco_{deployment}_{volume}").into()
    }
}

/// A resolved and valid manifest.
///
/// Each service has two parts: the schedule for the scheduler, which is stored unencrypted, and the
/// specification of its containers, which is stored encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentDefinition {
    /// The deployment's name.
    pub deployment: DeploymentName,
    /// Services by name.
    pub services: BTreeMap<ServiceName, (ServiceDefinition, ContainerSpec)>,
    /// Networks in use, by compose key. Contains `default` if a service uses it.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use, by compose key.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes, in the order of the manifest.
    pub routes: Vec<RouteDefinition<Password>>,
    /// Email address of the ACME account for its certificates; absent means the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
}

/// The cause of a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevisionOrigin {
    /// `apply`.
    Apply,
    /// `rollback`, to this revision.
    Rollback(u64),
    /// A failed rollout restored this revision.
    AutoRollback(u64),
    /// `scale`.
    Scale,
}

impl fmt::Display for RevisionOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply => f.pad("apply"),
            Self::Rollback(n) => f.pad(&format!("rollback to {n}")),
            Self::AutoRollback(n) => f.pad(&format!("automatic rollback to {n}")),
            Self::Scale => f.pad("scale"),
        }
    }
}

/// The lifecycle phase of a deployment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentPhase {
    /// Its replicas must run.
    #[default]
    Running,
    /// Stopped by `jaco stop`: nothing runs, everything is kept.
    Stopped,
    /// Being deleted by `jaco delete`: it is removed together with its last replica.
    Deleting {
        /// True if its volumes are deleted, too.
        volumes: bool,
    },
}

/// The phase of a rollout.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutPhase {
    /// Replacing replicas.
    #[default]
    Rolling,
    /// Stopped by `failure_action: pause`.
    Paused,
    /// Restoring the previous revision after a failure.
    RollingBack,
    /// Every replica is current.
    Completed,
    /// Failed. The previous revision is the current one again, if there is one.
    Failed,
}

impl fmt::Display for RolloutPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Rolling => "rolling",
            Self::Paused => "paused",
            Self::RollingBack => "rolling_back",
            Self::Completed => "completed",
            Self::Failed => "failed",
        })
    }
}

/// The change from one revision to another. The latest rollout is kept after its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The revision that is replaced; 0 for the first deployment.
    pub from: u64,
    /// The revision that replaces it.
    pub to: u64,
    /// Its phase.
    pub phase: RolloutPhase,
    /// The time at which it began.
    pub started_at: Timestamp,
    /// The time at which it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// The time of the last step, by service: `delay` counts from then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_step: BTreeMap<ServiceName, Timestamp>,
    /// Failed replacements by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<ServiceName, u32>,
    /// The reason for its failure, as the engine or the health check reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A deployment without its revisions, which are stored apart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// Unique name.
    pub name: DeploymentName,
    /// Number of the current revision.
    pub revision: u64,
    /// Highest revision number that was ever assigned.
    pub last_revision: u64,
    /// Its lifecycle phase.
    pub phase: DeploymentPhase,
    /// The latest rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
    /// Highest replica index that was ever assigned, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_index: BTreeMap<ServiceName, u32>,
    /// Rises with every change to the deployment or its replicas. Detects that a batch of the scheduler is
    /// outdated.
    pub version: u64,
    /// The time at which it was first applied.
    pub created_at: Timestamp,
    /// The reason why replicas cannot be placed, by service. Written only when it changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unplaced: BTreeMap<ServiceName, String>,
    /// The scheduled runs of services with a schedule.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ticks: BTreeMap<ServiceName, RunHistory>,
}
