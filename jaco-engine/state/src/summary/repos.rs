//! Derives the status of a Git repository's stacks, which all views and the forge show.

use jaco_model::model::{
    DeploymentName, DeploymentState, RevisionOrigin, RolloutPhase, StackState, StackStatus,
};

use crate::state::{
    AppliedCommit, Intervention, RefusalKind, StackKey, StackProgress, StackRecord, State,
    StoredRepo,
};

/// Returns the reason why a repository deploys nothing.
#[must_use]
pub fn find_obstacle(repo: &StoredRepo) -> Option<String> {
    if repo.is_suspended {
        return Some("it has been paused since the cluster was restored from a backup".to_owned());
    }
    if repo.failure.is_some() {
        return repo.failure.clone();
    }

    let branch = repo
        .branch(None)
        .filter(|branch| branch.stacks.is_empty() && branch.epoch == repo.epoch)?;
    let place = match repo.settings.paths.as_slice() {
        [] => "the root directory".to_owned(),
        paths => format!("a directory that matches {}", paths.join(" or ")),
    };
    Some(format!(
        "{} has no compose file in {place}; `--path` selects the directories",
        branch.name
    ))
}

/// Describes the stacks of a repository, and the deployments that it no longer defines.
#[must_use]
pub fn describe_stacks(state: &State, repo: &StoredRepo) -> Vec<StackStatus> {
    let stacks = repo.stacks().map(|(key, record)| describe_stack(state, repo, key, record));
    let mut all = Vec::from_iter(stacks);

    for (name, applied) in &repo.applied {
        let is_deleted = state.find_intervention(repo, name) == Some(Intervention::Deleted);
        if !is_deleted && all.iter().all(|stack| stack.deployment.as_ref() != Some(name)) {
            let mut status = begin_status(state, applied.key.clone(), Some(name));
            status.state = StackState::Orphaned;
            status.commit = applied.commit.clone();
            status.reason = Some(format!(
                "no directory defines it any more; it stays until you run `jaco delete {name}`"
            ));
            all.push(status);
        }
    }
    all
}

fn begin_status(state: &State, key: StackKey, name: Option<&DeploymentName>) -> StackStatus {
    let mut status = StackStatus::default();
    status.path = key.path;
    status.preview_branch = key.preview;
    status.deployment = name.cloned();
    status.active_commit = name.and_then(|name| state.active_revision(name)?.commit.clone());
    status
}

fn describe_stack(
    state: &State,
    repo: &StoredRepo,
    key: StackKey,
    record: &StackRecord,
) -> StackStatus {
    let mut status = begin_status(state, key, record.deployment.as_ref());
    status.commit = record.commit.clone();
    status.builder.clone_from(&record.builder);
    status.warnings.clone_from(&record.warnings);

    match &record.progress {
        StackProgress::Queued => status.state = StackState::Queued,
        StackProgress::Building => status.state = StackState::Building,
        StackProgress::Applied => describe_applied(state, repo, &mut status),
        StackProgress::Refused(kind, reason) => {
            status.reason = Some(reason.clone());
            status.state = StackState::Blocked;
            match kind {
                RefusalKind::Hazards(hazards) => status.hazards.clone_from(hazards),
                RefusalKind::Overtaken => {}
                RefusalKind::Invalid | RefusalKind::Build | RefusalKind::Cluster => {
                    status.state = StackState::Failed;
                }
            }
        }
    }
    status
}

fn describe_applied(state: &State, repo: &StoredRepo, status: &mut StackStatus) {
    let Some(name) = &status.deployment else { return };
    let Some(applied) = repo.applied.get(name) else { return };

    let verdict = judge_rollout(state, name, applied);
    (status.state, status.reason) = match (state.find_intervention(repo, name), verdict) {
        (None | Some(Intervention::Scaled), Err(reason)) => (StackState::Failed, Some(reason)),
        (None | Some(Intervention::Scaled), Ok(false)) => (StackState::Deploying, None),
        (None, Ok(true)) => (StackState::Deployed, None),
        (Some(change), _) => {
            (StackState::Held, Some(format!("{change}; this holds until a commit changes it")))
        }
    };
}

/// Returns whether a commit has been rolled out, or the reason why its rollout has failed.
pub(crate) fn judge_rollout(
    state: &State,
    name: &DeploymentName,
    applied: &AppliedCommit,
) -> Result<bool, String> {
    let Some(row) = state.deployment(name) else { return Ok(false) };
    let Some(base) = state.revision_before_scaling(name, row.revision) else { return Ok(false) };

    let is_replaced = base.number > applied.revision;
    if is_replaced && base.commit.as_ref() != Some(&applied.commit) {
        let is_ending =
            row.rollout.as_ref().is_some_and(|rollout| rollout.phase == RolloutPhase::RollingBack);
        let verdict = if is_ending { "being rolled back" } else { "rolled back" };
        return match (base.manifest_origin().1, state.find_undone_update(row)) {
            (_, Some(undone)) => Err(format!("{verdict}: {}", undone.reason)),
            (RevisionOrigin::AutoRollback(_), None) => Err(verdict.to_owned()),
            _ => Ok(false),
        };
    }
    if applied.has_succeeded {
        return Ok(true);
    }

    let status = super::deployment::status(state, row);
    // A failure without a reason belongs to an earlier commit, which this one has reverted.
    let rollout = row.rollout.as_ref();
    let rollout =
        rollout.filter(|rollout| rollout.phase != RolloutPhase::Failed || rollout.reason.is_some());
    match (status.state, rollout.map(|rollout| &rollout.phase)) {
        (_, Some(RolloutPhase::Rolling | RolloutPhase::RollingBack)) => Ok(false),
        (DeploymentState::Active | DeploymentState::Scheduled, _) => Ok(true),
        (DeploymentState::Failed, _) | (_, Some(RolloutPhase::Failed | RolloutPhase::Paused)) => {
            let reason = rollout.and_then(|rollout| rollout.reason.clone()).or(status.reason);
            Err(reason.unwrap_or_else(|| "its rollout has failed".to_owned()))
        }
        _ => Ok(false),
    }
}
