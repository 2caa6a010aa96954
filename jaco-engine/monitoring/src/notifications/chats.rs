//! Builds the requests for Slack, Discord and ntfy.
//!
//! A message may quote a container's output, so it must be able neither to mention people nor to
//! use markup.

use http::header::CONTENT_TYPE;
use jaco_https::reqwest::{Client, RequestBuilder, Url};
use jaco_model::model::Notification;
use serde_json::{Value, json};

use super::wording::MessageText;

/// How a chat presents a message.
struct Emphasis {
    /// The colour in Discord.
    color: u32,
    /// The emoji in ntfy.
    tag: &'static str,
    /// The priority in ntfy.
    priority: &'static str,
}

impl Emphasis {
    fn new(message: &Notification) -> Self {
        if message.is_resolved {
            Self { color: 0x1a_7f37, tag: "white_check_mark", priority: "default" }
        } else if message.problem.is_critical {
            Self { color: 0xcf_222e, tag: "rotating_light", priority: "high" }
        } else {
            Self { color: 0xbf_8700, tag: "warning", priority: "default" }
        }
    }
}

pub(super) fn post_to_slack(client: &Client, url: Url, message: &Notification) -> RequestBuilder {
    let MessageText { subject, body } = MessageText::new(message);
    let build_block = |kind: &str, content: &str| {
        let content = json!({"type": "plain_text", "text": content, "emoji": false});
        json!({"type": kind, "text": content})
    };
    let blocks = [build_block("header", &subject), build_block("section", &body)];

    // Slack interprets mentions in the preview even without markup.
    let preview = subject.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    post_json(client, url, &json!({"text": preview, "mrkdwn": false, "blocks": blocks}))
}

pub(super) fn post_to_discord(client: &Client, url: Url, message: &Notification) -> RequestBuilder {
    let MessageText { subject, body } = MessageText::new(message);
    let code_block = format!("```\n{}\n```", body.replace('`', "'"));
    let color = Emphasis::new(message).color;
    let embed = json!({"title": subject, "description": code_block, "color": color});
    post_json(client, url, &json!({"embeds": [embed], "allowed_mentions": {"parse": []}}))
}

pub(super) fn post_to_ntfy(
    client: &Client,
    mut url: Url,
    message: &Notification,
) -> RequestBuilder {
    let MessageText { subject, body } = MessageText::new(message);
    let Emphasis { tag, priority, .. } = Emphasis::new(message);
    url.query_pairs_mut()
        .append_pair("title", &subject)
        .append_pair("tags", tag)
        .append_pair("priority", priority);
    client.post(url).body(body)
}

fn post_json(client: &Client, url: Url, body: &Value) -> RequestBuilder {
    client.post(url).header(CONTENT_TYPE, "application/json").body(body.to_string())
}
