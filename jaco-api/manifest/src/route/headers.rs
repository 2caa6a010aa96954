//! Decodes the changes of headers by a route.

use std::collections::BTreeSet;

use crate::{
    fields::{Schema, Supported, accepted},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{HeaderChanges, HeaderRules};

/// Limit of the changed headers, each of requests and of responses.
const MAX_HEADERS: usize = 100;
/// Limit of the length of a name.
const MAX_NAME_BYTES: usize = 128;
/// Limit of the length of a value.
const MAX_VALUE_BYTES: usize = 4096;

/// Headers that a route cannot change, because they frame the message, belong to one connection or name the host.
const FORBIDDEN_HEADERS: [&str; 13] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Request headers whose values are secret.
const SECRET_HEADERS: [&str; 2] = ["authorization", "cookie"];

/// The direction of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageDirection {
    Request,
    Response,
}

static HEADERS: Schema<HeaderRules> = Schema {
    what: "the headers of a route",
    at: &["routes.headers"],
    extensions: false,
    attributes: &[
        accepted(
            "request",
            "Changes to the request headers that the service receives.",
            |h, n, r| {
                h.request = changes(n, MessageDirection::Request, r);
            },
        ),
        accepted(
            "response",
            "Changes to the response headers that the client receives.",
            |h, n, r| {
                h.response = changes(n, MessageDirection::Response, r);
            },
        ),
    ],
};

struct ChangesDraft {
    direction: MessageDirection,
    changes: HeaderChanges,
}

static CHANGES: Schema<ChangesDraft> = Schema {
    what: "changes of headers",
    at: &["routes.headers.request", "routes.headers.response"],
    extensions: false,
    attributes: &[
        accepted(
            "set",
            "Headers to set, as `{name: value}`. They replace headers of the same name.",
            |c, n, r| {
                set(n, c.direction, &mut c.changes, r);
            },
        ),
        accepted("remove", "Names of headers to remove.", |c, n, r| {
            c.changes.remove = names(n, r);
        }),
    ],
};

/// Lists every key.
pub(super) fn describe() -> impl Iterator<Item = Supported> {
    HEADERS.describe().chain(CHANGES.describe())
}

/// Decodes the changes of both directions, or the short form: response headers to set, by name.
pub(super) fn rules(node: &YamlNode, report: &mut ProblemList<'_>) -> HeaderRules {
    let mut rules = HeaderRules::default();
    let short = match &node.value {
        Value::Map(entries) => {
            !entries.is_empty()
                && entries.iter().all(|e| !matches!(&*e.key, "request" | "response"))
        }
        _ => false,
    };
    if short {
        set(node, MessageDirection::Response, &mut rules.response, report)
    } else {
        HEADERS.decode(node, &mut rules, report)
    }
    rules
}

fn changes(
    node: &YamlNode,
    direction: MessageDirection,
    report: &mut ProblemList<'_>,
) -> HeaderChanges {
    let mut draft = ChangesDraft { direction, changes: HeaderChanges::default() };
    CHANGES.decode(node, &mut draft, report);
    draft.changes
}

fn set(
    node: &YamlNode,
    direction: MessageDirection,
    changes: &mut HeaderChanges,
    report: &mut ProblemList<'_>,
) {
    let Value::Map(entries) = &node.value else {
        let message = format!("{} must be a mapping, not {}", report.subject(), node.kind());
        return report.error_hint(node.mark, message, "write `{<name>: <value>}`");
    };
    if entries.len() > MAX_HEADERS {
        let message = format!("{} has more than {MAX_HEADERS} headers", report.subject());
        return report.error(node.mark, message);
    }
    for entry in entries {
        report.within(&entry.key, |report| {
            let name = name(&entry.key, entry.mark, report);
            if let (MessageDirection::Request, Some(name)) = (direction, &name)
                && SECRET_HEADERS.contains(&name.as_str())
            {
                let message =
                    format!("a route cannot set the request header `{}`", cut(&entry.key));
                let hint = "use `secrets` in the compose file instead";
                return report.error_hint(entry.mark, message, hint);
            }
            if let (Some(name), Some(value)) = (name, value(&entry.value, report))
                && changes.set.insert(name, value).is_some()
            {
                let message = format!("`{}` is listed twice", cut(&entry.key));
                report.error(entry.mark, message);
            }
        });
    }
}

pub(super) fn names(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let mut names = BTreeSet::new();
    let one = |item: &YamlNode, report: &mut ProblemList<'_>| {
        let Some(text) = values::text(item, report) else { return };
        let Some(name) = name(text, item.mark, report) else { return };
        if !names.insert(name) {
            report.error(item.mark, format!("`{}` is listed twice", cut(text)));
        }
    };
    match &node.value {
        Value::Scalar(_) => {
            let mut one = one;
            one(node, report);
        }
        _ => values::items(node, report, one),
    }
    let mut names = Vec::from_iter(names);
    values::at_most(&mut names, MAX_HEADERS, node, report);
    names
}

/// Returns whether a string can be the name of a header or a method.
pub(super) fn is_token(text: &str) -> bool {
    let legal = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
    (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(legal)
}

/// Checks the name of a header and returns it in lower case.
fn name(text: &str, mark: Mark, report: &mut ProblemList<'_>) -> Option<String> {
    if !is_token(text) {
        let message = format!("`{}` is not a valid header name", cut(text));
        report.error_hint(mark, message, "letters, digits and `-`, such as X-Frame-Options");
        return None;
    }
    let name = text.to_ascii_lowercase();
    if FORBIDDEN_HEADERS.contains(&name.as_str()) {
        let message = format!("`{}` cannot be changed", cut(text));
        let hint = "it belongs to the connection, frames the message or names the host";
        report.error_hint(mark, message, hint);
        return None;
    }
    Some(name)
}

fn value(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    if node.is_null() {
        let message = format!("{} has no value", report.subject());
        report.error_hint(node.mark, message, "to remove the header, list it under `remove`");
        return None;
    }
    let text = values::text(node, report)?.trim();
    if text.len() > MAX_VALUE_BYTES {
        let message =
            format!("the value of {} has more than {MAX_VALUE_BYTES} characters", report.subject());
        report.error(node.mark, message);
        return None;
    }
    if !text.bytes().all(|b| b == b'\t' || (b' '..=b'~').contains(&b)) {
        let message = format!("the value of {} must be one line of ASCII text", report.subject());
        report.error_hint(node.mark, message, "remove line breaks and escape other characters");
        return None;
    }
    Some(text.to_owned())
}
