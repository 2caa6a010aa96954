//! Defines what a node needs from its host to follow a repository.

use std::{collections::BTreeMap, panic::resume_unwind, time::Duration};

use async_trait::async_trait;
use jaco_model::model::CommitStatus;
use tokio_util::sync::CancellationToken;

use crate::{
    BuildJob, CommitTree, DeployKey, DockerBuilder, ForgeApi, GitError, GitUrl, git::GitSession,
    sandbox::Sandbox, ssh,
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A repository with its credentials. Empty values are not used.
#[derive(Clone)]
pub struct GitRemote {
    /// Its URL.
    pub url: GitUrl,
    /// The user for HTTP.
    pub username: String,
    /// The password for HTTP, and the token for the forge.
    pub token: String,
    /// The certificates that are trusted instead of the system's.
    pub ca_pem: String,
    /// The private key for SSH.
    pub private_key: String,
    /// The SSH server's public key.
    pub host_key: String,
    /// The limit for the download of a commit, and for its files together.
    pub max_bytes: u64,
}

/// The branches of a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteBranches {
    /// The default branch.
    pub default: Option<String>,
    /// The hash of each branch's newest commit.
    pub heads: BTreeMap<String, String>,
}

/// The operations on Git servers and builders. Dropping a call ends its processes.
#[async_trait]
pub trait RepoTools: Send + Sync {
    /// Lists the branches.
    async fn list_branches(&self, remote: &GitRemote) -> Result<RemoteBranches, GitError>;
    /// Fetches the newest commit of a branch. It relies on nothing from earlier calls.
    async fn fetch(&self, remote: &GitRemote, branch: &str) -> Result<CommitTree, GitError>;
    /// Returns the public keys of an SSH server, the strongest first.
    async fn scan_host_keys(&self, url: &GitUrl) -> Result<Vec<String>, GitError>;
    /// Generates an SSH key.
    async fn create_deploy_key(&self, comment: &str) -> Result<DeployKey, GitError>;
    /// Builds an image in this host's engine. Returns a name that it has until the next build.
    async fn build(&self, job: BuildJob<'_>) -> Result<String, GitError>;
    /// Sends a commit status.
    async fn report(&self, api: &ForgeApi, status: &CommitStatus) -> Result<(), GitError>;
}

/// The tools that are installed on this host.
#[derive(Debug, Clone)]
pub struct SystemTools {
    /// The engine that builds images.
    pub builder: Option<DockerBuilder>,
    /// The time for which a server may be silent.
    pub response_timeout: Duration,
}

impl Default for SystemTools {
    fn default() -> Self {
        Self { builder: None, response_timeout: RESPONSE_TIMEOUT }
    }
}

/// Runs a function on a thread that may block.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is stopping, and the caller with it.
        Err(Err(_)) => std::future::pending().await,
    }
}

async fn run_in_sandbox<T: Send + 'static>(
    work: impl FnOnce(Sandbox) -> Result<T, GitError> + Send + 'static,
) -> Result<T, GitError> {
    let cancel = CancellationToken::new();
    let _cancel_on_drop = cancel.clone().drop_guard();
    run_blocking(move || work(Sandbox::create(cancel)?)).await
}

#[async_trait]
impl RepoTools for SystemTools {
    async fn list_branches(&self, remote: &GitRemote) -> Result<RemoteBranches, GitError> {
        let remote = remote.clone();
        let timeout = self.response_timeout;
        run_in_sandbox(move |sandbox| GitSession::open(sandbox, remote, timeout)?.list_branches())
            .await
    }

    async fn fetch(&self, remote: &GitRemote, branch: &str) -> Result<CommitTree, GitError> {
        let remote = remote.clone();
        let branch = branch.to_owned();
        let timeout = self.response_timeout;
        run_in_sandbox(move |sandbox| GitSession::open(sandbox, remote, timeout)?.fetch(&branch))
            .await
    }

    async fn scan_host_keys(&self, url: &GitUrl) -> Result<Vec<String>, GitError> {
        let url = url.clone();
        run_in_sandbox(move |sandbox| ssh::scan_host_keys(&sandbox, &url)).await
    }

    async fn create_deploy_key(&self, comment: &str) -> Result<DeployKey, GitError> {
        let comment = comment.to_owned();
        run_in_sandbox(move |sandbox| ssh::create_key(&sandbox, &comment)).await
    }

    async fn build(&self, job: BuildJob<'_>) -> Result<String, GitError> {
        let Some(builder) = &self.builder else {
            let message = "an embedded node cannot build images".to_owned();
            return Err(GitError::Failed { program: "docker build", message });
        };
        builder.build(job).await
    }

    async fn report(&self, api: &ForgeApi, status: &CommitStatus) -> Result<(), GitError> {
        api.send(status, self.response_timeout).await
    }
}
