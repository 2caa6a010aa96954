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
use jaco_model::model::{
    MessageOrigin, NotificationChannel, NotificationKind, QueuedMessage, Timestamp,
};
use tokio::time::timeout;

pub use self::error::ChannelError;
use self::wording::MessageText;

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
        NotificationKind::Email => mail::check(channel, &url)?,
        #[cfg(not(feature = "mail"))]
        NotificationKind::Email => return Err(ChannelError::MailLeftOut),
        NotificationKind::Telegram => {
            find_chat(channel)?;
        }
        NotificationKind::Gotify if url.query_pairs().all(|(key, _)| key != "token") => {
            return Err(ChannelError::Url("https://gotify.example/?token=TOKEN"));
        }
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
    message: Option<&QueuedMessage>,
    origin: &MessageOrigin,
    now: Timestamp,
) -> Result<(), ChannelError> {
    // The future of a mail is large.
    let delivery = Box::pin(deliver(channel, message, origin, now));
    timeout(SEND_TIMEOUT, delivery).await.unwrap_or(Err(ChannelError::TimedOut))
}

async fn deliver(
    channel: &NotificationChannel,
    message: Option<&QueuedMessage>,
    origin: &MessageOrigin,
    now: Timestamp,
) -> Result<(), ChannelError> {
    let url = parse_url(channel)?;
    let client = build_client(&url)?;
    let request = match message {
        _ if channel.kind == NotificationKind::Heartbeat => client.get(url),
        None => return Ok(()),
        Some(message) => {
            let text = MessageText::new(message, origin);
            match channel.kind {
                #[cfg(not(feature = "mail"))]
                NotificationKind::Email => return Err(ChannelError::MailLeftOut),
                #[cfg(feature = "mail")]
                NotificationKind::Email => return mail::send(channel, &url, message, &text).await,
                NotificationKind::Slack => chats::post_to_slack(&client, url, &text),
                NotificationKind::Discord => chats::post_to_discord(&client, url, &text),
                NotificationKind::Ntfy => chats::post_to_ntfy(&client, url, &text),
                NotificationKind::Gotify => chats::post_to_gotify(&client, url, &text),
                NotificationKind::Telegram => {
                    chats::post_to_telegram(&client, url, find_chat(channel)?, &text)
                }
                _ => webhook::post(&client, url, &channel.secret, message, origin, now)?,
            }
        }
    };

    let status = request.send().await.map_err(HttpsError::from)?.status();
    if status.is_success() { Ok(()) } else { Err(ChannelError::Status(status)) }
}

/// Returns the chat of Telegram: a number, or the name of a channel.
fn find_chat(channel: &NotificationChannel) -> Result<&str, ChannelError> {
    let [chat] = &channel.recipients[..] else { return Err(ChannelError::Chat) };
    let chat = chat.trim();
    let is_name = chat.strip_prefix('@').is_some_and(|name| !name.is_empty());
    if is_name || chat.parse::<i64>().is_ok() { Ok(chat) } else { Err(ChannelError::Chat) }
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
