//! The Git repositories from which a cluster deploys.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{DeploymentName, Hazard, NodeName, OperatorAction, RepoName, Timestamp, is_deceptive};
use crate::error::{ApiError, ErrorSubcode};

/// The path of a repository's webhook on every node and domain, without the repository's name.
pub const WEBHOOK_PREFIX: &str = "/.well-known/jaco/repos/";
/// The label of the nodes that build images.
pub const BUILDER_LABEL: &str = "jaco.builder";
const SHORT_ID_DIGITS: usize = 7;
const MAX_TEXT_CHARS: usize = 100;

/// Returns the error for a repository that does not exist.
#[must_use]
pub fn repo_not_found(name: &RepoName) -> ApiError {
    ApiError::from_subcode(ErrorSubcode::RepoNotFound, format!("there is no repository {name}"))
        .with("hint", "`jaco repo list` shows the repositories")
}

/// A commit of a Git repository. It displays as `1a2b3c4 Fix the cart (Ann)`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GitCommit {
    /// Its full hash.
    pub id: String,
    /// The name of its author. Git does not verify it.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
}

impl GitCommit {
    /// Describes a commit. Shortens its texts, and removes their control characters.
    #[must_use]
    pub fn new(id: &str, author: &str, subject: &str) -> Self {
        let clean = |text: &str| {
            text.trim().chars().filter(|c| !is_deceptive(*c)).take(MAX_TEXT_CHARS).collect()
        };
        Self { id: clean(id), author: clean(author), subject: clean(subject) }
    }

    /// Returns the abbreviated hash.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..SHORT_ID_DIGITS).unwrap_or(&self.id)
    }
}

impl fmt::Display for GitCommit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ({})", self.short_id(), self.subject, self.author)
    }
}

named_enum! {
    /// The API to which commit statuses are reported.
    Forge {
        /// Nothing is reported.
        #[default]
        None = "none",
        /// GitHub or GitHub Enterprise.
        GitHub = "github",
        /// GitLab.
        GitLab = "gitlab",
        /// Gitea or Forgejo.
        Gitea = "gitea",
    }
}

named_enum! {
    /// The progress of the last commit that has changed a stack.
    StackState {
        /// A state that only a later release knows.
        #[default]
        Unknown = "unknown",
        /// The commit has been read.
        Queued = "queued",
        /// Its images are being built.
        Building = "building",
        /// It has been applied, and is being rolled out.
        Deploying = "deploying",
        /// It has been rolled out.
        Deployed = "deployed",
        /// It could not be applied, or its rollout has failed.
        Failed = "failed",
        /// It waits for an operator's confirmation.
        Blocked = "blocked",
        /// An operator has changed the deployment since, which holds until its next commit.
        Held = "held",
        /// The repository no longer defines the deployment, which keeps running.
        Orphaned = "orphaned",
    }
}

/// A repository that the cluster follows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RepoStatus {
    /// Its name.
    pub name: RepoName,
    /// Its URL, which has no password.
    pub url: String,
    /// The followed branch; empty while the default branch is unknown.
    pub branch: String,
    /// The newest commit that has been read from that branch.
    pub commit: Option<GitCommit>,
    /// The reason why its commits are not deployed.
    pub problem: Option<String>,
    /// The public SSH key with which the cluster reads it.
    pub deploy_key: Option<String>,
    /// The fingerprint of the pinned SSH host key.
    pub host_key: Option<String>,
    /// The other options of `jaco repo add` that are set, for display. Secrets are not included.
    pub options: BTreeMap<String, String>,
    /// Its stacks, followed by their previews.
    pub stacks: Vec<StackStatus>,
}

impl RepoStatus {
    /// Creates the status of a repository that has not been read.
    #[must_use]
    pub fn new(name: RepoName, url: String) -> Self {
        Self {
            name,
            url,
            branch: String::new(),
            commit: None,
            problem: None,
            deploy_key: None,
            host_key: None,
            options: BTreeMap::new(),
            stacks: Vec::new(),
        }
    }

    /// Returns the path to which its webhook is sent, on any node and domain of the cluster.
    #[must_use]
    pub fn webhook_path(&self) -> String {
        format!("{WEBHOOK_PREFIX}{}", self.name)
    }
}

/// A stack: a directory of a repository that becomes a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StackStatus {
    /// The directory; `.` for the root.
    pub path: String,
    /// The branch, if the deployment is a preview.
    pub preview_branch: Option<String>,
    /// The deployment, unless its name has never been readable.
    pub deployment: Option<DeploymentName>,
    /// The progress of `commit`.
    pub state: StackState,
    /// The last commit that has changed the stack.
    pub commit: GitCommit,
    /// The commit from which the deployment's current revision comes.
    pub active_commit: Option<GitCommit>,
    /// The reason for the state.
    pub reason: Option<String>,
    /// The hazards that an operator must accept.
    pub hazards: BTreeSet<Hazard>,
    /// The first warnings of the last apply.
    pub warnings: Vec<String>,
    /// The node of its last build.
    pub builder: Option<NodeName>,
}

impl StackStatus {
    /// Returns the name of its deployment, or else its directory with the branch of a preview.
    #[must_use]
    pub fn label(&self) -> String {
        match (&self.deployment, &self.preview_branch) {
            (Some(name), _) => name.to_string(),
            (None, Some(branch)) => format!("{branch}:{}", self.path),
            (None, None) => self.path.clone(),
        }
    }

    /// Returns the command that tries its commit again, and confirms it if it is blocked.
    #[must_use]
    pub fn to_sync_action(&self, repo: &RepoName) -> OperatorAction {
        OperatorAction::SyncRepo {
            repo: repo.clone(),
            deployment: self.deployment.clone(),
            allow: self.hazards.clone(),
            force: self.state == StackState::Blocked && self.hazards.is_empty(),
        }
    }
}

/// The output of the builds for one commit of a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BuildLog {
    /// The commit.
    pub commit: GitCommit,
    /// The start of the first build.
    pub started_at: Timestamp,
    /// The number of earlier lines that were not kept.
    pub dropped_lines: u64,
    /// The last lines.
    pub lines: Vec<String>,
    /// True if more lines may follow.
    pub is_running: bool,
}

/// The result that a forge shows beside a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitState {
    /// It is on its way.
    Pending,
    /// It has been rolled out.
    Success,
    /// It has failed, or waits for an operator.
    Failure,
    /// A later commit or an operator has replaced it before it had a result.
    Superseded,
}

/// A report to a forge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitStatus {
    /// The name under which it is shown. A later status replaces one with the same name.
    pub context: String,
    /// The commit's hash.
    pub commit: String,
    /// The result.
    pub state: CommitState,
    /// A sentence that anybody may read.
    pub description: String,
    /// The URL of the deployment.
    pub url: Option<String>,
}
