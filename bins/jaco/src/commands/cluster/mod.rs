//! Implements `jaco cluster …`.

pub mod init;
pub(crate) mod init_host;
mod recovery_key;
pub mod settings;
pub mod status;
mod traefik;
pub mod transfer_leader;
pub mod upgrade;

use clap::Subcommand;
use jaco_client::Client;

use crate::{error::Error, output::Output};

/// The subcommands of `jaco cluster`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a new cluster on this host, or on another one over SSH.
    Init(init::InitArgs),
    /// Show the cluster status (also works before `jaco cluster init`).
    Status,
    /// Transfer leadership to another node, for example before maintenance.
    TransferLeader(transfer_leader::TransferArgs),
    /// Perform a rolling upgrade of all nodes, ending with the leader.
    Upgrade(upgrade::UpgradeArgs),
    /// Change a cluster setting, or generate a new key with `recovery-key` or `rotate-key`.
    Set(settings::SetArgs),
    /// Show cluster settings.
    Get(settings::GetArgs),
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Init(args) => init::run(&args, client, out).await,
        Command::Status => status::run(client, out).await,
        Command::TransferLeader(args) => transfer_leader::run(&args, client, out).await,
        Command::Upgrade(args) => upgrade::run(args, client, out).await,
        Command::Set(args) => settings::set(&args, client, out).await,
        Command::Get(args) => settings::get(&args, client, out).await,
    }
}
