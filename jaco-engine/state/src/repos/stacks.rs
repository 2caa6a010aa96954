//! Finds out which stacks a commit changes.

use std::collections::BTreeMap;

use jaco_model::model::{DeploymentName, Digest, GitCommit};

use super::EarlierDigest;
use crate::state::{
    BuildRecord, CommitApproval, RefusalKind, StackFingerprint, StackKey, StackProgress,
    StackRecord, State, StoredRepo,
};

/// The facts that have been read from a directory.
#[derive(Debug, Clone)]
pub struct FoundStack {
    /// Its deployment, if the name can be read.
    pub deployment: Option<DeploymentName>,
    /// Its content.
    pub fingerprint: StackFingerprint,
    /// The digest of its manifest as 0.1.3 has computed it, if the manifest is valid.
    pub earlier_digest: Option<EarlierDigest>,
    /// The inputs of its builds, by service.
    pub builds: BTreeMap<String, Digest>,
    /// The reason why it cannot be applied.
    pub error: Option<String>,
}

/// Returns the records of the stacks in a branch's commit, by directory. No two stacks of a
/// repository get the same deployment.
#[must_use]
pub fn plan_stacks(
    state: &State,
    repo: &StoredRepo,
    preview: Option<&str>,
    commit: &GitCommit,
    mut found: BTreeMap<String, FoundStack>,
) -> BTreeMap<String, StackRecord> {
    let known = repo.branch(preview).map(|branch| &branch.stacks);
    let find_known = |path: &str| known?.get(path);
    let find_name = |path: &str| find_known(path)?.deployment.clone();

    // A typo may hide the `name` of a compose file, which must not orphan its deployment.
    for (path, stack) in &mut found {
        if stack.error.is_some() {
            stack.deployment = find_name(path).or(stack.deployment.take());
        }
    }

    // The directory that has had a name keeps it.
    let mut found = Vec::from_iter(found);
    found.sort_by_key(|(path, stack)| find_name(path) != stack.deployment);
    let others = repo.stacks().filter(|(key, _)| key.preview.as_deref() != preview);
    let mut owners: BTreeMap<_, _> =
        others.filter_map(|(key, record)| Some((record.deployment.clone()?, key))).collect();

    let has_new_options = repo.branch(preview).is_some_and(|branch| branch.epoch != repo.epoch);
    let mut records = BTreeMap::new();
    for (path, mut stack) in found {
        if let Some(name) = stack.deployment.clone() {
            let key = StackKey { preview: preview.map(str::to_owned), path: path.clone() };
            let owner = owners.entry(name.clone()).or_insert_with(|| key.clone());
            if *owner != key {
                stack.error = Some(describe_namesake(&name, owner));
                stack.deployment = None;
            }
        }

        stack.fingerprint.manifest =
            find_earlier_digest(state, repo, &stack).or(stack.fingerprint.manifest);

        // The record follows its deployment into another directory.
        let by_name = stack.deployment.as_ref().and_then(|name| repo.find_stack(name));
        let previous = by_name.map(|(_, record)| record).or_else(|| find_known(&path));
        let previous = previous.filter(|record| record.deployment == stack.deployment);
        let mut record = plan_stack(state, repo, previous, commit, stack);
        if has_new_options && let Some(previous) = previous {
            keep_holds(&mut record, previous);
        }
        records.insert(path, record);
    }
    records
}

/// Returns the digest under which 0.1.3 has applied the same manifest, if it has.
fn find_earlier_digest(state: &State, repo: &StoredRepo, stack: &FoundStack) -> Option<Digest> {
    let name = stack.deployment.as_ref()?;
    let applied = repo.applied.get(name)?;
    let revision = state.stored_revision(name, applied.revision);
    stack.earlier_digest.as_ref()?.recognise(applied, revision.map(|revision| &**revision))
}

/// Keeps a changed variable from undoing a manual change, unless a waiting commit may do so.
fn keep_holds(record: &mut StackRecord, previous: &StackRecord) {
    let was_applied = previous.progress == StackProgress::Applied;
    record.overrides = previous.overrides.filter(|_| !was_applied);
    record.is_reconfigured = was_applied || previous.is_reconfigured;
}

fn describe_namesake(name: &DeploymentName, owner: &StackKey) -> String {
    match &owner.preview {
        Some(branch) => format!("{name} is already the preview of the branch {branch}"),
        None => format!("the directory {} already defines the deployment {name}", owner.path),
    }
}

fn plan_stack(
    state: &State,
    repo: &StoredRepo,
    previous: Option<&StackRecord>,
    commit: &GitCommit,
    stack: FoundStack,
) -> StackRecord {
    // The images outlast a broken commit, so that its correction rebuilds and restarts nothing.
    let mut builds = previous.map(|record| record.builds.clone()).unwrap_or_default();
    if stack.error.is_none() {
        builds.retain(|service, build| stack.builds.get(service) == Some(&build.inputs));
        for (service, inputs) in stack.builds {
            builds.entry(service).or_insert(BuildRecord { inputs, image: None });
        }
    }

    let mut record = match previous {
        Some(old) if old.fingerprint.matches(&stack.fingerprint) && old.builds == builds => {
            old.clone()
        }
        _ => StackRecord {
            overrides: stack
                .deployment
                .as_ref()
                .and_then(|deployment| state.find_intervention(repo, deployment)),
            is_reconfigured: false,
            deployment: stack.deployment,
            commit: commit.clone(),
            fingerprint: stack.fingerprint,
            builds,
            builder: previous.and_then(|old| old.builder.clone()),
            approval: CommitApproval::default(),
            progress: StackProgress::Queued,
            warnings: previous.map(|old| old.warnings.clone()).unwrap_or_default(),
        },
    };

    if let Some(error) = stack.error {
        record.progress = StackProgress::Refused(RefusalKind::Invalid, error);
    } else if repo.is_applied(&record) {
        record.progress = StackProgress::Applied;
    } else if matches!(record.progress, StackProgress::Refused(RefusalKind::Invalid, _)) {
        // An option of the repository, or another directory, may have been the obstacle.
        record.fingerprint = stack.fingerprint;
        record.progress = StackProgress::Queued;
    }
    record
}
