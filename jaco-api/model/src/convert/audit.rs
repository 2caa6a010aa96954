//! Converts audit events.

use super::{InvalidMessage, parse, required};
use crate::{
    model::{self, AuditType, Timestamp},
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

impl TryFrom<pb::AuditEvent> for model::AuditRecord {
    type Error = InvalidMessage;
    fn try_from(message: pb::AuditEvent) -> Result<Self, InvalidMessage> {
        if message.exact_type.is_empty() {
            return Err(InvalidMessage::new("exact_type", "is missing"));
        }
        Ok(Self {
            sequence: message.sequence,
            at: Timestamp(message.at),
            broad_type: AuditType::from_reported_name(&message.r#type),
            exact_type: AuditType::from_reported_name(&message.exact_type),
            actor: required("actor", message.actor)?.try_into()?,
            payload: message.payload,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_later_nodes_are_read_with_their_exact_types() {
        for (broad_type, exact_type) in [
            ("exec", "volume_download"),
            ("exec", "volume_shrink"),
            ("volume_shrink", "volume_shrink"),
        ] {
            let message = pb::AuditEvent {
                r#type: broad_type.to_owned(),
                exact_type: exact_type.to_owned(),
                actor: Some(model::Actor::system(None).into()),
                ..Default::default()
            };

            let record = model::AuditRecord::try_from(message).unwrap();

            assert_eq!(record.broad_type.as_str(), broad_type);
            assert_eq!(record.exact_type.as_str(), exact_type);
        }
    }
}
