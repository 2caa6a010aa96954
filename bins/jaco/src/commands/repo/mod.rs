//! Implements `jaco repo …`.

mod logs;
mod options;
mod sync;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use jaco_client::{Client, ConfiguredRepo};
use jaco_model::{
    model::{BUILDER_LABEL, RepoName, RepoStatus, repo_not_found, units},
    pb,
};
use serde_json::json;

use self::options::RepoArgs;
use crate::{error::Error, output::Output, resources::repos};

/// The subcommands of `jaco repo`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Deploy the commits of a Git repository from now on.
    #[command(after_help = "Examples:
  jaco repo add infra git@github.com:ann/infra.git --path 'stacks/*' --env-file prod.env
  jaco repo add shop https://github.com/ann/shop.git --token-file token.txt --build-on node2")]
    Add(Box<AddRepoArgs>),
    /// Change some options of a repository, and keep the others.
    #[command(
        after_help = "An empty value restores an option's default, and =false turns a switch off.

Examples:
  jaco repo set infra --env-file prod.env
  jaco repo set shop --previews '' --allow-privileged=false"
    )]
    Set(Box<SetRepoArgs>),
    /// List the repositories and their deployments.
    #[command(visible_alias = "ls")]
    List,
    /// Show a repository's options, keys, deployments and warnings.
    Show {
        /// Name of the repository.
        name: RepoName,
    },
    /// Poll a repository now, and retry the commits that were refused.
    Sync(sync::SyncArgs),
    /// Print the output of the last builds.
    Logs(logs::BuildLogArgs),
    /// Stop following a repository. Its deployments keep running.
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the repository.
        name: RepoName,
    },
}

/// The arguments of `jaco repo add`.
#[derive(Debug, Args)]
pub struct AddRepoArgs {
    /// Name of the repository in the cluster.
    name: RepoName,
    /// Its HTTPS or SSH URL.
    url: String,
    #[command(flatten)]
    options: RepoArgs,
}

/// The arguments of `jaco repo set`.
#[derive(Debug, Args)]
pub struct SetRepoArgs {
    /// Name of the repository.
    name: RepoName,
    /// Its HTTPS or SSH URL.
    #[arg(long)]
    url: Option<String>,
    /// Replace the deploy key.
    #[arg(long)]
    new_deploy_key: bool,
    /// Replace the secret of the webhook.
    #[arg(long)]
    new_webhook_secret: bool,
    #[command(flatten)]
    options: RepoArgs,
}

/// Runs a subcommand.
///
/// # Errors
/// Any refusal by the cluster; for `sync` and `--wait`, also a commit that is not deployed.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Add(args) => {
            let AddRepoArgs { name, url, options } = *args;
            let send = async |options: pb::RepoOptions| {
                client.add_repo(&name, &url, &options.into()).await
            };
            configure("Added", options, send, client, out).await
        }
        Command::Set(args) => {
            let SetRepoArgs { name, url, new_deploy_key, new_webhook_secret, options } = *args;
            let send = async |options| {
                let options =
                    pb::RepoOptions { url, new_deploy_key, new_webhook_secret, ..options };
                client.update_repo(&name, &options.into()).await
            };
            configure("Changed", options, send, client, out).await
        }
        Command::List => list(client, out).await,
        Command::Show { name } => {
            let repo = find(&name, client).await?;
            out.result(&repo, |out| repos::print_details(&repo, out))
        }
        Command::Sync(args) => sync::run(&args, client, out).await,
        Command::Logs(args) => logs::run(&args, client, out).await,
        Command::Remove { name } => {
            client.remove_repo(&name).await?;
            out.result(&json!({"name": name}), |out| {
                out.line(&format!("Removed repository {name}; its deployments keep running"))
            })
        }
    }
}

async fn find(name: &RepoName, client: &Client) -> Result<RepoStatus, Error> {
    let found = client.repos().await?.into_iter().find(|repo| repo.name == *name);
    found.ok_or_else(|| Error::Client(repo_not_found(name).into()))
}

async fn configure(
    verb: &str,
    args: RepoArgs,
    send: impl AsyncFnOnce(pb::RepoOptions) -> Result<ConfiguredRepo, jaco_client::Error>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let limit = args.wait.limit();
    let builder = args.build_on.clone();
    let options = args.read(out)?;
    // A misspelt node must not leave a repository behind, nor a wrong URL a label.
    if let Some(node) = &builder {
        client.node(node).await?;
    }

    let known = client.repos().await?;
    let configured = send(options).await?;
    let repo = &configured.repo;
    let previous = known.iter().find(|stored| stored.name == repo.name);
    if let Some(previous) = previous {
        warn_about_removed_variables(previous, repo, out);
    }

    out.result(&configured, |out| {
        out.line(&format!("{verb} repository {}", repo.name))?;
        if let Some(fingerprint) = &repo.host_key
            && previous.is_none_or(|old| old.host_key != repo.host_key)
        {
            out.line(&format!("Pinned host key: {fingerprint}"))?;
        }
        if let Some(key) = &repo.deploy_key
            && previous.is_none_or(|old| old.deploy_key != repo.deploy_key)
        {
            out.line(&format!("Add this deploy key to the repository:\n{key}"))?;
        }
        if let Some(secret) = &configured.webhook_secret {
            out.line(&format!("Webhook path: {}", repo.webhook_path()))?;
            out.line(&format!("Webhook secret, shown only now: {secret}"))?;
        }
        Ok(())
    })?;
    out.flush()?;

    if let Some(node) = &builder {
        client
            .label_node(node, [(BUILDER_LABEL.to_owned(), "true".to_owned())].into(), Vec::new())
            .await?;
    }
    match limit {
        Some(limit) => sync::deploy_first(&repo.name, limit, client, out).await,
        None => Ok(()),
    }
}

fn warn_about_removed_variables(previous: &RepoStatus, repo: &RepoStatus, out: &Output) {
    for option in ["env-file", "preview-env-file"] {
        let [old, new] = [previous, repo].map(|version| {
            let names = version.options.get(option).into_iter();
            names.flat_map(|all| all.split(',').map(str::trim)).collect::<BTreeSet<_>>()
        });
        let removed = units::join(old.difference(&new));
        if !removed.is_empty() {
            out.warn(&format!("--{option} replaces all variables, so these are gone: {removed}"));
        }
    }
}

async fn list(client: &Client, out: &mut Output) -> Result<(), Error> {
    let all = client.repos().await?;
    out.result(&all, |out| {
        let table = repos::build_repo_table(&all).render(out);
        out.text(&table)?;

        let stacks = repos::build_stack_table(&all);
        if stacks.is_empty() {
            return Ok(());
        }
        let stacks = stacks.render(out);
        out.line("")?;
        out.text(&stacks)
    })
}
