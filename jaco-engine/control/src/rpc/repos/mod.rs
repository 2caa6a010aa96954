//! `jaco.v1.Repos`.

mod configure;

use std::sync::Arc;

use futures::FutureExt as _;
use jaco_git::fingerprint_key;
use jaco_model::{
    convert::{parse, parse_all},
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Principal, RepoName, RepoStatus},
    pb::{self, relay_client::RelayClient, repos_server},
};
use jaco_state::{
    command::{RepoChange, UpdateRepo},
    state::{CommitApproval, State, StoredRepo},
    summary::repos::{describe_stacks, find_obstacle},
};
use tonic::{Request, Response, Status};

use super::{Api, Membership, nodes, relayed, transport::gate::caller};
use crate::admission::{
    VisibleDeployments, permit_read, permit_unlimited,
    repos::{RepoConfig, approve, find_visible, is_visible, resume, unreadable},
};

const LOG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Manages the Git repositories.
pub(crate) struct RepoService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl repos_server::Repos for RepoService {
    async fn configure(
        &self,
        request: Request<pb::ConfigureRepoRequest>,
    ) -> Result<Response<pb::ConfigureRepoResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(configure::configure(&self.0, &who, request.into_inner()).boxed().await?))
    }

    async fn remove(
        &self,
        request: Request<pb::RemoveRepoRequest>,
    ) -> Result<Response<pb::RemoveRepoResponse>, Status> {
        let who = caller(&request)?;
        permit_unlimited(&who)?;
        let pb::RemoveRepoRequest { name, request_id } = request.into_inner();
        let name = parse("name", &name).map_err(ApiError::from)?;

        let membership = self.0.membership()?;
        let state = membership.raft.present().await?;
        if !membership.has_applied(&who, &request_id)? {
            find_visible(&state, &who, &name)?;
            let removal = UpdateRepo { name, change: RepoChange::Remove };
            membership.submit(&who, &request_id, removal.into()).await?;
        }
        Ok(Response::new(pb::RemoveRepoResponse {}))
    }

    async fn list(
        &self,
        request: Request<pb::ListReposRequest>,
    ) -> Result<Response<pb::ListReposResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let visible = state.repos().filter(|(_, repo)| is_visible(&who, repo));
        let repos =
            visible.map(|(name, repo)| describe_repo(&membership, &state, &who, name, repo));
        Ok(Response::new(pb::ListReposResponse { repos: repos.collect() }))
    }

    async fn sync(
        &self,
        request: Request<pb::SyncRepoRequest>,
    ) -> Result<Response<pb::RepoStatus>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(sync(&self.0, &who, request.into_inner()).boxed().await?))
    }

    async fn read_build_log(
        &self,
        request: Request<pb::BuildLogRequest>,
    ) -> Result<Response<pb::BuildLog>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(read_build_log(&self.0, &who, request.into_inner()).await?))
    }
}

fn describe_repo(
    membership: &Membership,
    state: &State,
    who: &Principal,
    name: &RepoName,
    repo: &StoredRepo,
) -> pb::RepoStatus {
    let settings = &repo.settings;
    let followed = repo.branch(None);
    let mut status = RepoStatus::new(name.clone(), settings.url.clone());
    status.branch = match followed {
        Some(branch) if settings.branch.is_empty() => branch.name.clone(),
        _ => settings.branch.clone(),
    };
    status.commit = followed.map(|branch| branch.head.clone());
    status.problem = find_obstacle(repo);
    status.deploy_key.clone_from(&settings.deploy_key);
    status.host_key = settings.host_key.as_deref().and_then(fingerprint_key);
    status.stacks = describe_stacks(state, repo);

    // The options name the directories and variables of other teams.
    let visible = VisibleDeployments::of(who);
    if !visible.includes_all() {
        status
            .stacks
            .retain(|stack| stack.deployment.as_ref().is_some_and(|name| visible.includes(name)));
    } else if let Ok(config) = RepoConfig::open(&membership.keyring, repo) {
        status.options = config.describe();
    }
    status.into()
}

async fn sync(
    api: &Api,
    who: &Principal,
    request: pb::SyncRepoRequest,
) -> Result<pb::RepoStatus, ApiError> {
    let name: RepoName = parse("name", &request.name)?;
    let only: Option<DeploymentName> =
        request.deployment.as_ref().map(|name| parse("deployment", name)).transpose()?;
    let approval =
        CommitApproval { hazards: parse_all("allow", &request.allow)?, is_forced: request.force };

    let membership = api.membership()?;
    let repos = api.repos()?;
    let update = |change| UpdateRepo { name: name.clone(), change }.into();
    let plan_approval =
        |state: &State| approve(who, find_visible(state, who, &name)?, only.as_ref(), &approval);

    let mut state = membership.raft.present().await?;
    if let Some(change) = resume(who, find_visible(&state, who, &name)?)? {
        membership.submit(who, "", update(change)).await?;
    }

    // If a commit waits for these hazards, the operator means that commit, and not one that has been
    // pushed since. Otherwise the operator means the newest commit.
    if approval.is_forced || plan_approval(&state)?.is_none() {
        state = repos.sync(&name).await?;
        check_poll(&state, who, &name, only.as_ref())?;
    }
    if let Some(change) = plan_approval(&state)? {
        membership.submit(who, &request.request_id, update(change)).await?;
        state = repos.sync(&name).await?;
    }

    let repo = check_poll(&state, who, &name, only.as_ref())?;
    Ok(describe_repo(&membership, &state, who, &name, repo))
}

/// Fails unless the repository has been read, and has the requested deployment.
fn check_poll<'a>(
    state: &'a State,
    who: &Principal,
    name: &RepoName,
    deployment: Option<&DeploymentName>,
) -> Result<&'a StoredRepo, ApiError> {
    let repo = find_visible(state, who, name)?;
    if let Some(reason) = find_obstacle(repo) {
        return Err(unreadable(format!("cannot deploy from repository {name}: {reason}")));
    }
    if let Some(deployment) = deployment {
        permit_read(who, deployment)?;
        if repo.find_stack(deployment).is_none() {
            let message = format!("repository {name} does not define a deployment {deployment}");
            let hint = format!("`jaco repo show {name}` lists its deployments");
            return Err(ApiError::new(ErrorCode::DeploymentNotFound, message).with("hint", hint));
        }
    }
    Ok(repo)
}

async fn read_build_log(
    api: &Api,
    who: &Principal,
    request: pb::BuildLogRequest,
) -> Result<pb::BuildLog, ApiError> {
    let name: DeploymentName = parse("deployment", &request.deployment)?;
    permit_read(who, &name)?;

    let (_, state) = api.state()?;
    let builder = state.repos().find_map(|(_, repo)| repo.find_stack(&name)?.1.builder.as_ref());
    let builder = builder.ok_or_else(|| crate::repos::missing_log(&name))?;
    if *builder == api.node {
        return Ok(api.repos()?.logs.read(&name).await?.into());
    }

    let node = nodes::named(&state, builder.as_str())?;
    let call = async {
        let response = RelayClient::new(api.peers.channel(&node)?).read_build_log(request).await;
        Ok(response.map_err(|status| relayed(builder, status))?.into_inner())
    };
    nodes::ask::with_time_limit(LOG_TIMEOUT, &node, call).await
}
