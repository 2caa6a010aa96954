//! Records problems, changes the targets of notifications, and queues their messages. Repeating a
//! change has no further effect.

mod messages;
mod problems;

use std::collections::BTreeSet;

use jaco_model::{
    convert::InvalidMessage,
    model::{ClusterProblem, NodeId, NodeName, Timestamp},
    pb,
};
use serde::{Deserialize, Serialize};

pub use self::problems::ProblemChange;
pub(super) use self::problems::note_completed_task;
use super::{Command, Outcome, rejection::Rejection};
use crate::state::{
    StoredTarget, Transaction,
    row::{Row, from_json, json},
};

/// A change of the problems on record or of the notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateMonitoring {
    /// Adds, replaces or removes the target with this name.
    SetTarget(String, Option<StoredTarget>),
    /// Queues a message about a problem, in a cluster that keeps no records.
    Announce(ClusterProblem),
    /// Queues the message that the problem with this id has ended, in such a cluster.
    Resolve(String),
    /// Records an attempt to reach a target.
    Attempt {
        /// The target's name.
        target: String,
        /// The id of the message that needs no further attempt.
        done: Option<String>,
        /// The reason why it has failed.
        error: Option<String>,
    },
    /// Records or clears a node's report that a disk is nearly full.
    ReportDisk(NodeId, Option<String>),
    /// Records what the leader has observed.
    Track(Vec<ProblemChange>),
    /// Turns the messages of the problem with this id off until a time, or on again.
    Silence(String, Option<Timestamp>),
    /// Replaces the ports on which a node's daemon listens.
    ReportPorts(NodeName, BTreeSet<u16>),
}

impl From<UpdateMonitoring> for Command {
    fn from(change: UpdateMonitoring) -> Self {
        Self::UpdateMonitoring(Box::new(change))
    }
}

impl UpdateMonitoring {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let at = tx.at();
        let state = tx.edit_monitoring();
        match self {
            Self::SetTarget(name, target) => messages::set_target(tx, name, target.clone())?,
            Self::Announce(problem) if state.announced.contains_key(&problem.id) => {}
            Self::Announce(problem) => state.announce(problem, at),
            Self::Resolve(id) => state.resolve(id, None, at),
            Self::Attempt { target, done, error } => {
                if let Some(target) = state.targets.get_mut(target) {
                    target.outbox.pop_front_if(|message| Some(message.id()) == *done);
                    let since = target.failure.as_ref().map_or(at, |(since, _)| *since);
                    target.failure = error.clone().map(|error| (since, error));
                }
            }
            Self::ReportDisk(node, Some(text)) => {
                state.filling_disks.insert(*node, (at, text.clone()));
            }
            Self::ReportDisk(node, None) => {
                state.filling_disks.remove(node);
            }
            Self::Track(changes) => {
                for change in changes {
                    change.apply(tx);
                }
            }
            Self::Silence(id, until) => problems::set_silence(tx, id, *until),
            Self::ReportPorts(node, ports) => record_ports(tx, node, ports),
        }
        Ok(Outcome::Done)
    }
}

/// Records a node's ports, and forgets the ports of nodes that have left.
fn record_ports(tx: &mut Transaction<'_>, node: &NodeName, ports: &BTreeSet<u16>) {
    let view = tx.view();
    let mut all = view.monitoring().daemon_ports.clone();
    all.insert(node.clone(), ports.clone());
    all.retain(|name, ports| !ports.is_empty() && view.node_named(name).is_some());
    tx.edit_monitoring().daemon_ports = all;
}

impl Row for UpdateMonitoring {
    type Message = pb::UpdateMonitoring;
    fn write(&self) -> pb::UpdateMonitoring {
        pb::UpdateMonitoring { change: json(self) }
    }
    fn read(m: pb::UpdateMonitoring) -> Result<Self, InvalidMessage> {
        from_json("change", &m.change)
    }
}
