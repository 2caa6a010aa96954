//! Implements `jaco volume remove`.

use clap::Args;
use jaco_api::model::NodeName;
use jaco_client::{Client, RemoveVolumeOptions};
use serde::Serialize;

use crate::{args::complete, error::Error, output::Output};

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
        // The cluster also removes a copy by this request, if no volume has the name.
        let handle = client.volume(volume.as_str());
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
