//! Implements `jaco node join`, which adds the local node to an existing cluster.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, ErrorCode, NodeGoal};

use super::wait::wait;
use crate::{commands::apply::DEFAULT_WAIT, error::Error, output::Output, systemd};

/// The arguments of `jaco node join`.
#[derive(Debug, Args)]
#[command(
    after_help = "Waits up to 5m for the node to become ready; use --timeout to change this."
)]
pub struct JoinArgs {
    /// Address of any node in the cluster.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: String,
    /// Join token from `jaco node issue-join-token`.
    #[arg(long, value_name = "TOKEN", env = "JACO_JOIN_TOKEN", hide_env_values = true)]
    pub token: String,
    /// Do not enable the systemd unit that starts jacod at boot.
    #[arg(long)]
    pub no_systemd_enable: bool,
}

/// Joins the cluster and waits until the node can run replicas.
///
/// # Errors
/// `join_token_invalid`, `join_token_consumed`, `join_token_expired`, `ca_mismatch`, `peer_unreachable`,
/// `node_already_member`, `cluster_already_initialized`; or when the node was not ready in time. It then
/// belongs to the cluster nevertheless.
pub async fn run(
    args: &JoinArgs,
    timeout: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let joined = client.join(&args.peer, &args.token).await.map_err(explain_unreachable)?;
    out.say(&format!("{} was accepted by the cluster; waiting until it is ready", joined.node));
    if !args.no_systemd_enable {
        systemd::enable(out).await;
    }
    let limit = timeout.unwrap_or(DEFAULT_WAIT);
    wait(&joined.node, NodeGoal::Ready, limit, client, out).await?;
    out.result(&joined, |out| {
        out.line(&format!("Cluster:  {}", joined.cluster_id))?;
        out.line(&format!("Node:     {} (number {})", joined.node, joined.node_id))
    })
}

/// Adds the cause that operators do not think of: the peer has detected the wrong address.
fn explain_unreachable(error: jaco_client::Error) -> jaco_client::Error {
    match error {
        jaco_client::Error::Api(error) if error.code == ErrorCode::PeerUnreachable => {
            let hint = "check that no firewall blocks the port. If this host cannot reach that \
                        address at all, set `advertise_addr` in the peer's /etc/jaco/jacod.yaml, \
                        restart its daemon, and join with the new address";
            error.with("hint", hint).into()
        }
        other => other,
    }
}
