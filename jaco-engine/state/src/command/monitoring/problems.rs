//! Keeps the records of problems, and the observations from which some of them follow.

use jaco_model::model::{AuditType, ClusterProblem, DeploymentName, NodeId, Replica, Timestamp};
use serde::{Deserialize, Serialize};

use super::messages;
use crate::state::{
    FailingEntrance, OpenProblem, Rules, StateDifference, Transaction, WrongClock, payload,
};

/// The number of closed problems that are kept.
const MAX_CLOSED: usize = 200;

/// Something that the leader has observed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProblemChange {
    /// Opens a problem, or replaces its record.
    Record(OpenProblem),
    /// Sends a problem, with its effects and remedies, to the targets that have not got it.
    Announce(ClusterProblem),
    /// Closes the problem with this id, and tells the targets that have got it.
    Close(String),
    /// Ends the silence that lasts until this time, and sends its problem again.
    ExpireSilence(String, Timestamp),
    /// Sends the message that this revision of a deployment runs.
    AnnounceDeploy(DeploymentName, u64),
    /// Records that the entrance with this id fails, or that it no longer does.
    SetEntrance(String, Option<FailingEntrance>),
    /// Records that the clock of a node is wrong, or that it no longer is.
    SetClock(NodeId, Option<WrongClock>),
    /// Records that the state of a node differs from the others, or that it no longer does.
    SetStateDifference(NodeId, Option<StateDifference>),
    /// Sends a new version of a problem, also to the targets that have got the earlier one.
    Correct(ClusterProblem),
}

impl ProblemChange {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) {
        let at = tx.at();
        let state = tx.edit_monitoring();
        match self {
            Self::Record(record) => {
                state.open.insert(record.problem.id.clone(), record.clone());
            }
            Self::Announce(problem) => state.announce(problem, at),
            Self::Correct(problem) => state.correct(problem, at),
            Self::Close(id) => {
                let mut record = state.open.remove(id);
                if let Some(record) = &mut record {
                    record.problem.ended_at.get_or_insert(at);
                }
                state.resolve(id, record.as_ref().map(|record| &record.problem), at);

                if let Some(OpenProblem { problem, origin: None }) = record {
                    state.closed.push_back(problem);
                    state.closed.drain(..state.closed.len().saturating_sub(MAX_CLOSED));
                }
            }
            Self::ExpireSilence(id, until) => {
                if state.silences.get(id) == Some(until) {
                    state.silences.remove(id);
                    state.remind(id, at);
                }
            }
            Self::AnnounceDeploy(name, revision) => messages::announce_deploy(tx, name, *revision),
            Self::SetEntrance(id, Some(failing)) => {
                state.failing_entrances.insert(id.clone(), failing.clone());
            }
            Self::SetEntrance(id, None) => {
                state.failing_entrances.remove(id);
            }
            Self::SetClock(node, Some(clock)) => {
                state.wrong_clocks.insert(*node, *clock);
            }
            Self::SetClock(node, None) => {
                state.wrong_clocks.remove(node);
            }
            Self::SetStateDifference(node, Some(difference)) => {
                state.state_differences.insert(*node, difference.clone());
            }
            Self::SetStateDifference(node, None) => {
                state.state_differences.remove(node);
            }
        }
    }
}

pub(super) fn set_silence(tx: &mut Transaction<'_>, id: &str, until: Option<Timestamp>) {
    let silences = &mut tx.edit_monitoring().silences;
    let earlier = match until {
        Some(until) => silences.insert(id.to_owned(), until),
        None => silences.remove(id),
    };
    if earlier == until {
        return;
    }

    let mut facts = payload([("problem", id.to_owned())]);
    facts.insert("until".to_owned(), until.unwrap_or(tx.at()).to_string());
    tx.audit(AuditType::ProblemSilence, facts);
}

/// Remembers a successful manual run of a scheduled service, which makes up for a failed one.
pub(in crate::command) fn note_completed_task(tx: &mut Transaction<'_>, replica: &Replica) {
    let view = tx.view();
    let Some(task) = view.task(&replica.id).filter(|task| task.is_manual_run) else { return };
    let deployment = &replica.id.deployment;
    if !view.runs_at_times(deployment, &task.service) || !view.follows(Rules::V0_1_3) {
        return;
    }

    let mut runs = view.monitoring().manual_runs.clone();
    runs.retain(|name, _| view.deployment(name).is_some());
    runs.entry(deployment.clone()).or_default().insert(task.service.clone(), tx.at());
    tx.edit_monitoring().manual_runs = runs;
}
