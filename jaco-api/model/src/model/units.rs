//! Formats quantities for people.

use std::time::Duration;

use super::Timestamp;

/// Joins values with commas.
#[doc(hidden)]
pub fn join(values: impl IntoIterator<Item = impl ToString>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(", ")
}

/// Formats the time since `then` in one or two units: `12s`, `5m`, `3h 10m`, `2d 4h`.
#[must_use]
pub fn age(now: Timestamp, then: Timestamp) -> String {
    span(now.since(then))
}

/// Formats a duration in one or two units.
#[must_use]
pub fn span(length: Duration) -> String {
    let s = length.as_secs();
    match s {
        0..60 => format!("{s}s"),
        60..3600 => join_units(s / 60, "m", s % 60, "s", s < 600),
        3600..86_400 => join_units(s / 3600, "h", s % 3600 / 60, "m", true),
        _ => join_units(s / 86_400, "d", s % 86_400 / 3600, "h", s < 864_000),
    }
}

fn join_units(big: u64, unit: &str, small: u64, sub: &str, both: bool) -> String {
    if both && small > 0 { format!("{big}{unit} {small}{sub}") } else { format!("{big}{unit}") }
}

/// Formats a size in binary units: `512 MiB`, `7.8 GiB`.
#[must_use]
pub fn bytes(n: u64) -> String {
    const UNITS: [(&str, u64); 4] =
        [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];
    let (name, unit) = UNITS.into_iter().find(|(_, unit)| n >= *unit).unwrap_or(UNITS[3]);
    let tenths = (u128::from(n) * 10 + u128::from(unit) / 2) / u128::from(unit);
    match tenths % 10 {
        0 => format!("{} {name}", tenths / 10),
        tenth => format!("{}.{tenth} {name}", tenths / 10),
    }
}

/// Parses a size such as `512m`, `2GB` or `2 GiB`. All units are powers of 1,024.
#[doc(hidden)]
#[must_use]
pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = match &text[number.len()..] {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        "g" | "gb" | "gib" => 1 << 30,
        _ => return None,
    };
    number.trim_end().parse::<u64>().ok()?.checked_mul(unit)
}

/// Formats a number with at most two decimals, and fewer as it grows.
#[must_use]
pub fn number(value: f32) -> String {
    let decimals = if value == 0.0 || value >= 10.0 {
        0
    } else if value >= 1.0 {
        1
    } else {
        2
    };
    format!("{value:.decimals$}")
}

/// Formats a number of things, such as `1 replica` or `2 replicas`.
#[must_use]
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
