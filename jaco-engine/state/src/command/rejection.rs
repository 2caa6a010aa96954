//! Describes a refused command.

use std::collections::BTreeMap;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::AuditKind,
};

/// A refused command: the error for its proposer and, if users must know of it, an audit event.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) error: ApiError,
    pub(super) audit: Option<(AuditKind, BTreeMap<String, String>)>,
}

impl Rejection {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { error: ApiError::new(code, message), audit: None }
    }
    /// Refuses a command because the state has changed since its proposal, or does not allow it
    /// now.
    pub(super) fn conflict(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Conflict, message)
    }
    pub(super) fn with(self, key: &str, value: impl std::fmt::Display) -> Self {
        Self { error: self.error.with(key, value), ..self }
    }
    /// Says what to do, if the hint of the error code does not fit.
    pub(super) fn hint(self, text: impl std::fmt::Display) -> Self {
        self.with("hint", text)
    }
    pub(super) fn audited(self, kind: AuditKind, payload: BTreeMap<String, String>) -> Self {
        Self { audit: Some((kind, payload)), ..self }
    }
}

impl From<ApiError> for Rejection {
    fn from(error: ApiError) -> Self {
        Self { error, audit: None }
    }
}
