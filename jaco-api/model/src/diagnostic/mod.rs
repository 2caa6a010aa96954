//! Diagnostics: problems of a manifest with their position and a hint.

mod stored;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{error::ErrorCode, model::Hazard};

/// The severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The manifest is refused.
    Error,
    /// The manifest is accepted, but a part of it has no effect or is probably not intended.
    Warning,
}

/// One problem of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SerializedDiagnostic", into = "SerializedDiagnostic")]
pub struct Diagnostic {
    /// Its severity.
    pub severity: Severity,
    /// Its error code.
    pub code: ErrorCode,
    /// The file, by the name that the caller gave it.
    pub file: String,
    /// Line, from 1; 0 if it does not refer to a line.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// Number of marked characters, at least 1. They are all on one line.
    pub length: u32,
    /// The line of the file; empty if it must not be shown.
    pub source: String,
    /// Path in the document, for example `services.web.ports[0]`.
    pub path: String,
    /// The problem.
    pub message: String,
    /// A suggestion to fix it.
    pub hint: Option<String>,
    /// What it reports, if programs treat it differently from other problems.
    pub topic: Option<DiagnosticTopic>,
}

/// The kind of a warning that programs act on.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiagnosticTopic {
    /// The command would cause this hazard.
    Hazard(Hazard),
    /// The cluster reports something about data. Such a warning is shown every time.
    Data,
    /// The cluster cannot find this image.
    MissingImage(String),
    /// An empty string has replaced a variable. Only the process that resolves a manifest knows
    /// this topic: it is not serialized.
    UnsetVariable,
}

impl Diagnostic {
    /// Creates a warning of the cluster about data. Such a warning is shown every time.
    #[must_use]
    pub fn of_data(message: String, hint: Option<String>) -> Self {
        Self { topic: Some(DiagnosticTopic::Data), ..Self::of_cluster(message, hint) }
    }

    /// Marks a warning as the report that the cluster cannot find an image.
    #[must_use]
    pub fn with_missing_image(self, image: &str) -> Self {
        Self { topic: Some(DiagnosticTopic::MissingImage(image.to_owned())), ..self }
    }

    /// Returns the image that the cluster cannot find, if the warning reports one.
    #[must_use]
    pub fn missing_image(&self) -> Option<&str> {
        match &self.topic {
            Some(DiagnosticTopic::MissingImage(image)) => Some(image),
            _ => None,
        }
    }

    /// Returns whether it is about data: a hazard, a warning from [`Self::of_data`], or a problem with `volumes`.
    #[must_use]
    pub fn is_about_data(&self) -> bool {
        let is_volume = |part: &str| part == "volumes" || part.starts_with("volumes[");
        matches!(self.topic, Some(DiagnosticTopic::Data | DiagnosticTopic::Hazard(_)))
            || self.path.split('.').any(is_volume)
    }

    /// Creates a warning of the cluster about a manifest as a whole.
    #[must_use]
    pub fn of_cluster(message: String, hint: Option<String>) -> Self {
        Self {
            severity: Severity::Warning,
            code: ErrorCode::ValidationFailed,
            file: String::new(),
            line: 0,
            column: 0,
            length: 0,
            source: String::new(),
            path: String::new(),
            message,
            hint,
            topic: None,
        }
    }
}

/// Formats the position and the problem: `compose.yaml:3:5: …`. The path in the document replaces an unknown position. The
/// hint is left out.
impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, line, column, path, message, .. } = self;
        match (line, path.as_str()) {
            (0, "") => f.write_str(message),
            (0, path) => write!(f, "{path}: {message}"),
            _ => write!(f, "{file}:{line}:{column}: {message}"),
        }
    }
}

/// The serialized form of a problem.
#[derive(Serialize, Deserialize)]
struct SerializedDiagnostic {
    file: String,
    span: SerializedSpan,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    path: String,
    code: ErrorCode,
    severity: Severity,
    message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    source: String,
}

/// A position on one line of a file.
#[derive(Serialize, Deserialize)]
struct SerializedSpan {
    line: u32,
    column: u32,
    length: u32,
}

impl From<Diagnostic> for SerializedDiagnostic {
    fn from(d: Diagnostic) -> Self {
        let path = d.encode_path();
        Self {
            file: d.file,
            span: SerializedSpan { line: d.line, column: d.column, length: d.length },
            path,
            code: d.code,
            severity: d.severity,
            message: d.message,
            hint: d.hint,
            source: d.source,
        }
    }
}
impl From<SerializedDiagnostic> for Diagnostic {
    fn from(w: SerializedDiagnostic) -> Self {
        Self {
            severity: w.severity,
            code: w.code,
            file: w.file,
            line: w.span.line,
            column: w.span.column,
            length: w.span.length,
            source: w.source,
            path: w.path,
            message: w.message,
            hint: w.hint,
            topic: None,
        }
        .decode_path()
    }
}
