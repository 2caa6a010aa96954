//! Finds the Git repositories that cannot be read, and the commits that are not applied.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::{
    DeploymentName, OperatorAction, ProblemKind, ProblemSubject, Remedy, RepoName, StackState,
    StackStatus, Timestamp,
};

use super::Symptom;
use crate::{
    state::{RefusalKind, StackKey, StackProgress, State, StoredRepo},
    summary::repos::{describe_stacks, find_obstacle},
};

/// The time for a second attempt.
const RETRY_GRACE: Duration = Duration::from_secs(20);

pub(super) fn check_repos(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut symptoms = Vec::new();
    for (name, repo) in state.repos() {
        let check = RepoCheck { name, repo, now };
        symptoms.extend(check.check_polls());
        symptoms.extend(check.check_reports());
        if !repo.is_suspended {
            let stacks = describe_stacks(state, repo);
            symptoms.extend(stacks.iter().filter_map(|stack| check.check_stack(stack)));
        }
    }
    symptoms
}

/// Returns the command that applies a deployment's files again, wherever they come from.
pub(super) fn choose_apply(state: &State, name: &DeploymentName, builds: bool) -> OperatorAction {
    match state.find_repo_of(name) {
        Some(repo) => OperatorAction::SyncRepo {
            repo: repo.clone(),
            deployment: Some(name.clone()),
            allow: BTreeSet::new(),
            force: true,
        },
        None => OperatorAction::Apply { deployment: name.clone(), builds },
    }
}

struct RepoCheck<'a> {
    name: &'a RepoName,
    repo: &'a StoredRepo,
    now: Timestamp,
}

impl RepoCheck<'_> {
    fn create_symptom(&self, subject: ProblemSubject, title: String) -> Symptom {
        Symptom::new(ProblemKind::Repository, subject, title, self.now)
    }

    fn advise_inspection(&self) -> Remedy {
        OperatorAction::ShowRepo { repo: self.name.clone() }.into()
    }

    fn check_polls(&self) -> Option<Symptom> {
        let cause = find_obstacle(self.repo)?;
        let title = format!("New commits of repository {} are not deployed", self.name);
        let sync = OperatorAction::SyncRepo {
            repo: self.name.clone(),
            deployment: None,
            allow: BTreeSet::new(),
            force: false,
        };
        let effect = if self.repo.is_suspended {
            "deploys its newest commit; restore the volumes first"
        } else {
            "tries again, once the cause is corrected"
        };
        let symptom = self
            .create_symptom(ProblemSubject::Repo(self.name.clone()), title)
            .with_advice(cause, Remedy::new(sync, effect))
            .with_remedies([self.advise_inspection()])
            .affecting(self.repo.applied.keys());
        Some(symptom.with_grace(RETRY_GRACE))
    }

    fn check_reports(&self) -> Option<Symptom> {
        let cause = self.repo.report_failure.as_ref()?;
        let title = format!("The commit statuses of repository {} are not reported", self.name);
        let symptom = self
            .create_symptom(ProblemSubject::CommitStatuses(self.name.clone()), title)
            .with_advice(cause, self.advise_inspection())
            .with_origin(Some(ProblemSubject::Repo(self.name.clone())))
            .affecting(self.repo.applied.keys());
        Some(symptom.with_grace(RETRY_GRACE))
    }

    fn check_stack(&self, stack: &StackStatus) -> Option<Symptom> {
        let repo = self.name.clone();
        let label = stack.label();
        let subject = ProblemSubject::Stack { repo: repo.clone(), label: label.clone() };
        let reason = stack.reason.as_ref()?;

        if stack.state == StackState::Orphaned {
            let cause = format!("{reason}; to keep it, restore its directory or apply it by hand");
            let symptom = self
                .create_symptom(subject, format!("{label} is no longer in repository {repo}"))
                .with_advice(cause, self.advise_inspection());
            return Some(symptom.affecting(&stack.deployment));
        }

        // A failed rollout is a problem of its deployment.
        let key = StackKey { preview: stack.preview_branch.clone(), path: stack.path.clone() };
        let StackProgress::Refused(kind, _) = &self.repo.stack(&key)?.progress else { return None };
        let remedy = match kind {
            RefusalKind::Invalid => self.advise_inspection(),
            RefusalKind::Build => {
                OperatorAction::ShowBuildLog { repo, deployment: stack.deployment.clone()? }.into()
            }
            RefusalKind::Cluster => {
                Remedy::new(stack.to_sync_action(&repo), "tries again, once the cause is corrected")
            }
            RefusalKind::Hazards(_) | RefusalKind::Overtaken => Remedy::new(
                stack.to_sync_action(&repo),
                "applies it anyway; otherwise, push a correction",
            ),
        };

        let verdict = if stack.state == StackState::Blocked {
            "needs confirmation"
        } else {
            "was not applied"
        };
        let title = format!("A commit to {label} {verdict}: {}", stack.commit);
        let mut symptom = self.create_symptom(subject, title).with_advice(reason, remedy);
        symptom.problem.is_preview = key.preview.is_some();
        if *kind == RefusalKind::Cluster {
            symptom.grace = RETRY_GRACE;
        }

        // A problem without deployments would be shown to every team.
        Some(match &stack.deployment {
            Some(name) => symptom.affecting([name]),
            None => symptom.affecting(self.repo.applied.keys()),
        })
    }
}
