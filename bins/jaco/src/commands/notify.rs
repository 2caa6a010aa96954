//! Implements `jaco notify …`.

use base64::prelude::*;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use jaco_client::{Client, StatusQuery};
use jaco_model::model::{NotificationChannel, NotificationFilter, NotificationKind as Kind};
use serde_json::json;

use crate::{
    args::secret::read_secret,
    error::Error,
    output::{Output, table::Table},
};

const TELEGRAM_API: &str = "https://api.telegram.org";

/// The subcommands of `jaco notify`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a target, or replace the one with this name.
    #[command(after_help = "A URL or token of - is read from standard input.

Examples:
  jaco notify add phone --ntfy https://ntfy.sh/my-secret-topic
  jaco notify add shop --slack - --deployments 'shop*' --deploys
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
    /// Send through a bot of Telegram: its token, or its URL on a Bot API server.
    #[arg(long, value_name = "TOKEN", group = "kind", requires = "chat")]
    telegram: Option<String>,
    /// Chat of Telegram: its ID, or @ and the name of a channel.
    #[arg(long, value_name = "CHAT", requires = "telegram", allow_hyphen_values = true)]
    chat: Option<String>,
    /// Post to an application of Gotify; the URL ends in `/message?token=…`.
    #[arg(long, value_name = "URL", group = "kind")]
    gotify: Option<String>,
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
    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Debug, Args)]
#[group(multiple = true, conflicts_with = "heartbeat")]
struct FilterArgs {
    /// Send only what concerns these deployments; globs, separated by commas (default: all, and
    /// the cluster itself).
    #[arg(long, value_name = "GLOB", value_delimiter = ',')]
    deployments: Vec<String>,
    /// Send only problems of at least this severity (default: warning).
    #[arg(long, value_enum, ignore_case = true)]
    severity: Option<Severity>,
    /// Also send the problems of previews.
    #[arg(long)]
    previews: bool,
    /// Also send a message for each successful deploy.
    #[arg(long)]
    deploys: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Severity {
    Warning,
    Critical,
}

impl From<FilterArgs> for NotificationFilter {
    fn from(args: FilterArgs) -> Self {
        let mut filter = Self::default();
        filter.deployments = args.deployments;
        filter.critical_only = args.severity == Some(Severity::Critical);
        filter.previews = args.previews;
        filter.deploys = args.deploys;
        filter
    }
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
        (Kind::Telegram, args.telegram),
        (Kind::Gotify, args.gotify),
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
    if channel.kind == Kind::Telegram && !channel.url.contains("://") {
        channel.url = format!("{TELEGRAM_API}/bot{}", channel.url.trim());
    }

    let mut secret = None;
    if channel.kind == Kind::Webhook {
        channel.secret = format!("whsec_{}", BASE64_STANDARD.encode(rand::random::<[u8; 32]>()));
        secret = Some(channel.secret.clone());
    }
    channel.sender = args.from.or(args.email.first().cloned()).unwrap_or_default();
    channel.recipients = args.chat.map_or(args.email, |chat| vec![chat]);
    channel.filter = args.filter.into();

    let filter = channel.filter.clone();
    client.add_notification_target(&name, channel).await?;
    warn_of_idle_options(&filter, client, out).await;
    out.result(&json!({"name": name, "secret": secret}), |out| {
        out.line(&format!("Added {name}; `jaco notify test {name}` tries it"))?;
        if let Some(secret) = &secret {
            out.line(&format!("Signing secret, shown only now: {secret}"))?;
        }
        Ok(())
    })
}

/// Warns of the parts of a filter that select nothing, so that nobody waits for their messages.
async fn warn_of_idle_options(filter: &NotificationFilter, client: &Client, out: &Output) {
    if filter.critical_only && filter.previews {
        out.warn("the problems of previews are never critical, so this target gets none of them");
    }

    // A glob is often meant for deployments to come. The target has been added, so a failure here is
    // no failure of the command.
    let mut names = filter.deployments.iter().filter_map(|name| name.parse().ok()).peekable();
    if names.peek().is_some()
        && let Ok(view) = client.status(&StatusQuery::default()).await
    {
        for name in names.filter(|name| view.deployment(name).is_none()) {
            out.warn(&format!("there is no deployment {name} yet"));
        }
    }
}

async fn list(client: &Client, out: &mut Output) -> Result<(), Error> {
    let targets = client.notification_targets().await?;
    out.result(&targets, |out| {
        let mut table = Table::new(&["NAME", "KIND", "HOST", "PENDING", "REASON", "FILTER"]);
        for target in &targets {
            let fields = [
                target.name.clone(),
                target.kind.to_string(),
                target.host.clone(),
                target.pending.to_string(),
                target.error.clone().unwrap_or_default(),
                describe_filter(&target.filter),
            ];
            table.row(fields.map(Into::into));
        }
        let table = table.render(out);
        out.text(&table)
    })
}

fn describe_filter(filter: &NotificationFilter) -> String {
    let options = [
        (filter.critical_only, "only critical"),
        (filter.previews, "with previews"),
        (filter.deploys, "with deploys"),
    ];
    let options = options.into_iter().filter_map(|(is_set, text)| is_set.then_some(text));
    let parts: Vec<_> = filter.deployments.iter().map(String::as_str).chain(options).collect();
    parts.join(", ")
}
