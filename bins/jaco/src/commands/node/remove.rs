//! Implements `jaco node remove`, which drains a node and removes it from the cluster.

use clap::Args;
use jaco_api::model::NodeName;
use jaco_client::{Client, NodeGoal};
use serde::Serialize;

use super::{
    volumes::{warn_about_copies, warn_about_volumes},
    wait::wait,
};
use crate::{
    args::{change::WaitFlag, complete},
    commands::volume::transfers::move_data,
    error::Error,
    output::Output,
};

/// The arguments of `jaco node remove`.
#[derive(Debug, Args)]
#[command(
    after_help = "A node that is down cannot be drained; use --force to remove it. Removing the \
                  last node with --force deletes the cluster."
)]
pub struct RemoveArgs {
    /// Node to remove.
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: NodeName,
    /// Abandon replicas that cannot be moved; their volumes stay on the node.
    #[arg(long)]
    pub force: bool,
    /// First move the node's volumes and their services to other nodes, and wait for that.
    #[arg(long)]
    pub move_data: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

#[derive(Serialize)]
struct NodeRemovalReport<'a> {
    node: &'a NodeName,
    removing: bool,
}

/// Removes the node. With `--wait`, waits until it has left the cluster.
///
/// # Errors
/// `unknown_node`, `drain_blocked`, or when the node was not removed in time.
pub async fn run(args: &RemoveArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    if args.move_data {
        move_data(&args.node, client, out).await?;
    }
    let consequence = format!(
        "If {} is removed, the data stays on its host but leaves the cluster, \
         and the services that use it start with empty volumes on other nodes, \
         or wait for a restore or a promotion if they have backups or copies.",
        args.node
    );
    warn_about_volumes(&args.node, &consequence, client, out).await;
    warn_about_copies(&args.node, client, out).await;
    client.remove_node(&args.node, args.force).await?;
    out.result(&NodeRemovalReport { node: &args.node, removing: true }, |out| {
        out.line(&format!("{} is being removed", args.node))
    })?;
    out.flush()?;
    if let Some(limit) = args.wait.limit() {
        wait(&args.node, NodeGoal::Gone, limit, client, out).await?;
        out.say(&format!("{} was removed from the cluster", args.node));
    }
    Ok(())
}
