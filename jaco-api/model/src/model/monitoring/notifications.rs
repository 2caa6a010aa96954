//! Messages about problems, and their targets.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::problems::ClusterProblem;
use crate::model::{DeploymentName, Digest, Timestamp, container::is_default};

named_enum! {
    /// The format that a target expects.
    NotificationKind {
        /// JSON that is signed as Standard Webhooks describes.
        #[default]
        Webhook = "webhook",
        /// An incoming webhook of Slack.
        Slack = "slack",
        /// A webhook of Discord.
        Discord = "discord",
        /// A topic of ntfy.
        Ntfy = "ntfy",
        /// E-mail through an SMTP server.
        Email = "email",
        /// A GET request every 30 seconds, instead of messages.
        Heartbeat = "heartbeat",
        /// A chat of Telegram, through a bot.
        Telegram = "telegram",
        /// An application of Gotify.
        Gotify = "gotify",
    }
}

/// The way to reach a target. The cluster stores it encrypted, and never returns it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NotificationChannel {
    /// Its format.
    pub kind: NotificationKind,
    /// Its URL, or the URL of the SMTP server.
    pub url: String,
    /// The signing key of a webhook: `whsec_` and 24 to 64 bytes in Base64.
    pub secret: String,
    /// The sender of e-mails.
    pub sender: String,
    /// The recipients of e-mails, or the one chat of Telegram.
    pub recipients: Vec<String>,
    /// Selects its messages. It is not a secret, so it is stored apart from the other fields.
    #[serde(skip)]
    pub filter: NotificationFilter,
}

/// Selects the messages of a target. By default, it gets all problems, except for previews.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NotificationFilter {
    /// Globs of the deployments that a message must concern. If it is empty, the target also gets
    /// the problems that affect no deployment.
    pub deployments: Vec<String>,
    /// Leaves out the problems that are not critical.
    pub critical_only: bool,
    /// Includes previews.
    pub previews: bool,
    /// Includes a message for each successful deploy.
    pub deploys: bool,
}

impl NotificationChannel {
    /// Creates a channel. Webhooks and e-mail need further fields.
    #[must_use]
    pub fn new(kind: NotificationKind, url: impl Into<String>) -> Self {
        Self { kind, url: url.into(), ..Self::default() }
    }
}

impl fmt::Debug for NotificationChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The URL is a secret, too: it often contains a token or a password.
        write!(f, "NotificationChannel({})", self.kind)
    }
}

/// A target, without its secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NotificationTarget {
    /// Its name.
    pub name: String,
    /// Its format.
    pub kind: NotificationKind,
    /// The host in its URL.
    pub host: String,
    /// The number of messages that wait for delivery.
    pub pending: u32,
    /// The reason why the last attempt has failed.
    pub error: Option<String>,
    /// Selects its messages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub filter: NotificationFilter,
}

/// The message that a problem has begun or ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The time at which it was queued.
    pub at: Timestamp,
    /// True if the problem has ended.
    pub is_resolved: bool,
    /// The problem, as it was first announced.
    pub problem: ClusterProblem,
}

impl Notification {
    /// Returns an id that is the same in every attempt to deliver it.
    #[must_use]
    pub fn id(&self) -> String {
        let facts = format!("{} {} {}", self.at, self.is_resolved, self.problem.id);
        derive_id(&facts)
    }
}

fn derive_id(facts: &str) -> String {
    let digest = Digest::of(facts.as_bytes());
    format!("msg_{}", hex::encode(&digest.0[..12]))
}

/// The message that a revision runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployNotice {
    /// The time at which it was queued.
    pub at: Timestamp,
    /// The deployment.
    pub deployment: DeploymentName,
    /// The revision.
    pub revision: u64,
    /// The identity that has applied it.
    pub author: String,
    /// The URLs of its routes.
    pub urls: Vec<String>,
    /// The commit from which it comes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<crate::model::GitCommit>,
}

/// A message in the queue of a target. A problem is stored as 0.1.2 stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum QueuedMessage {
    /// A problem has begun or ended.
    Problem(Box<Notification>),
    /// A deploy has succeeded.
    Deploy(DeployNotice),
}

impl QueuedMessage {
    /// Returns an id that is the same in every attempt to deliver it.
    #[must_use]
    pub fn id(&self) -> String {
        match self {
            Self::Problem(message) => message.id(),
            Self::Deploy(DeployNotice { at, deployment, revision, .. }) => {
                derive_id(&format!("{at} deploy {deployment} {revision}"))
            }
        }
    }

    /// Returns the message about a problem, if it is one.
    #[must_use]
    pub fn as_problem(&self) -> Option<&Notification> {
        match self {
            Self::Problem(message) => Some(message),
            Self::Deploy(_) => None,
        }
    }
}

impl From<Notification> for QueuedMessage {
    fn from(message: Notification) -> Self {
        Self::Problem(Box::new(message))
    }
}

/// Tells the recipients of a message where it comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MessageOrigin {
    /// The name of the cluster.
    pub cluster: String,
    /// The URL of its dashboard, if it serves one.
    pub dashboard_url: Option<String>,
}
