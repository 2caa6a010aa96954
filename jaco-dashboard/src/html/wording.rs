//! Rewords the cluster's messages for a page, which shows neither error codes nor timestamps.

use std::time::SystemTime;

use jaco_client::{
    ErrorCode,
    model::{Timestamp, units},
};
use maud::{Html, html};

use crate::visit::Visit;

/// Shows a message, with the parts between backticks as code. Those stay as they are.
pub(crate) fn prose(text: &str) -> Html {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (humanize(part)) }
        }
    }
}

/// Shows a text without its error codes, and with its times relative to now.
pub(crate) fn humanize(text: &str) -> Html {
    reword(Timestamp::from_system_time(SystemTime::now()), text)
}

fn reword(now: Timestamp, text: &str) -> Html {
    let mut words = text.split_inclusive(' ').filter(|word| !is_error_code(word)).peekable();
    let mut parts = Vec::new();
    while let Some(word) = words.next() {
        let next_time = words.peek().and_then(|next| split_time(next));
        parts.push(match (word, next_time, split_time(word)) {
            ("at ", Some(_), _) => continue,
            ("until ", Some((_, at, after)), _) if at > now => {
                words.next();
                html! { "for another " (units::age(at, now)) (after) }
            }
            (_, _, Some((before, at, after))) => html! { (before) (time(now, at)) (after) },
            _ => html! { (word) },
        });
    }
    html! { @for part in parts { (part) } }
}

fn is_error_code(word: &str) -> bool {
    // Codes such as `conflict` are ordinary words too.
    word.contains('_')
        && word.strip_suffix(": ").is_some_and(|code| code.parse::<ErrorCode>().is_ok())
}

/// Splits a word into a timestamp and the punctuation around it.
fn split_time(word: &str) -> Option<(&str, Timestamp, &str)> {
    let text = word.trim_matches(|c: char| !c.is_alphanumeric());
    let at = text.ends_with('Z').then(|| text.parse().ok())??;
    let (before, after) = word.split_once(text)?;
    Some((before, at, after))
}

/// Shows a time relative to now. The script adds the local time as its tooltip.
pub(crate) fn time(now: Timestamp, at: Timestamp) -> Html {
    let is_future = at.since(now).as_secs() > 0;

    html! {
        time datetime=(at) {
            @if is_future { "in " (units::age(at, now)) } @else { (units::age(now, at)) " ago" }
        }
    }
}

/// Shows the local date and time.
pub(crate) fn clock(visit: &Visit, at: Timestamp) -> Html {
    html! { time datetime=(at) { (visit.format_time(at, "%-d %b %H:%M:%S")) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_timestamps_become_words() {
        let now = "2027-01-01T00:00:00Z".parse().unwrap();
        for (text, expected) in [
            ("web: container_exited: no_file: <b>", "web: no_file: &lt;b&gt;"),
            ("kept until 2027-01-03T00:00:00Z.", "kept for another 2d."),
            ("try at 2027-01-01T00:00:05Z;", "try <time"),
            ("(2026-12-31T23:00:00Z)", "1h ago</time>)"),
        ] {
            let html = reword(now, text).into_string();
            assert!(html.contains(expected), "{html}");
        }
    }
}
