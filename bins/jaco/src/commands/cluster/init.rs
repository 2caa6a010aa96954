//! Implements `jaco cluster init`, which creates a cluster on the local node.

use clap::Args;
use jaco_client::{Client, Initialized, SshDestination};
use serde::Serialize;

use super::recovery_key;
use crate::{
    error::Error,
    hosts::{HostArgs, report_exposure},
    output::Output,
    systemd,
};

/// The arguments of `jaco cluster init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Host on which to install JACO and create the cluster, over SSH [default: this host]. --context names the new context.
    #[arg(value_name = "USER@HOST", conflicts_with = "no_systemd_enable")]
    pub host: Option<SshDestination>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub setup: HostArgs,
    /// Name of the initial operator token.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    pub name: String,
    /// Do not enable the systemd unit that starts jacod at boot.
    #[arg(long)]
    pub no_systemd_enable: bool,
}

#[derive(Serialize)]
struct InitReport<'a> {
    #[serde(flatten)]
    cluster: &'a Initialized,
    /// Absent if the cluster has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_key: Option<&'a str>,
}

/// Creates the cluster, prints the operator token and the recovery key once, and makes the daemon start at boot.
///
/// # Errors
/// `cluster_already_initialized`.
pub async fn run(args: &InitArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let made = client.cluster_init(&args.name).await?;
    // The cluster exists, so a problem with the key must not hide the operator token.
    let created = recovery_key::create(client).await;
    let key = created.as_ref().ok().map(|key| key.secret.as_str());
    out.result(&InitReport { cluster: &made, recovery_key: key }, |out| {
        out.line(&format!("Cluster:        {}", made.cluster_id))?;
        out.line(&format!("Node:           {}", made.node))?;
        out.line(&format!("API:            {}", made.api_addr))?;
        out.line(&format!("Operator token: {}", made.token))?;
        out.line(&format!("CA fingerprint: {}", made.ca_fingerprint))?;
        if let Some(key) = key {
            out.line(&format!("Recovery key:   {key}"))?;
        }
        out.line("")?;
        out.line("To use it from another machine:")?;
        out.line(&format!(
            "  jaco context add {} --server {} --token {} --ca-fingerprint {}",
            made.node, made.api_addr, made.token, made.ca_fingerprint
        ))
    })?;
    out.flush()?;
    match &created {
        Ok(key) => {
            out.say("The token and the recovery key are not stored and will not be shown again.");
            out.say(recovery_key::ADVICE);
            if key.unconfirmed.is_some() {
                out.warn(recovery_key::UNCONFIRMED);
            }
        }
        Err(error) => {
            out.say("The operator token is not stored and will not be shown again.");
            out.warn(&format!(
                "there is no recovery key, so no backup can be written: {error}; \
                 `jaco cluster set recovery-key` creates one"
            ));
        }
    }
    if let Ok(address) = made.api_addr.parse() {
        report_exposure(address, out);
    }
    if !args.no_systemd_enable {
        systemd::enable(out).await;
    }
    Ok(())
}
