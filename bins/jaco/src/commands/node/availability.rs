//! Implements `jaco node cordon`, `uncordon` and `drain`, which change how many replicas a node gets.

use clap::Args;
use jaco_client::{Client, NodeGoal, NodeSummary};
use jaco_model::model::{Availability, NodeName};

use super::{volumes::warn_about_volumes, wait::wait};
use crate::{
    args::{change::WaitFlag, complete},
    commands::volume::transfers::move_data,
    error::Error,
    output::Output,
};

/// The arguments of `jaco node cordon` and `jaco node uncordon`.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Name of the node.
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: NodeName,
}

/// The arguments of `jaco node drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Node to drain.
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: NodeName,
    /// Abandon replicas that cannot be moved; their volumes stay on the node.
    #[arg(long)]
    pub force: bool,
    /// First move the node's volumes and their services to other nodes, and wait for that.
    #[arg(long)]
    pub move_data: bool,
    /// Node that gets the volumes (default: the node with a volume's standing copy, or else the one
    /// with the fewest volumes).
    #[arg(long, value_name = "NODE", requires = "move_data", add = complete::nodes())]
    pub to: Option<NodeName>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Changes the availability of a node and prints its new status.
///
/// # Errors
/// `unknown_node`.
pub async fn run(
    node: &NodeName,
    requested: Availability,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let now = client.set_availability(node, requested, false).await?;
    report(&now, out)
}

/// Drains a node. With `--wait`, waits until it is empty.
///
/// # Errors
/// `unknown_node`, `drain_blocked`, or when the node was not empty in time.
pub async fn drain(args: &DrainArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    if args.move_data {
        move_data(&args.node, args.to.clone(), client, out).await?;
    }
    if args.force {
        let consequence = format!(
            "The data stays on {node}. The services that use it stop and wait for the node, until \
             `jaco node uncordon {node}`.",
            node = args.node
        );
        warn_about_volumes(&args.node, &consequence, client, out).await;
    }
    let now = client.set_availability(&args.node, Availability::Draining, args.force).await?;
    report(&now, out)?;
    match args.wait.limit() {
        None => Ok(()),
        Some(limit) => wait(&args.node, NodeGoal::Empty, limit, client, out).await,
    }
}

fn report(now: &NodeSummary, out: &mut Output) -> Result<(), Error> {
    let node = &now.node;
    out.result(now, |out| out.line(&format!("{} is {}", node.name, node.status)))?;
    out.flush()
}
