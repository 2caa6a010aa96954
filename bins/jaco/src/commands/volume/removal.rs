//! Implements `jaco volume remove`.

use clap::Args;
use jaco_client::{Client, RemoveVolumeOptions, VolumeHandle};
use jaco_model::model::{NodeName, VolumeBackupId};
use serde::Serialize;

use crate::{args::complete, error::Error, output::Output, resources::backups::describe_backup};

/// The arguments of `jaco volume remove`.
#[derive(Debug, Args)]
pub struct RemoveVolumeArgs {
    /// Volume IDs (such as shop/data), volume names in the container engine, or IDs of copies.
    #[arg(required = true, value_name = "VOLUME", add = complete::volumes())]
    volumes: Vec<String>,
    /// Remove the volumes even if a rollback could need them.
    #[arg(long)]
    force: bool,
    /// Remove the volumes only from this node (default: all nodes).
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    node: Option<NodeName>,
    /// Delete the data immediately, also from the trash. Needs the role admin.
    #[arg(long)]
    purge: bool,
    /// Delete this backup, or `all` of them, instead of the volume. Needs the role admin.
    #[arg(long, value_name = "ID", conflicts_with_all = ["force", "node", "purge"])]
    backup: Vec<VolumeBackupId>,
}

#[derive(Serialize)]
struct VolumeRemovalReport<'a> {
    volume: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a NodeName>,
    removed: bool,
}

pub(super) async fn run(
    args: &RemoveVolumeArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let node = args.node.as_ref();
    let options = RemoveVolumeOptions::new().with_node(node.cloned()).with_force(args.force);

    for volume in &args.volumes {
        let handle = client.volume(volume.as_str());
        if !args.backup.is_empty() {
            remove_backups(&handle, &args.backup, out).await?;
            continue;
        }

        // The cluster also removes a copy by this request, if no volume has the name.
        if args.purge {
            handle.purge(&options).await?;
        } else {
            handle.remove(&options).await?;
        }

        let place = node.map(|node| format!(" from {node}")).unwrap_or_default();
        let report = VolumeRemovalReport { volume, node, removed: true };
        out.item(&report, |out| out.line(&format!("Removing volume {volume}{place}")))?;
    }
    Ok(())
}

async fn remove_backups(
    volume: &VolumeHandle,
    named: &[VolumeBackupId],
    out: &mut Output,
) -> Result<(), Error> {
    let mut ids = named.to_vec();
    if named.iter().any(|id| id.as_str().eq_ignore_ascii_case("all")) {
        let list = volume.backups().await?;
        for problem in &list.problems {
            out.warn(&format!("some backups may stay: {problem}"));
        }
        if list.backups.is_empty() {
            out.warn(&format!("{} has no backups", volume.id()));
        }

        ids.clear();
        for backup in &list.backups {
            if backup.is_kept {
                out.warn(&format!("{} is kept for good, and stays", describe_backup(backup)));
            } else {
                ids.push(backup.backup_id());
            }
        }
    }

    for id in &ids {
        let backup = volume.remove_backup(id).await?;
        out.item(&backup, |out| out.line(&format!("Deleted {}", describe_backup(&backup))))?;
    }
    Ok(())
}
