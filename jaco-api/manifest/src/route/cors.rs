//! Decodes the rules of a route for cross-origin requests (CORS).

use jaco_model::model::{CorsPolicy, Span};

use super::{headers, redirect};
use crate::{
    fields::{Schema, accepted},
    report::{ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};

/// Limit of the entries in each list.
const MAX_ENTRIES: usize = 100;
/// Limit of the length of an origin's scheme.
const MAX_SCHEME_BYTES: usize = 64;

pub(super) static CORS: Schema<CorsPolicy> = Schema {
    what: "the CORS rules of a route",
    at: &["routes.cors"],
    extensions: false,
    attributes: &[
        accepted(
            "origins",
            "Sites whose scripts may use the route, such as https://app.example, or `*`. Required.",
            |c, n, r| {
                if matches!(&n.value, Value::List(items) if items.is_empty()) {
                    r.error_hint(n.mark, "`origins` is empty", "add origins, or remove `cors`");
                }
                c.origins = list(n, r, origin);
            },
        ),
        accepted("methods", "Methods besides GET, HEAD and POST, or `*`.", |c, n, r| {
            c.methods = list(n, r, method);
        }),
        accepted("headers", "Request headers that scripts may send, or `*`.", |c, n, r| {
            c.headers = list(n, r, header);
        }),
        accepted("expose_headers", "Response headers that scripts may read, or `*`.", |c, n, r| {
            c.expose_headers = list(n, r, header);
        }),
        accepted("credentials", "`true` allows requests with cookies or passwords.", |c, n, r| {
            c.credentials = values::boolean(n, r).unwrap_or_default();
        }),
        accepted(
            "max_age",
            "Time for which browsers may cache a preflight response, such as 10m.",
            |c, n, r| c.max_age = max_age(n, r),
        ),
    ],
};

pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> CorsPolicy {
    let mut cors = CorsPolicy::new(Vec::new());
    CORS.decode(node, &mut cors, report);
    if CORS.lacks(node, "origins") {
        let hint = "add `origins: [https://app.example]`, or `origins: \"*\"` for every site";
        report.error_hint(node.mark, "`cors` has no `origins`", hint);
    }

    // The ingress spells out a `*` in the other lists, so that browsers accept it. To do that for
    // origins would let every site act in the name of a user who is logged in.
    if cors.credentials && cors.origins == [CorsPolicy::ANY] {
        let message = "`credentials` cannot work with the origin `*`: browsers reject a response \
                       for every origin if the request has cookies or a password";
        report.error_hint(node.mark, message, "list the origins, or remove `credentials`");
    }
    cors
}

/// Decodes one value or a list. A `*` replaces all other entries.
fn list(
    node: &YamlNode,
    report: &mut ProblemList<'_>,
    decode: fn(&YamlNode, &mut ProblemList<'_>) -> Option<String>,
) -> Vec<String> {
    let mut entries = Vec::new();
    let mut add = |item: &YamlNode, report: &mut ProblemList<'_>| {
        if item.as_text() == Some(CorsPolicy::ANY) {
            entries.push(CorsPolicy::ANY.to_owned());
        } else {
            entries.extend(decode(item, report));
        }
    };
    match &node.value {
        Value::Scalar(_) => add(node, report),
        _ => values::items(node, report, add),
    }

    if entries.iter().any(|entry| entry == CorsPolicy::ANY) {
        return vec![CorsPolicy::ANY.to_owned()];
    }
    entries.sort();
    entries.dedup();
    values::at_most(&mut entries, MAX_ENTRIES, node, report);
    entries
}

/// Decodes an origin, and returns it as browsers write it.
fn origin(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    if text.contains('*') {
        let message = format!("an origin cannot be a pattern such as `{}`", cut(text));
        report.error_hint(node.mark, message, "list each origin, or write `*` for every site");
        return None;
    }
    let expected = "a scheme and a host without a path, such as https://app.example";
    normalize_origin(text).or_else(|| values::wrong(node, expected, report))
}

fn normalize_origin(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    // Mobile applications and browser extensions have schemes of their own.
    let (scheme, rest) = text.split_once("://")?;
    let is_scheme = scheme.len() <= MAX_SCHEME_BYTES
        && scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.bytes().all(|b| b.is_ascii_alphanumeric() || b"+-.".contains(&b));
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    if !is_scheme || !redirect::is_authority(authority) {
        return None;
    }

    let without_default_port = match scheme {
        "http" => authority.strip_suffix(":80"),
        "https" => authority.strip_suffix(":443"),
        _ => None,
    };
    Some(format!("{scheme}://{}", without_default_port.unwrap_or(authority)))
}

fn method(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    Some(token(node, "a method such as PUT", report)?.to_ascii_uppercase())
}

fn header(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    Some(token(node, "a header name such as Content-Type", report)?.to_ascii_lowercase())
}

fn token<'n>(node: &'n YamlNode, expected: &str, report: &mut ProblemList<'_>) -> Option<&'n str> {
    let text = values::text(node, report)?;
    // Browsers would compare `X-*` as a name, not as a pattern.
    if !headers::is_token(text) || text.contains('*') {
        return values::wrong(node, expected, report);
    }
    Some(text)
}

fn max_age(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    let span = values::duration(node, report)?;
    if span.to_std().subsec_nanos() != 0 {
        return values::wrong(node, "a time in whole seconds, such as 10m", report);
    }
    Some(span)
}
