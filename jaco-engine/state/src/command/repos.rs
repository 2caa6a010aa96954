//! Changes Git repositories, and records the progress of their commits.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{AuditType, CommitStatus, DeploymentName, RepoName, Sealed, repo_not_found, units},
    pb,
};
use serde::{Deserialize, Serialize};

use super::{Command, Outcome, rejection::Rejection};
use crate::state::{
    AppliedCommit, BranchRecord, CommitApproval, RepoSettings, StackKey, StackProgress,
    StackRecord, State, StoredRepo, StoredRevision, Transaction, payload,
    row::{Row, from_json, json},
};

const MAX_REPOS: usize = 100;

/// Changes one repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateRepo {
    /// The repository.
    pub name: RepoName,
    /// The change.
    pub change: RepoChange,
}

/// A change of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepoChange {
    /// Adds it, or replaces its options.
    Configure {
        /// The epoch of the options that are replaced.
        replaces: Option<u64>,
        /// The options.
        settings: Box<RepoSettings>,
        /// The secret options.
        secrets: Sealed,
    },
    /// Forgets it, and leaves its deployments alone.
    Remove,
    /// Ends the suspension after a restore.
    Resume,
    /// Queues deployments again, each only if the commit with this hash is still its last change.
    Approve(BTreeMap<DeploymentName, String>, CommitApproval),
    /// Records a step of the leader, if the repository has this version.
    Advance(u64, SyncStep),
    /// Records that this revision of a deployment has been rolled out.
    RecordSuccess(DeploymentName, u64),
    /// Records the statuses that the forge has, and why it has refused another.
    RecordReports(BTreeMap<String, CommitStatus>, Option<String>),
}

/// A step of the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncStep {
    /// A poll has failed for this reason, or has succeeded again.
    Polled(Option<String>),
    /// A commit has been read.
    ReadBranch(BranchRecord),
    /// The branch of a preview is gone.
    RemoveBranch(String),
    /// A stack has made progress.
    UpdateStack(StackKey, Box<StackRecord>),
}

/// The stack from which an apply comes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitSource {
    /// The repository.
    pub repo: RepoName,
    /// The version that the repository must have.
    pub version: u64,
    /// The stack.
    pub key: StackKey,
}

impl From<UpdateRepo> for Command {
    fn from(update: UpdateRepo) -> Self {
        Self::UpdateRepo(Box::new(update))
    }
}

fn copy_repo(state: &State, name: &RepoName) -> Result<StoredRepo, Rejection> {
    Ok(StoredRepo::clone(state.repo(name).ok_or_else(|| repo_not_found(name))?))
}

fn refuse_outdated(name: &RepoName) -> Rejection {
    Rejection::conflict(format!("repository {name} has changed in the meantime"))
}

fn find_record<'a>(repo: &'a mut StoredRepo, key: &StackKey) -> Option<&'a mut StackRecord> {
    let branch =
        repo.branches.iter_mut().find(|branch| branch.preview() == key.preview.as_deref())?;
    branch.stacks.get_mut(&key.path)
}

impl UpdateRepo {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let name = &self.name;
        let current = copy_repo(tx.view(), name);
        let next = match &self.change {
            RepoChange::Configure { replaces, settings, secrets } => {
                Some(self.configure(tx, *replaces, settings, secrets)?)
            }
            RepoChange::Remove => {
                current?;
                tx.audit(AuditType::RepoRemove, payload([("repo", name.to_string())]));
                None
            }
            RepoChange::Resume => Some(StoredRepo { is_suspended: false, ..current? }),
            RepoChange::Approve(commits, approval) => {
                Some(self.approve(tx, current?, commits, approval)?)
            }
            RepoChange::Advance(version, step) => Some(self.advance(tx, current?, *version, step)?),
            RepoChange::RecordSuccess(deployment, revision) => {
                let mut repo = current?;
                if let Some(applied) = repo.applied.get_mut(deployment) {
                    applied.has_succeeded |= applied.revision == *revision;
                }
                Some(repo)
            }
            RepoChange::RecordReports(reported, failure) => Some(StoredRepo {
                reported: reported.clone(),
                report_failure: failure.clone(),
                ..current?
            }),
        };
        tx.put_repo(name, next);
        Ok(Outcome::Done)
    }

    fn configure(
        &self,
        tx: &mut Transaction<'_>,
        replaces: Option<u64>,
        settings: &RepoSettings,
        secrets: &Sealed,
    ) -> Result<StoredRepo, Rejection> {
        let current = tx.view().repo(&self.name).cloned();
        if current.as_ref().map(|repo| repo.epoch) != replaces {
            return Err(refuse_outdated(&self.name));
        }
        if current.is_none() && tx.view().repos().count() >= MAX_REPOS {
            let message = format!("a cluster follows at most {MAX_REPOS} repositories");
            return Err(Rejection::conflict(message).hint("remove one first"));
        }

        let facts = [("repo", self.name.to_string()), ("url", settings.url.clone())];
        tx.audit(AuditType::RepoSet, payload(facts));

        let settings = settings.clone();
        let secrets = secrets.clone();
        let epoch = tx.view().index();
        Ok(match current.as_deref().cloned() {
            Some(old) => StoredRepo { settings, secrets, epoch, version: old.version + 1, ..old },
            None => StoredRepo {
                settings,
                secrets,
                epoch,
                // An earlier repository of this name cannot have reached this version.
                version: epoch,
                is_suspended: false,
                failure: None,
                branches: Vec::new(),
                applied: BTreeMap::new(),
                reported: BTreeMap::new(),
                report_failure: None,
            },
        })
    }

    fn approve(
        &self,
        tx: &mut Transaction<'_>,
        mut repo: StoredRepo,
        commits: &BTreeMap<DeploymentName, String>,
        approval: &CommitApproval,
    ) -> Result<StoredRepo, Rejection> {
        for (deployment, commit) in commits {
            let intervention = tx.view().find_intervention(&repo, deployment);
            let key = repo.find_stack(deployment).map(|(key, _)| key);
            let record = key.and_then(|key| find_record(&mut repo, &key));
            let Some(record) = record.filter(|record| record.commit.id == *commit) else {
                return Err(refuse_outdated(&self.name));
            };

            record.approval.hazards.extend(&approval.hazards);
            record.approval.is_forced |= approval.is_forced;
            record.overrides = intervention;
            record.progress = StackProgress::Queued;

            let facts = [
                ("repo", self.name.to_string()),
                ("deployment", deployment.to_string()),
                ("commit", commit.clone()),
                ("hazards", units::join(&approval.hazards)),
            ];
            tx.audit(AuditType::CommitApprove, payload(facts));
        }
        repo.version += 1;
        Ok(repo)
    }

    fn advance(
        &self,
        tx: &mut Transaction<'_>,
        mut repo: StoredRepo,
        version: u64,
        step: &SyncStep,
    ) -> Result<StoredRepo, Rejection> {
        if repo.version != version {
            return Err(refuse_outdated(&self.name));
        }
        repo.version += 1;

        match step {
            SyncStep::Polled(failure) => repo.failure.clone_from(failure),
            SyncStep::ReadBranch(new) => replace_branch(tx, &mut repo, new.preview(), Some(new)),
            SyncStep::RemoveBranch(name) => replace_branch(tx, &mut repo, Some(name), None),
            SyncStep::UpdateStack(key, new) => {
                let record = find_record(&mut repo, key);
                record.ok_or_else(|| refuse_outdated(&self.name))?.clone_from(new);
            }
        }
        Ok(repo)
    }
}

/// Replaces the record of a branch, and lets the previews expire that it no longer defines.
fn replace_branch(
    tx: &mut Transaction<'_>,
    repo: &mut StoredRepo,
    preview: Option<&str>,
    new: Option<&BranchRecord>,
) {
    let list_deployments = |repo: &StoredRepo| -> BTreeSet<_> {
        repo.stacks().filter_map(|(_, record)| record.deployment.clone()).collect()
    };
    let before = list_deployments(repo);
    repo.branches.retain(|branch| branch.preview() != preview);
    repo.branches.extend(new.cloned());
    repo.branches.sort_by(|a, b| a.preview().cmp(&b.preview()));
    let defined = list_deployments(repo);

    if preview.is_some() {
        let now = tx.at();
        for name in before.difference(&defined) {
            // A preview that was never applied may have cloned volumes. If such a deployment
            // exists, an operator has created it.
            if repo.applied.remove(name).is_some() || tx.view().deployment(name).is_none() {
                tx.edit_mode(name, |mode| {
                    if let Some(lease) = &mut mode.preview {
                        lease.expires_at = now;
                    }
                });
            }
        }
    }

    // A directory that returns after its deployment was deleted is deployed again.
    repo.applied.retain(|name, _| before.contains(name) || tx.view().deployment(name).is_some());
}

/// Hands a deployment that its repository no longer defines to the operator who applies it.
pub(super) fn release_orphan(tx: &mut Transaction<'_>, name: &DeploymentName) {
    tx.edit_repos(|repo| repo.find_stack(name).is_none() && repo.applied.remove(name).is_some());
}

impl CommitSource {
    /// Refuses an apply whose commit is outdated, or whose deployment belongs to another repository.
    pub(super) fn check(&self, state: &State, name: &DeploymentName) -> Result<(), Rejection> {
        let repo = state.repo(&self.repo).ok_or_else(|| repo_not_found(&self.repo))?;
        let is_current = repo.stack(&self.key).is_some_and(|record| {
            record.deployment.as_ref() == Some(name)
                && state.find_newer_intervention(repo, record).is_none()
        });
        if repo.version != self.version || !is_current {
            return Err(refuse_outdated(&self.repo));
        }

        match state.find_repo_of(name) {
            Some(owner) if *owner != self.repo => {
                Err(Rejection::conflict(format!("{name} is deployed from repository {owner}"))
                    .hint("give it another name, or remove it there"))
            }
            _ => Ok(()),
        }
    }

    /// Records that the active revision has the stack's content, in the log entry of its apply.
    pub(super) fn record(
        &self,
        tx: &mut Transaction<'_>,
        name: &DeploymentName,
    ) -> Result<(), Rejection> {
        let outdated = || refuse_outdated(&self.repo);
        let mut repo = copy_repo(tx.view(), &self.repo)?;
        let record = find_record(&mut repo, &self.key).ok_or_else(outdated)?;
        record.approval = CommitApproval::default();

        let active = tx.view().active_revision(name).ok_or_else(outdated)?;
        let mut revision = StoredRevision::clone(active);
        revision.commit = Some(record.commit.clone());
        let applied = AppliedCommit {
            key: self.key.clone(),
            commit: record.commit.clone(),
            fingerprint: record.fingerprint,
            images: record.images().ok_or_else(outdated)?,
            revision: revision.number,
            has_succeeded: false,
        };
        tx.put_revision(name, revision);

        // The directory may have moved here from another repository.
        tx.edit_repos(|other| other.applied.remove(name).is_some());
        repo.applied.insert(name.clone(), applied);
        repo.version += 1;
        tx.put_repo(&self.repo, Some(repo));
        Ok(())
    }
}

impl Row for UpdateRepo {
    type Message = pb::UpdateRepo;
    fn write(&self) -> pb::UpdateRepo {
        pb::UpdateRepo { name: self.name.to_string(), change: json(&self.change) }
    }
    fn read(m: pb::UpdateRepo) -> Result<Self, InvalidMessage> {
        Ok(Self { name: parse("name", &m.name)?, change: from_json("change", &m.change)? })
    }
}
