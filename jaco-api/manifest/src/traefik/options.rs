//! Options as Traefik has them in labels, flags and files: a dotted key with a text.

use std::collections::BTreeMap;

use crate::{
    report::{ProblemList, cut},
    yaml::{self, Value, YamlNode},
};

/// The sections of Traefik's files that define objects. All others are options of its start.
pub(super) const OBJECT_SECTIONS: [&str; 4] = ["http", "tcp", "udp", "tls"];

/// The reason why something cannot be translated. It completes a sentence about a router.
pub(super) type Refusal = String;

/// Options by their keys in lower case.
pub(super) type Options = BTreeMap<String, String>;

/// An option with its key as it is written. Keys ignore case, but the names in them do not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WrittenOption {
    pub(super) key: String,
    pub(super) value: String,
}

impl WrittenOption {
    pub(super) fn new(key: impl Into<String>, value: impl Into<String>) -> Self {
        Self { key: key.into(), value: value.into() }
    }

    /// Returns the first part of the key, in lower case.
    pub(super) fn section(&self) -> String {
        self.key.split('.').next().unwrap_or_default().to_ascii_lowercase()
    }
}

/// Parses a configuration file of Traefik, or returns its first problem.
pub(super) fn parse_file(text: &str) -> Result<Vec<WrittenOption>, Refusal> {
    let text = crate::without_bom(text);
    let mut report = ProblemList::new("", text);
    let Some(root) = yaml::read_file(0, text, yaml::Tags::Merging, &mut report) else {
        let problems = report.finish();
        let first =
            problems.first().map(|problem| format!("line {}: {}", problem.line, problem.message));
        return Err(format!("it is not valid YAML ({})", first.unwrap_or_default()));
    };
    flatten(&root)
}

/// Lists the options of a document.
pub(super) fn flatten(root: &YamlNode) -> Result<Vec<WrittenOption>, Refusal> {
    if !root.is_null() && !matches!(root.value, Value::Map(_)) {
        return Err(format!("it is {} instead of a YAML mapping", root.kind()));
    }

    let mut flattened = FlatDocument::default();
    for entry in root.entries() {
        flattened.add(&entry.key, &entry.value)?;
    }
    Ok(flattened.options)
}

#[derive(Default)]
struct FlatDocument {
    options: Vec<WrittenOption>,
    /// Each key repeats its parents' keys, so the options can be much larger than the document.
    key_bytes: usize,
}

impl FlatDocument {
    fn add(&mut self, key: &str, node: &YamlNode) -> Result<(), Refusal> {
        self.key_bytes += key.len();
        if self.key_bytes > yaml::MAX_BYTES {
            return Err("its keys have more than 4 MiB".to_owned());
        }

        // People leave `routers:` in place when they comment out its entries.
        let is_empty = node.is_null() || matches!(&node.value, Value::Map(own) if own.is_empty());
        if is_empty && is_collection(key) {
            return Ok(());
        }

        match &node.value {
            Value::Map(entries) if !entries.is_empty() => {
                for entry in entries {
                    self.add(&format!("{key}.{}", entry.key), &entry.value)?;
                }
            }
            Value::List(items) if items.iter().any(|item| !item.entries().is_empty()) => {
                for (index, item) in items.iter().enumerate() {
                    self.add(&format!("{key}[{index}]"), item)?;
                }
            }
            Value::List(items) => {
                let texts: Vec<_> = items.iter().map(|item| item.as_text().unwrap_or("")).collect();
                self.options.push(WrittenOption::new(key, texts.join(",")));
            }
            // `tls: {}` turns a section on, like the label `tls=true`.
            Value::Map(_) => self.options.push(WrittenOption::new(key, "true")),
            Value::Scalar(_) => {
                self.options.push(WrittenOption::new(key, node.as_text().unwrap_or("")));
            }
        }
        Ok(())
    }
}

/// Returns whether a key only groups others, as `entryPoints` and `http.routers` do.
fn is_collection(key: &str) -> bool {
    match key.split_once('.') {
        None => true,
        Some((section, rest)) => OBJECT_SECTIONS.contains(&section) && !rest.contains('.'),
    }
}

/// Returns whether a key is in a table. An entry that ends with `*` stands for all keys that begin
/// like it.
pub(super) fn is_listed(table: &[&str], key: &str) -> bool {
    table.iter().any(|entry| match entry.strip_suffix('*') {
        Some(start) => key.starts_with(start),
        None => key == *entry,
    })
}

/// Parses a switch in the spellings that Traefik accepts.
pub(super) fn parse_switch(value: &str) -> Option<bool> {
    match value {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

pub(super) fn is_true(value: &str) -> bool {
    parse_switch(value) == Some(true)
}

/// Returns whether a section such as `tls` is on. Any of its options turns it on, unless the
/// section itself is `false`.
pub(super) fn is_section_on(options: &Options, section: &str) -> Result<bool, Refusal> {
    let Some(value) = options.get(section) else {
        let prefix = format!("{section}.");
        return Ok(options.keys().any(|key| key.starts_with(&prefix)));
    };

    match value.to_ascii_lowercase().as_str() {
        "" | "true" => Ok(true),
        "false" => Ok(false),
        // Traefik reads `1` and `yes` as false here, which nobody means.
        _ => Err(format!("`{section}={}` is neither `true` nor `false`", cut(value))),
    }
}

/// Splits a list in which nothing may be missing, because the gap may be a guard whose variable is
/// not set.
pub(super) fn split_complete<'v>(key: &str, value: &'v str) -> Result<Vec<&'v str>, Refusal> {
    let items: Vec<_> = value.split(',').map(str::trim).collect();
    if !items.contains(&"") {
        return Ok(items);
    }
    let gap = if items.len() == 1 { "is empty" } else { "has an empty item" };
    Err(format!("`{key}` {gap}, perhaps because a variable is not set"))
}

/// Splits a list whose empty items mean nothing.
pub(super) fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Gives a bare number of seconds its unit.
pub(super) fn translate_duration(value: &str) -> String {
    match value.parse::<u32>() {
        Ok(seconds) => format!("{seconds}s"),
        Err(_) => value.to_owned(),
    }
}

/// Returns a name as Traefik's function `normalize` does: words with hyphens between them.
pub(super) fn normalize_name(name: &str) -> String {
    let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-")
}
