//! Adds and changes Git repositories, after trying their servers.

use jaco_git::{GitScheme, RepoTools, create_secret, fingerprint_key};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{Principal, RepoName, repo_not_found, units},
    pb,
};
use jaco_state::command::{RepoChange, UpdateRepo};

use super::describe_repo;
use crate::{
    admission::{
        permit_unlimited,
        repos::{RepoConfig, find_visible, permit_settings, refuse_dropped_previews, unreadable},
    },
    rpc::Api,
};

pub(super) async fn configure(
    api: &Api,
    who: &Principal,
    request: pb::ConfigureRepoRequest,
) -> Result<pb::ConfigureRepoResponse, ApiError> {
    permit_unlimited(who)?;
    let name: RepoName = parse("name", &request.name)?;
    let options = request.options.unwrap_or_default();
    let shows_secret = request.is_new || options.new_webhook_secret;

    let membership = api.membership()?;
    membership.raft.present().await?;
    if !membership.has_applied(who, &request.request_id)? {
        let change = prepare_change(api, who, &name, request.is_new, options).await?;
        let update = UpdateRepo { name: name.clone(), change };
        membership.submit(who, &request.request_id, update.into()).await?;
    }

    let state = membership.raft.present().await?;
    let repo = find_visible(&state, who, &name)?;
    let secrets = RepoConfig::open(&membership.keyring, repo)?.secrets;
    Ok(pb::ConfigureRepoResponse {
        repo: Some(describe_repo(&membership, &state, who, &name, repo)),
        webhook_secret: shows_secret.then_some(secrets.webhook_secret),
    })
}

async fn prepare_change(
    api: &Api,
    who: &Principal,
    name: &RepoName,
    is_new: bool,
    options: pb::RepoOptions,
) -> Result<RepoChange, ApiError> {
    let (membership, state) = api.state()?;
    let current = state.repo(name);
    let mut config = match current {
        Some(_) if is_new => {
            let error = ApiError::new(ErrorCode::Conflict, format!("repository {name} exists"));
            return Err(error.with("hint", format!("`jaco repo set {name}` changes its options")));
        }
        Some(repo) => RepoConfig::open(&membership.keyring, repo)?,
        None if is_new => RepoConfig::default(),
        None => return Err(repo_not_found(name)),
    };
    config.merge(options.clone())?;
    permit_settings(who, &config.settings)?;
    if let Some(repo) = current {
        refuse_dropped_previews(&state, repo, &config)?;
    }

    if is_new {
        config.secrets.digest_key = create_secret();
    }
    if is_new || options.new_webhook_secret {
        config.secrets.webhook_secret = create_secret();
    }

    let repos = api.repos()?;
    if config.url()?.scheme() == GitScheme::Ssh {
        prepare_ssh(&*repos.tools, name, &mut config, &options).await?;
    } else {
        try_http(&*repos.tools, &mut config, &options).await?;
    }
    Ok(config.seal(&membership.keyring, current.map(|repo| repo.epoch)))
}

/// Pins the host key and generates the deploy key. The server cannot know that key yet.
async fn prepare_ssh(
    tools: &dyn RepoTools,
    name: &RepoName,
    config: &mut RepoConfig,
    options: &pb::RepoOptions,
) -> Result<(), ApiError> {
    if config.settings.host_key.is_none() || options.host_key.is_some() {
        let keys = tools.scan_host_keys(&config.url()?).await.map_err(unreadable)?;
        config.settings.host_key = Some(choose_host_key(&keys, options.host_key.as_deref())?);
    }
    if config.settings.deploy_key.is_none() || options.new_deploy_key {
        let key = tools.create_deploy_key(&format!("jaco-{name}")).await.map_err(unreadable)?;
        config.settings.deploy_key = Some(key.public);
        config.secrets.private_key = key.private;
    }
    Ok(())
}

fn choose_host_key(offered: &[String], expected: Option<&str>) -> Result<String, ApiError> {
    // People paste whole lines of `ssh-keygen -l` or `known_hosts`.
    let is_expected = |key: &&String| {
        let digest = fingerprint_key(key).map(|fingerprint| fingerprint.replace("SHA256:", ""));
        expected.is_none_or(|text| {
            text.contains(*key) || digest.is_some_and(|digest| text.contains(&digest))
        })
    };
    offered.iter().find(is_expected).cloned().ok_or_else(|| {
        let fingerprints = units::join(offered.iter().filter_map(|key| fingerprint_key(key)));
        unreadable(format!("the server does not have this host key; it offers {fingerprints}"))
    })
}

async fn try_http(
    tools: &dyn RepoTools,
    config: &mut RepoConfig,
    options: &pb::RepoOptions,
) -> Result<(), ApiError> {
    if options.host_key.is_some() || options.new_deploy_key {
        let message = "host keys and deploy keys need an SSH URL, such as git@host:owner/name.git";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message));
    }
    config.settings.deploy_key = None;
    config.secrets.private_key.clear();

    // Permissions must be revocable while the server is down.
    let access =
        [&options.url, &options.branch, &options.username, &options.token, &options.ca_pem];
    if access.iter().all(|option| option.is_none()) {
        return Ok(());
    }
    let branches = tools.list_branches(&config.remote()?).await;
    let url = &config.settings.url;
    let branches = branches.map_err(|error| unreadable(format!("cannot read {url}: {error}")))?;

    // The first push may follow.
    if !branches.heads.is_empty() {
        config.choose_branch(&branches)?;
    }
    Ok(())
}
