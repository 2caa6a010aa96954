use std::collections::BTreeMap;

use jaco_model::model::{CommitState, DeploymentName, Digest, Forge, GitCommit, Sealed};

use super::{FoundStack, name_preview, plan_reports, plan_stacks};
use crate::state::{BranchRecord, RepoSettings, StackFingerprint, State, StoredRepo};

pub(crate) fn create_repo() -> StoredRepo {
    let mut repo = StoredRepo {
        settings: RepoSettings { forge: Forge::Gitea, ..RepoSettings::default() },
        secrets: Sealed { key_id: 1, bytes: [].into() },
        epoch: 1,
        version: 1,
        is_suspended: false,
        failure: None,
        branches: Vec::new(),
        applied: BTreeMap::new(),
        reported: BTreeMap::new(),
        report_failure: None,
    };
    read(&mut repo, "first", [("web", find("shop", "1"))]);
    repo
}

fn find(deployment: &str, content: &str) -> FoundStack {
    let digest = Digest::of(content.as_bytes());
    FoundStack {
        deployment: deployment.parse().ok(),
        fingerprint: StackFingerprint { inputs: digest, manifest: Some(digest) },
        earlier_digest: None,
        builds: BTreeMap::new(),
        error: None,
    }
}

fn read<const N: usize>(repo: &mut StoredRepo, id: &str, found: [(&str, FoundStack); N]) {
    let head = GitCommit::new(id, "Ann", "Change");
    let found = found.map(|(path, stack)| (path.to_owned(), stack)).into();
    let stacks = plan_stacks(&State::default(), repo, None, &head, found);
    repo.branches =
        vec![BranchRecord { name: "main".into(), is_preview: false, head, epoch: 1, stacks }];
}

fn locate_shop(repo: &StoredRepo) -> String {
    repo.find_stack(&"shop".parse().unwrap()).unwrap().0.path
}

#[test]
fn a_copied_directory_does_not_take_the_name_of_its_original() {
    let mut repo = create_repo();
    read(&mut repo, "copy", [("copy", find("shop", "2")), ("web", find("shop", "1"))]);
    assert_eq!(locate_shop(&repo), "web");

    read(&mut repo, "move", [("copy", find("shop", "2"))]);
    assert_eq!(locate_shop(&repo), "copy");
}

#[test]
fn a_broken_directory_keeps_its_deployment() {
    let mut repo = create_repo();
    let broken = FoundStack { error: Some("typo".into()), ..find("web", "2") };
    read(&mut repo, "typo", [("web", broken)]);
    assert_eq!(locate_shop(&repo), "web");
}

#[test]
fn a_commit_that_is_overtaken_does_not_stay_pending() {
    let mut repo = create_repo();
    let plan = |repo: &_| plan_reports(&State::default(), &"infra".parse().unwrap(), repo).due;
    let first = plan(&repo).remove(0);
    repo.reported.insert(first.context.clone(), first);
    assert!(plan(&repo).is_empty());

    read(&mut repo, "second", [("web", find("shop", "2"))]);
    let due = plan(&repo);
    let due = Vec::from_iter(due.iter().map(|status| (status.commit.as_str(), status.state)));
    assert_eq!(due, [("first", CommitState::Superseded), ("second", CommitState::Pending)]);
}

#[test]
fn every_branch_has_a_valid_name_for_its_preview() {
    assert_eq!(name_preview("shop", "Feature/Login_2"), "feature-login-2");

    let long = "dependabot/npm_and_yarn/a-very-long-package-1.2.";
    let branches = [&format!("{long}3"), &format!("{long}4"), "修正", "fix/ü", "fix/ö", "_"];
    let names = branches.map(|branch| format!("shop-{}", name_preview("shop", branch)));
    let names = names.map(|name| DeploymentName::new(name).unwrap());
    assert_eq!(std::collections::BTreeSet::from(names).len(), branches.len());
}
