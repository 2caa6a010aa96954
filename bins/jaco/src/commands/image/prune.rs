//! Implements `jaco image prune`, which removes the images that nothing needs any more.

use clap::Args;
use jaco_client::Client;
use jaco_model::model::{NodeName, PrunedNode};

use crate::{
    args::complete,
    error::Error,
    output::{Output, style::bytes, table::Table},
};

/// The arguments of `jaco image prune`.
#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Node to prune (default: all nodes).
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: Option<NodeName>,
    /// Show which images would be removed and why, without removing them.
    #[arg(long)]
    pub dry_run: bool,
}

/// Removes the images and prints all images with the reasons why they stay or go.
///
/// # Errors
/// When a node could not be asked or cannot list its images. The other nodes remove theirs.
pub async fn run(args: &PruneArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let nodes = client.prune_images(args.node.as_ref(), args.dry_run).await?;
    out.result(&nodes, |out| print(&nodes, args.dry_run, out))?;
    let reason = |node: &PrunedNode| Some(format!("{}: {}", node.node, node.error.as_ref()?));
    let reasons: Vec<_> = nodes.iter().filter_map(reason).collect();
    if reasons.is_empty() { Ok(()) } else { Err(Error::ImagesNotPruned { reasons }) }
}

fn print(nodes: &[PrunedNode], dry_run: bool, out: &mut Output) -> Result<(), Error> {
    let (removed, kept) = if dry_run { ("remove", "keep") } else { ("removed", "kept") };
    let mut table = Table::new(&["NODE", "IMAGE", "SIZE", "ACTION", "REASON"]);
    for node in nodes {
        for image in &node.images {
            table.row([
                node.node.as_str().into(),
                image.names.join(", ").into(),
                bytes(image.size_bytes).into(),
                if image.removed { removed } else { kept }.into(),
                image.reason.as_str().into(),
            ]);
        }
    }
    let text = table.render(out);
    out.text(&text)
}
