//! Implements `jaco volume …`.

use clap::Subcommand;
use jaco_client::Client;
use serde::Serialize;

use crate::{error::Error, output::Output, resources::volumes};

/// The subcommands of `jaco volume`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the volumes of all deployments, also of deleted ones.
    #[command(alias = "ls")]
    List,
    /// Remove volumes that no service uses, with their data.
    #[command(alias = "rm")]
    Remove {
        /// The volumes, by their names in `jaco volume list`.
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
        /// Remove them even if a rollback could use them again.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Serialize)]
struct VolumeRemovalReport<'a> {
    volume: &'a str,
    removed: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// `volume_not_found`, or `conflict` with the reason why a volume is needed. Earlier volumes are removed then.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::List => volumes::run(client, out).await,
        Command::Remove { volumes, force } => {
            for volume in &volumes {
                client.remove_volume(volume, force).await?;
                let done = VolumeRemovalReport { volume, removed: true };
                out.item(&done, |out| out.line(&format!("Removing volume {volume}")))?;
            }
            Ok(())
        }
    }
}
