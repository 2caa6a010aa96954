//! Implements `jaco node rotate-key`, which creates a new private key for a node's WireGuard tunnels.

use clap::Args;
use jaco_client::Client;
use jaco_model::model::NodeName;

use crate::{args::complete, error::Error, output::Output};

/// The arguments of `jaco node rotate-key`.
#[derive(Debug, Args)]
#[command(
    after_help = "The private key never leaves the node, and its tunnels switch to the new key \
                  automatically. To rotate the data key that encrypts secrets, use `jaco cluster \
                  set rotate-key`."
)]
pub struct RotateKeyArgs {
    /// Name of the node.
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: NodeName,
}

/// Rotates the key and prints the new public key.
///
/// # Errors
/// `unknown_node`, `validation_failed` when the node has no mesh, `node_unreachable`.
pub async fn run(args: &RotateKeyArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let rotation = client.rotate_mesh_key(&args.node).await?;
    out.result(&rotation, |out| {
        out.line(&format!("{} has a new mesh key: {}", rotation.node, rotation.public_key))
    })
}
