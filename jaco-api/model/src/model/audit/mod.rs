//! The events of the audit log.

mod stored;
mod types;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
pub use stored::AuditClassifier;
pub use types::{AuditKind, AuditType, UnknownAuditKind};

use super::{Actor, Timestamp};

/// An event of the audit log, with its exact type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// Its position in the log, which rises by one.
    pub sequence: u64,
    /// The time at which the change was proposed.
    pub at: Timestamp,
    /// The type under which every release lists it, such as `settings_changed`.
    #[serde(rename = "type")]
    pub broad_type: AuditType,
    /// The type that says what happened, such as `volume_restore`.
    pub exact_type: AuditType,
    /// The author of the change, with the node that received the request.
    #[serde(flatten)]
    pub actor: Actor,
    /// The objects that changed, and details. Never contains a secret.
    pub payload: BTreeMap<String, String>,
}

impl AuditRecord {
    /// Returns whether a filter for these types selects the event, by its exact or its broad type.
    /// An empty list selects every event.
    #[must_use]
    pub fn is_selected_by(&self, types: &[AuditType]) -> bool {
        types.is_empty() || types.contains(&self.exact_type) || types.contains(&self.broad_type)
    }
}

/// An event of the audit log as the cluster stores it, with only its broad type.
/// [`AuditRecord`] also has the exact type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// Its position in the log, which rises by one.
    pub sequence: u64,
    /// The time at which the change was proposed.
    pub at: Timestamp,
    /// The broad type of the event.
    #[serde(rename = "type")]
    pub kind: AuditKind,
    /// The author of the change, with the node that received the request.
    #[serde(flatten)]
    pub actor: Actor,
    /// The objects that changed, and details. Never contains a secret.
    pub payload: BTreeMap<String, String>,
}
