//! Status reports for operators and programs. They are computed from the state and never stored.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

use super::{
    ClusterId, CronStatus, DeploymentName, Health, Hidden, NodeId, NodeName, NodeStatus, Reason,
    ReplicaId, ReplicaState, RolloutPhase, RouteDefinition, ServiceName, Timestamp,
};

/// The role of a node in raft.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RaftRole {
    /// Votes, and orders the log.
    Leader,
    /// Votes.
    Voter,
    /// Receives the state and does not vote.
    #[default]
    Learner,
}

/// A member in [`ClusterStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Raft number.
    pub id: NodeId,
    /// Name.
    pub name: NodeName,
    /// Address of the operator API.
    pub address: SocketAddr,
    /// Its ability to run replicas.
    pub status: NodeStatus,
    /// The reason why it is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Role in raft.
    pub role: RaftRole,
    /// Number of log entries that it is behind the leader; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Milliseconds since its last message; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_contact_ms: Option<u64>,
    /// JACO version.
    pub version: String,
}

/// Answer to `jaco cluster status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// False before `cluster init` or `node join`.
    pub initialized: bool,
    /// Name of the answering node.
    pub node: String,
    /// JACO version of the answering node.
    pub version: String,
    /// The cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// SHA-256 of the CA certificate, as `sha256:<hex>`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_fingerprint: Option<String>,
    /// Name of the leader, when there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeName>,
    /// Raft term.
    pub term: u64,
    /// Highest index known to be committed.
    pub commit_index: u64,
    /// Highest index the answering node has applied.
    pub applied_index: u64,
    /// Members by name.
    pub members: Vec<MemberStatus>,
    /// Pools from which networks get their blocks of addresses, in order of use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub address_pools: Vec<super::PoolStatus>,
    /// Pool of the virtual addresses of services. It counts addresses, not blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_pool: Option<super::PoolStatus>,
}

/// The state of a deployment or service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentState {
    /// Something is not placed or not started yet.
    #[default]
    Pending,
    /// A rollout is under way.
    Updating,
    /// Everything runs as desired.
    Active,
    /// Some replicas do not run as desired, or some nodes cannot open a port for clients.
    Degraded,
    /// All replicas of a service have failed.
    Failed,
    /// Stopped by `jaco stop`.
    Stopped,
    /// It is being deleted.
    Deleting,
    /// A service that runs on a schedule.
    Scheduled,
}

impl fmt::Display for DeploymentState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Pending => "pending",
            Self::Updating => "updating",
            Self::Active => "active",
            Self::Degraded => "degraded",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Deleting => "deleting",
            Self::Scheduled => "scheduled",
        })
    }
}

/// A service in [`DeploymentStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStatus {
    /// Name.
    pub name: ServiceName,
    /// Image of the current revision.
    pub image: String,
    /// Desired number of replicas; for a job, of completions.
    pub desired: u32,
    /// Number of replicas that run and are healthy, or have completed.
    pub running: u32,
    /// Number of replicas of the current revision.
    pub updated: u32,
    /// Its state.
    pub state: DeploymentState,
    /// The reason why it is not active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Its schedule and runs, if it has a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<CronStatus>,
}

/// A rollout in [`DeploymentStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutStatus {
    /// The revision that is replaced.
    pub from: u64,
    /// The revision that replaces it.
    pub to: u64,
    /// Its phase.
    pub phase: RolloutPhase,
    /// The reason why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A deployment, as `jaco status` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentStatus {
    /// Name.
    pub name: DeploymentName,
    /// Number of the current revision.
    pub revision: u64,
    /// Its state.
    pub state: DeploymentState,
    /// The reason why it is not active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Services by name.
    pub services: Vec<ServiceStatus>,
    /// The latest rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// Routes.
    pub routes: Vec<RouteDefinition<Hidden>>,
    /// The time at which it was first applied.
    pub created_at: Timestamp,
    /// The time at which the current revision was created.
    pub updated_at: Timestamp,
}

/// A replica, as `jaco status` and `jaco get replica` show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Identifier.
    pub id: ReplicaId,
    /// Its node.
    pub node: NodeName,
    /// Its state.
    pub state: ReplicaState,
    /// The result of the health check.
    pub health: Health,
    /// The reason, if it is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// The number of its container; rises whenever the replica needs a new one.
    pub generation: u64,
    /// The revision of this generation.
    pub revision: u64,
    /// Image.
    pub image: String,
    /// Id of the container in the engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// Restarts of this generation.
    pub restarts: u32,
    /// Last exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// True if the kernel killed it, or one of its processes, because it was out of memory.
    #[serde(default)]
    pub oom_killed: bool,
    /// The time at which its container started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The time at which it entered its state.
    pub since: Timestamp,
    /// The last lines of output of a failed container; only in `get replica`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_tail: Vec<String>,
    /// The due time of its scheduled run, if its service has a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tick: Option<Timestamp>,
}

/// The kind of a change in a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// The subject is new.
    Added,
    /// The subject changes.
    Changed,
    /// The subject is removed.
    Removed,
}

/// One line of a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The kind of the change.
    pub change: Change,
    /// Its subject: `service web`, `network default`, `route shop.example/`, `volume data`.
    /// [`Self::about`] returns it typed.
    pub subject: String,
    /// Changed fields: path to (old, new). Secrets are replaced by `•••` unless requested.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, (Option<String>, Option<String>)>,
    /// The effect on replicas, for example `2 replicas replaced, start-first`, or the guards of a route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Protocol;

    fn assert_same_words<T: Serialize + fmt::Display>(values: &[T]) {
        for value in values {
            assert_eq!(serde_json::to_value(value).unwrap(), value.to_string());
        }
    }

    #[test]
    fn states_have_the_same_words_as_text_and_in_json() {
        assert_same_words(&[
            DeploymentState::Pending,
            DeploymentState::Updating,
            DeploymentState::Active,
            DeploymentState::Degraded,
            DeploymentState::Failed,
            DeploymentState::Stopped,
            DeploymentState::Deleting,
            DeploymentState::Scheduled,
        ]);
        assert_same_words(&[
            RolloutPhase::Rolling,
            RolloutPhase::Paused,
            RolloutPhase::RollingBack,
            RolloutPhase::Completed,
            RolloutPhase::Failed,
        ]);
        assert_same_words(&[Health::None, Health::Starting, Health::Healthy, Health::Unhealthy]);
        assert_same_words(&[Protocol::Tcp, Protocol::Udp]);
    }
}
