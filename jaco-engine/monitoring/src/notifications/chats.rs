//! Builds the requests for Slack, Discord, ntfy, Telegram and Gotify.
//!
//! A message may quote a container's output, so it must be able neither to mention people nor to
//! use markup.

use http::header::CONTENT_TYPE;
use jaco_https::reqwest::{Client, RequestBuilder, Url};
use serde_json::{Value, json};

use super::wording::{MessageText, Urgency};

/// How a chat presents a message.
struct Emphasis {
    /// The colour in Discord.
    color: u32,
    /// The emoji in ntfy.
    tag: &'static str,
    /// The priority in ntfy.
    priority: &'static str,
    /// The priority in Gotify. Its app makes a sound from 4, and interrupts from 8.
    level: u8,
}

impl Emphasis {
    fn new(urgency: Urgency) -> Self {
        match urgency {
            Urgency::GoodNews => {
                Self { color: 0x1a_7f37, tag: "white_check_mark", priority: "default", level: 3 }
            }
            Urgency::Warning => {
                Self { color: 0xbf_8700, tag: "warning", priority: "default", level: 5 }
            }
            Urgency::Critical => {
                Self { color: 0xcf_222e, tag: "rotating_light", priority: "high", level: 8 }
            }
        }
    }
}

pub(super) fn post_to_slack(client: &Client, url: Url, text: &MessageText) -> RequestBuilder {
    let build_block = |kind: &str, content: &str| {
        let content = json!({"type": "plain_text", "text": content, "emoji": false});
        json!({"type": kind, "text": content})
    };
    let mut blocks = vec![build_block("header", &text.subject), build_block("section", &text.body)];

    // Slack interprets mentions in the preview even without markup.
    let escape =
        |words: &str| words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    if let Some(link) = &text.link {
        let content = json!({"type": "mrkdwn", "text": format!("<{}|Dashboard>", escape(link))});
        blocks.push(json!({"type": "context", "elements": [content]}));
    }
    post_json(
        client,
        url,
        &json!({"text": escape(&text.subject), "mrkdwn": false, "blocks": blocks}),
    )
}

pub(super) fn post_to_discord(client: &Client, url: Url, text: &MessageText) -> RequestBuilder {
    let mut description = format!("```\n{}\n```", text.body.replace('`', "'"));
    // Discord refuses the whole message if it dislikes the `url` of an embed, such as one without a
    // top-level domain.
    if let Some(link) = &text.link {
        description.push_str(&format!("\n{link}"));
    }
    let color = Emphasis::new(text.urgency).color;
    let embed = json!({"title": text.subject, "description": description, "color": color});
    post_json(client, url, &json!({"embeds": [embed], "allowed_mentions": {"parse": []}}))
}

pub(super) fn post_to_ntfy(client: &Client, mut url: Url, text: &MessageText) -> RequestBuilder {
    let Emphasis { tag, priority, .. } = Emphasis::new(text.urgency);
    url.query_pairs_mut()
        .append_pair("title", &text.subject)
        .append_pair("tags", tag)
        .append_pair("priority", priority)
        .extend_pairs(text.link.iter().map(|link| ("click", link)));
    client.post(url).body(text.join_body_and_link())
}

/// Posts to `sendMessage` of the bot at `url`.
pub(super) fn post_to_telegram(
    client: &Client,
    mut url: Url,
    chat: &str,
    text: &MessageText,
) -> RequestBuilder {
    append_endpoint(&mut url, "sendMessage");

    // Telegram finds mentions, commands and links even in plain text, but not in a block of code.
    // It counts positions in UTF-16.
    let count_units = |words: &str| words.encode_utf16().count();
    let subject_units = count_units(&text.subject);
    let entities = json!([
        {"type": "bold", "offset": 0, "length": subject_units},
        {"type": "pre", "offset": subject_units + 1, "length": count_units(&text.body)},
    ]);
    let body = json!({
        "chat_id": chat,
        "text": format!("{}\n{}", text.subject, text.join_body_and_link()),
        "entities": entities,
        "link_preview_options": {"is_disabled": true},
        "disable_notification": text.urgency == Urgency::GoodNews,
    });
    post_json(client, url, &body)
}

/// Posts to the server at `url`, whose query has the token of an application.
pub(super) fn post_to_gotify(client: &Client, mut url: Url, text: &MessageText) -> RequestBuilder {
    append_endpoint(&mut url, "message");

    let mut extras = json!({"client::display": {"contentType": "text/plain"}});
    if let Some(link) = &text.link {
        extras["client::notification"] = json!({"click": {"url": link}});
    }
    let priority = Emphasis::new(text.urgency).level;
    let message = text.join_body_and_link();
    post_json(
        client,
        url,
        &json!({"title": text.subject, "message": message, "priority": priority, "extras": extras}),
    )
}

/// Completes the URL of a server. People also copy the whole URL from its manual.
fn append_endpoint(url: &mut Url, endpoint: &str) {
    let path = url.path().trim_end_matches('/');
    let base = path.strip_suffix(&format!("/{endpoint}")).unwrap_or(path);
    let path = format!("{base}/{endpoint}");
    url.set_path(&path);
}

fn post_json(client: &Client, url: Url, body: &Value) -> RequestBuilder {
    client.post(url).header(CONTENT_TYPE, "application/json").body(body.to_string())
}
