//! Builds requests that are signed as Standard Webhooks describes.

use aws_lc_rs::hmac;
use base64::prelude::*;
use http::header::CONTENT_TYPE;
use jaco_https::reqwest::{Client, RequestBuilder, Url};
use jaco_model::model::{MessageOrigin, NotificationChannel, QueuedMessage, Timestamp};
use serde_json::json;

use super::ChannelError;

pub(super) fn check(channel: &NotificationChannel) -> Result<(), ChannelError> {
    parse_secret(&channel.secret)?;
    Ok(())
}

pub(super) fn post(
    client: &Client,
    url: Url,
    secret: &str,
    message: &QueuedMessage,
    origin: &MessageOrigin,
    now: Timestamp,
) -> Result<RequestBuilder, ChannelError> {
    let (kind, at, data) = match message {
        QueuedMessage::Problem(own) if own.is_resolved => {
            ("problem.resolved", own.at, json!(own.problem))
        }
        QueuedMessage::Problem(own) => ("problem.opened", own.at, json!(own.problem)),
        QueuedMessage::Deploy(notice) => ("deploy.succeeded", notice.at, json!(notice)),
    };
    let body = json!({
        "type": kind,
        "timestamp": at,
        "cluster": origin.cluster,
        "dashboard_url": origin.dashboard_url,
        "incident_url": super::wording::link_incident(message, origin),
        "data": data,
    });
    let body = body.to_string();

    // Receivers drop repetitions by the id, and refuse replays by the time of the attempt.
    let id = message.id();
    let seconds = now.0 / 1000;
    let signature = sign(secret, &format!("{id}.{seconds}.{body}"))?;

    Ok(client
        .post(url)
        .header(CONTENT_TYPE, "application/json")
        .header("webhook-signature", signature)
        .header("webhook-id", id)
        .header("webhook-timestamp", seconds)
        .body(body))
}

fn parse_secret(secret: &str) -> Result<hmac::Key, ChannelError> {
    let encoded = secret.strip_prefix("whsec_").ok_or(ChannelError::Secret)?;
    let key = BASE64_STANDARD.decode(encoded).map_err(|_| ChannelError::Secret)?;
    if !(24..=64).contains(&key.len()) {
        return Err(ChannelError::Secret);
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &key))
}

fn sign(secret: &str, content: &str) -> Result<String, ChannelError> {
    let signature = hmac::sign(&parse_secret(secret)?, content.as_bytes());
    Ok(format!("v1,{}", BASE64_STANDARD.encode(signature)))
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
}
