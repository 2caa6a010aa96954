//! Implements `jaco notify …`.

use base64::prelude::*;
use clap::{ArgGroup, Args, Subcommand};
use jaco_api::model::{NotificationChannel, NotificationKind as Kind};
use jaco_client::Client;
use serde_json::json;

use crate::{
    args::secret::read_secret,
    error::Error,
    output::{Output, table::Table},
};

/// The subcommands of `jaco notify`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a target, or replace the one with this name.
    #[command(after_help = "A URL of - is read from standard input.

Examples:
  jaco notify add phone --ntfy https://ntfy.sh/my-secret-topic
  jaco notify add ops --email ops@example.com --smtp smtp://user:password@mail.example.com:587")]
    Add(Box<AddTargetArgs>),
    /// List the targets, with their undelivered messages and errors.
    #[command(visible_alias = "ls")]
    List,
    /// Send a test message.
    Test {
        /// Name of the target.
        name: String,
    },
    /// Remove a target.
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the target.
        name: String,
    },
}

/// The arguments of `jaco notify add`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("kind").required(true)))]
pub struct AddTargetArgs {
    /// Name of the target.
    name: String,
    /// Post signed JSON (Standard Webhooks), and print the signing secret.
    #[arg(long, value_name = "URL", group = "kind")]
    webhook: Option<String>,
    /// Post to an incoming webhook of Slack.
    #[arg(long, value_name = "URL", group = "kind")]
    slack: Option<String>,
    /// Post to a webhook of Discord.
    #[arg(long, value_name = "URL", group = "kind")]
    discord: Option<String>,
    /// Publish to a topic of ntfy.
    #[arg(long, value_name = "URL", group = "kind")]
    ntfy: Option<String>,
    /// Request this URL every 30 seconds, so that another service notices if the cluster is gone.
    #[arg(long, value_name = "URL", group = "kind")]
    heartbeat: Option<String>,
    /// Send e-mail to these addresses, separated by commas.
    #[arg(long, value_name = "ADDRESS", group = "kind", value_delimiter = ',', requires = "smtp")]
    email: Vec<String>,
    /// Mail server: smtp://… for STARTTLS, or smtps://… for TLS.
    #[arg(long, value_name = "URL", requires = "email")]
    smtp: Option<String>,
    /// Sender of e-mails (default: the first recipient).
    #[arg(long, value_name = "ADDRESS", requires = "email")]
    from: Option<String>,
}

/// Runs a subcommand.
///
/// # Errors
/// `permission_denied`, `validation_failed`, or `peer_unreachable` if a test fails.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Add(args) => add(*args, client, out).await,
        Command::List => list(client, out).await,
        Command::Test { name } => {
            client.test_notification_target(&name).await?;
            out.result(&json!({"name": name}), |out| {
                out.line(&format!("Sent a test message to {name}"))
            })
        }
        Command::Remove { name } => {
            client.remove_notification_target(&name).await?;
            out.result(&json!({"name": name}), |out| out.line(&format!("Removed {name}")))
        }
    }
}

async fn add(args: AddTargetArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let urls = [
        (Kind::Webhook, args.webhook),
        (Kind::Slack, args.slack),
        (Kind::Discord, args.discord),
        (Kind::Ntfy, args.ntfy),
        (Kind::Heartbeat, args.heartbeat),
        (Kind::Email, args.smtp),
    ];
    let name = args.name;

    // The parser requires exactly one kind.
    let mut channel = urls
        .into_iter()
        .find_map(|(kind, url)| Some(NotificationChannel::new(kind, url?)))
        .unwrap_or_default();
    if channel.url == "-" {
        channel.url = read_secret("URL", out)?.to_string();
    }

    let mut secret = None;
    if channel.kind == Kind::Webhook {
        channel.secret = format!("whsec_{}", BASE64_STANDARD.encode(rand::random::<[u8; 32]>()));
        secret = Some(channel.secret.clone());
    }
    channel.sender = args.from.or(args.email.first().cloned()).unwrap_or_default();
    channel.recipients = args.email;

    client.add_notification_target(&name, channel).await?;
    out.result(&json!({"name": name, "secret": secret}), |out| {
        out.line(&format!("Added {name}; `jaco notify test {name}` tries it"))?;
        if let Some(secret) = &secret {
            out.line(&format!("Signing secret, shown only now: {secret}"))?;
        }
        Ok(())
    })
}

async fn list(client: &Client, out: &mut Output) -> Result<(), Error> {
    let targets = client.notification_targets().await?;
    out.result(&targets, |out| {
        let mut table = Table::new(&["NAME", "KIND", "HOST", "PENDING", "REASON"]);
        for target in &targets {
            table.row(
                [
                    &target.name,
                    target.kind.as_str(),
                    &target.host,
                    &target.pending.to_string(),
                    target.error.as_deref().unwrap_or_default(),
                ]
                .map(Into::into),
            );
        }
        let table = table.render(out);
        out.text(&table)
    })
}
