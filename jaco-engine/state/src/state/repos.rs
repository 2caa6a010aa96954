//! The Git repositories from which the cluster deploys, and the progress of their commits.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use jaco_model::{
    convert::InvalidMessage,
    model::{
        CommitStatus, DeploymentName, DeploymentPhase, Digest, Forge, GitCommit, Hazard, NodeName,
        RepoName, RevisionOrigin, Sealed,
    },
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};

/// The options of a repository that are not secret. An empty value stands for the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are the options of `jaco repo add`")]
pub struct RepoSettings {
    pub url: String,
    pub branch: String,
    pub paths: Vec<String>,
    pub username: String,
    pub ca_pem: String,
    /// The server's public key, as in `known_hosts`.
    pub host_key: Option<String>,
    /// The cluster's public key.
    pub deploy_key: Option<String>,
    pub insecure: bool,
    pub max_bytes: u64,
    pub deployments: Vec<String>,
    pub allow_privileged: bool,
    pub allow_builds: bool,
    pub previews: Vec<String>,
    pub preview_paths: Vec<String>,
    pub preview_data: bool,
    pub preview_secrets: bool,
    pub forge: Forge,
    pub forge_url: String,
}

/// A repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRepo {
    /// Its options.
    pub settings: RepoSettings,
    /// Its credentials, keys and variables.
    pub secrets: Sealed,
    /// The index of the log entry that has last changed both.
    pub epoch: u64,
    /// Rises by one with every change on which the leader's decisions rely. Each decision names the
    /// version that it expects, so a previous leader can neither repeat nor undo anything.
    pub version: u64,
    /// True from a restore of the cluster until an operator resumes it.
    pub is_suspended: bool,
    /// The reason why the last poll has failed.
    pub failure: Option<String>,
    /// The followed branch and the previews, as they were last read.
    pub branches: Vec<BranchRecord>,
    /// The last apply of each deployment. It outlives the deployment while the directory exists.
    pub applied: BTreeMap<DeploymentName, AppliedCommit>,
    /// The statuses that the forge has accepted, by their contexts.
    pub reported: BTreeMap<String, CommitStatus>,
    /// The reason why the forge has refused the last status.
    pub report_failure: Option<String>,
}

/// The newest commit that has been read from a branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchRecord {
    /// The branch.
    pub name: String,
    /// False for the followed branch.
    pub is_preview: bool,
    /// The commit.
    pub head: GitCommit,
    /// The repository's epoch when it was read.
    pub epoch: u64,
    /// Its stacks, by directory.
    pub stacks: BTreeMap<String, StackRecord>,
}

/// Identifies a stack within its repository.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StackKey {
    /// The branch of a preview.
    pub preview: Option<String>,
    /// The directory.
    pub path: String,
}

/// Keyed digests of a stack. Neither contains the commit's hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackFingerprint {
    /// Covers the files and variables that were read. An upgrade of JACO does not change it.
    pub inputs: Digest,
    /// Covers the manifest that they yield, if it is valid. Comments do not change it.
    pub manifest: Option<Digest>,
}

impl StackFingerprint {
    /// Returns whether both describe the same deployment.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        self.inputs == other.inputs || (self.manifest.is_some() && self.manifest == other.manifest)
    }
}

/// A directory in the newest commit of a branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRecord {
    /// Its deployment. A directory that cannot be read keeps its previous deployment.
    pub deployment: Option<DeploymentName>,
    /// The last commit that has changed it.
    pub commit: GitCommit,
    /// Its content, except for the images that are built.
    pub fingerprint: StackFingerprint,
    /// The images that are built, by service.
    pub builds: BTreeMap<String, BuildRecord>,
    /// The node of its last build.
    pub builder: Option<NodeName>,
    /// The intervention that preceded `commit`, and that it may therefore undo.
    pub overrides: Option<Intervention>,
    /// True if new options of the repository have changed it, rather than a commit.
    pub is_reconfigured: bool,
    /// The decisions of operators about `commit`.
    pub approval: CommitApproval,
    /// The progress of `commit`.
    pub progress: StackProgress,
    /// The first warnings of the last apply.
    pub warnings: Vec<String>,
}

/// The image of one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildRecord {
    /// A keyed digest of its context, its Dockerfile and its arguments.
    pub inputs: Digest,
    /// Its name, once it has been built.
    pub image: Option<String>,
}

/// An operator's permission for one change of a stack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitApproval {
    /// The accepted hazards.
    pub hazards: BTreeSet<Hazard>,
    /// True if it is applied even though it has been applied before.
    pub is_forced: bool,
}

/// The progress of a commit up to its apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackProgress {
    /// It waits for its turn.
    Queued,
    /// Its images are being built.
    Building,
    /// Its content has been applied.
    Applied,
    /// It has changed nothing, for this reason.
    Refused(RefusalKind, String),
}

/// The kind of obstacle that keeps a commit from being applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusalKind {
    /// Its files are wrong.
    Invalid,
    /// A build has failed.
    Build,
    /// The cluster has refused it, and may accept it later.
    Cluster,
    /// An operator must accept these hazards.
    Hazards(BTreeSet<Hazard>),
    /// An operator has changed the deployment after the commit was read.
    Overtaken,
}

/// The last commit that was applied to a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedCommit {
    /// Its stack.
    pub key: StackKey,
    /// The commit.
    pub commit: GitCommit,
    /// Its content.
    pub fingerprint: StackFingerprint,
    /// The built images, by service.
    pub images: BTreeMap<String, String>,
    /// The revision that it has become.
    pub revision: u64,
    /// True once that revision has been rolled out. Later failures are not the commit's result.
    pub has_succeeded: bool,
}

/// A change of a deployment by an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intervention {
    /// This revision was applied by hand.
    Applied(u64),
    /// This revision is a rollback.
    RolledBack(u64),
    /// It was scaled.
    Scaled,
    /// It was stopped.
    Stopped,
    /// It was deleted.
    Deleted,
}

impl fmt::Display for Intervention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Applied(_) => "applied by hand",
            Self::RolledBack(_) => "rolled back",
            Self::Scaled => "scaled",
            Self::Stopped => "stopped",
            Self::Deleted => "deleted",
        })
    }
}

impl BranchRecord {
    /// Returns its name if it is a preview.
    #[must_use]
    pub fn preview(&self) -> Option<&str> {
        self.is_preview.then_some(&self.name)
    }

    /// Returns the key of one of its directories.
    #[must_use]
    pub fn key(&self, path: &str) -> StackKey {
        StackKey { preview: self.preview().map(str::to_owned), path: path.to_owned() }
    }
}

impl StackRecord {
    /// Returns the images by service, once all have been built.
    #[must_use]
    pub fn images(&self) -> Option<BTreeMap<String, String>> {
        self.builds.iter().map(|(name, build)| Some((name.clone(), build.image.clone()?))).collect()
    }
}

impl StoredRepo {
    /// Returns the record of a preview's branch, or else of the followed branch.
    #[must_use]
    pub fn branch(&self, preview: Option<&str>) -> Option<&BranchRecord> {
        self.branches.iter().find(|branch| branch.preview() == preview)
    }

    /// Returns the record of a stack.
    #[must_use]
    pub fn stack(&self, key: &StackKey) -> Option<&StackRecord> {
        self.branch(key.preview.as_deref())?.stacks.get(&key.path)
    }

    /// Lists the stacks of all branches.
    pub fn stacks(&self) -> impl Iterator<Item = (StackKey, &StackRecord)> {
        self.branches.iter().flat_map(|branch| {
            branch.stacks.iter().map(|(path, record)| (branch.key(path), record))
        })
    }

    /// Finds the stack that defines a deployment.
    #[must_use]
    pub fn find_stack(&self, name: &DeploymentName) -> Option<(StackKey, &StackRecord)> {
        self.stacks().find(|(_, record)| record.deployment.as_ref() == Some(name))
    }

    /// Returns whether a stack has the content of its deployment's last apply.
    #[must_use]
    pub fn is_applied(&self, record: &StackRecord) -> bool {
        let applied = record.deployment.as_ref().and_then(|name| self.applied.get(name));
        applied.is_some_and(|applied| {
            !record.approval.is_forced
                && applied.fingerprint.matches(&record.fingerprint)
                && record.images().as_ref() == Some(&applied.images)
        })
    }
}

impl State {
    /// Returns a repository.
    pub fn repo(&self, name: &RepoName) -> Option<&Arc<StoredRepo>> {
        self.repos.find(name)
    }

    /// Lists the repositories.
    pub fn repos(&self) -> impl Iterator<Item = (&RepoName, &Arc<StoredRepo>)> {
        self.repos.iter()
    }

    /// Finds the repository that has applied a deployment, and still defines it.
    pub fn find_repo_of(&self, name: &DeploymentName) -> Option<&RepoName> {
        let mut owners = self.repos().filter(|(_, repo)| repo.applied.contains_key(name));
        owners.find(|(_, repo)| repo.find_stack(name).is_some()).map(|(name, _)| name)
    }

    /// Returns what an operator has done to a deployment since the repository last applied it.
    pub fn find_intervention(
        &self,
        repo: &StoredRepo,
        name: &DeploymentName,
    ) -> Option<Intervention> {
        let applied = repo.applied.get(name);
        let Some(row) = self.deployment(name) else {
            return applied.map(|_| Intervention::Deleted);
        };
        match row.phase {
            DeploymentPhase::Deleting { .. } => return Some(Intervention::Deleted),
            DeploymentPhase::Stopped => return Some(Intervention::Stopped),
            DeploymentPhase::Running => {}
        }

        // A deployment that is created again by hand repeats the numbers of its revisions.
        let has_commit = self.active_revision(name)?.commit.is_some();
        let is_later =
            |number| !has_commit || applied.is_none_or(|applied| number > applied.revision);
        let base = self.revision_before_scaling(name, row.revision)?;
        let (number, origin) = base.manifest_origin();
        match origin {
            RevisionOrigin::Apply if is_later(number) => Some(Intervention::Applied(number)),
            RevisionOrigin::Rollback(_) if is_later(number) => {
                Some(Intervention::RolledBack(number))
            }
            _ if base.number != row.revision && is_later(row.revision) => {
                Some(Intervention::Scaled)
            }
            _ => None,
        }
    }

    /// Returns an intervention that a stack's change must not undo. A commit may undo any scaling,
    /// because applications scale all the time.
    pub fn find_newer_intervention(
        &self,
        repo: &StoredRepo,
        record: &StackRecord,
    ) -> Option<Intervention> {
        let found = self.find_intervention(repo, record.deployment.as_ref()?)?;
        let counts = found != Intervention::Scaled || record.is_reconfigured;
        (counts && Some(found) != record.overrides).then_some(found)
    }
}

impl Row for StoredRepo {
    type Message = Vec<u8>;
    fn write(&self) -> Vec<u8> {
        json(self)
    }
    fn read(m: Vec<u8>) -> Result<Self, InvalidMessage> {
        from_json("repo", &m)
    }
}
