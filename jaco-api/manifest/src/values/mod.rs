//! Decoders of single values, with the rules of Compose. Each reports its problems and then returns `None`.

mod bytes;
mod duration;
mod lists;
mod mode;
mod port;
mod words;

use std::ops::RangeInclusive;

pub(super) use bytes::{bytes, bytes_or_unlimited, size};
pub(super) use duration::{duration, micros, span};
pub(super) use lists::{at_most, items, pairs, string_list, string_or_list};
pub(super) use mode::file_mode;
pub(super) use port::{PortRange, port_range};
pub(super) use words::{command, needs_shell};

use super::{
    report::{ProblemList, cut},
    suggest,
    yaml::YamlNode,
};

/// Decodes any scalar as text.
pub(super) fn text<'n>(node: &'n YamlNode, report: &mut ProblemList<'_>) -> Option<&'n str> {
    let text = node.as_text();
    if text.is_none() {
        let message = format!("{} must be a string, not {}", report.subject(), node.kind());
        report.error(node.mark, message);
    }
    text
}

/// Decodes a text that is not empty. An empty one counts as absent.
pub(super) fn some_text(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    text(node, report).filter(|t| !t.is_empty()).map(str::to_owned)
}

/// Decodes a boolean in any form of YAML 1.1.
pub(super) fn boolean(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<bool> {
    parse_boolean(node).or_else(|| wrong(node, "true or false", report))
}

/// Returns the value of a node if it is a boolean in any form of YAML 1.1.
pub(super) fn parse_boolean(node: &YamlNode) -> Option<bool> {
    match &*node.as_text()?.to_ascii_lowercase() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}

/// Decodes an integer in a range.
pub(super) fn integer(
    node: &YamlNode,
    range: RangeInclusive<i64>,
    report: &mut ProblemList<'_>,
) -> Option<i64> {
    let number = node.as_text().and_then(|text| {
        let text = text.trim().replace('_', "");
        text.strip_prefix("0x")
            .map_or_else(|| text.parse(), |hex| i64::from_str_radix(hex, 16))
            .ok()
    });
    match number {
        Some(n) if range.contains(&n) => Some(n),
        _ => {
            let low = *range.start();
            let high = *range.end();
            let expected = match (low, high) {
                (i64::MIN, i64::MAX) => "a whole number".to_owned(),
                (low, i64::MAX) => format!("a whole number of at least {low}"),
                (low, high) => format!("a whole number from {low} to {high}"),
            };
            wrong(node, &expected, report)
        }
    }
}

/// Decodes an integer from 0 to `most`.
pub(super) fn count(node: &YamlNode, most: u32, report: &mut ProblemList<'_>) -> Option<u32> {
    integer(node, 0..=i64::from(most), report).and_then(|n| u32::try_from(n).ok())
}

/// Decodes a decimal number from 0 and returns it in thousandths, rounded up. `most` is in thousandths, too.
pub(super) fn thousandths(node: &YamlNode, most: u64, report: &mut ProblemList<'_>) -> Option<u64> {
    let parsed =
        node.as_text().and_then(|t| jaco_model::model::units::parse_decimal(t.trim(), 1000));
    match parsed {
        Some(n) if n <= most => Some(n),
        _ => wrong(node, &format!("a number from 0 to {}", most / 1000), report),
    }
}

/// Decodes one of several words.
pub(super) fn one_of<T: Copy>(
    node: &YamlNode,
    words: &[(&'static str, T)],
    report: &mut ProblemList<'_>,
) -> Option<T> {
    let given = text(node, report)?;
    if let Some((_, value)) = words.iter().find(|(w, _)| *w == given) {
        return Some(*value);
    }
    let names = || words.iter().map(|(w, _)| *w);
    let message = format!(
        "{} must be one of {}, not `{}`",
        report.subject(),
        names().collect::<Vec<_>>().join(", "),
        cut(given)
    );
    match suggest::nearest(given, names()) {
        Some(near) => report.error_hint(node.mark, message, format!("did you mean `{near}`?")),
        None => report.error(node.mark, message),
    }
    None
}

/// Reports that a value does not have the expected form.
pub(super) fn wrong<T>(node: &YamlNode, expected: &str, report: &mut ProblemList<'_>) -> Option<T> {
    let found = match node.as_text() {
        Some(text) => format!("`{}`", cut(text)),
        None => node.kind().to_owned(),
    };
    let message = format!("{} must be {expected}, not {found}", report.subject());
    report.error(node.mark, message);
    None
}
