//! Targets for small text parsers: YAML, dotenv files, variables and single values.

use std::{collections::BTreeMap, fmt::Write as _};

use jaco_manifest::fuzzing;
use jaco_model::model::BackupTarget;
use jaco_registry::fuzzing::token_realm;

fn variables() -> BTreeMap<String, String> {
    [("A", "one"), ("B", "$A"), ("EMPTY", "")].map(|(k, v)| (k.to_owned(), v.to_owned())).into()
}

/// Parses YAML. The result must be equal after it is written as JSON and read again.
pub(crate) fn yaml(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let (json, problems) = fuzzing::yaml("file", text);
    problems.iter().for_each(|problem| crate::manifest::place(problem, text));
    assert!(json.is_some() || !problems.is_empty(), "nothing is said");
    let Some(json) = json else { return };
    let (again, problems) = fuzzing::yaml("sent", &json);
    assert_eq!(problems, [], "{json}");
    assert_eq!(again.as_deref(), Some(json.as_str()));
    serde_json::from_str::<serde_json::Value>(&json).expect("what is sent is JSON");
}

/// Parses dotenv files. Entries must be equal after they are written with quotes and read again.
pub(crate) fn dotenv(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    // A file without line feeds ends its lines with carriage returns.
    let line_end = if text.contains('\n') { '\n' } else { '\r' };
    let lines = text.split(line_end).count();
    if let Err((line, message)) = fuzzing::dotenv(text, &variables(), true) {
        assert!((1..=lines).contains(&line) && !message.is_empty());
    }
    match fuzzing::dotenv(text, &variables(), false) {
        Err((line, message)) => {
            assert!((1..=lines).contains(&line), "line {line} of {lines}");
            assert!(!message.is_empty() && !message.contains('\n'));
        }
        Ok(entries) => {
            let written = write_dotenv(&entries);
            // Values that contain other variables grow. With their escapes they can be larger than the parser accepts.
            if written.len() > 1 << 20 {
                return;
            }
            let again = fuzzing::dotenv(&written, &BTreeMap::new(), false);
            assert_eq!(again.as_ref(), Ok(&entries), "{written}");
        }
    }
}

fn write_dotenv(entries: &BTreeMap<String, Option<String>>) -> String {
    let mut out = String::new();
    for (name, value) in entries {
        let _ = match value {
            None => writeln!(out, "{name}"),
            Some(value) => {
                let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
                writeln!(out, "{name}=\"{escaped}\"")
            }
        };
    }
    out
}

/// Replaces variables. Text without variables must not change, escaped text must be restored, and a problem
/// must have a position inside the text.
pub(crate) fn interpolation(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let max_bytes = 1 << 16;
    match fuzzing::interpolate(text, &variables(), max_bytes) {
        Ok(filled) => {
            assert!(filled.len() <= max_bytes + text.len().max(8));
            assert!(text.contains('$') || filled == text);
        }
        Err((range, message)) => {
            assert!(text.get(range.start..).is_some(), "{range:?}");
            assert!(text.get(range.clone()).is_some(), "{range:?}");
            assert!(!range.is_empty() && !message.is_empty());
        }
    }
    if text.len() <= max_bytes {
        let escaped = text.replace('$', "$$");
        assert_eq!(fuzzing::interpolate(&escaped, &variables(), max_bytes).as_deref(), Ok(text));
    }
}

/// Reads the responses of a registry: a manifest, and how it wants clients to log in. The URL of a
/// login must be equal after it is written with quotes and read again.
pub(crate) fn challenge(data: &[u8]) {
    // A digest becomes a part of a URL.
    for digest in jaco_registry::fuzzing::list_digests(data) {
        assert!(
            digest.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == ':'),
            "{digest}"
        );
    }

    let Some(text) = super::text(data) else { return };
    let Some(realm) = token_realm(text) else { return };
    let quoted = realm.replace('\\', "\\\\").replace('"', "\\\"");
    let header = format!("Basic realm=\"x\", Bearer service=y, realm=\"{quoted}\"");
    assert_eq!(token_realm(&header), Some(realm), "{header}");
}

/// Parses single values. They must be equal after they are written in canonical form and read again.
pub(crate) fn values(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    if let Some(span) = fuzzing::duration(text) {
        assert_eq!(fuzzing::duration(&format!("{}ms", span.0)), Some(span));
        assert_eq!(span.to_string().parse(), Ok(span));
    }
    if let Some(bytes) = fuzzing::bytes(text) {
        assert_eq!(fuzzing::bytes(&bytes.to_string()), Some(bytes));
    }
    if let Ok((first, last)) = fuzzing::ports(text) {
        assert!(0 < first && first <= last);
        assert_eq!(fuzzing::ports(&format!("{first}-{last}")), Ok((first, last)));
    }
    if let Ok(constraint) = fuzzing::constraint(text) {
        assert_eq!(fuzzing::constraint(&constraint).as_ref(), Ok(&constraint));
    }
    if let Ok(target) = text.parse::<BackupTarget>() {
        assert_eq!(target.to_string().parse(), Ok(target));
    }
    if let Some(words) = fuzzing::command(text) {
        let quoted: Vec<String> =
            words.iter().map(|word| format!("'{}'", word.replace('\'', "'\\''"))).collect();
        assert_eq!(fuzzing::command(&quoted.join(" ")), Some(words));
    }
}
