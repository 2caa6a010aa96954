//! Changes the setting `traefik_config`, and records with which one routes were translated.

use jaco_model::{
    convert::InvalidMessage,
    model::{AuditKind, DeploymentName, Digest},
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{
    StoredRevision, StoredTraefikConfig, Transaction, payload,
    row::{Row, optional},
};

/// Replaces the setting `traefik_config`. Unlike other settings, it enters the log encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetTraefikConfig {
    /// The new value; absent clears the setting.
    pub config: Option<StoredTraefikConfig>,
}

impl SetTraefikConfig {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let old_digest = tx.view().traefik_config_digest();
        let old = tx.view().describe_traefik_config();
        tx.put_traefik_config(self.config.clone());

        if tx.view().traefik_config_digest() != old_digest {
            let key = StoredTraefikConfig::KEY.to_owned();
            let new = tx.view().describe_traefik_config();
            let facts = payload([("key", key), ("old", old), ("new", new)]);
            tx.audit(AuditKind::SettingsChanged, facts);
        }
        Ok(Outcome::Done)
    }
}

/// Records with which `traefik_config` an apply has translated the routes of the active revision.
pub(super) fn record_translation(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    translated_with: Option<Digest>,
) {
    let active = tx.view().active_revision(name);
    let Some(active) = active.filter(|revision| revision.translated_with != translated_with) else {
        return;
    };

    let mut revision = StoredRevision::clone(active);
    revision.translated_with = translated_with;
    tx.put_revision(name, revision);
}

impl Row for SetTraefikConfig {
    type Message = pb::SetTraefikConfig;
    fn write(&self) -> pb::SetTraefikConfig {
        pb::SetTraefikConfig { config: self.config.as_ref().map(Row::write) }
    }
    fn read(m: pb::SetTraefikConfig) -> Result<Self, InvalidMessage> {
        Ok(Self { config: optional(m.config)? })
    }
}
