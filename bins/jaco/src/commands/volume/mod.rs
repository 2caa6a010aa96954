//! Implements `jaco volume …`.

pub(crate) mod applications;
mod archives;
mod backups;
pub(crate) mod follow;
mod removal;
mod report;
mod restore;
pub(crate) mod transfers;
mod undelete;

use clap::Subcommand;
use jaco_client::{Client, ForgetVolumeOptions};
use jaco_model::model::NodeName;
use serde::Serialize;

use crate::{
    args::complete,
    error::Error,
    output::Output,
    project::ProjectArgs,
    resources::{copies, trash, volumes},
};

/// The subcommands of `jaco volume`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List volumes, including volumes left by deleted deployments, and the trash.
    #[command(visible_alias = "ls")]
    List {
        /// List only the deleted volumes that can still be brought back.
        #[arg(long)]
        trash: bool,
    },
    /// Show the details of volumes, including their copies on each node.
    Inspect {
        /// Volume IDs (such as shop/data) or volume names in the container engine.
        #[arg(required = true, value_name = "VOLUME", add = complete::volumes())]
        volumes: Vec<String>,
    },
    /// Move a volume and its services to another node.
    #[command(
        after_help = "The data is copied while the services run; they stop only for the last \
                      changes. Services that share a volume move together, with their sidecars. \
                      The previous data stays for a week."
    )]
    Move(transfers::MoveArgs),
    /// Write one instant of a volume as a tar archive.
    Export(archives::ExportArgs),
    /// Replace the content of a volume with a tar archive, and restart its services.
    #[command(after_help = "The command always waits. The previous data stays for a week.")]
    Import(archives::ImportArgs),
    /// Copy a volume into another volume, and restart the destination's services.
    #[command(
        after_help = "If both volumes have the same key, as in shop/data and staging/data, the \
                      other volumes to which the same container writes are cloned at the same \
                      instant. The command always waits. The previous data stays for a week."
    )]
    Clone(transfers::CloneArgs),
    /// Back up a volume, or all volumes of an application, now.
    #[command(after_help = "The volumes to which one container writes are backed up together.")]
    Backup(backups::BackupVolumeArgs),
    /// List the backups of volumes.
    Backups {
        /// Volume ID, such as shop/data, or a deployment (default: all volumes).
        #[arg(value_name = "VOLUME|DEPLOYMENT", add = complete::volumes())]
        volume: Option<String>,
    },
    /// Keep a backup for good, so that no retention rule deletes it.
    Keep(backups::KeepBackupArgs),
    /// Replace a volume with a backup or a copy, and restart its services.
    #[command(
        after_help = "Without --as, the other volumes to which the same container writes are \
                      restored too. The previous data stays for a week."
    )]
    Restore(restore::RestoreVolumeArgs),
    /// Start the services of a volume on its newest copy, because its node is down or its data is lost.
    #[command(
        after_help = "Writes since the copy are lost. If the node returns, its data is kept as a \
                      diverged copy."
    )]
    Promote(backups::PromoteArgs),
    /// List standing copies, and the previous data of moved or replaced volumes.
    Copies,
    /// List running and recent moves, backups, restores and other transfers.
    Transfers(transfers::TransferWait),
    /// Cancel a transfer. Its services keep their data and their node.
    Cancel {
        /// ID of the transfer or of its volume.
        #[arg(value_name = "TRANSFER|VOLUME", add = complete::volumes())]
        transfer: String,
    },
    /// Use the existing copies of volumes on a node, and move their services to that node.
    #[command(
        after_help = "No data is copied: the volumes must already exist on the node. The copies \
                      that the services used previously are kept as spares."
    )]
    Adopt {
        /// Volume IDs (such as shop/data) or volume names in the container engine.
        #[arg(required = true, value_name = "VOLUME", add = complete::volumes())]
        volumes: Vec<String>,
        /// Node that holds the volumes.
        #[arg(long, value_name = "NODE", add = complete::nodes())]
        node: NodeName,
    },
    /// Stop tracking a volume without deleting its data.
    #[command(after_help = "Any service waiting for the volume starts with an empty volume.")]
    Forget {
        /// Volume ID (such as shop/data) or volume name in the container engine.
        #[arg(value_name = "VOLUME", add = complete::volumes())]
        volume: String,
        /// Forget the volume only on this node (default: all nodes).
        #[arg(long, value_name = "NODE", add = complete::nodes())]
        node: Option<NodeName>,
    },
    /// Remove unused volumes, copies or backups. A volume stays in the trash for a week.
    #[command(visible_alias = "rm")]
    Remove(removal::RemoveVolumeArgs),
    /// Bring deleted volumes back from the trash.
    #[command(
        after_help = "The volumes that were deleted together on one node come back together. The \
                      command always waits."
    )]
    Undelete(undelete::UndeleteArgs),
}

#[derive(Serialize)]
struct VolumeAdoptionReport<'a> {
    volumes: &'a [String],
    node: &'a NodeName,
    adopted: bool,
}

#[derive(Serialize)]
struct ForgottenVolumeReport<'a> {
    volume: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a NodeName>,
    forgotten: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// `volume_not_found`, or `conflict` with the reason why a volume is needed. Earlier volumes are removed then.
pub async fn run(
    command: Command,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    match command {
        Command::List { trash: false } => volumes::run(client, out).await,
        Command::List { trash: true } => trash::run(client, out).await,
        Command::Inspect { volumes } => volumes::inspect(&volumes, client, out).await,
        Command::Move(args) => transfers::run_move(args, client, out).await,
        Command::Export(args) => archives::export(args, client, out).await,
        Command::Import(args) => archives::import(args, client, out).await,
        Command::Clone(args) => transfers::run_clone(args, client, out).await,
        Command::Backup(args) => backups::back_up(args, project, client, out).await,
        Command::Backups { volume } => {
            crate::resources::backups::run(volume.as_deref(), client, out).await
        }
        Command::Keep(args) => backups::keep(args, client, out).await,
        Command::Restore(args) => restore::run(args, project, client, out).await,
        Command::Promote(args) => backups::promote(args, client, out).await,
        Command::Copies => copies::run(client, out).await,
        Command::Transfers(wait) => transfers::list(wait, client, out).await,
        Command::Cancel { transfer } => transfers::cancel(&transfer, client, out).await,
        Command::Adopt { volumes, node } => adopt(&volumes, &node, client, out).await,
        Command::Forget { volume, node } => forget(&volume, node.as_ref(), client, out).await,
        Command::Undelete(args) => undelete::run(&args, client, out).await,
        Command::Remove(args) => removal::run(&args, client, out).await,
    }
}

async fn adopt(
    volumes: &[String],
    node: &NodeName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    client.adopt_volumes(volumes, node).await?;

    out.result(&VolumeAdoptionReport { volumes, node, adopted: true }, |out| {
        for volume in volumes {
            out.line(&format!("Adopted volume {volume} on {node}"))?;
        }
        Ok(())
    })?;
    out.flush()?;
    out.say(&format!(
        "The services move to {node}; `jaco status` shows their progress. \
         A previous copy is kept as a spare."
    ));
    Ok(())
}

async fn forget(
    volume: &str,
    node: Option<&NodeName>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    client.volume(volume).forget(&ForgetVolumeOptions::new().with_node(node.cloned())).await?;

    let place = node.map(|node| format!(" on {node}")).unwrap_or_default();
    let report = ForgottenVolumeReport { volume, node, forgotten: true };
    out.result(&report, |out| out.line(&format!("Forgot volume {volume}{place}")))?;
    out.flush()?;
    out.say(
        "No data was deleted. A service that waits for this volume starts with an empty volume.",
    );
    Ok(())
}
