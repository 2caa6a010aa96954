//! Normalizes paths for comparison and finds prefixes that end at a segment border.

use std::{borrow::Cow, fmt::Write as _};

/// Normalizes a path for comparison with prefixes: each character has one spelling, `.` and `..` are resolved, and
/// repeated slashes become one. So all spellings that a service treats as one path get the same route, and a rule for
/// `/admin` also applies to `/%61dmin` and `//admin`. A path that is already normalized is returned without a copy.
#[must_use]
pub fn normal(path: &str) -> Cow<'_, str> {
    let mut previous = 0;
    let is_irregular = path.bytes().any(|byte| {
        let doubled = previous == b'/' && matches!(byte, b'/' | b'.');
        previous = byte;
        doubled || !is_literal(byte)
    });
    if !is_irregular {
        return Cow::Borrowed(path);
    }
    let path = normalize_escapes(path.as_bytes());
    let mut segments: Vec<&str> = Vec::new();
    let mut ends_with_slash = false;
    for segment in path.split('/').skip(1) {
        ends_with_slash = matches!(segment, "" | "." | "..");
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            name => segments.push(name),
        }
    }
    let mut out = String::with_capacity(path.len());
    for segment in &segments {
        out.push('/');
        out.push_str(segment);
    }
    if ends_with_slash || out.is_empty() {
        out.push('/');
    }
    Cow::Owned(out)
}

/// Returns true if a character has the same meaning with and without a percent escape.
fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~')
}

/// Returns true if a character is written without a percent escape. That includes characters whose meaning an escape
/// would change.
fn is_literal(byte: u8) -> bool {
    is_unreserved(byte) || b"/!$&'()*+,;=:@".contains(&byte)
}

/// Writes each character in one way: without an escape if it has the same meaning, else with upper-case digits. A `%`
/// that does not start an escape is escaped itself, so that it cannot become the start of one.
fn normalize_escapes(mut path: &[u8]) -> String {
    let mut out = String::with_capacity(path.len());
    while let Some((first, rest)) = path.split_first() {
        path = rest;
        let escaped = (*first == b'%').then(|| decode_hex_byte(rest)).flatten();
        if escaped.is_some() {
            path = &rest[2..];
        }
        match escaped {
            Some(byte) if is_unreserved(byte) => out.push(char::from(byte)),
            None if is_literal(*first) => out.push(char::from(*first)),
            // Writing to a string cannot fail.
            _ => drop(write!(out, "%{:02X}", escaped.unwrap_or(*first))),
        }
    }
    out
}

/// Decodes two hexadecimal digits.
fn decode_hex_byte(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    u8::try_from(digit(0)? * 16 + digit(1)?).ok()
}

/// Returns the positions at which a prefix of `path` can end, longest first and none beyond `longest`: the end of the
/// path and the position of each slash. Zero stands for the prefix `/`.
pub(super) fn prefix_ends(path: &str, longest: usize) -> impl Iterator<Item = usize> + '_ {
    let whole = (path.len() <= longest && !path.ends_with('/')).then_some(path.len());
    // A prefix of the maximum length can end directly before a slash, so one more byte is searched.
    let mut head = &path.as_bytes()[..path.len().min(longest + 1)];
    whole.into_iter().chain(std::iter::from_fn(move || {
        let at = head.iter().rposition(|b| *b == b'/')?;
        head = &head[..at];
        Some(at)
    }))
}

/// Removes a matching prefix from a path. The rest begins with `/`.
#[must_use]
pub fn without_prefix<'a>(path: &'a str, prefix: &str) -> &'a str {
    match path.strip_prefix(prefix.trim_end_matches('/')) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        _ => path,
    }
}

/// Removes the segments of a normalized prefix from a path that matches it, and keeps the spelling of the rest. Only
/// slashes at its start become one, because many programs read `//name` as the name of a host.
///
/// A path with `.` or `..` is normalized, so that the rest cannot lead out of the prefix.
pub(crate) fn strip_prefix<'a>(path: &'a str, prefix: &str) -> Cow<'a, str> {
    if path.split('/').any(is_dot_segment) {
        return Cow::Owned(without_prefix(&normal(path), prefix).to_owned());
    }
    let mut rest = path.trim_start_matches('/');
    for _ in prefix.split('/').filter(|name| !name.is_empty()) {
        rest = rest.split_once('/').map_or("", |(_, rest)| rest.trim_start_matches('/'));
    }
    // The rest begins behind a slash, unless nothing is left.
    let start = path.len() - rest.len();
    if path[..start].ends_with('/') {
        Cow::Borrowed(&path[start - 1..])
    } else {
        Cow::Borrowed("/")
    }
}

/// Works like [`strip_prefix`] for a prefix that may end within a segment: `/appx` without `/app` is
/// `/x`. Returns `None` if that would create a `.` or `..`, as in `/app../secret`.
pub(crate) fn strip_literal<'a>(path: &'a str, prefix: &str) -> Option<Cow<'a, str>> {
    let normalized = normal(path);
    let Some(rest) = find_cut_rest(&normalized, prefix) else {
        return Some(strip_prefix(path, prefix));
    };
    // Some servers also read `..;` and `..%2F` as the parent directory.
    if rest.starts_with("..") || rest.split(['/', ';', '%']).next() == Some(".") {
        return None;
    }
    Some(Cow::Owned(format!("/{rest}")))
}

/// Returns the rest of a normalized path if the prefix ends within one of its segments.
pub(crate) fn find_cut_rest<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    path.strip_prefix(prefix).filter(|rest| !rest.is_empty() && !rest.starts_with('/'))
}

fn is_dot_segment(segment: &str) -> bool {
    segment.starts_with(['.', '%']) && matches!(&*normalize_escapes(segment.as_bytes()), "." | "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_path_are_one() {
        for (spelled, plain) in [
            ("/a/b", "/a/b"),
            ("/%61/b", "/a/b"),
            ("/a//b", "/a/b"),
            ("/a/./b/", "/a/b/"),
            ("/a/../b", "/b"),
            ("/../..", "/"),
            ("/a/%2e%2E/b", "/b"),
            ("/a/..", "/"),
            ("/.hidden", "/.hidden"),
            ("/a%2fb", "/a%2Fb"),
            ("/a;b%3bc", "/a;b%3Bc"),
            ("/%c3%a9", "/%C3%A9"),
            ("/\u{e9}", "/%C3%A9"),
            ("/a\"b", "/a%22b"),
            ("/", "/"),
        ] {
            assert_eq!(normal(spelled), plain, "{spelled}");
        }
    }

    #[test]
    fn an_escape_is_not_made_of_what_was_none() {
        for (spelled, plain) in [
            ("/%zz%", "/%25zz%25"),
            ("/%%361dmin", "/%2561dmin"),
            ("/%2561dmin", "/%2561dmin"),
            ("/%+6", "/%25+6"),
        ] {
            assert_eq!(normal(spelled), plain, "{spelled}");
        }
    }

    #[test]
    fn a_prefix_is_taken_away_on_a_border() {
        assert_eq!(without_prefix("/api/x", "/api"), "/x");
        assert_eq!(without_prefix("/api", "/api"), "/");
        assert_eq!(without_prefix("/api/", "/api"), "/");
        assert_eq!(without_prefix("/apix", "/api"), "/apix");
        assert_eq!(without_prefix("/x", "/"), "/x");
    }

    #[test]
    fn what_is_left_of_a_path_is_spelled_as_before() {
        for (path, prefix, rest) in [
            ("/api/img/https://a.test/%78.png", "/api", "/img/https://a.test/%78.png"),
            ("/%61pi/v1//x/", "/api/v1", "/x/"),
            ("//api/x//", "/api", "/x//"),
            ("/api", "/api", "/"),
            ("/api//", "/api", "/"),
            ("/api/../api/a//b/./c", "/api", "/a/b/c"),
            ("/api/%2E%2e/api/%2fx", "/api", "/%2Fx"),
            ("/api/.hidden/...", "/api", "/.hidden/..."),
        ] {
            assert_eq!(strip_prefix(path, prefix), rest, "{path}");
        }
    }

    #[test]
    fn borders_are_told_longest_first() {
        let all = |path, longest| prefix_ends(path, longest).collect::<Vec<_>>();
        assert_eq!(all("/a/bc", 9), [5, 2, 0]);
        assert_eq!(all("/a/bc", 5), [5, 2, 0]);
        assert_eq!(all("/a/bc", 4), [2, 0]);
        assert_eq!(all("/a/", 9), [2, 0]);
        assert_eq!(all("/a/", 0), [0]);
        assert_eq!(all("/", 9), [0]);
    }
}
