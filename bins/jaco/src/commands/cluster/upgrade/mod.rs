//! Implements `jaco cluster upgrade`.
//!
//! | file | job |
//! |---|---|
//! | `observe.rs` | asks the nodes |
//! | `packages.rs` | finds their hosts, for an upgrade over SSH |
//! | `progress.rs` | judges how far each of them is |
//! | `plan.rs` | decides the next step |
//! | `run.rs` | takes it |
//! | `status.rs` | prints where each node stands |
//!
//! The state of an upgrade is on the disks of the upgraded nodes, and not in the replicated log, which earlier versions must
//! read. docs/design/upgrade.md tells more.

mod observe;
mod packages;
mod plan;
mod progress;
mod release;
mod run;
mod status;

use std::{collections::BTreeSet, path::PathBuf};

use clap::{Args, Subcommand};
use futures::future::join_all;
use jaco_client::{Client, SshDestination};
use jaco_model::{error::ErrorCode, model::UpgradeMode};

use self::{
    observe::observe_nodes,
    progress::UpgradeGoal,
    release::ReleaseUrl,
    run::{ClusterUpgrade, incomplete},
};
use crate::{error::Error, output::Output};

/// The arguments of `jaco cluster upgrade`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct UpgradeArgs {
    #[command(subcommand)]
    command: Option<UpgradeCommand>,
    /// URL of the release archive, which must be reachable from every node.
    #[arg(long, value_name = "URL", required_unless_present = "package")]
    url: Option<ReleaseUrl>,
    /// Package to install over SSH, or a directory of packages (repeatable).
    #[arg(long, value_name = "PATH", conflicts_with_all = ["url", "hold", "allow_downgrade"])]
    package: Vec<PathBuf>,
    /// Host of a node that the context does not list as an ssh:// server (repeatable or comma-separated).
    #[arg(long, value_name = "USER@HOST", value_delimiter = ',', conflicts_with = "url")]
    pub(crate) host: Vec<SshDestination>,
    #[command(flatten)]
    options: ClusterUpgradeOptions,
}

/// The options for starting or resuming an upgrade.
#[derive(Debug, Args)]
struct ClusterUpgradeOptions {
    /// Allow a release that is older than a node's current version.
    #[arg(long)]
    allow_downgrade: bool,
    /// Keep rollback to the previous version possible until you run `jaco cluster upgrade finish`.
    #[arg(long)]
    hold: bool,
}

#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Pause the upgrade after the current node.
    Pause,
    /// Resume a paused or failed upgrade.
    Resume(ResumeArgs),
    /// Roll back all upgraded nodes to the previous version.
    Abort,
    /// Enable the new version's features; nodes can no longer be rolled back afterwards.
    Finish,
    /// Show each node's version and most recent upgrade.
    Status,
}

#[derive(Debug, Args)]
struct ResumeArgs {
    /// URL of the release archive (default: the URL of the last upgrade).
    #[arg(long, value_name = "URL")]
    url: Option<ReleaseUrl>,
    #[command(flatten)]
    options: ClusterUpgradeOptions,
}

/// Upgrades the cluster, or changes how its upgrade goes on.
///
/// # Errors
/// When not every node has reached the intended version. The cluster works with nodes of both.
pub async fn run(args: UpgradeArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    match args.command {
        None if !args.package.is_empty() => {
            let hosts = packages::find_pending(&args.package, &args.host, client, out).await?;
            set_mode(UpgradeMode::Normal, client).await?;
            match ClusterUpgrade::with_packages(client, hosts).run(out).await {
                Ok(()) => finish(client, out).await,
                Err(Error::UpgradeIncomplete { reason, nodes }) => Err(Error::Host {
                    message: format!("the upgrade is not complete: {reason}"),
                    reasons: nodes,
                    hint: "run the command again to continue".to_owned(),
                }),
                Err(error) => Err(error),
            }
        }
        None => {
            let nodes = observe_nodes(client).await?;
            if nodes.iter().any(|node| node.upgrade.mode == UpgradeMode::Aborted) {
                set_mode(UpgradeMode::Normal, client).await?;
            }
            upgrade(args.url, &args.options, client, out).await
        }
        Some(UpgradeCommand::Resume(ResumeArgs { url, options })) => {
            set_mode(UpgradeMode::Normal, client).await?;
            upgrade(url, &options, client, out).await
        }
        Some(UpgradeCommand::Pause) => {
            set_mode(UpgradeMode::Paused, client).await?;
            out.say(
                "the upgrade will pause after the current node; \
                 run `jaco cluster upgrade resume` to continue",
            );
            Ok(())
        }
        Some(UpgradeCommand::Abort) => {
            require_open_upgrade(client).await?;
            // This stays until the next upgrade, so that no other command continues this one.
            set_mode(UpgradeMode::Aborted, client).await?;
            ClusterUpgrade::new(client, UpgradeGoal::VersionBefore).run(out).await?;
            out.say("all nodes that could be rolled back are running the previous version");
            Ok(())
        }
        Some(UpgradeCommand::Finish) => finish(client, out).await,
        Some(UpgradeCommand::Status) => status::run(client, out).await,
    }
}

async fn upgrade(
    url: Option<ReleaseUrl>,
    options: &ClusterUpgradeOptions,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let url = match url {
        Some(url) => url,
        None => find_last_release(client).await?,
    };
    let goal = UpgradeGoal::Release { url, allow_downgrade: options.allow_downgrade };
    ClusterUpgrade::new(client, goal).run(out).await?;
    if options.hold {
        out.say(
            "run `jaco cluster upgrade finish` to complete the upgrade; \
             until then, `abort` rolls back to the previous version",
        );
        return Ok(());
    }
    finish(client, out).await
}

/// Fails if no upgrade is under way, because then no node can be rolled back.
async fn require_open_upgrade(client: &Client) -> Result<(), Error> {
    let nodes = observe_nodes(client).await?;
    let upgrades = || nodes.iter().map(|node| &node.upgrade);
    let versions: BTreeSet<_> = upgrades().map(|upgrade| &upgrade.version.version).collect();
    let is_open = upgrades().any(|upgrade| {
        let is_running = upgrade.last.as_ref().is_some_and(|last| last.finished_at.is_none());
        let may_hide_one = upgrade.not_ready.is_some();
        is_running
            || may_hide_one
            || upgrade.version.held.is_some()
            || upgrade.mode != UpgradeMode::Normal
    });
    if is_open || versions.len() > 1 {
        return Ok(());
    }

    Err(Error::Host {
        message: "no upgrade is under way, so there is nothing to abort".to_owned(),
        reasons: Vec::new(),
        hint: "`jaco self-upgrade --back` returns a host to its previous version, if that can \
               still read its data"
            .to_owned(),
    })
}

/// Returns the release of the newest upgrade of a node.
async fn find_last_release(client: &Client) -> Result<ReleaseUrl, Error> {
    let nodes = observe_nodes(client).await?;
    let upgrades = nodes.into_iter().filter_map(|node| {
        let last = node.upgrade.last?;
        // An upgrade that runs has not ended yet.
        let ended = (last.finished_at.is_none(), last.finished_at);
        Some((ended, last.url?.parse::<ReleaseUrl>().ok()?))
    });
    let newest = upgrades.max_by_key(|(ended, _)| *ended);
    newest.map(|(_, url)| url).ok_or_else(|| Error::ValueMissing { key: "--url".to_owned() })
}

/// Stores the operator's decision on all nodes that respond, where every command that upgrades the
/// cluster finds it.
async fn set_mode(mode: UpgradeMode, client: &Client) -> Result<(), Error> {
    let nodes = client.nodes().await?;
    let changes = nodes.iter().map(|summary| client.set_upgrade_mode(&summary.node.name, mode));
    for result in join_all(changes).await {
        if let Err(error) = result
            && error.code() != Some(ErrorCode::NodeUnreachable)
        {
            return Err(error.into());
        }
    }
    Ok(())
}

/// Ends the upgrade on all nodes, if they run the same version.
async fn finish(client: &Client, out: &mut Output) -> Result<(), Error> {
    let nodes = observe_nodes(client).await?;
    let versions: BTreeSet<_> = nodes.iter().map(|node| &node.upgrade.version.version).collect();
    if versions.len() > 1 {
        return Err(incomplete("the nodes run different versions", &nodes));
    }
    let upgrades = || nodes.iter().map(|node| &node.upgrade);
    if let Some((node, reason)) = upgrades().find_map(|u| Some((&u.node, u.not_ready.as_ref()?))) {
        return Err(incomplete(&format!("{node}: {reason}"), &nodes));
    }
    for upgrade in upgrades() {
        if upgrade.version.held.is_some() || upgrade.mode != UpgradeMode::Normal {
            client.finish_upgrade(&upgrade.node).await?;
        }
    }
    out.say("the upgrade is finished");
    Ok(())
}
