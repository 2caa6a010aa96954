//! Sends notifications through an SMTP server.

mod server;
#[cfg(test)]
mod tests;

use std::error::Error;

use jaco_https::{load_system_roots, reqwest::Url};
use jaco_model::model::{NotificationChannel, QueuedMessage};
use lettre::{
    Message,
    message::{Mailbox, MessageBuilder, header::ContentType},
};

use self::server::MailServer;
use super::{ChannelError, wording::MessageText};

pub(super) fn check(channel: &NotificationChannel, url: &Url) -> Result<(), ChannelError> {
    // Building a mail also refuses a channel without recipients.
    address_mail(channel)?.body(String::new()).map_err(wrap_error)?;
    MailServer::from_url(url, &parse_address(&channel.sender)?.email)?;
    Ok(())
}

pub(super) async fn send(
    channel: &NotificationChannel,
    url: &Url,
    message: &QueuedMessage,
    text: &MessageText,
) -> Result<(), ChannelError> {
    let mail = address_mail(channel)?
        .subject(format!("[JACO] {}", text.subject))
        // Every attempt has the same id, so that mailboxes can drop a repetition.
        .message_id(Some(format!("<{}@jaco.invalid>", message.id())))
        .header(ContentType::TEXT_PLAIN)
        .body(text.join_body_and_link())
        .map_err(wrap_error)?;

    let server = MailServer::from_url(url, &parse_address(&channel.sender)?.email)?;
    server.send(&mail, load_system_roots).await
}

fn address_mail(channel: &NotificationChannel) -> Result<MessageBuilder, ChannelError> {
    let mut mail = Message::builder().from(parse_address(&channel.sender)?);
    for recipient in &channel.recipients {
        mail = mail.to(parse_address(recipient)?);
    }
    Ok(mail)
}

fn parse_address(address: &str) -> Result<Mailbox, ChannelError> {
    address.trim().parse().map_err(|_| ChannelError::Address(address.to_owned()))
}

fn wrap_error(error: impl Error + Send + Sync + 'static) -> ChannelError {
    ChannelError::Mail(Box::new(error))
}
