//! Records acknowledged writes.

use std::collections::BTreeMap;

use jaco_model::model::{AuditEvent, AuditKind};

/// The event that the audit log must contain for an acknowledged write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fact {
    /// The kind of the event.
    pub kind: AuditKind,
    /// The values that the payload must contain.
    pub payload: BTreeMap<&'static str, String>,
}

impl Fact {
    /// Creates a fact.
    #[must_use]
    pub fn new<const N: usize>(kind: AuditKind, payload: [(&'static str, String); N]) -> Self {
        Self { kind, payload: payload.into() }
    }

    /// Returns true if this event of the audit log belongs to the write.
    #[must_use]
    pub fn matches(&self, event: &AuditEvent) -> bool {
        self.kind == event.kind
            && self.payload.iter().all(|(key, value)| event.payload.get(*key) == Some(value))
    }
}
