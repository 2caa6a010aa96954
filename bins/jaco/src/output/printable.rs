//! Defines the only type of text that reaches standard output and standard error.
//!
//! Names, paths, reasons and logs come from other users. Their control characters could forge lines
//! or command the terminal, so every constructor removes them.

use std::fmt::{self, Write as _};

use anstyle::Style;
use jaco_model::model::is_deceptive;

/// The sequence that ends all colours.
const RESET: &str = "\u{1b}[0m";

/// Text without control characters, except for line breaks and colours where the program has asked
/// for them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Printable(String);

impl Printable {
    /// Keeps the line breaks of a text.
    #[must_use]
    pub fn from_lines(text: &str) -> Self {
        Self(text.replace(|c: char| is_deceptive(c) && !matches!(c, '\n' | '\t'), " "))
    }

    /// Keeps the line breaks and the colours of a text, and ends the colours with it.
    #[must_use]
    pub fn from_colored(text: &str) -> Self {
        let mut parts = text.split('\u{1b}');
        let mut result = Self::from_lines(parts.next().unwrap_or_default());
        let mut is_colored = false;
        for part in parts {
            if let Some(color) = parse_color(part) {
                is_colored = !matches!(color, "" | "0" | "39");
                result.0.push('\u{1b}');
            } else {
                result.0.push(' ');
            }
            result.0.push_str(&Self::from_lines(part).0);
        }
        if is_colored {
            result.0.push_str(RESET);
        }
        result
    }

    /// Keeps the value of a JSON or YAML document. Their writers leave some control characters in
    /// quoted strings unescaped.
    #[must_use]
    pub fn from_document(text: &str) -> Self {
        let mut escaped = String::with_capacity(text.len());
        for c in text.chars() {
            if is_deceptive(c) && !matches!(c, '\n' | '\t') {
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            } else {
                escaped.push(c);
            }
        }
        Self(escaped)
    }

    /// Paints one line if colours are enabled.
    #[must_use]
    pub fn painted(style: Style, text: &str, color: bool) -> Self {
        let text = Self::from(text);
        if color { Self(format!("{style}{text}{style:#}")) } else { text }
    }

    /// Appends more text.
    #[must_use]
    pub fn and(mut self, more: impl Into<Self>) -> Self {
        self.0.push_str(&more.into().0);
        self
    }
}

/// Returns the parameters of the sequence after an escape character, if it only sets a colour.
fn parse_color(sequence: &str) -> Option<&str> {
    let (parameters, _) = sequence.strip_prefix('[')?.split_once('m')?;
    let is_numeric = parameters.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b';' | b':'));
    is_numeric.then_some(parameters)
}

/// Makes one line of a string.
impl<T: AsRef<str> + ?Sized> From<&T> for Printable {
    fn from(text: &T) -> Self {
        Self(text.as_ref().replace(|c: char| is_deceptive(c) && c != '\t', " "))
    }
}

impl fmt::Display for Printable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORGED: &str = "a\nb\r\u{1b}[2J\u{9b}1A\u{1b}]0;title\u{7}\u{1b}[31mred";

    #[test]
    fn only_what_was_asked_for_is_kept() {
        assert_eq!(Printable::from(FORGED).0, "a b  [2J 1A ]0;title  [31mred");
        assert_eq!(Printable::from_lines(FORGED).0, "a\nb  [2J 1A ]0;title  [31mred");
        assert_eq!(
            Printable::from_colored(FORGED).0,
            "a\nb  [2J 1A ]0;title \u{1b}[31mred\u{1b}[0m"
        );
    }

    #[test]
    fn text_cannot_change_its_direction() {
        assert_eq!(Printable::from("ok \u{202e}deliaf").0, "ok  deliaf");
    }

    #[test]
    fn a_document_keeps_its_value() {
        let json = Printable::from_document(&serde_json::to_string(FORGED).unwrap()).0;
        assert!(!json.contains(char::is_control));
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), FORGED);
        let yaml = Printable::from_document(&serde_saphyr::to_string(&[FORGED]).unwrap()).0;
        assert_eq!(serde_saphyr::from_str::<[String; 1]>(&yaml).unwrap(), [FORGED]);
    }
}
