//! Messages about problems, and their targets.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::problems::ClusterProblem;
use crate::model::{Digest, Timestamp};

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
    /// The recipients of e-mails.
    pub recipients: Vec<String>,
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
        let digest = Digest::of(facts.as_bytes());
        format!("msg_{}", hex::encode(&digest.0[..12]))
    }
}
