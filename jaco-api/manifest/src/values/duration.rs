//! Decodes durations: `1m30s`, `500ms`, `1.5h`.

use super::{ProblemList, YamlNode, wrong};
use crate::report::cut;
use jaco_model::model::{Span, units::parse_decimal};

/// Limit of every duration: 100 years.
const MAX_MILLIS: u64 = 100 * 365 * 86_400_000;

/// Decodes a duration and rounds it up to milliseconds.
pub(crate) fn duration(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    let text = node.as_text().unwrap_or("").trim();
    if let Some(span) = span(text) {
        return Some(span);
    }
    if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
        let message = format!("{} has no unit", report.subject());
        report.error_hint(node.mark, message, format!("write `{}s` for seconds", cut(text)));
        return None;
    }
    wrong(node, "a length of time such as 30s or 1m30s", report)
}

/// Decodes a number of microseconds or a duration, up to `most` microseconds.
pub(crate) fn micros(node: &YamlNode, most: i64, report: &mut ProblemList<'_>) -> Option<i64> {
    let text = node.as_text().unwrap_or("").trim();
    let plain = || text.parse::<i64>().ok();
    let parsed = plain().or_else(|| microseconds(text).and_then(|us| us.try_into().ok()));
    let expected = || match most {
        i64::MAX => "a number of microseconds, or a time such as 50ms".to_owned(),
        most => format!("a number of microseconds, or a time such as 50ms, up to {most}"),
    };
    parsed.filter(|us| (0..=most).contains(us)).or_else(|| wrong(node, &expected(), report))
}

/// Parses a duration as Compose does, or else as options and settings do: `5min`, `1h 30m`.
pub(crate) fn span(text: &str) -> Option<Span> {
    // In capitals, `5M` would be five months.
    let in_words = || text.to_lowercase().parse::<Span>().ok().filter(|span| span.0 <= MAX_MILLIS);
    parse(text).map(Span).or_else(in_words)
}

fn parse(text: &str) -> Option<u64> {
    microseconds(text).map(|us| us.div_ceil(1000)).filter(|ms| *ms <= MAX_MILLIS)
}

fn microseconds(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let mut rest = text;
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, tail) = rest.split_at(end);
        let end = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(end);
        let micros = match unit {
            "ns" => parse_decimal(number, 1)?.div_ceil(1000),
            "us" | "µs" | "μs" => parse_decimal(number, 1)?,
            "ms" => parse_decimal(number, 1_000)?,
            "s" => parse_decimal(number, 1_000_000)?,
            "m" => parse_decimal(number, 60_000_000)?,
            "h" => parse_decimal(number, 3_600_000_000)?,
            "d" => parse_decimal(number, 86_400_000_000)?,
            "w" => parse_decimal(number, 604_800_000_000)?,
            _ => return None,
        };
        total = total.checked_add(micros)?;
        rest = tail;
    }
    if text.is_empty() { None } else { Some(total) }
}

#[cfg(test)]
mod tests {
    use super::{parse, span};

    #[test]
    fn durations_may_be_written_as_in_settings() {
        for text in ["90min", "1h 30m", "90 minutes", "1H30M", "1.5h"] {
            assert_eq!(span(text).map(|span| span.0), Some(5_400_000), "{text}");
        }
        assert_eq!(span("200 years"), None);
    }

    #[test]
    fn durations_are_read_as_compose_reads_them() {
        for (text, ms) in [
            ("1m30s", 90_000),
            ("500ms", 500),
            ("1.5h", 5_400_000),
            ("10us", 1),
            ("1d", 86_400_000),
            ("0", 0),
            ("0s", 0),
            ("1h0m2.25s", 3_602_250),
        ] {
            assert_eq!(parse(text), Some(ms), "{text}");
        }
        for text in ["", "1", "s", "-1s", "1 s", "1x", "1..2s", "99999999999w", "1s2"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
