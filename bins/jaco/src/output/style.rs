//! Defines colours and formats times, sizes and states.

use anstyle::{AnsiColor, Style};
use jaco_model::model::NodeVersion;
pub use jaco_model::model::units::{age, bytes, span};
use serde::Serialize;

/// The style of the word before a warning.
pub const WARNING: Style = AnsiColor::Yellow.on_default().bold();
/// The style of the word before an error.
pub const ERROR: Style = AnsiColor::Red.on_default().bold();
/// The style of the word before a hint.
pub const HINT: Style = AnsiColor::Cyan.on_default().bold();
/// The style of additions.
pub const ADDED: Style = AnsiColor::Green.on_default();
/// The style of changes.
pub const CHANGED: Style = AnsiColor::Yellow.on_default();
/// The style of removals.
pub const REMOVED: Style = AnsiColor::Red.on_default();

/// The colours that distinguish replicas in logs.
const REPLICA_COLORS: [AnsiColor; 10] = [
    AnsiColor::Cyan,
    AnsiColor::Green,
    AnsiColor::Yellow,
    AnsiColor::Blue,
    AnsiColor::Magenta,
    AnsiColor::BrightCyan,
    AnsiColor::BrightGreen,
    AnsiColor::BrightYellow,
    AnsiColor::BrightBlue,
    AnsiColor::BrightMagenta,
];

/// Returns the colour of a replica, which is the same in every run.
#[must_use]
pub fn replica_color(id: &str) -> Style {
    let sum =
        id.bytes().fold(2_166_136_261_u32, |h, b| (h ^ u32::from(b)).wrapping_mul(16_777_619));
    REPLICA_COLORS[sum as usize % REPLICA_COLORS.len()].on_default()
}

/// Returns the value of an enumeration in capitals, as in tables.
#[must_use]
pub fn upper<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(text)) => text.to_uppercase(),
        _ => String::new(),
    }
}

/// Formats the version of a node or of a backup: `0.1.1 (ab12cd34ef56)`.
#[must_use]
pub fn version(text: &str) -> String {
    NodeVersion::from(text).describe()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn spans_keep_two_units_where_they_matter() {
        let cases = [
            (0, "0s"),
            (59, "59s"),
            (60, "1m"),
            (95, "1m 35s"),
            (700, "11m"),
            (3600, "1h"),
            (11_400, "3h 10m"),
            (90_000, "1d 1h"),
            (8_640_000, "100d"),
        ];
        for (secs, text) in cases {
            assert_eq!(span(Duration::from_secs(secs)), text);
        }
    }

    #[test]
    fn bytes_are_binary() {
        assert_eq!(bytes(512 << 20), "512 MiB");
        assert_eq!(bytes(8_375_186_227), "7.8 GiB");
        assert_eq!(bytes(10), "10 B");
    }

    #[test]
    fn replicas_keep_their_colour() {
        assert_eq!(replica_color("shop.web.1"), replica_color("shop.web.1"));
        assert_ne!(replica_color("shop.web.1"), replica_color("shop.web.2"));
    }
}
