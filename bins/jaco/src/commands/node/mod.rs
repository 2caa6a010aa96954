//! Implements `jaco node …`.

pub mod add;
pub mod availability;
pub mod inspect;
pub mod issue_join_token;
pub mod join;
pub mod label;
pub mod list;
pub mod remove;
pub mod rotate_key;
mod volumes;
pub(crate) mod wait;

use clap::Subcommand;
use jaco_client::Client;
use jaco_model::model::Availability;

use crate::{cli::GlobalArgs, error::Error, output::Output};

/// The subcommands of `jaco node`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List nodes.
    #[command(visible_alias = "ls")]
    List,
    /// Show the details of a node.
    Inspect(inspect::InspectArgs),
    /// Install JACO on hosts over SSH, and join them to the cluster.
    Add(add::AddArgs),
    /// Create a single-use join token and print the command to run on the new node.
    IssueJoinToken(issue_join_token::IssueArgs),
    /// Join this node to an existing cluster.
    Join(join::JoinArgs),
    /// Mark a node as unschedulable; its existing replicas keep running.
    Cordon(availability::NodeArgs),
    /// Mark a cordoned or drained node as schedulable again.
    Uncordon(availability::NodeArgs),
    /// Move a node's replicas to other nodes and mark it as unschedulable.
    Drain(availability::DrainArgs),
    /// Drain a node and remove it from the cluster.
    #[command(visible_alias = "rm")]
    Remove(remove::RemoveArgs),
    /// Set or remove node labels.
    Label(label::LabelArgs),
    /// Rotate a node's WireGuard key.
    RotateKey(rotate_key::RotateKeyArgs),
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(
    command: Command,
    global: &GlobalArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    match command {
        Command::Add(args) => add::run(&args, None, client, out).await,
        Command::List => list::run(client, out).await,
        Command::Inspect(args) => inspect::run(&args, client, out).await,
        Command::IssueJoinToken(args) => issue_join_token::run(&args, client, out).await,
        Command::Join(args) => join::run(&args, global.timeout, client, out).await,
        Command::Cordon(args) => {
            availability::run(&args.node, Availability::Cordoned, client, out).await
        }
        Command::Uncordon(args) => {
            availability::run(&args.node, Availability::Active, client, out).await
        }
        Command::Drain(args) => availability::drain(&args, client, out).await,
        Command::Remove(args) => remove::run(&args, None, client, out).await,
        Command::Label(args) => label::run(&args, client, out).await,
        Command::RotateKey(args) => rotate_key::run(&args, client, out).await,
    }
}
