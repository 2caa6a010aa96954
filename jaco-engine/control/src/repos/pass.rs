//! Polls a repository once, and works through the branches that have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use jaco_git::CommitTree;
use jaco_model::{
    delay::backoff,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{RepoName, repo_not_found},
};
use jaco_state::{
    command::{RepoChange, SyncStep},
    repos::plan_stacks,
    state::{BranchRecord, RefusalKind, StackProgress, StoredRepo},
};
use tokio::time::Instant;

use super::{
    NodeRepos,
    messages::{is_same_failure, shorten},
    stacks::StackReader,
};
use crate::admission::repos::{RepoConfig, compile_globs, refuse_previewed_branch, unreadable};

const POLL_INTERVAL: Duration = Duration::from_mins(1);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(10);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);
/// A build may fail because of the network, but more often because of its code.
const MAX_BUILD_ATTEMPTS: u32 = 3;
const MAX_PREVIEW_BRANCHES: usize = 50;

/// A branch and its newest commit on the server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct BranchHead {
    is_preview: bool,
    name: String,
    commit: String,
}

impl BranchHead {
    fn preview(&self) -> Option<&str> {
        self.is_preview.then_some(&self.name)
    }
}

/// The attempts at a commit that was refused for a reason that may pass.
#[derive(Clone, Copy)]
struct CommitRetry {
    attempts: u32,
    due_at: Option<Instant>,
}

/// The facts about earlier polls that only this leader knows. Losing them costs an early retry.
#[derive(Default)]
pub(super) struct PollHistory {
    failed_polls: u32,
    retries: BTreeMap<BranchHead, CommitRetry>,
    /// The commits that exceed a limit, and are not downloaded again.
    oversized: BTreeMap<BranchHead, ApiError>,
}

impl PollHistory {
    /// Returns the time of the next poll.
    pub(super) fn schedule_poll(&self) -> Instant {
        if let Some(earlier) = self.failed_polls.checked_sub(1) {
            return Instant::now() + backoff(FIRST_RETRY_DELAY, earlier, POLL_INTERVAL);
        }
        let retries = self.retries.values().filter_map(|retry| retry.due_at);
        retries.fold(Instant::now() + POLL_INTERVAL, Instant::min)
    }
}

/// Returns whether a stack needs another attempt after this many.
fn needs_attempt(progress: &StackProgress, attempts: u32, is_manual: bool) -> bool {
    match progress {
        StackProgress::Applied => false,
        StackProgress::Queued | StackProgress::Building => true,
        StackProgress::Refused(RefusalKind::Cluster, _) => true,
        StackProgress::Refused(RefusalKind::Build, _) => is_manual || attempts < MAX_BUILD_ATTEMPTS,
        StackProgress::Refused(..) => is_manual,
    }
}

/// One poll. Its first write after anybody else has changed the repository's version ends it.
pub(super) struct SyncPass<'a> {
    pub(super) node: &'a NodeRepos,
    pub(super) name: &'a RepoName,
    /// The repository after the last write of this pass.
    pub(super) repo: Arc<StoredRepo>,
    history: &'a mut PollHistory,
    is_manual: bool,
}

impl<'a> SyncPass<'a> {
    /// Polls the repository. Fails only if a result cannot be recorded.
    pub(super) async fn run(
        node: &'a NodeRepos,
        name: &'a RepoName,
        history: &'a mut PollHistory,
        is_manual: bool,
    ) -> Result<(), ApiError> {
        let repo = node.membership.raft.present().await?.repo(name).cloned();
        let repo = repo.ok_or_else(|| repo_not_found(name))?;
        let mut pass = Self { node, name, repo, history, is_manual };

        // A commit that trips up a parser must not end the polling of all repositories.
        let result = AssertUnwindSafe(pass.sync_branches()).catch_unwind().await;
        let crashed = |_| Err(unreadable("JACO has a bug; the leader's log has the details"));
        let failure = match result.unwrap_or_else(crashed) {
            Ok(()) => None,
            Err(error) if is_unreadable(&error) => Some(shorten(&error.message)),
            Err(error) => return Err(error),
        };
        pass.history.failed_polls =
            if failure.is_some() { pass.history.failed_polls + 1 } else { 0 };
        pass.record_failure(failure).await
    }

    async fn record_failure(&mut self, failure: Option<String>) -> Result<(), ApiError> {
        if is_same_failure(self.repo.failure.as_deref(), failure.as_deref()) {
            return Ok(());
        }
        match &failure {
            Some(error) => tracing::warn!(repo = %self.name, error, "cannot read the repository"),
            None => tracing::info!(repo = %self.name, "the repository can be read again"),
        }
        self.record(SyncStep::Polled(failure)).await
    }

    pub(super) async fn record(&mut self, step: SyncStep) -> Result<(), ApiError> {
        self.node.submit(self.name, RepoChange::Advance(self.repo.version, step)).await?;
        self.catch_up().await
    }

    /// Reads the result of this pass's last write.
    pub(super) async fn catch_up(&mut self) -> Result<(), ApiError> {
        let state = self.node.membership.raft.present().await?;
        let next = state.repo(self.name).filter(|repo| repo.version == self.repo.version + 1);
        let changed = || ApiError::new(ErrorCode::Conflict, "the repository has been changed");
        self.repo = Arc::clone(next.ok_or_else(changed)?);
        Ok(())
    }

    async fn sync_branches(&mut self) -> Result<(), ApiError> {
        let config = RepoConfig::open(&self.node.membership.keyring, &self.repo);
        let config = config.map_err(|error| unreadable(error.message))?;
        let mut handled = BTreeSet::new();
        let mut result = Ok(());

        // The branches are listed again after each one, so that production waits for at most one preview.
        loop {
            let mut heads = self.list_heads(&config).await?;
            self.forget_removed(&heads).await?;
            heads.retain(|head| !handled.contains(head) && self.is_due(head));
            let Some(head) = heads.first() else { return result };

            match self.sync_branch(&config, head).boxed().await {
                Err(error) if is_unreadable(&error) => result = result.and(Err(error)),
                other => other?,
            }
            if heads.len() == 1 {
                return result;
            }
            handled.insert(head.clone());
        }
    }

    /// Lists the followed branch, and then the previews.
    async fn list_heads(&self, config: &RepoConfig) -> Result<Vec<BranchHead>, ApiError> {
        let branches =
            self.node.tools.list_branches(&config.remote()?).await.map_err(unreadable)?;
        let followed = config.choose_branch(&branches)?;
        refuse_previewed_branch(&self.node.membership.state.newest(), &self.repo, &followed)?;
        let previews = compile_globs(&config.settings.previews)?;

        let mut heads = Vec::new();
        for (name, commit) in branches.heads {
            if name == followed || previews.is_match(&name) {
                heads.push(BranchHead { is_preview: name != followed, name, commit });
            }
        }

        // New branches must not displace the previews that exist.
        heads.sort_by_key(|head| (head.is_preview, self.repo.branch(head.preview()).is_none()));
        if heads.len() > 1 + MAX_PREVIEW_BRANCHES {
            tracing::warn!(repo = %self.name, "only {MAX_PREVIEW_BRANCHES} branches get previews");
            heads.truncate(1 + MAX_PREVIEW_BRANCHES);
        }
        Ok(heads)
    }

    async fn forget_removed(&mut self, heads: &[BranchHead]) -> Result<(), ApiError> {
        self.history.retries.retain(|head, _| heads.contains(head));
        self.history.oversized.retain(|head, _| heads.contains(head));

        let repo = Arc::clone(&self.repo);
        for branch in repo.branches.iter().filter_map(BranchRecord::preview) {
            if heads.iter().all(|head| head.preview() != Some(branch)) {
                tracing::info!(repo = %self.name, branch, "removing the previews of a branch");
                self.record(SyncStep::RemoveBranch(branch.to_owned())).await?;
            }
        }
        Ok(())
    }

    fn is_due(&self, head: &BranchHead) -> bool {
        let Some(known) = self.repo.branch(head.preview()) else { return true };
        if known.head.id != head.commit || known.name != head.name || known.epoch != self.repo.epoch
        {
            return true;
        }

        let retry = self.history.retries.get(head);
        if retry.and_then(|retry| retry.due_at).is_some_and(|at| at <= Instant::now()) {
            return true;
        }
        known.stacks.values().any(|stack| match &stack.progress {
            StackProgress::Refused(..) if retry.is_some() => self.is_manual,
            progress => needs_attempt(progress, 0, self.is_manual),
        })
    }

    async fn fetch(
        &mut self,
        config: &RepoConfig,
        head: &BranchHead,
    ) -> Result<CommitTree, ApiError> {
        if let Some(error) = self.history.oversized.get(head) {
            return Err(error.clone());
        }
        self.node.tools.fetch(&config.remote()?, &head.name).await.map_err(|cause| {
            let error = unreadable(format!("cannot fetch the branch {}: {cause}", head.name));
            if cause.is_permanent() {
                self.history.oversized.insert(head.clone(), error.clone());
            }
            error
        })
    }

    async fn sync_branch(
        &mut self,
        config: &RepoConfig,
        head: &BranchHead,
    ) -> Result<(), ApiError> {
        let tree = self.fetch(config, head).await?;
        let commit = tree.commit().clone();
        let reader = StackReader::new(self.node, self.name, config, tree, head.preview()).await?;
        let mut stacks = reader.read_all().await?;

        let found =
            stacks.iter().map(|(path, stack)| (path.clone(), stack.facts.clone())).collect();
        let state = self.node.membership.state.newest();
        let branch = BranchRecord {
            stacks: plan_stacks(&state, &self.repo, head.preview(), &commit, found),
            name: head.name.clone(),
            is_preview: head.is_preview,
            head: commit,
            epoch: self.repo.epoch,
        };
        drop(state);
        if self.repo.branch(head.preview()) != Some(&branch) {
            let commit = branch.head.short_id();
            tracing::info!(repo = %self.name, branch = head.name, commit, "read a commit");
            self.record(SyncStep::ReadBranch(branch.clone())).await?;
        }
        // The builds may take long, and an earlier failure would be shown all that time.
        if self.history.oversized.is_empty() && !head.is_preview {
            self.record_failure(None).await?;
        }

        let manifests = stacks.values().filter_map(|stack| stack.manifest.as_ref());
        let services = Arc::new(
            manifests.map(|stack| (stack.deployment.clone(), stack.list_services())).collect(),
        );

        let attempts = self.history.retries.get(head).map_or(0, |retry| retry.attempts);
        let mut due = Vec::from_iter(&branch.stacks);
        due.retain(|(_, record)| needs_attempt(&record.progress, attempts, self.is_manual));
        due.sort_by_key(|(_, record)| record.images().is_none());
        for (path, record) in due {
            let is_valid =
                !matches!(record.progress, StackProgress::Refused(RefusalKind::Invalid, _));
            if is_valid && let Some(stack) = stacks.remove(path).and_then(|stack| stack.manifest) {
                self.deploy(branch.key(path), record.clone(), stack, Arc::clone(&services))
                    .boxed()
                    .await?;
            }
        }
        self.plan_retry(head, attempts + 1);
        Ok(())
    }

    fn plan_retry(&mut self, head: &BranchHead, attempts: u32) {
        let branch = self.repo.branch(head.preview());
        let mut stacks = branch.into_iter().flat_map(|branch| branch.stacks.values());
        let is_open = stacks.any(|stack| needs_attempt(&stack.progress, attempts, false));
        let delay = backoff(FIRST_RETRY_DELAY, attempts - 1, MAX_RETRY_DELAY);
        let due_at = is_open.then(|| Instant::now() + delay);
        self.history.retries.insert(head.clone(), CommitRetry { attempts, due_at });
    }
}

fn is_unreadable(error: &ApiError) -> bool {
    error.subcode() == Some(ErrorSubcode::RepoUnreadable)
}
