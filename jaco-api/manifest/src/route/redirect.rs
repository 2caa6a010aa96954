//! Decodes the redirect of a route, and the URL of its login page.

use std::net::Ipv6Addr;

use crate::{
    fields::{Schema, accepted},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{LOGIN_URL_PLACEHOLDER, RedirectSpec};

/// Limit of the length of a URL.
const MAX_URL_BYTES: usize = 2048;

#[derive(Default)]
pub(super) struct RedirectDraft {
    url: Option<(Url, Mark)>,
    permanent: bool,
    keep_path: Option<(bool, Mark)>,
}

/// A URL with the properties that matter here.
struct Url {
    /// The whole URL.
    text: String,
    /// True if it has a path, a query or a fragment.
    has_path: bool,
    /// True if it has a query or a fragment.
    has_query: bool,
}

pub(super) static REDIRECT: Schema<RedirectDraft> = Schema {
    what: "a redirect",
    at: &["routes.redirect_to"],
    extensions: false,
    attributes: &[
        accepted("url", "Target URL; with `keep_path`, the base URL. Required.", |d, n, r| {
            d.url = url(n, r).map(|url| (url, n.mark));
        }),
        accepted(
            "permanent",
            "`true` responds with status 308, which browsers cache; \
             `false` (default) responds with 307.",
            |d, n, r| {
                d.permanent = values::boolean(n, r).unwrap_or_default();
            },
        ),
        accepted(
            "keep_path",
            "Appends the request's path and query to `url`; default `true` if `url` has no path.",
            |d, n, r| d.keep_path = values::boolean(n, r).map(|keep| (keep, n.mark)),
        ),
    ],
};

/// Decodes a redirect: a URL, or a mapping with one.
pub(super) fn redirect(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<RedirectSpec> {
    let mut draft = RedirectDraft::default();
    match &node.value {
        Value::Map(_) => {
            REDIRECT.decode(node, &mut draft, report);
            if REDIRECT.lacks(node, "url") {
                let hint = "add `url: https://…`";
                report.error_hint(node.mark, "the redirect has no `url`", hint);
            }
        }
        _ => draft.url = url(node, report).map(|url| (url, node.mark)),
    }
    let (url, _) = draft.url?;
    let keep_path = draft.keep_path.map_or(!url.has_path, |(keep, _)| keep);
    if let Some((true, mark)) = draft.keep_path
        && url.has_query
    {
        let message = "a path cannot be appended to a URL with a query or fragment";
        report.within("keep_path", |report| {
            report.error_hint(mark, message, "remove `?` and `#` from `url`, or write `false`");
        });
        return None;
    }
    // The path that is appended begins with a slash.
    let text = if keep_path { url.text.trim_end_matches('/').to_owned() } else { url.text };
    Some(RedirectSpec { url: text, permanent: draft.permanent, keep_path })
}

fn url(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Url> {
    decode_with(parse, node, report)
}

/// Decodes the URL or the path of a login page.
pub(super) fn login_url(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    decode_with(parse_login_url, node, report)
}

/// The end of a sentence about an invalid URL, and a hint.
type UrlProblem = (&'static str, Option<String>);

fn decode_with<T>(
    parse: fn(&str) -> Result<T, UrlProblem>,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<T> {
    let text = values::text(node, report)?.trim();
    match parse(text) {
        Ok(url) => Some(url),
        Err((problem, hint)) => {
            // The text before an `@` may be a password.
            let message = if text.contains('@') {
                format!("{} {problem}", report.subject())
            } else {
                format!("{} {problem}: `{}`", report.subject(), cut(text))
            };
            match hint {
                Some(hint) => report.error_hint(node.mark, message, hint),
                None => report.error(node.mark, message),
            }
            None
        }
    }
}

fn parse_login_url(text: &str) -> Result<String, UrlProblem> {
    // An escape is valid wherever the encoded URL is, and not in the host, which no client may choose.
    let example = text.replace(LOGIN_URL_PLACEHOLDER, "%2F");
    if example.contains(['{', '}', '$']) {
        let hint = format!("`{LOGIN_URL_PLACEHOLDER}` stands for the URL of the request");
        return Err(("has an unknown placeholder", Some(hint)));
    }
    if example.starts_with("//") {
        return Err(("must begin with https://, http:// or a single `/`", None));
    }

    if example.starts_with('/') {
        parse(&format!("https://host{example}"))?;
    } else {
        parse(&example)?;
    }
    Ok(text.to_owned())
}

fn parse(text: &str) -> Result<Url, UrlProblem> {
    let hint = |text: &str| Some(text.to_owned());
    if text.is_empty() || text.len() > MAX_URL_BYTES {
        return Err(("must be a URL such as https://shop.example", None));
    }
    if text.contains(['{', '}', '$']) {
        let keeps = "path and query of the request are kept with `keep_path: true`";
        return Err(("does not support placeholders", hint(keeps)));
    }
    let legal = |b: u8| b.is_ascii_graphic() && !b"\"<>\\^`|".contains(&b);
    if !text.bytes().all(legal) {
        return Err(("contains an invalid character", hint("escape it, such as %20")));
    }
    let Some((scheme, rest)) = text.split_once("://") else {
        let host = text.split(['/', '?', '#']).next().unwrap_or(text);
        let hint = if text.starts_with('/') {
            Some("write scheme and host, too, as in https://shop.example/new".to_owned())
        } else {
            is_authority(host).then(|| format!("write `https://{}`", cut(text)))
        };
        return Err(("must begin with https:// or http://", hint));
    };
    if !(scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("http")) {
        return Err(("must begin with https:// or http://", None));
    }
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    if authority.contains('@') {
        return Err(("must not contain a password", hint("remove the part before the `@`")));
    }
    if !is_authority(authority) {
        return Err(("has no valid host", None));
    }
    Ok(Url {
        text: text.to_owned(),
        has_path: !matches!(path, "" | "/"),
        has_query: path.contains(['?', '#']),
    })
}

pub(super) fn is_authority(text: &str) -> bool {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let Some((address, port)) = rest.split_once(']') else { return false };
            if address.parse::<Ipv6Addr>().is_err() {
                return false;
            }
            ("v6", port.strip_prefix(':').or((!port.is_empty()).then_some("none")))
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    let label = |l: &str| {
        (1..=63).contains(&l.len())
            && l.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    let is_port = |p: &str| {
        p.bytes().all(|b| b.is_ascii_digit()) && p.parse::<u16>().is_ok_and(|port| port > 0)
    };
    let host = host.strip_suffix('.').unwrap_or(host);
    host.len() <= 253 && host.split('.').all(label) && port.is_none_or(is_port)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn addresses_are_known_by_their_scheme_and_host() {
        for (text, has_path) in [
            ("https://shop.example", false),
            ("HTTP://shop.example:8080/", false),
            ("https://[2001:db8::1]:8443/x", true),
            ("https://10.0.0.1?x=1", true),
        ] {
            let url = parse(text).unwrap_or_else(|(problem, _)| panic!("{text} {problem}"));
            assert_eq!(url.has_path, has_path, "{text}");
        }
        for text in [
            "",
            "x",
            "/new",
            "//shop.example",
            "ftp://shop.example",
            "https://",
            "https:///x",
            "https://a:b@shop.example",
            "https://shop.example:0",
            "https://shop.example:http",
            "https://sho p.example",
            "https://[::1",
            "https://[::1]x",
            "https://[x]",
            "https://shop.example/$1",
            "https://a..b",
            "javascript://x",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
