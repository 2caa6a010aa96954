//! The tree of a YAML document. Every value has its position in the file.
//!
//! Aliases and merge keys (`<<`) are resolved. The keys of a mapping keep their order, and each occurs once.

mod json;
mod read;
mod spaces;
mod syntax;
mod tags;

pub(super) use json::to_json;
pub(super) use read::{MAX_BYTES, MAX_NODES, read, read_file};
pub(super) use spaces::name_false_space;
pub(super) use tags::Tags;

use super::report::Mark;

/// A value with its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct YamlNode {
    pub(super) mark: Mark,
    pub(super) value: Value,
    pub(super) merging: Merging,
}

/// The rule for merging a value of an override file into the earlier value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Merging {
    /// No tag: merges both values.
    #[default]
    Usual,
    /// `!reset`: removes both values.
    Reset,
    /// `!override`: replaces the earlier value.
    Override,
}

/// The content of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    /// A text, number, boolean or null.
    Scalar(Scalar),
    /// A list.
    List(Vec<YamlNode>),
    /// Keys with values.
    Map(Vec<MappingEntry>),
}

/// A scalar with its form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scalar {
    pub(super) text: String,
    /// True if it is not quoted, so that it may also be a number, boolean or null.
    pub(super) plain: bool,
}

/// A key with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MappingEntry {
    pub(super) key: String,
    pub(super) mark: Mark,
    pub(super) value: YamlNode,
}

impl Scalar {
    /// Returns true if it is null.
    pub(super) fn is_null(&self) -> bool {
        self.plain && matches!(self.text.as_str(), "" | "~" | "null" | "Null" | "NULL")
    }
}

impl YamlNode {
    /// Creates a value without a tag.
    pub(super) fn new(mark: Mark, value: Value) -> Self {
        Self { mark, value, merging: Merging::Usual }
    }

    /// Creates a quoted text.
    pub(super) fn text(mark: Mark, text: impl Into<String>) -> Self {
        Self::new(mark, Value::Scalar(Scalar { text: text.into(), plain: false }))
    }

    /// Creates a null.
    pub(super) fn null(mark: Mark) -> Self {
        Self::new(mark, Value::Scalar(Scalar { text: String::new(), plain: true }))
    }

    /// Returns true if it is null.
    pub(super) fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(s) if s.is_null())
    }

    /// Returns the entries of a mapping, and none for any other value.
    pub(super) fn entries(&self) -> &[MappingEntry] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// Returns the items of a list, and none for any other value.
    pub(super) fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// Converts JSON into a tree whose values all have one position.
    pub(super) fn from_json(mark: Mark, json: &serde_json::Value) -> Self {
        use serde_json::Value as Json;
        let entry = |(key, value): (&String, _)| MappingEntry {
            key: key.clone(),
            mark,
            value: Self::from_json(mark, value),
        };
        match json {
            Json::Null => Self::null(mark),
            Json::String(text) => Self::text(mark, text),
            Json::Array(items) => Self::new(
                mark,
                Value::List(items.iter().map(|item| Self::from_json(mark, item)).collect()),
            ),
            Json::Object(entries) => {
                Self::new(mark, Value::Map(entries.iter().map(entry).collect()))
            }
            Json::Bool(_) | Json::Number(_) => Self::text(mark, json.to_string()),
        }
    }

    /// Sets a key of a mapping to a text.
    pub(super) fn set_text(&mut self, key: &str, text: String) {
        self.take(key);
        if let Value::Map(entries) = &mut self.value {
            entries.push(MappingEntry {
                key: key.to_owned(),
                mark: self.mark,
                value: Self::text(self.mark, text),
            });
        }
    }

    /// Returns the text of a scalar that is not null.
    pub(super) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(s) if !s.is_null() => Some(&s.text),
            _ => None,
        }
    }

    /// Returns true if it is a scalar without quotes.
    pub(super) fn is_plain(&self) -> bool {
        matches!(&self.value, Value::Scalar(s) if s.plain)
    }

    /// Returns a description of its kind, for messages.
    pub(super) fn kind(&self) -> &'static str {
        match &self.value {
            Value::Scalar(s) if s.is_null() => "nothing",
            Value::Scalar(_) => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        }
    }

    /// Returns the value of a key.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        match &self.value {
            Value::Map(entries) => entries.iter().find(|e| e.key == key).map(|e| &e.value),
            _ => None,
        }
    }

    /// Counts the values in it, including itself.
    pub(super) fn size(&self) -> usize {
        match &self.value {
            Value::Scalar(scalar) => read::weigh_text(&scalar.text),
            Value::List(items) => 1 + items.iter().map(Self::size).sum::<usize>(),
            Value::Map(entries) => {
                1 + entries
                    .iter()
                    .map(|e| e.value.size() + read::weigh_text(&e.key) - 1)
                    .sum::<usize>()
            }
        }
    }

    /// Removes a key from a mapping and returns it.
    pub(super) fn take(&mut self, key: &str) -> Option<MappingEntry> {
        let Value::Map(entries) = &mut self.value else { return None };
        let position = entries.iter().position(|e| e.key == key)?;
        Some(entries.remove(position))
    }

    /// Returns the value of a key, for changes.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        match &mut self.value {
            Value::Map(entries) => entries.iter_mut().find(|e| e.key == key).map(|e| &mut e.value),
            _ => None,
        }
    }
}
