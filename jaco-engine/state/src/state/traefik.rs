//! Defines the setting `traefik_config`, and finds routes that were translated with another one.
//!
//! Labels are translated at an apply, and the cluster does not keep the files. After a change of
//! the setting, it therefore cannot update the routes, but only say which are outdated.

use jaco_model::{
    convert::InvalidMessage,
    model::{DeploymentName, Digest, Sealed},
    pb,
};

use super::{
    State, StoredRevision,
    row::{Row, digest, required},
};

/// The configuration of the Traefik that ran outside of the deployments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredTraefikConfig {
    /// The YAML text. It is encrypted because it contains password hashes.
    pub text: Sealed,
    /// Digest of the plain text.
    pub digest: Digest,
    /// Size of the plain text.
    pub size_bytes: u64,
}

impl StoredTraefikConfig {
    /// The name of the setting.
    pub const KEY: &str = "traefik_config";
}

impl State {
    /// Returns the setting `traefik_config`, unless it is empty.
    #[must_use]
    pub fn traefik_config(&self) -> Option<&StoredTraefikConfig> {
        self.traefik_config.as_deref()
    }

    /// Returns the digest of the setting `traefik_config`, even if it is empty.
    #[must_use]
    pub fn traefik_config_digest(&self) -> Digest {
        self.traefik_config().map_or_else(|| Digest::of(b""), |config| config.digest)
    }

    /// Returns what lists of settings and the audit log show instead of the text.
    pub(crate) fn describe_traefik_config(&self) -> String {
        let describe = |config: &StoredTraefikConfig| format!("({} bytes)", config.size_bytes);
        self.traefik_config().map(describe).unwrap_or_default()
    }

    /// Returns whether a revision's routes were translated with another `traefik_config`.
    #[must_use]
    pub fn has_outdated_routes(&self, revision: &StoredRevision) -> bool {
        revision.translated_with.is_some_and(|used| used != self.traefik_config_digest())
    }

    /// Lists the deployments whose active revision has outdated routes, even if they are stopped.
    pub fn list_with_outdated_routes(&self) -> impl Iterator<Item = &DeploymentName> {
        self.deployments().map(|deployment| &deployment.name).filter(|name| {
            self.active_revision(name).is_some_and(|active| self.has_outdated_routes(active))
        })
    }
}

impl Row for StoredTraefikConfig {
    type Message = pb::TraefikConfigRow;
    fn write(&self) -> pb::TraefikConfigRow {
        pb::TraefikConfigRow {
            text: Some(self.text.write()),
            digest: self.digest.0.to_vec(),
            size_bytes: self.size_bytes,
        }
    }
    fn read(m: pb::TraefikConfigRow) -> Result<Self, InvalidMessage> {
        Ok(Self {
            text: Sealed::read(required("text", m.text)?)?,
            digest: digest("digest", &m.digest)?,
            size_bytes: m.size_bytes,
        })
    }
}
