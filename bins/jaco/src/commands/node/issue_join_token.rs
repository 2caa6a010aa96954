//! Implements `jaco node issue-join-token`, which issues a token that admits one node.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, JoinToken};
use serde::Serialize;

use crate::{
    cli::duration,
    error::Error,
    output::{Output, Printable},
};

/// The arguments of `jaco node issue-join-token`.
#[derive(Debug, Args)]
pub struct IssueArgs {
    /// How long the token is valid [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub ttl: Option<Duration>,
    /// Also print the CA certificate (the token already contains its fingerprint).
    #[arg(long)]
    pub show_ca: bool,
    /// Admit the node as a witness, which votes but runs no replicas and takes no traffic.
    #[arg(long)]
    pub witness: bool,
}

#[derive(Serialize)]
struct JoinTokenReport<'a> {
    #[serde(flatten)]
    issued: &'a JoinToken,
    command: &'a str,
}

/// Issues the token and prints the command to run on the new node.
///
/// # Errors
/// `permission_denied` without the role admin.
pub async fn run(args: &IssueArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let issued = issue_token(args.witness, args.ttl, client).await?;
    // Minimal systems have only root and no `sudo`.
    let sudo = if out.is_root { "" } else { "sudo " };
    let command = format!("{sudo}jaco node join --peer {} --token {}", issued.peer, issued.token);
    out.result(&JoinTokenReport { issued: &issued, command: &command }, |out| {
        out.line(&command)?;
        if args.show_ca { out.text(&Printable::from_lines(&issued.ca_pem)) } else { Ok(()) }
    })?;
    out.flush()?;
    let role = if args.witness { "witness" } else { "node" };
    out.say(&format!(
        "The token admits one {role} until {}. It is not stored and will not be shown again.",
        issued.expires_at
    ));
    Ok(())
}

pub(super) async fn issue_token(
    is_witness: bool,
    ttl: Option<Duration>,
    client: &Client,
) -> Result<JoinToken, jaco_client::Error> {
    if is_witness {
        client.issue_witness_token(ttl).await
    } else {
        client.issue_join_token(ttl).await
    }
}
