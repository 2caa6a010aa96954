//! Changes the targets of notifications, and queues their messages. Repeating a change has no
//! further effect.

use jaco_model::{
    convert::InvalidMessage,
    error::ErrorCode,
    model::{AuditType, ClusterProblem, NodeId, Notification, NotificationKind},
    pb,
};
use serde::{Deserialize, Serialize};

use super::{Command, Outcome, rejection::Rejection};
use crate::state::{
    StoredTarget, Transaction, payload,
    row::{Row, from_json, json},
};

const MAX_TARGETS: usize = 20;
/// A target that stays unreachable loses its oldest messages.
const MAX_PENDING: usize = 200;

/// A change of the notifications or the filling disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateMonitoring {
    /// Adds, replaces or removes the target with this name.
    SetTarget(String, Option<StoredTarget>),
    /// Queues a message about a problem for all targets.
    Announce(ClusterProblem),
    /// Queues the message that the problem with this id has ended.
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
}

impl From<UpdateMonitoring> for Command {
    fn from(change: UpdateMonitoring) -> Self {
        Self::UpdateMonitoring(Box::new(change))
    }
}

impl StoredTarget {
    fn queue(&mut self, message: Notification) {
        if self.kind != NotificationKind::Heartbeat {
            self.outbox.push_back(message);
        }
        self.outbox.drain(..self.outbox.len().saturating_sub(MAX_PENDING));
    }
}

impl UpdateMonitoring {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let at = tx.at();
        let state = tx.edit_monitoring();
        let mut news = None;
        match self {
            Self::SetTarget(name, target) => return set_target(tx, name, target.clone()),
            Self::Announce(problem)
                if state.targets.is_empty() || state.announced.contains_key(&problem.id) => {}
            Self::Announce(problem) => {
                state.announced.insert(problem.id.clone(), problem.clone());
                news = Some(Notification { at, is_resolved: false, problem: problem.clone() });
            }
            Self::Resolve(id) => {
                news = state.announced.remove(id).map(|problem| Notification {
                    at,
                    is_resolved: true,
                    problem,
                })
            }
            Self::Attempt { target, done, error } => {
                if let Some(target) = state.targets.get_mut(target) {
                    target.outbox.pop_front_if(|message| Some(message.id()) == *done);
                    let since = target.failure.as_ref().map_or(at, |(since, _)| *since);
                    target.failure = error.clone().map(|error| (since, error));
                }
            }
            Self::ReportDisk(node, Some(text)) => {
                drop(state.filling_disks.insert(*node, (at, text.clone())))
            }
            Self::ReportDisk(node, None) => {
                state.filling_disks.remove(node);
            }
        }
        if let Some(message) = news {
            for target in state.targets.values_mut() {
                target.queue(message.clone());
            }
        }
        Ok(Outcome::Done)
    }
}

fn set_target(
    tx: &mut Transaction<'_>,
    name: &str,
    new: Option<StoredTarget>,
) -> Result<Outcome, Rejection> {
    let at = tx.at();
    let state = tx.edit_monitoring();
    let audit_type = match new {
        Some(_) => AuditType::NotificationTargetAdd,
        None => AuditType::NotificationTargetRemove,
    };
    let refuse = |message| Err(Rejection::new(ErrorCode::ValidationFailed, message));
    match (state.targets.remove(name), new) {
        (None, None) => return refuse(format!("there is no notification target {name}")),
        (None, Some(_)) if state.targets.len() >= MAX_TARGETS => {
            return refuse(format!("a cluster has at most {MAX_TARGETS} notification targets"));
        }
        (old, Some(mut new)) => {
            let open = state.announced.values().map(|problem| Notification {
                at,
                is_resolved: false,
                problem: problem.clone(),
            });
            for message in old.map_or_else(|| open.collect(), |old| old.outbox) {
                new.queue(message);
            }
            state.targets.insert(name.to_owned(), new);
        }
        (Some(_), None) => state.announced.retain(|_, _| !state.targets.is_empty()),
    }
    tx.audit(audit_type, payload([("target", name.to_owned())]));
    Ok(Outcome::Done)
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
