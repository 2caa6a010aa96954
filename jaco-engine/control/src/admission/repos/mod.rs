//! Decides who may change a Git repository, and with which permissions its commits are applied.

mod config;
mod options;
mod variables;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Identity, Principal, RepoName, Role, repo_not_found, units},
};
use jaco_state::{
    command::{CommitSource, RepoChange},
    state::{
        CommitApproval, Intervention, RefusalKind, RepoSettings, StackProgress, State, StoredRepo,
    },
};

pub(crate) use self::config::{RepoConfig, compile_globs, unreadable};
use super::{VisibleDeployments, permit_change, permit_unlimited};

/// The names of the services in the compose files of a commit.
pub(crate) type CommittedServices = BTreeMap<DeploymentName, BTreeSet<String>>;

/// The facts that distinguish the apply of a commit from an operator's.
#[derive(Debug, Clone)]
pub(crate) struct CommitApply {
    pub(crate) source: CommitSource,
    /// True if an operator has asked for it with `--force`.
    pub(crate) is_forced: bool,
    /// True if the repository has never applied this deployment.
    pub(crate) takes_over: bool,
    /// True if empty strings have replaced some variables of the manifest.
    pub(crate) has_unset_variables: bool,
    /// True if a preview may use only the secrets that are assigned to it.
    pub(crate) withholds_secrets: bool,
    /// The services that the commit has for each of its deployments.
    pub(crate) services: Arc<CommittedServices>,
}

/// Refuses patterns that would delete a preview, because a typo must not cost its volumes.
pub(crate) fn refuse_dropped_previews(
    state: &State,
    repo: &StoredRepo,
    next: &RepoConfig,
) -> Result<(), ApiError> {
    if next.settings.previews.is_empty() {
        return Ok(());
    }
    let branches = compile_globs(&next.settings.previews)?;
    let is_selected = next.compile_paths(true)?;

    let mut dropped = Vec::new();
    for (name, applied) in &repo.applied {
        if let Some(branch) = &applied.key.preview
            && !(branches.is_match(branch) && is_selected(&applied.key.path))
            && state.find_intervention(repo, name) != Some(Intervention::Deleted)
        {
            dropped.push(name);
        }
    }
    if dropped.is_empty() {
        return Ok(());
    }

    let message = format!("these previews would no longer match: {}", units::join(dropped));
    let hint = "run `jaco delete` for them first, or delete all previews with `--previews ''`";
    Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint))
}

/// Refuses to follow a branch that still has previews, which would be deleted with their volumes.
/// The forge can change its default branch, so each poll checks this.
pub(crate) fn refuse_previewed_branch(
    state: &State,
    repo: &StoredRepo,
    branch: &str,
) -> Result<(), ApiError> {
    let of_branch =
        repo.applied.iter().filter(|(_, applied)| applied.key.preview.as_deref() == Some(branch));
    let mut previews = Vec::from_iter(of_branch.map(|(name, _)| name));
    previews.retain(|name| state.find_intervention(repo, name) != Some(Intervention::Deleted));
    if previews.is_empty() || repo.settings.previews.is_empty() {
        return Ok(());
    }

    Err(unreadable(format!(
        "following the branch {branch} would delete its previews with their volumes; run \
         `jaco delete` for {} first, or select another `--branch`",
        units::join(previews)
    )))
}

/// Returns the caller that applies the followed branch.
pub(crate) fn create_principal(name: &RepoName, settings: &RepoSettings) -> Principal {
    Principal {
        identity: Identity::new(format!("repo.{name}")).expect("an identity may be longer"),
        role: Role::Deployer,
        deployments: settings.deployments.clone(),
        allow_privileged: settings.allow_privileged,
        uid: None,
    }
}

/// Checks that the caller has the privileges that a repository would have.
pub(crate) fn permit_settings(who: &Principal, settings: &RepoSettings) -> Result<(), ApiError> {
    if who.allow_privileged || !(settings.allow_privileged || settings.allow_builds) {
        return Ok(());
    }
    let message = format!(
        "{} may not configure a repository that builds images or runs privileged services",
        who.identity
    );
    let hint = "use the node's local socket, or a token that was issued with `--allow-privileged`";
    Err(ApiError::new(ErrorCode::PrivilegeDenied, message).with("hint", hint))
}

/// Returns whether the caller may see one of a repository's deployments.
pub(crate) fn is_visible(who: &Principal, repo: &StoredRepo) -> bool {
    let visible = VisibleDeployments::of(who);
    let defined = repo.stacks().filter_map(|(_, record)| record.deployment.as_ref());
    visible.includes_all() || defined.chain(repo.applied.keys()).any(|name| visible.includes(name))
}

/// Returns a repository that the caller may see.
pub(crate) fn find_visible<'a>(
    state: &'a State,
    who: &Principal,
    name: &RepoName,
) -> Result<&'a StoredRepo, ApiError> {
    let repo = state.repo(name).filter(|repo| is_visible(who, repo));
    Ok(repo.ok_or_else(|| repo_not_found(name))?)
}

/// Returns the change that resumes a suspended repository.
pub(crate) fn resume(who: &Principal, repo: &StoredRepo) -> Result<Option<RepoChange>, ApiError> {
    if !repo.is_suspended {
        return Ok(None);
    }
    permit_unlimited(who)?;
    Ok(Some(RepoChange::Resume))
}

/// Returns the change that approves the current commits, if the approval concerns any.
pub(crate) fn approve(
    who: &Principal,
    repo: &StoredRepo,
    only: Option<&DeploymentName>,
    approval: &CommitApproval,
) -> Result<Option<RepoChange>, ApiError> {
    let visible = VisibleDeployments::of(who);
    let mut commits = BTreeMap::new();
    for (_, record) in repo.stacks() {
        let Some(name) = &record.deployment else { continue };
        let is_concerned = match &record.progress {
            StackProgress::Refused(RefusalKind::Invalid, _) => false,
            _ if approval.is_forced => true,
            StackProgress::Refused(RefusalKind::Hazards(own), _) => {
                !own.is_disjoint(&approval.hazards)
            }
            _ => false,
        };
        if is_concerned && only.map_or(visible.includes(name), |only| only == name) {
            permit_change(who, name)?;
            commits.insert(name.clone(), record.commit.id.clone());
        }
    }
    Ok((!commits.is_empty()).then(|| RepoChange::Approve(commits, approval.clone())))
}
