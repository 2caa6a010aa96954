//! Formats and sends a message for each kind of target. Errors contain neither the URL nor the body of a response.

use std::{net::IpAddr, time::Duration};

use aws_lc_rs::hmac;
use base64::prelude::*;
use http::{StatusCode, header::CONTENT_TYPE};
use jaco_https::{
    HttpsError, configure_client, load_system_roots,
    reqwest::{Client, RequestBuilder, Url, redirect::Policy},
};
use jaco_model::model::{Notification, NotificationChannel, NotificationKind as Kind, Timestamp};
use lettre::{
    AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{MessageBuilder, header::ContentType},
};
use serde_json::json;

const SEND_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    #[error("the URL must look like {0}")]
    Url(&'static str),
    #[error("the secret of a webhook is `whsec_` followed by 24 to 64 bytes in Base64")]
    Secret,
    #[error("{0:?} is not an e-mail address")]
    Address(String),
    #[error("{}", .0.describe())]
    Https(#[from] HttpsError),
    #[error("it responded with {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Mail(#[from] lettre::error::Error),
    #[error(transparent)]
    Smtp(#[from] lettre::transport::smtp::Error),
    #[error("it did not respond in time")]
    TimedOut,
}

impl ChannelError {
    /// Returns whether the target will never take this message, but may take the next.
    pub fn is_about_message(&self) -> bool {
        matches!(
            self,
            Self::Status(
                StatusCode::BAD_REQUEST
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY
            )
        )
    }
}

fn parse_url(channel: &NotificationChannel) -> Result<Url, ChannelError> {
    let (schemes, example) = match channel.kind {
        Kind::Email => (["smtp", "smtps"], "smtp://user:password@mail.example:587"),
        _ => (["http", "https"], "https://example.com/path"),
    };
    Url::parse(&channel.url)
        .ok()
        .filter(|url| schemes.contains(&url.scheme()) && url.has_host())
        .ok_or(ChannelError::Url(example))
}

/// Returns the host of a valid channel.
pub fn check(channel: &NotificationChannel) -> Result<String, ChannelError> {
    let url = parse_url(channel)?;
    match channel.kind {
        Kind::Webhook => drop(sign(&channel.secret, "")?),
        Kind::Email => drop((address_mail(channel)?.body(String::new())?, open_smtp(url.clone())?)),
        _ => {}
    }
    Ok(url.host_str().unwrap_or_default().to_owned())
}

fn sign(secret: &str, content: &str) -> Result<String, ChannelError> {
    let key = secret
        .strip_prefix("whsec_")
        .and_then(|key| BASE64_STANDARD.decode(key).ok())
        .filter(|key| (24..=64).contains(&key.len()));
    Ok(format!(
        "v1,{}",
        BASE64_STANDARD.encode(hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, &key.ok_or(ChannelError::Secret)?),
            content.as_bytes()
        ))
    ))
}

fn address_mail(channel: &NotificationChannel) -> Result<MessageBuilder, ChannelError> {
    let parse =
        |text: &String| text.trim().parse().map_err(|_| ChannelError::Address(text.clone()));
    channel
        .recipients
        .iter()
        .try_fold(Message::builder().from(parse(&channel.sender)?), |mail, to| {
            Ok(mail.to(parse(to)?))
        })
}

/// Requires STARTTLS, unless the server is on this host or the URL has `tls=off`.
fn open_smtp(mut url: Url) -> Result<AsyncSmtpTransport<Tokio1Executor>, ChannelError> {
    let is_local = url.host_str().is_some_and(|host| {
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    });
    match url.query() {
        None if url.scheme() == "smtp" && !is_local => url.set_query(Some("tls=required")),
        Some("tls=off") => url.set_query(None),
        _ => {}
    }
    Ok(AsyncSmtpTransport::<Tokio1Executor>::from_url(url.as_str())?.build())
}

/// Returns the subject and the text, within the limits of all targets.
fn compose(Notification { is_resolved, problem, .. }: &Notification) -> (String, String) {
    let clean =
        |text: &str, bytes| text[..text.floor_char_boundary(bytes)].replace(char::is_control, " ");
    let title = clean(&problem.title, 130);
    let since = format!("{:.19} UTC", problem.since).replacen('T', " ", 1);
    if *is_resolved {
        return (format!("Resolved: {title}"), format!("It began at {since}."));
    }
    let effects = problem
        .effects
        .iter()
        .map(|effect| format!("\n- {}", clean(effect, 100)))
        .collect::<Vec<_>>()
        .concat();
    (
        title,
        format!(
            "Cause: {}{effects}\nSince: {since}\nRun: {}",
            clean(&problem.cause, 800),
            clean(&problem.command, 400)
        ),
    )
}

fn build_request(
    client: &Client,
    mut url: Url,
    channel: &NotificationChannel,
    message: &Notification,
    now: Timestamp,
) -> Result<RequestBuilder, ChannelError> {
    let (subject, text) = compose(message);
    let post = client.post(url.clone()).header(CONTENT_TYPE, "application/json");
    let (color, tag, priority) = match (message.is_resolved, message.problem.is_critical) {
        (true, _) => (0x1a_7f37, "white_check_mark", "default"),
        (_, true) => (0xcf_222e, "rotating_light", "high"),
        _ => (0xbf_8700, "warning", "default"),
    };
    Ok(match channel.kind {
        Kind::Slack => {
            let block = |kind, text: &str| json!({"type": kind, "text": {"type": "plain_text", "text": text, "emoji": false}});
            let preview = subject.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            post.body(json!({"text": preview, "mrkdwn": false, "blocks": [block("header", &subject), block("section", &text)]}).to_string())
        }
        Kind::Discord => {
            let embed = json!({"title": subject, "description": format!("```\n{}\n```", text.replace('`', "'")), "color": color});
            post.body(json!({"embeds": [embed], "allowed_mentions": {"parse": []}}).to_string())
        }
        Kind::Ntfy => {
            url.query_pairs_mut().extend_pairs([
                ("title", &*subject),
                ("tags", tag),
                ("priority", priority),
            ]);
            client.post(url).body(text)
        }
        _ => {
            let body = json!({"type": if message.is_resolved { "problem.resolved" } else { "problem.opened" }, "timestamp": message.at, "data": message.problem}).to_string();
            let id = message.id();
            let time = now.0 / 1000;
            post.header("webhook-signature", sign(&channel.secret, &format!("{id}.{time}.{body}"))?)
                .header("webhook-id", id)
                .header("webhook-timestamp", time)
                .body(body)
        }
    })
}

/// Sends a message, or a heartbeat.
pub async fn send(
    channel: &NotificationChannel,
    message: Option<&Notification>,
    now: Timestamp,
) -> Result<(), ChannelError> {
    let url = parse_url(channel)?;
    let roots = if url.scheme() == "https" { load_system_roots() } else { Vec::new() };
    let client =
        configure_client(roots)?.redirect(Policy::none()).build().map_err(HttpsError::from)?;
    let exchange = async {
        let request = match (channel.kind, message) {
            (Kind::Heartbeat, _) => client.get(url),
            (_, None) => return Ok(()),
            (Kind::Email, Some(message)) => {
                let (subject, text) = compose(message);
                let id = format!("<{}@jaco.invalid>", message.id());
                let mail = address_mail(channel)?
                    .subject(format!("[JACO] {subject}"))
                    .message_id(Some(id))
                    .header(ContentType::TEXT_PLAIN)
                    .body(text)?;
                return Ok(open_smtp(url)?.send(mail).await.map(drop)?);
            }
            (_, Some(message)) => build_request(&client, url, channel, message, now)?,
        };
        let status = request.send().await.map_err(HttpsError::from)?.status();
        if status.is_success() { Ok(()) } else { Err(ChannelError::Status(status)) }
    };
    tokio::time::timeout(SEND_TIMEOUT, Box::pin(exchange))
        .await
        .unwrap_or(Err(ChannelError::TimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_matches_the_example_of_standard_webhooks() {
        let signature = sign(
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
            r#"msg_p5jXN8AQM9LWM0D4loKWxJek.1614265330.{"test": 2432232314}"#,
        );
        assert_eq!(signature.unwrap(), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn hostile_texts_stay_short_and_on_their_lines() {
        let mut problem = jaco_model::model::ClusterProblem::default();
        let text = "é\r\nBcc: \u{1b}[2J".repeat(999);
        problem.title = text.clone();
        problem.cause = text.clone();
        problem.command = text.clone();
        problem.effects = vec![text; 11];
        let (subject, text) =
            compose(&Notification { at: Timestamp(0), is_resolved: false, problem });
        assert!(subject.len() <= 140 && !subject.contains(char::is_control));
        assert!(text.len() <= 3000 && text.matches(char::is_control).count() == 13);
    }
}
