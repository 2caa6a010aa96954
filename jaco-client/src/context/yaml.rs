//! Reads and writes the text of `contexts.yaml`. Errors never quote the file, because it contains
//! tokens.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};
use serde_saphyr::Error as YamlError;

use super::{Context, Contexts};

/// The reason why contexts cannot be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidContexts(String);

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextsFile {
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    contexts: Option<BTreeMap<String, ContextEntry>>,
}

/// The form of a [`Context`] in the file. `Context` has no `Serialize`, so that no output can
/// reveal its token.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextEntry {
    servers: Vec<String>,
    token: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_cert: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_fingerprint: Option<String>,
}

/// Parses the file. An empty one has no contexts.
pub(super) fn parse(text: &str) -> Result<Contexts, InvalidContexts> {
    let file: Option<ContextsFile> = serde_saphyr::from_str(text).map_err(|e| describe(&e))?;
    let file = file.unwrap_or_default();

    let mut contexts = BTreeMap::new();
    for (name, entry) in file.contexts.unwrap_or_default() {
        let ContextEntry { servers, token, ca_cert, ca_fingerprint } = entry;
        contexts.insert(name, Context { servers, token, ca_cert, ca_fingerprint });
    }
    Ok(Contexts { current: file.current, contexts })
}

/// Returns the text of the file.
pub(super) fn write(all: &Contexts) -> Result<String, InvalidContexts> {
    let mut entries = BTreeMap::new();
    for (name, context) in all.contexts.clone() {
        let Context { servers, token, ca_cert, ca_fingerprint } = context;
        entries.insert(name, ContextEntry { servers, token, ca_cert, ca_fingerprint });
    }

    let file = ContextsFile { current: all.current.clone(), contexts: Some(entries) };
    serde_saphyr::to_string(&file).map_err(|error| InvalidContexts(error.to_string()))
}

/// Describes an error by its kind and its line. The library's own message quotes the file.
fn describe(error: &YamlError) -> InvalidContexts {
    let problem = match error.without_snippet() {
        YamlError::SerdeUnknownField { expected, .. } => {
            format!("unknown key; the keys are {}", expected.join(", "))
        }
        YamlError::SerdeMissingField { field, .. } => format!("the context needs `{field}`"),
        YamlError::DuplicateMappingKey { .. } => "the key exists twice".to_owned(),
        _ => "this is not valid YAML, or not the type that belongs here".to_owned(),
    };
    let line = error.location().map_or(1, |location| location.line());
    InvalidContexts(format!("line {line}: {problem}"))
}
