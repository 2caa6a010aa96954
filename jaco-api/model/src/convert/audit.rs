//! Converts audit events.

use super::{InvalidMessage, parse, required};
use crate::{
    model::{self, AuditClassifier, AuditType, Timestamp},
    pb,
};

impl From<model::AuditEvent> for pb::AuditEvent {
    fn from(e: model::AuditEvent) -> Self {
        Self {
            sequence: e.sequence,
            at: e.at.0,
            r#type: e.kind.as_str().to_owned(),
            actor: Some(e.actor.into()),
            payload: e.payload,
            exact_type: String::new(),
        }
    }
}

impl TryFrom<pb::AuditEvent> for model::AuditEvent {
    type Error = InvalidMessage;
    fn try_from(e: pb::AuditEvent) -> Result<Self, InvalidMessage> {
        Ok(Self {
            sequence: e.sequence,
            at: Timestamp(e.at),
            kind: parse("type", &e.r#type)?,
            actor: required("actor", e.actor)?.try_into()?,
            payload: e.payload,
        })
    }
}

impl From<model::AuditRecord> for pb::AuditEvent {
    fn from(record: model::AuditRecord) -> Self {
        Self {
            sequence: record.sequence,
            at: record.at.0,
            r#type: record.broad_type.to_string(),
            actor: Some(record.actor.into()),
            payload: record.payload,
            exact_type: record.exact_type.to_string(),
        }
    }
}

impl AuditClassifier {
    /// Reads the next event from a node of any release.
    ///
    /// # Errors
    /// If its actor is missing or invalid.
    pub fn read_message(
        &mut self,
        message: pb::AuditEvent,
    ) -> Result<model::AuditRecord, InvalidMessage> {
        let actor = required("actor", message.actor)?.try_into()?;
        let broad_type = AuditType::from_reported_name(&message.r#type);

        let exact_type = if !message.exact_type.is_empty() {
            AuditType::from_reported_name(&message.exact_type)
        } else if let Ok(kind) = message.r#type.parse() {
            // Nodes before 0.1.3 send only the stored form.
            self.classify(kind, &actor, &message.payload)
        } else {
            broad_type.clone()
        };

        Ok(model::AuditRecord {
            sequence: message.sequence,
            at: Timestamp(message.at),
            broad_type,
            exact_type,
            actor,
            payload: message.payload,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_earlier_and_later_nodes_are_read_with_their_exact_types() {
        for (broad_type, exact_type, expected) in [
            ("exec", "", "volume_download"),
            ("exec", "volume_download", "volume_download"),
            ("exec", "volume_shrink", "volume_shrink"),
            ("volume_shrink", "", "volume_shrink"),
        ] {
            let message = pb::AuditEvent {
                r#type: broad_type.to_owned(),
                exact_type: exact_type.to_owned(),
                actor: Some(model::Actor::system(None).into()),
                payload: [("action".to_owned(), "download_volume".to_owned())].into(),
                ..Default::default()
            };

            let record = AuditClassifier::default().read_message(message).unwrap();

            assert_eq!(record.broad_type.as_str(), broad_type);
            assert_eq!(record.exact_type.as_str(), expected);
        }
    }
}
