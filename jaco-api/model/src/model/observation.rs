//! The observed state of replicas, as their nodes report it.

use std::{collections::BTreeMap, fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{Digest, NetworkName, NodeId, ReplicaId, Sealed, Timestamp};
use crate::error::ErrorCode;

/// The state of a replica, as its node observes it.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// Not started: it waits for a node or a dependency.
    #[default]
    Pending,
    /// Its image is being pulled.
    Pulling,
    /// Its container has started and is not healthy yet.
    Starting,
    /// It runs and is healthy.
    Running,
    /// It runs and is unhealthy, or it exited and will be restarted.
    Degraded,
    /// It is being replaced.
    Updating,
    /// It is being stopped.
    Stopping,
    /// It was stopped.
    Stopped,
    /// It failed and is not restarted until the next apply or restart.
    Failed,
    /// Its node is down, or the engine there does not answer.
    Lost,
    /// It was a job and succeeded.
    Completed,
}

impl ReplicaState {
    /// All states, in the order of a replica's lifecycle.
    pub const ALL: [Self; 11] = [
        Self::Pending,
        Self::Pulling,
        Self::Starting,
        Self::Running,
        Self::Degraded,
        Self::Updating,
        Self::Stopping,
        Self::Stopped,
        Self::Failed,
        Self::Lost,
        Self::Completed,
    ];

    /// Returns the stable `snake_case` name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Pulling => "pulling",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Degraded => "degraded",
            Self::Updating => "updating",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Completed => "completed",
        }
    }
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The result of the health check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// There is no health check or no container.
    #[default]
    None,
    /// The check has no result yet.
    Starting,
    /// The check passes.
    Healthy,
    /// The check fails.
    Unhealthy,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::None => "none",
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        })
    }
}

/// The reason why a replica is not running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// The code of the failure; absent if the replica only waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    /// The explanation, with the engine's message if there is one.
    pub message: String,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => write!(f, "{code}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// The observed state of one replica. A node reports it only when it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// Generation of the observed container. Decisions ignore all but the current generation.
    pub generation: u64,
    /// The state of the replica.
    pub state: ReplicaState,
    /// The result of the health check.
    pub health: Health,
    /// The reason, if it is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// Id of the container in the engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// Last exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// True if the kernel killed it, or one of its processes, because it was out of memory.
    #[serde(default)]
    pub oom_killed: bool,
    /// Number of restarts of this generation by its node.
    #[serde(default)]
    pub restarts: u32,
    /// Start time of the container by the engine's clock, for display only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// Consecutive failures to pull the image, counted up to 3.
    #[serde(default)]
    pub pull_failures: u32,
    /// Its address in each network, while it runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<NetworkName, IpAddr>,
    /// True if no container of a previous generation is left. A node reports that only on request.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub previous_is_gone: bool,
}

/// The part of a [`Report`] about one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The replica.
    pub id: ReplicaId,
    /// Its observed state; absent if it had to be removed and its container is gone.
    pub observation: Option<Observation>,
    /// Result of pulling the image of the next generation in advance, if that was requested. The digest is that
    /// of the requested container document, so that the leader ignores results of earlier requests.
    pub prepared: Option<(Digest, Result<(), Reason>)>,
    /// The last lines of output of a failed container, encrypted.
    pub log_tail: Option<Sealed>,
}

/// Changes on a node that the replicated state does not contain yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The node.
    pub node: NodeId,
    /// Changed replicas.
    pub replicas: Vec<ReplicaReport>,
    /// Volumes that were removed as requested, by engine name.
    pub removed_volumes: Vec<String>,
}
