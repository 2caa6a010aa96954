//! Implements `jaco cluster transfer-leader`, which makes another voter the leader.

use clap::Args;
use jaco_client::Client;
use jaco_model::model::NodeName;
use serde::Serialize;

use crate::{args::complete, error::Error, output::Output};

/// The arguments of `jaco cluster transfer-leader`.
#[derive(Debug, Args)]
pub struct TransferArgs {
    /// Node to make the leader (default: the most up-to-date voter).
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: Option<NodeName>,
}

#[derive(Serialize)]
struct LeaderReport {
    leader: NodeName,
}

/// Transfers the leadership and prints the new leader.
///
/// # Errors
/// `unknown_node`; `conflict` when the node is not a voter; `no_leader` when it did not become the leader.
pub async fn run(args: &TransferArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let leader = client.transfer_leader(args.node.as_ref()).await?;
    let report = LeaderReport { leader };
    out.result(&report, |out| out.line(&format!("{} is the leader", report.leader)))
}
