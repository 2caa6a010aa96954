//! Converts the problems of manifests.

use super::{InvalidMessage, parse};
use crate::{
    diagnostic::{Diagnostic, Severity},
    pb,
};

impl From<Diagnostic> for pb::Diagnostic {
    fn from(d: Diagnostic) -> Self {
        let path = d.encode_path();
        Self {
            warning: d.severity == Severity::Warning,
            code: d.code.as_str().to_owned(),
            file: d.file,
            line: d.line,
            column: d.column,
            length: d.length,
            source: d.source,
            path,
            message: d.message,
            hint: d.hint,
        }
    }
}
impl TryFrom<pb::Diagnostic> for Diagnostic {
    type Error = InvalidMessage;
    fn try_from(d: pb::Diagnostic) -> Result<Self, InvalidMessage> {
        let received = Self {
            severity: if d.warning { Severity::Warning } else { Severity::Error },
            code: parse("code", &d.code)?,
            file: d.file,
            line: d.line,
            column: d.column,
            length: d.length,
            source: d.source,
            path: d.path,
            message: d.message,
            hint: d.hint,
            topic: None,
        };
        Ok(received.decode_path())
    }
}
