//! Implements `jaco token …`.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use jaco_client::{Client, IssueToken};
use jaco_model::model::{Identity, OperatorToken, Role, Timestamp};
use serde::Serialize;

use crate::{
    cli::duration,
    error::Error,
    output::{
        Output,
        style::upper,
        table::{Field, Table},
    },
};

/// The subcommands of `jaco token`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token and print it (it is shown only once).
    Issue(IssueArgs),
    /// Revoke an identity's token.
    #[command(visible_alias = "rm")]
    Revoke {
        /// Identity whose token to revoke.
        identity: Identity,
    },
    /// List tokens (their secrets are not shown).
    #[command(visible_alias = "ls")]
    List,
}

/// The permissions of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleArg {
    /// Full access.
    Admin,
    /// View and change deployments.
    Deployer,
    /// View deployments.
    Viewer,
}

/// The arguments of `jaco token issue`.
#[derive(Debug, Args)]
pub struct IssueArgs {
    /// Identity of the user or application that will use the token.
    #[arg(long, value_name = "IDENTITY")]
    pub name: Identity,
    /// Role to grant.
    #[arg(long, value_enum, default_value = "admin")]
    pub role: RoleArg,
    /// Restrict the token to deployments that match these comma-separated globs (default: all
    /// deployments).
    #[arg(long, value_name = "GLOB", value_delimiter = ',')]
    pub deployments: Vec<String>,
    /// Allow deploying containers with host access, such as privileged containers.
    #[arg(long)]
    pub allow_privileged: bool,
    /// How long the token is valid, such as 24h (default: no expiry).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub ttl: Option<Duration>,
    /// Replace the identity's existing token.
    #[arg(long)]
    pub rotate: bool,
}

#[derive(Serialize)]
struct Revoked<'a> {
    identity: &'a Identity,
    revoked: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Issue(args) => issue(args, client, out).await,
        Command::Revoke { identity } => {
            client.revoke_token(&identity).await?;
            let done = Revoked { identity: &identity, revoked: true };
            out.result(&done, |out| out.line(&format!("Revoked token of {identity}")))
        }
        Command::List => list(client, out).await,
    }
}

async fn issue(args: IssueArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let issued = client
        .issue_token(&IssueToken {
            identity: args.name,
            role: match args.role {
                RoleArg::Admin => Role::Admin,
                RoleArg::Deployer => Role::Deployer,
                RoleArg::Viewer => Role::Viewer,
            },
            deployments: args.deployments,
            allow_privileged: args.allow_privileged,
            ttl: args.ttl,
            rotate: args.rotate,
        })
        .await?;
    out.result(&issued, |out| out.line(&issued.token))?;
    out.flush()?;
    out.say("The token is not stored and will not be shown again.");
    Ok(())
}

async fn list(client: &Client, out: &mut Output) -> Result<(), Error> {
    let tokens = client.tokens().await?;
    out.result(&tokens, |out| {
        let table = table(&tokens, out.now()).render(out);
        out.text(&table)
    })
}

fn table(tokens: &[OperatorToken], now: Timestamp) -> Table {
    let mut table = Table::new(&[
        "IDENTITY",
        "ROLE",
        "DEPLOYMENTS",
        "PRIVILEGED",
        "STATUS",
        "ISSUED",
        "EXPIRES",
    ])
    .with_optional(&["ISSUED"]);
    for token in tokens {
        let status = match (token.revoked_at, token.expires_at) {
            (Some(_), _) => "REVOKED",
            (None, Some(end)) if end <= now => "EXPIRED",
            _ => "ACTIVE",
        };
        table.row([
            token.identity.as_str().into(),
            upper(&token.role).into(),
            if token.deployments.is_empty() {
                "*".into()
            } else {
                token.deployments.join(",").into()
            },
            if token.allow_privileged { "yes".into() } else { "no".into() },
            Field::state(status.to_owned()),
            token.issued_at.to_string().into(),
            token.expires_at.map(|t| t.to_string()).unwrap_or_default().into(),
        ]);
    }
    table
}
