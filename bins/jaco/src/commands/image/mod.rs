//! Implements `jaco image …`.

pub mod list;
pub mod prune;
pub mod push;

use clap::Subcommand;
use jaco_client::Client;

use crate::{error::Error, output::Output};

/// The subcommands of `jaco image`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Push local images directly to the cluster, without a registry.
    Push(push::PushArgs),
    /// List the images on all nodes.
    #[command(visible_alias = "ls")]
    List,
    /// Remove unused images.
    Prune(prune::PruneArgs),
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Push(args) => push::run(&args, client, out).await,
        Command::List => list::run(client, out).await,
        Command::Prune(args) => prune::run(&args, client, out).await,
    }
}
