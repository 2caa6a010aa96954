//! The targets of notifications, and what they have been told.

use std::collections::{BTreeMap, VecDeque};

use jaco_model::{
    convert::InvalidMessage,
    model::{ClusterProblem, NodeId, Notification, NotificationKind, Sealed, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};

/// The part of monitoring that must outlive a leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringState {
    /// The targets, by name.
    pub targets: BTreeMap<String, StoredTarget>,
    /// The problems that have been announced and not resolved, by id.
    pub announced: BTreeMap<String, ClusterProblem>,
    /// The nodes whose disks are nearly full, with the time of their report and its text.
    pub filling_disks: BTreeMap<NodeId, (Timestamp, String)>,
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
    pub outbox: VecDeque<Notification>,
    /// The time since which deliveries fail, and the last reason.
    pub failure: Option<(Timestamp, String)>,
}

impl State {
    /// Returns the notifications and the filling disks.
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
