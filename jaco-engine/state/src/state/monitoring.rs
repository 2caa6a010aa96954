//! The problems on record, the targets of notifications, and what they have been told.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jaco_model::{
    convert::InvalidMessage,
    model::{
        ClusterProblem, DeploymentName, MonitoringSettings, NodeId, NodeName, NotificationFilter,
        NotificationKind, QueuedMessage, Sealed, ServiceName, Timestamp,
    },
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The part of monitoring that must outlive a leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringState {
    /// The targets, by name.
    pub targets: BTreeMap<String, StoredTarget>,
    /// The problems that have been announced and not resolved, by id.
    pub announced: BTreeMap<String, ClusterProblem>,
    /// The nodes whose disks are nearly full, with the time of their report and its text.
    pub filling_disks: BTreeMap<NodeId, (Timestamp, String)>,

    // The following fields stay empty, and are not stored, while a node of 0.1.2 is a member.
    /// The problems that have been observed and not closed, by id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open: BTreeMap<String, OpenProblem>,
    /// The last problems that were closed, the oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closed: VecDeque<ClusterProblem>,
    /// The times until which problems send no messages, by id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub silences: BTreeMap<String, Timestamp>,
    /// The routes and published ports that fail their clients, by the id of their problem.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failing_entrances: BTreeMap<String, FailingEntrance>,
    /// The nodes whose clocks are wrong.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wrong_clocks: BTreeMap<NodeId, WrongClock>,
    /// The nodes whose states differ from other nodes' states.
    #[serde(default, skip_serializing_if = "is_default")]
    pub state_differences: BTreeMap<NodeId, StateDifference>,
    /// The time of the last revision of each deployment that needs no message any more. It is kept
    /// only while a target wants messages about deploys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub notified_deploys: BTreeMap<DeploymentName, Timestamp>,
    /// The times at which scheduled services have last succeeded in a run that an operator started.
    #[serde(default, skip_serializing_if = "is_default")]
    pub manual_runs: BTreeMap<DeploymentName, BTreeMap<ServiceName, Timestamp>>,
    /// The ports on which each daemon listens besides those in its node's facts. The key is the
    /// name, which a node keeps when its cluster is restored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub daemon_ports: BTreeMap<NodeName, BTreeSet<u16>>,
    /// The settings for messages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: MonitoringSettings,
}

impl MonitoringState {
    /// Returns a problem that has not been closed. Before an upgrade from 0.1.2 is finished, only
    /// the announced ones are on record.
    #[must_use]
    pub fn find_open(&self, id: &str) -> Option<&ClusterProblem> {
        self.open.get(id).map(|record| &record.problem).or_else(|| self.announced.get(id))
    }

    /// Returns whether a target gets messages about deploys.
    #[must_use]
    pub fn wants_deploys(&self) -> bool {
        self.targets.values().any(|target| target.filter.deploys)
    }
}

/// The record of a problem that has not been closed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenProblem {
    /// The problem, without its effects and remedies.
    pub problem: ClusterProblem,
    /// The id of the problem from which it follows. An effect is not kept after its end.
    pub origin: Option<String>,
}

/// A route or a published port that fails its clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingEntrance {
    /// The time of the first failure.
    pub since: Timestamp,
    /// What the leader has seen when it recorded this.
    pub failure: EntranceFailure,
}

/// The way in which a route or a published port fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum EntranceFailure {
    /// Of `all` requests or connections, `failed` have failed, mostly with errors.
    Errors { failed: u64, all: u64 },
    /// The same, but mostly without a response.
    Timeouts { failed: u64, all: u64 },
    /// The route's check keeps failing on a node.
    Check { node: NodeName, reason: String },
}

/// The clock of a node that is probably wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongClock {
    /// The milliseconds by which it is ahead; negative if it is behind.
    pub offset_ms: i64,
    /// True if that is compared with its own past, because no other clock can be trusted.
    pub has_jumped: bool,
}

/// The finding that a node has computed another state from the log than other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDifference {
    /// The raft index at which the leader has noticed it.
    pub index: u64,
    /// The nodes that had other states there.
    pub others: BTreeSet<NodeId>,
    /// False if no state was the most common one, so that this node may be right.
    pub is_outvoted: bool,
}

/// A target of notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredTarget {
    /// Its format.
    pub kind: NotificationKind,
    /// The host in its URL.
    pub host: String,
    /// Its channel as JSON.
    pub channel: Sealed,
    /// The messages that it has not accepted yet, the oldest first.
    pub outbox: VecDeque<QueuedMessage>,
    /// The time since which deliveries fail, and the last reason.
    pub failure: Option<(Timestamp, String)>,
    /// Selects its messages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub filter: NotificationFilter,
}

impl State {
    /// Returns the name by which messages refer to the cluster.
    #[must_use]
    pub fn cluster_name(&self) -> String {
        let name = &self.monitoring.settings.cluster_name;
        match self.nodes().next() {
            Some(oldest) if name.is_empty() => oldest.name.to_string(),
            _ => name.clone(),
        }
    }

    /// Returns the ports that a node's daemon has reported, such as its dashboard's.
    #[must_use]
    pub fn daemon_ports_of(&self, node: &NodeName) -> Option<&BTreeSet<u16>> {
        self.monitoring.daemon_ports.get(node)
    }

    /// Returns the problems on record and the notifications.
    pub fn monitoring(&self) -> &MonitoringState {
        &self.monitoring
    }
}

impl Row for MonitoringState {
    type Message = Vec<u8>;
    fn write(&self) -> Vec<u8> {
        if *self == Self::default() { Vec::new() } else { json(self) }
    }
    fn read(m: Vec<u8>) -> Result<Self, InvalidMessage> {
        if m.is_empty() { Ok(Self::default()) } else { from_json("monitoring", &m) }
    }
}
