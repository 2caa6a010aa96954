//! Records events that only the audit log contains.

use std::collections::BTreeMap;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{AuditKind, AuditType},
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{Transaction, row::Row};

/// Adds an event to the audit log and changes nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordAudit {
    /// The kind of the event.
    pub kind: AuditKind,
    /// The details of the event.
    pub payload: BTreeMap<String, String>,
}

impl RecordAudit {
    /// Creates the command for an event of this type.
    #[must_use]
    pub fn new(audit_type: AuditType, mut payload: BTreeMap<String, String>) -> Self {
        let kind = audit_type.encode(&mut payload);
        Self { kind, payload }
    }

    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        tx.audit(self.kind, self.payload.clone());
        Ok(Outcome::Done)
    }
}

impl Row for RecordAudit {
    type Message = pb::RecordAudit;
    fn write(&self) -> pb::RecordAudit {
        pb::RecordAudit { r#type: self.kind.to_string(), payload: self.payload.clone() }
    }
    fn read(m: pb::RecordAudit) -> Result<Self, InvalidMessage> {
        Ok(Self { kind: parse("type", &m.r#type)?, payload: m.payload })
    }
}
