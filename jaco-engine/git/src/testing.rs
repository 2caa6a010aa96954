//! A Git server with one repository, its forge and a builder, all in memory.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{
    model::{CommitStatus, Digest, GitCommit},
    sync::LockExt as _,
};

use crate::{
    BuildJob, CommitTree, DeployKey, ForgeApi, GitError, GitRemote, GitUrl, RemoteBranches,
    RepoTools,
    tree::{BlobStore, ObjectKind, TreeEntry},
};

/// The time that each operation takes, so that a fault can strike during it.
const OPERATION_TIME: Duration = Duration::from_millis(400);

/// An operation of [`RepoTools`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum FakeOperation {
    List,
    Fetch,
    Build,
    Report,
}

#[derive(Clone, Default)]
struct FakeCommit {
    commit: GitCommit,
    files: BTreeMap<String, String>,
}

#[derive(Default)]
struct ForgeState {
    branches: BTreeMap<String, FakeCommit>,
    commits: Vec<FakeCommit>,
    statuses: Vec<CommitStatus>,
    begun: BTreeMap<FakeOperation, usize>,
    failing: Option<FakeOperation>,
}

/// The server. Clones share it.
#[derive(Clone, Default)]
pub struct FakeForge(Arc<Mutex<ForgeState>>);

impl FakeForge {
    /// Commits files to a branch, which begins at `main`. An empty content deletes a file,
    /// `-> target` is a link, and `submodule` is a submodule.
    pub fn push(&self, branch: &str, changes: &[(&str, &str)]) -> GitCommit {
        let mut state = self.0.lock_anyway();
        let parent = state.branches.get(branch).or(state.branches.get("main"));
        let mut files = parent.cloned().unwrap_or_default().files;
        files.extend(changes.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())));
        files.retain(|_, content| !content.is_empty());

        let subject = format!("Change {}", state.commits.len() + 1);
        let commit =
            GitCommit::new(&hex::encode(Digest::of(subject.as_bytes()).0), "Ann", &subject);
        let head = FakeCommit { commit: commit.clone(), files };
        state.commits.push(head.clone());
        state.branches.insert(branch.to_owned(), head);
        commit
    }

    /// Points a branch to any commit, like a force push, or deletes it.
    pub fn reset(&self, branch: &str, commit: Option<&GitCommit>) {
        let mut state = self.0.lock_anyway();
        match state.commits.iter().find(|stored| Some(&stored.commit) == commit).cloned() {
            Some(head) => state.branches.insert(branch.to_owned(), head),
            None => state.branches.remove(branch),
        };
    }

    /// Lets an operation fail from now on, or none.
    pub fn set_failing(&self, operation: Option<FakeOperation>) {
        self.0.lock_anyway().failing = operation;
    }

    /// Returns how often an operation has begun.
    #[must_use]
    pub fn count(&self, operation: FakeOperation) -> usize {
        self.0.lock_anyway().begun.get(&operation).copied().unwrap_or(0)
    }

    /// Returns the commit statuses in the order of their arrival.
    #[must_use]
    pub fn list_statuses(&self) -> Vec<CommitStatus> {
        self.0.lock_anyway().statuses.clone()
    }

    /// Returns the tools of a host. `add_image` puts an image with this name into its engine.
    pub fn connect(&self, add_image: impl Fn(&str) + Send + Sync + 'static) -> Arc<dyn RepoTools> {
        Arc::new(FakeTools { forge: self.clone(), add_image: Box::new(add_image) })
    }

    /// Returns the newest commit of a branch.
    ///
    /// # Errors
    /// Fails if there is no such branch, or if the commit is too large.
    pub fn open(&self, branch: &str, max_bytes: u64) -> Result<CommitTree, GitError> {
        let head = self.0.lock_anyway().branches.get(branch).cloned();
        let FakeCommit { commit, files } = head.ok_or_else(|| fail("couldn't find remote ref"))?;

        let mut entries = BTreeMap::new();
        for (path, text) in &files {
            let (kind, content) = match text.strip_prefix("-> ") {
                Some(target) => (ObjectKind::Link, target),
                None if text == "submodule" => (ObjectKind::Submodule, ""),
                None => (ObjectKind::File, text.as_str()),
            };
            let size = content.len() as u64;
            entries.insert(path.into(), TreeEntry { kind, id: content.to_owned(), size });

            for parent in
                Path::new(path).ancestors().skip(1).filter(|ancestor| ancestor.parent().is_some())
            {
                let entry = TreeEntry { kind: ObjectKind::Directory, id: String::new(), size: 0 };
                entries.insert(parent.to_owned(), entry);
            }
        }
        CommitTree::new(commit, entries, Box::new(InlineBlobs), max_bytes)
    }

    async fn perform(&self, operation: FakeOperation) -> Result<(), GitError> {
        *self.0.lock_anyway().begun.entry(operation).or_default() += 1;
        tokio::time::sleep(OPERATION_TIME).await;
        if self.0.lock_anyway().failing == Some(operation) {
            return Err(fail("the connection was reset"));
        }
        Ok(())
    }
}

fn fail(message: &str) -> GitError {
    GitError::Failed { program: "git", message: message.to_owned() }
}

/// Files whose id is their content.
struct InlineBlobs;

impl BlobStore for InlineBlobs {
    fn copy(&self, entry: &TreeEntry, max_bytes: u64, target: &mut dyn Write) -> io::Result<()> {
        target.write_all(&entry.id.as_bytes()[..entry.size.min(max_bytes) as usize])
    }
}

struct FakeTools {
    forge: FakeForge,
    add_image: Box<dyn Fn(&str) + Send + Sync>,
}

#[async_trait]
impl RepoTools for FakeTools {
    async fn list_branches(&self, _: &GitRemote) -> Result<RemoteBranches, GitError> {
        self.forge.perform(FakeOperation::List).await?;
        let state = self.forge.0.lock_anyway();
        let heads =
            state.branches.iter().map(|(name, head)| (name.clone(), head.commit.id.clone()));
        Ok(RemoteBranches { default: Some("main".to_owned()), heads: heads.collect() })
    }

    async fn fetch(&self, remote: &GitRemote, branch: &str) -> Result<CommitTree, GitError> {
        // A push may overtake the download.
        let tree = self.forge.open(branch, remote.max_bytes);
        self.forge.perform(FakeOperation::Fetch).await?;
        tree
    }

    async fn scan_host_keys(&self, _: &GitUrl) -> Result<Vec<String>, GitError> {
        Err(GitError::NotInstalled("ssh-keyscan"))
    }

    async fn create_deploy_key(&self, _: &str) -> Result<DeployKey, GitError> {
        Err(GitError::NotInstalled("ssh-keygen"))
    }

    /// Builds an image that depends only on its Dockerfile.
    async fn build(&self, job: BuildJob<'_>) -> Result<String, GitError> {
        (job.log)(&String::from_utf8_lossy(&job.recipe.dockerfile));
        self.forge.perform(FakeOperation::Build).await?;
        let name = format!("built:{}", Digest::of(&job.recipe.dockerfile).short());
        (self.add_image)(&name);
        Ok(name)
    }

    async fn report(&self, _: &ForgeApi, status: &CommitStatus) -> Result<(), GitError> {
        self.forge.perform(FakeOperation::Report).await?;
        self.forge.0.lock_anyway().statuses.push(status.clone());
        Ok(())
    }
}
