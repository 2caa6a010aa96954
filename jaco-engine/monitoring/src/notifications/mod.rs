//! Sends notifications to webhooks, chats and mail servers, and heartbeats to monitors.

mod chats;
mod error;
#[cfg(feature = "mail")]
mod mail;
mod webhook;
mod wording;

use std::time::Duration;

use jaco_https::{
    HttpsError, configure_client, load_system_roots,
    reqwest::{Client, Url, redirect::Policy},
};
use jaco_model::model::{Notification, NotificationChannel, NotificationKind, Timestamp};
use tokio::time::timeout;

pub use self::error::ChannelError;

const SEND_TIMEOUT: Duration = Duration::from_secs(15);

/// Checks a channel without using it, and returns its host.
///
/// # Errors
/// Fails if the URL, the secret or an address is invalid.
pub fn check(channel: &NotificationChannel) -> Result<String, ChannelError> {
    let url = parse_url(channel)?;
    match channel.kind {
        NotificationKind::Webhook => webhook::check(channel)?,
        #[cfg(feature = "mail")]
        NotificationKind::Email => mail::check(channel, url.clone())?,
        #[cfg(not(feature = "mail"))]
        NotificationKind::Email => return Err(ChannelError::MailLeftOut),
        _ => {}
    }
    Ok(url.host_str().unwrap_or_default().to_owned())
}

/// Sends a message. A channel for heartbeats gets a heartbeat instead, and needs no message.
///
/// # Errors
/// Fails if the target has not accepted it in time.
pub async fn send(
    channel: &NotificationChannel,
    message: Option<&Notification>,
    now: Timestamp,
) -> Result<(), ChannelError> {
    // The future of a mail is large.
    let delivery = Box::pin(deliver(channel, message, now));
    timeout(SEND_TIMEOUT, delivery).await.unwrap_or(Err(ChannelError::TimedOut))
}

async fn deliver(
    channel: &NotificationChannel,
    message: Option<&Notification>,
    now: Timestamp,
) -> Result<(), ChannelError> {
    let url = parse_url(channel)?;
    let client = build_client(&url)?;
    let request = match (channel.kind, message) {
        (NotificationKind::Heartbeat, _) => client.get(url),
        (_, None) => return Ok(()),
        #[cfg(not(feature = "mail"))]
        (NotificationKind::Email, Some(_)) => return Err(ChannelError::MailLeftOut),
        #[cfg(feature = "mail")]
        (NotificationKind::Email, Some(message)) => return mail::send(channel, url, message).await,
        (NotificationKind::Slack, Some(message)) => chats::post_to_slack(&client, url, message),
        (NotificationKind::Discord, Some(message)) => chats::post_to_discord(&client, url, message),
        (NotificationKind::Ntfy, Some(message)) => chats::post_to_ntfy(&client, url, message),
        (_, Some(message)) => webhook::post(&client, url, &channel.secret, message, now)?,
    };

    let status = request.send().await.map_err(HttpsError::from)?.status();
    if status.is_success() { Ok(()) } else { Err(ChannelError::Status(status)) }
}

/// Builds a client that follows no redirect, so that messages go only to the configured host.
fn build_client(url: &Url) -> Result<Client, HttpsError> {
    let roots = if url.scheme() == "https" { load_system_roots() } else { Vec::new() };
    Ok(configure_client(roots)?.redirect(Policy::none()).build()?)
}

fn parse_url(channel: &NotificationChannel) -> Result<Url, ChannelError> {
    let (schemes, example) = match channel.kind {
        NotificationKind::Email => (["smtp", "smtps"], "smtp://user:password@mail.example:587"),
        _ => (["http", "https"], "https://example.com/path"),
    };
    match Url::parse(&channel.url) {
        Ok(url) if schemes.contains(&url.scheme()) && url.has_host() => Ok(url),
        _ => Err(ChannelError::Url(example)),
    }
}
