//! Sends notifications through an SMTP server.

use std::{error::Error, net::IpAddr};

use jaco_https::reqwest::Url;
use jaco_model::model::{NotificationChannel, QueuedMessage};
use lettre::{
    AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{Mailbox, MessageBuilder, header::ContentType},
};

use super::{ChannelError, wording::MessageText};

type SmtpTransport = AsyncSmtpTransport<Tokio1Executor>;

pub(super) fn check(channel: &NotificationChannel, server: Url) -> Result<(), ChannelError> {
    // Building a mail also refuses a channel without recipients.
    address_mail(channel)?.body(String::new()).map_err(wrap_error)?;
    build_transport(server)?;
    Ok(())
}

pub(super) async fn send(
    channel: &NotificationChannel,
    server: Url,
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

    build_transport(server)?.send(mail).await.map_err(wrap_error)?;
    Ok(())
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

/// Builds a transport that requires STARTTLS, unless the server is on this host or the URL has
/// `tls=off`. It does not connect yet.
fn build_transport(mut server: Url) -> Result<SmtpTransport, ChannelError> {
    let is_local = server.host_str().is_some_and(|host| {
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    });
    match server.query() {
        None if server.scheme() == "smtp" && !is_local => server.set_query(Some("tls=required")),
        // Without the parameter, lettre does not encrypt.
        Some("tls=off") => server.set_query(None),
        _ => {}
    }
    Ok(SmtpTransport::from_url(server.as_str()).map_err(wrap_error)?.build())
}

fn wrap_error(error: impl Error + Send + Sync + 'static) -> ChannelError {
    ChannelError::Mail(Box::new(error))
}
