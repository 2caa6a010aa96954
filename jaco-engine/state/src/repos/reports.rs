//! Decides which commits have succeeded, and what the forge is told about them.

use std::collections::BTreeMap;

use jaco_model::model::{
    CommitState, CommitStatus, DeploymentName, Forge, RepoName, StackState, StackStatus,
};

use crate::{
    state::{State, StoredRepo},
    summary::repos::{describe_stacks, judge_rollout},
};

/// The differences between the forge and the cluster.
#[derive(Debug, Default)]
pub struct ReportPlan {
    /// The reported statuses that must be remembered, by their contexts.
    pub kept: BTreeMap<String, CommitStatus>,
    /// The statuses to send, in this order.
    pub due: Vec<CommitStatus>,
}

/// Lists the deployments whose last commit has just been rolled out, with their revisions.
#[must_use]
pub fn list_new_successes(state: &State, repo: &StoredRepo) -> Vec<(DeploymentName, u64)> {
    let open = repo.applied.iter().filter(|(_, applied)| !applied.has_succeeded);
    let succeeded = open.filter(|(name, applied)| judge_rollout(state, name, applied) == Ok(true));
    succeeded.map(|(name, applied)| (name.clone(), applied.revision)).collect()
}

/// Compares the statuses that the forge has with the stacks. No commit stays pending for good.
#[must_use]
pub fn plan_reports(state: &State, name: &RepoName, repo: &StoredRepo) -> ReportPlan {
    let mut plan = ReportPlan::default();
    if repo.settings.forge == Forge::None {
        return plan;
    }

    // A manual change does not take away a success that the forge has not heard of yet.
    let mut stacks = describe_stacks(state, repo);
    for stack in stacks.iter_mut().filter(|stack| stack.state == StackState::Held) {
        let applied = stack.deployment.as_ref().and_then(|name| repo.applied.get(name));
        if applied.is_some_and(|applied| applied.has_succeeded && applied.commit == stack.commit) {
            stack.state = StackState::Deployed;
        }
    }

    let wanted =
        Vec::from_iter(stacks.iter().filter_map(|status| describe_result(state, name, status)));
    for (context, reported) in &repo.reported {
        let next = wanted.iter().find(|status| status.context == *context);
        let is_abandoned = reported.state == CommitState::Pending
            && next.is_none_or(|next| next.commit != reported.commit);
        if is_abandoned {
            plan.due.push(CommitStatus {
                state: CommitState::Superseded,
                description: "Superseded by a later change".to_owned(),
                ..reported.clone()
            });
        }
        if is_abandoned || next.is_some() {
            plan.kept.insert(context.clone(), reported.clone());
        }
    }

    // GitLab refuses a status that changes only the description.
    let is_known = |new: &CommitStatus| {
        let old = repo.reported.get(&new.context);
        old.is_some_and(|old| old.commit == new.commit && old.state == new.state)
    };
    plan.due.extend(wanted.into_iter().filter(|status| !is_known(status)));
    plan
}

/// Leaves out the reason of a failure, because the repository may be public.
fn describe_result(state: &State, repo: &RepoName, stack: &StackStatus) -> Option<CommitStatus> {
    let details = format!("see `jaco repo show {repo}`");
    let (result, description) = match stack.state {
        StackState::Queued | StackState::Building | StackState::Deploying => {
            (CommitState::Pending, "Deploying".to_owned())
        }
        StackState::Deployed => (CommitState::Success, "Deployed".to_owned()),
        StackState::Failed => (CommitState::Failure, format!("Failed: {details}")),
        StackState::Blocked => (CommitState::Failure, format!("Needs confirmation: {details}")),
        _ => return None,
    };

    let revision = stack.deployment.as_ref().and_then(|name| state.active_revision(name));
    let mut routes = revision.into_iter().flat_map(|revision| &revision.routes);
    let route = routes.find(|route| !route.domain.is_empty() && !route.domain.contains('*'));
    Some(CommitStatus {
        context: format!("jaco/{repo}/{:.100}", stack.label()),
        commit: stack.commit.id.clone(),
        state: result,
        description,
        url: route.map(|route| route.url()),
    })
}
