//! Chooses the node of a one-off task, and removes the tasks that are over. A task never moves and never starts again.

use std::time::Duration;

use jaco_model::model::{
    Deployment, DeploymentPhase, Intent, NodeId, NodeStatus, Replica, Timestamp,
};

use super::{MAX_PULL_FAILURES, Readings, input::ServiceInput, pass::Pass, place::CandidateNodes};
use crate::{
    command::Action,
    state::{State, StoredRevision, TaskDefinition},
};

/// Time for which the container of a detached task outlives it, so that `jaco logs` still finds a short task.
const REMOVAL_DELAY: Duration = Duration::from_secs(10);

/// Chooses the node of a task that no volume binds. Prefers a node of the task's service, which has the image already.
///
/// # Errors
/// The reason why no node can take it.
pub fn place_task(
    state: &State,
    (deployment, revision): (&Deployment, &StoredRevision),
    task: &TaskDefinition,
) -> Result<NodeId, String> {
    let replicas = state.replicas_of_service(&deployment.name, &task.service);
    let nodes = replicas.filter(|r| r.intent == Intent::Run).filter_map(|r| state.node(r.node));
    let best = nodes.min_by_key(|node| {
        (!node.condition.holds_replicas(), node.status != NodeStatus::Ready, state.load(node.id))
    });
    // Directories of the host have other content on other nodes.
    let is_bound = task.planned.schedule.stateful;
    if let Some(node) = best.filter(|node| is_bound || node.status == NodeStatus::Ready) {
        return Ok(node.id);
    }
    let readings = Readings::default();
    let name = task.service.for_tasks();
    let mut pass = Pass::new(state, Timestamp(0), &readings);
    let service = ServiceInput::new(&pass, deployment, revision, &name, &task.planned);
    CandidateNodes::new(&pass, &service, |_| true).take(&mut pass, &service)
}

/// Removes the tasks of a deployment that have ended or cannot run. A manual run of a scheduled service stays in its history.
pub(super) fn steps(pass: &mut Pass<'_>, deployment: &Deployment) -> Vec<Action> {
    let state = pass.state;
    let mut is_over = |replica: &Replica, task: &TaskDefinition| {
        if matches!(deployment.phase, DeploymentPhase::Deleting { .. }) {
            return true;
        }
        if !replica.has_ended() {
            return replica.observed.pull_failures >= MAX_PULL_FAILURES
                || state.node(replica.node).is_none_or(|node| node.gives_up_replicas());
        }
        let removal = replica.observed_at.after(REMOVAL_DELAY);
        let is_due = task.is_attached || removal <= pass.now;
        if !is_due {
            pass.wake(removal);
        }
        is_due && !state.is_kept_run(deployment, replica)
    };
    let tasks = state.tasks_of(&deployment.name);
    let over =
        tasks.filter(|(replica, task)| replica.intent == Intent::Run && is_over(replica, task));
    over.map(|(replica, _)| Action::Remove { replica: replica.id.clone() }).collect()
}
