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

/// Parses a size such as `512m`, `1.5GB` or `2 GiB`, as Docker does. All units are powers of 1,024.
#[doc(hidden)]
#[must_use]
pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    let split = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let scale = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        "g" | "gb" | "gib" => 1 << 30,
        "t" | "tb" | "tib" => 1 << 40,
        "p" | "pb" | "pib" => 1 << 50,
        _ => return None,
    };
    parse_decimal(number, scale).filter(|n| i64::try_from(*n).is_ok())
}

/// Parses a decimal number and multiplies it by `scale`, rounded up. The result is exact, without floating point.
#[doc(hidden)]
#[must_use]
pub fn parse_decimal(text: &str, scale: u64) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
    if (whole.is_empty() && fraction.is_empty()) || !digits(whole) || !digits(fraction) {
        return None;
    }
    let whole = if whole.is_empty() { 0 } else { whole.parse::<u64>().ok()? };
    let shown = &fraction[..fraction.len().min(15)];
    let unit = 10_u128.pow(u32::try_from(shown.len()).ok()?);
    let part = if shown.is_empty() { 0 } else { shown.parse::<u128>().ok()? };
    let part = (part * u128::from(scale)).div_ceil(unit);
    whole.checked_mul(scale)?.checked_add(u64::try_from(part).ok()?)
}

/// Makes a word safe to paste into a shell, and leaves it as it is if it needs no quotes.
#[doc(hidden)]
#[must_use]
pub fn quote_for_shell(word: impl AsRef<str>) -> String {
    let quoter = shlex::Quoter::new().allow_nul(true);
    quoter.quote(word.as_ref()).expect("only a null byte could be refused").into_owned()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_the_engine_reads_them() {
        for (text, bytes) in [
            ("512m", 512 << 20),
            ("1.5g", 3 << 29),
            ("1GB", 1 << 30),
            ("64 KiB", 64 << 10),
            ("1048576", 1 << 20),
            ("10b", 10),
            ("0", 0),
        ] {
            assert_eq!(parse_bytes(text), Some(bytes), "{text}");
        }
        for text in ["", "m", "-1m", "1x", "1.2.3m", "99999999p", "1e3", "0x10"] {
            assert_eq!(parse_bytes(text), None, "{text}");
        }
    }
}
