//! Members of the cluster.

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
};

use serde::{Deserialize, Serialize};

use super::{MeshFacts, NodeId, NodeName, Timestamp};

/// The status of a node: its ability to run replicas.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum NodeStatus {
    /// It was admitted and has not received the whole state yet.
    #[default]
    Joining,
    /// It runs replicas and gets new ones.
    Ready,
    /// It keeps its replicas and gets no new ones.
    Cordoned,
    /// Its replicas are moving to other nodes.
    Draining,
    /// Its container engine does not answer.
    Degraded,
    /// Its firewall cannot isolate deployments. It gets no replicas.
    IsolationUnavailable,
    /// Its lease has expired.
    Down,
    /// It is being removed.
    Leaving,
}

impl NodeStatus {
    /// Returns the stable `snake_case` name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Ready => "ready",
            Self::Cordoned => "cordoned",
            Self::Draining => "draining",
            Self::Degraded => "degraded",
            Self::IsolationUnavailable => "isolation_unavailable",
            Self::Down => "down",
            Self::Leaving => "leaving",
        }
    }
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The technical condition of a node, independent of the operators' decisions.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum NodeCondition {
    /// It was admitted and cannot run replicas yet.
    #[default]
    Joining,
    /// It can run replicas.
    Ready,
    /// Its container engine does not answer.
    Degraded,
    /// Its firewall cannot isolate deployments.
    IsolationUnavailable,
    /// Its lease has expired.
    Down,
}

impl NodeCondition {
    /// Returns true if the replicas on the node count as running: its lease is valid and its engine answers.
    #[must_use]
    pub const fn holds_replicas(self) -> bool {
        !matches!(self, Self::Degraded | Self::Down)
    }
}

/// The operators' decision about a node.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    /// It gets new replicas.
    #[default]
    Active,
    /// It keeps its replicas and gets no new ones.
    Cordoned,
    /// Its replicas move to other nodes.
    Draining,
    /// Its replicas move to other nodes, then it is removed.
    Leaving,
}

/// The properties that a node reports. The state changes only when they do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// Address of the operator API and of internal calls.
    pub api_addr: SocketAddr,
    /// Address of raft.
    pub raft_addr: SocketAddr,
    /// JACO version.
    pub version: String,
    /// Container engine and its version; absent while the engine does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// Platform as Docker writes it, for example `linux/amd64`.
    pub platform: String,
    /// Processor capacity in thousandths of a core.
    pub cpu_millis: u64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Its public key and endpoint in the mesh; absent while it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh: Option<MeshFacts>,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Raft number; never reused.
    pub id: NodeId,
    /// Unique name.
    pub name: NodeName,
    /// Its status, which follows from condition and availability, see [`Node::settled`].
    pub status: NodeStatus,
    /// Its technical condition.
    pub condition: NodeCondition,
    /// The time at which it entered this condition, by the leader's clock.
    pub condition_since: Timestamp,
    /// The reason for this condition. A ready node has one only while a disk is nearly full or has failed, see
    /// [`Node::is_ready_without_space`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The operators' decision about it.
    pub availability: Availability,
    /// True if draining or removing it deletes the replicas that cannot move.
    #[serde(default)]
    pub forced: bool,
    /// Labels for placement constraints.
    pub labels: BTreeMap<String, String>,
    /// The properties that it reports.
    #[serde(flatten)]
    pub facts: NodeFacts,
    /// The time at which it became a member.
    pub joined_at: Timestamp,
    /// Its mesh address, from the setting `mesh_pool`; absent until it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh_address: Option<IpAddr>,
}

impl Node {
    /// Updates the status from condition and availability.
    ///
    /// `down` has precedence over everything, because a node that is down cannot be drained in order. Then
    /// draining and leaving have precedence over the other conditions, and these over `cordoned`.
    #[must_use]
    pub fn settled(self) -> Self {
        let status = match (self.condition, self.availability) {
            (NodeCondition::Down, _) => NodeStatus::Down,
            (_, Availability::Leaving) => NodeStatus::Leaving,
            (_, Availability::Draining) => NodeStatus::Draining,
            (NodeCondition::Joining, _) => NodeStatus::Joining,
            (NodeCondition::Degraded, _) => NodeStatus::Degraded,
            (NodeCondition::IsolationUnavailable, _) => NodeStatus::IsolationUnavailable,
            (NodeCondition::Ready, Availability::Cordoned) => NodeStatus::Cordoned,
            (NodeCondition::Ready, Availability::Active) => NodeStatus::Ready,
        };
        Self { status, ..self }
    }
}

impl Node {
    /// Returns true if its replicas must move to other nodes.
    #[must_use]
    pub const fn is_being_emptied(&self) -> bool {
        matches!(self.availability, Availability::Draining | Availability::Leaving)
    }

    /// Returns true if it can run its replicas, but its disk has too little space for new ones, or has failed.
    #[must_use]
    pub fn is_ready_without_space(&self) -> bool {
        self.condition == NodeCondition::Ready && self.reason.is_some()
    }

    /// Returns the fault of a disk that it reports, if this version knows that fault.
    #[doc(hidden)]
    #[must_use]
    pub fn disk_fault(&self) -> Option<super::DiskFault> {
        super::DiskFault::from_reason(self.reason.as_ref()?)
    }

    /// Returns true if the replicas that cannot move must be deleted.
    #[must_use]
    pub const fn gives_up_replicas(&self) -> bool {
        self.forced && self.is_being_emptied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_down_is_down_whatever_is_wanted_of_it() {
        let facts = NodeFacts {
            api_addr: "10.0.0.1:7000".parse().unwrap(),
            raft_addr: "10.0.0.1:7001".parse().unwrap(),
            version: String::new(),
            engine: None,
            platform: String::new(),
            cpu_millis: 0,
            memory_bytes: 0,
            mesh: None,
        };
        let node = Node {
            id: NodeId(1),
            name: "a".parse().unwrap(),
            status: NodeStatus::Joining,
            condition: NodeCondition::Joining,
            condition_since: Timestamp(0),
            reason: None,
            availability: Availability::Active,
            forced: false,
            labels: BTreeMap::new(),
            facts,
            joined_at: Timestamp(0),
            mesh_address: None,
        };
        for (condition, availability, status) in [
            (NodeCondition::Ready, Availability::Active, NodeStatus::Ready),
            (NodeCondition::Ready, Availability::Cordoned, NodeStatus::Cordoned),
            (NodeCondition::Degraded, Availability::Cordoned, NodeStatus::Degraded),
            (NodeCondition::Degraded, Availability::Draining, NodeStatus::Draining),
            (NodeCondition::Down, Availability::Leaving, NodeStatus::Down),
            (NodeCondition::Joining, Availability::Leaving, NodeStatus::Leaving),
        ] {
            let node = Node { condition, availability, ..node.clone() }.settled();
            assert_eq!(node.status, status, "{condition:?} {availability:?}");
        }
    }
}
