//! Makes the cluster deploy from Git repositories.

mod options;

use std::{collections::BTreeMap, fmt};

use jaco_model::{
    model::{BuildLog, DeploymentName, GitCommit, RepoName, RepoStatus},
    pb::{self, deploy_client::DeployClient, repos_client::ReposClient},
};
use serde::Serialize;
use tonic::transport::Channel;

pub use self::options::{RepoOptions, SyncOptions};
use crate::{
    Client, Error,
    call::{MAX_MESSAGE_BYTES, request_id},
    retry::Idempotent,
};

/// The result of [`Client::add_repo`] and [`Client::update_repo`].
#[derive(Clone, Serialize)]
#[non_exhaustive]
pub struct ConfiguredRepo {
    /// The repository, with the deploy key that the Git server must accept.
    #[serde(flatten)]
    pub repo: RepoStatus,
    /// The secret that signs its webhook, if this call has created it. It cannot be read again.
    pub webhook_secret: Option<String>,
}

impl fmt::Debug for ConfiguredRepo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfiguredRepo").field("repo", &self.repo).finish_non_exhaustive()
    }
}

fn service(channel: Channel) -> ReposClient<Channel> {
    ReposClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// # Git repositories
impl Client {
    /// Makes the cluster deploy the commits of a repository, like `jaco repo add`.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use jaco_client::{RepoOptions, SyncOptions};
    ///
    /// let name = "infra".parse()?;
    /// let options = RepoOptions::new().with_paths(["stacks/*"]);
    /// client.add_repo(&name, "https://git.example/ann/infra.git", &options).await?;
    /// for stack in client.sync_repo(&name, &SyncOptions::new()).await?.stacks {
    ///     println!("{}: {}", stack.label(), stack.state);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `permission_denied` unless the caller is an unrestricted administrator; `conflict` if the name
    /// is taken; `validation_failed`, with the subcode `repo_unreadable` if the server refuses.
    pub async fn add_repo(
        &self,
        name: &RepoName,
        url: &str,
        options: &RepoOptions,
    ) -> Result<ConfiguredRepo, Error> {
        self.configure_repo(name, true, options.clone().with_url(url)).await
    }

    /// Changes some options of a repository, and keeps the others.
    ///
    /// # Errors
    /// As [`Self::add_repo`], or the subcode `repo_not_found`.
    pub async fn update_repo(
        &self,
        name: &RepoName,
        options: &RepoOptions,
    ) -> Result<ConfiguredRepo, Error> {
        self.configure_repo(name, false, options.clone()).await
    }

    async fn configure_repo(
        &self,
        name: &RepoName,
        is_new: bool,
        options: RepoOptions,
    ) -> Result<ConfiguredRepo, Error> {
        let request = pb::ConfigureRepoRequest {
            name: name.to_string(),
            is_new,
            options: Some(options.0),
            request_id: request_id(),
        };
        let send = |c, r| async move { service(c).configure(r).await };
        let response = Box::pin(self.call(Idempotent::Yes, &request, send)).await?;
        let repo = response.repo.unwrap_or_default().try_into().map_err(Error::answer)?;
        Ok(ConfiguredRepo { repo, webhook_secret: response.webhook_secret })
    }

    /// Stops following a repository, and deletes its credentials. Its deployments keep running.
    ///
    /// # Errors
    /// `permission_denied`, or the subcode `repo_not_found`.
    pub async fn remove_repo(&self, name: &RepoName) -> Result<(), Error> {
        let request = pb::RemoveRepoRequest { name: name.to_string(), request_id: request_id() };
        let send = |c, r| async move { service(c).remove(r).await };
        self.call(Idempotent::Yes, &request, send).await?;
        Ok(())
    }

    /// Lists the repositories with the stacks that the caller may see.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn repos(&self) -> Result<Vec<RepoStatus>, Error> {
        let request = pb::ListReposRequest {};
        let send = |c, r| async move { service(c).list(r).await };
        let repos = self.call(Idempotent::Yes, &request, send).await?.repos;
        repos.into_iter().map(|repo| repo.try_into().map_err(Error::answer)).collect()
    }

    /// Polls a repository now. Returns when its commits have been built and applied, or refused:
    /// the states of its stacks say which. It does not wait for the rollouts.
    ///
    /// # Errors
    /// `permission_denied`, or the subcodes `repo_not_found` and `repo_unreadable`.
    pub async fn sync_repo(
        &self,
        name: &RepoName,
        options: &SyncOptions,
    ) -> Result<RepoStatus, Error> {
        let name = name.to_string();
        let request = pb::SyncRepoRequest { name, request_id: request_id(), ..options.0.clone() };
        let send = |c, r| async move { service(c).sync(r).await };
        // A time limit for requests says nothing about the duration of a build.
        let response = self.call_with_retries(Idempotent::Yes, &request, send).await?;
        response.try_into().map_err(Error::answer)
    }

    /// Returns the output of the last build of a deployment that comes from a repository.
    ///
    /// # Errors
    /// `content_missing` if it has not been built; `node_unreachable` if its builder is down.
    pub async fn build_log(&self, deployment: &DeploymentName) -> Result<BuildLog, Error> {
        let request = pb::BuildLogRequest { deployment: deployment.to_string() };
        let send = |c, r| async move { service(c).read_build_log(r).await };
        Ok(self.call(Idempotent::Yes, &request, send).await?.into())
    }

    /// Returns the commits from which the revisions of a deployment come, by revision.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn commits(
        &self,
        deployment: &DeploymentName,
    ) -> Result<BTreeMap<u64, GitCommit>, Error> {
        let request = pb::HistoryRequest { deployment: deployment.to_string() };
        let send = |c, r| async move { DeployClient::new(c).history(r).await };
        let commits = self.call(Idempotent::Yes, &request, send).await?.commits;
        Ok(commits.into_iter().map(|(number, commit)| (number, commit.into())).collect())
    }
}
