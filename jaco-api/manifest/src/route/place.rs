//! Decodes the domain, the path and the TLS setting of a route.

use crate::{
    report::{ProblemList, cut},
    values,
    yaml::YamlNode,
};
use jaco_model::model::TlsMode;

/// Limit of the length of a host name.
const MAX_DOMAIN_BYTES: usize = 253;
/// Limit of the length of a path prefix.
const MAX_PATH_BYTES: usize = 1024;

/// Decodes a domain and returns it in lower case. Empty and `*` match every domain.
pub(crate) fn domain(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    let domain = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    if domain.is_empty() || domain == "*" {
        return Some(String::new());
    }
    if let Some(scheme) = domain.find("://") {
        let rest = &domain[scheme + 3..];
        let host = rest.split(['/', ':']).next().unwrap_or(rest);
        let message = format!("`{}` is an address, not a domain", cut(text));
        report.error_hint(node.mark, message, format!("write `{}`", cut(host)));
        return None;
    }
    if domain.len() > MAX_DOMAIN_BYTES {
        let message = format!(
            "{} has {} characters; a domain has at most {MAX_DOMAIN_BYTES}",
            report.subject(),
            domain.chars().count()
        );
        report.error(node.mark, message);
        return None;
    }
    if domain.chars().any(|c| !c.is_ascii() && c.is_alphabetic()) {
        let message =
            format!("`{}` has letters that domains only have in an encoded form", cut(text));
        report.error_hint(node.mark, message, "write the form that begins with `xn--`");
        return None;
    }
    if !is_name(&domain, b"-_") {
        return values::wrong(node, "a domain such as shop.example", report);
    }
    Some(domain)
}

/// Returns true for a host name or a wildcard such as `*.shop.example`. Labels may contain letters, digits and the
/// characters in `also`.
fn is_name(domain: &str, also: &[u8]) -> bool {
    let fits = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || also.contains(&b))
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let labels = domain.strip_prefix("*.").unwrap_or(domain);
    domain.len() <= MAX_DOMAIN_BYTES && labels.split('.').all(fits)
}

/// Decodes a path prefix and removes a slash at its end.
pub(crate) fn path(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let path = values::text(node, report)?;
    if let Some(prefix) = pattern(path) {
        let message =
            format!("{} is a prefix, not a pattern such as `{}`", report.subject(), cut(path));
        let hint = match &*prefix {
            "/" => "write `/`, or leave it out: it matches every path".to_owned(),
            prefix => format!("write `{0}`: it matches `{0}` and everything below it", cut(prefix)),
        };
        report.error_hint(node.mark, message, hint);
        return None;
    }
    let fits = path.starts_with('/')
        && path.len() <= MAX_PATH_BYTES
        && !path.contains("//")
        && !path.split('/').any(|s| s == "." || s == "..")
        && path.bytes().all(|b| b.is_ascii_graphic() && !b"?#\\".contains(&b));
    if !fits {
        return values::wrong(node, "a path that begins with `/`, such as /api", report);
    }
    let trimmed = path.trim_end_matches('/');
    Some(if trimmed.is_empty() { "/".to_owned() } else { trimmed.to_owned() })
}

/// Returns the plain prefix of a pattern of another proxy: `^/api/.*`, `/a/*`, `~ ^/x$`, `/users/{id}`. Returns `None`
/// if the path is not a pattern.
fn pattern(path: &str) -> Option<String> {
    let from = path.trim_start_matches(['^', '~', '=', '*', ' ']);
    let marked = from.len() < path.len() && !path.is_empty();
    let special = |c: char| "*^[]{}|<>".contains(c);
    let end = from.find(|c: char| special(c) || "($".contains(c)).unwrap_or(from.len());
    let is_pattern = marked
        || from.contains(special)
        || from.ends_with('$')
        || ["(.", "(?", ".+", ")?"].iter().any(|part| from.contains(part));
    if !is_pattern || !from.is_empty() && !from.starts_with('/') {
        return None;
    }
    let plain = from[..end].trim_end_matches(['.', '+', '?', '\\']);
    // A part of a segment is probably not intended as a prefix.
    let whole = if end < from.len() && !plain.ends_with('/') && !from[end..].starts_with('$') {
        &plain[..plain.rfind('/').unwrap_or(0)]
    } else {
        plain
    };
    let prefix = whole.trim_end_matches('/');
    Some(if prefix.is_empty() { "/".to_owned() } else { prefix.to_owned() })
}

/// Decodes the TLS setting. The name of an imported certificate is its domain.
pub(crate) fn tls(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<TlsMode> {
    let text = values::text(node, report)?;
    let word = text.to_ascii_lowercase();
    match values::parse_boolean(node) {
        Some(true) => Some(TlsMode::Auto),
        Some(false) => Some(TlsMode::Off),
        None if word == "auto" => Some(TlsMode::Auto),
        None if is_name(&word, b"-") => Some(TlsMode::Imported(word)),
        None => values::wrong(node, "auto, off or the name of an imported certificate", report),
    }
}

#[cfg(test)]
mod tests {
    use super::pattern;

    #[test]
    fn patterns_of_other_proxies_are_known() {
        for (text, prefix) in [
            ("^/api/.*", "/api"),
            ("/a/*", "/a"),
            ("/*", "/"),
            ("*", "/"),
            ("~ ^/x$", "/x"),
            ("= /exact", "/exact"),
            ("/users/{id}", "/users"),
            ("/api(/|$)(.*)", "/"),
            ("/v1/api(/.*)?", "/v1"),
            ("/a/b$", "/a/b"),
            ("/img/.+", "/img"),
            ("/[a-z]+/x", "/"),
        ] {
            assert_eq!(pattern(text).as_deref(), Some(prefix), "{text}");
        }
        for text in
            ["/", "/api", "/a.b/c+d", "/a(b)", "/$x", "api", "api/*", "", "/a~b", "/.well-known"]
        {
            assert_eq!(pattern(text), None, "{text}");
        }
    }
}
