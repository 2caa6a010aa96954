//! Replicas, their events, and the volumes that bind them to a node.

use serde::{Deserialize, Serialize};

use super::{
    DeploymentName, Digest, Intent, MainContainerRef, NodeId, NodeName, Observation, Reason,
    ReplicaId, ReplicaState, Sealed, StorageName, Timestamp,
};

/// Pulling the image of the next generation while the present container still runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preparation {
    /// The digest of the container document whose image is pulled.
    pub container: Digest,
    /// The result; absent while the pull is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Result<(), Reason>>,
}

/// One instance of a service.
///
/// A start-first replacement creates a new replica with a new index. A stop-first replacement keeps the replica
/// and raises its generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Identifier.
    pub id: ReplicaId,
    /// The node that runs it.
    pub node: NodeId,
    /// The desired end state of its container: run, or be removed.
    pub intent: Intent,
    /// Rises whenever the replica needs a new container.
    pub generation: u64,
    /// The digest of its container document.
    pub container: Digest,
    /// The restart epoch of the service that it belongs to.
    pub epoch: u64,
    /// The revision that created this generation.
    pub revision: u64,
    /// The replica on another node that it replaces. That one is removed once this one is stable; if this one
    /// fails, it is removed instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<ReplicaId>,
    /// The pull of the next generation's image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preparation: Option<Preparation>,
    /// The last observed state of this generation.
    pub observed: Observation,
    /// The time at which that was stored, by the leader's clock.
    pub observed_at: Timestamp,
    /// The time at which the container of this generation was first observed as started, by the leader's clock.
    /// The timeout of a rollout step counts from then, so the time for pulling an image does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starting_at: Option<Timestamp>,
    /// The time at which this generation last became `running`, by the leader's clock. Kept when it stops
    /// running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_since: Option<Timestamp>,
    /// The last lines of output of a failed container.
    #[serde(skip)]
    pub log_tail: Option<Sealed>,
    /// The time at which this generation was created.
    pub created_at: Timestamp,
    /// The due time of its scheduled run, if its service has a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tick: Option<Timestamp>,
    /// The container that its own is attached to, if its service is a sidecar.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<MainContainerRef>,
}

impl Replica {
    /// Returns true if it counts for the load of its node. A scheduled run that has ended does not: it is kept
    /// only for its output.
    #[must_use]
    pub fn takes_room(&self) -> bool {
        self.intent == Intent::Run && !(self.tick.is_some() && self.has_ended())
    }

    /// Returns true if its current generation runs and is healthy.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.intent == Intent::Run
            && self.observed.generation == self.generation
            && self.observed.state == ReplicaState::Running
    }

    /// Returns true if its current generation was a job and succeeded.
    #[must_use]
    pub fn is_completed(&self) -> bool {
        self.observed.generation == self.generation
            && self.observed.state == ReplicaState::Completed
    }

    /// Returns true if its current generation has completed or failed for good: only a change by an operator
    /// starts it again.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.is_completed()
            || (self.observed.generation == self.generation
                && self.observed.state == ReplicaState::Failed)
    }
}

/// A change of the state of a replica. The last 20 of each replica are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaEvent {
    /// Position in the cluster's stream of events; rises.
    pub sequence: u64,
    /// The time at which it was stored.
    pub at: Timestamp,
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeName,
    /// Its generation.
    pub generation: u64,
    /// The state it entered.
    pub state: ReplicaState,
    /// The reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// Exit code, if the container exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
}

/// A volume of the engine on one node. Its service stays on that node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Name in the engine.
    pub name: StorageName,
    /// The node that has it.
    pub node: NodeId,
    /// The deployment that created it.
    pub deployment: DeploymentName,
    /// True if it existed before. JACO never removes it.
    pub external: bool,
    /// True if it must be removed.
    pub removing: bool,
}
