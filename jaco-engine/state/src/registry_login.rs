//! Logins at image registries, as the state stores them.
//!
//! A login is a secret of the cluster that no deployment may use: its only pattern names the registry and matches no
//! name of a deployment. Its content is sealed in a context of its own, so that it cannot be read as a secret either.

use std::sync::Arc;

use jaco_model::model::{Digest, FileId, FileKind, NamedFile, RegistryPath, Sealed};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::{
    seal::{self, Keyring, SealError},
    state::State,
};

/// Beginning of the names of these secrets. The digest of the registry follows.
const NAME_PREFIX: &str = "registry-login-";
/// Number of hexadecimal digits in the names.
const NAME_DIGITS: usize = 32;
/// Beginning of the patterns. Names of deployments have no colon.
const PATTERN_PREFIX: &str = "registry-login:";

/// The secret part of a login.
#[derive(Serialize, Deserialize, PartialEq, Eq, Zeroize, ZeroizeOnDrop)]
pub struct LoginSecret {
    /// Name of the user, or `<token>` if the password is an identity token.
    pub username: String,
    /// The password or identity token.
    pub password: String,
}

impl LoginSecret {
    /// Encrypts the login. Also returns its size before that.
    pub fn seal(&self, keyring: &Keyring) -> (Sealed, u64) {
        let plain = serde_json::to_vec(self).map(Zeroizing::new);
        let plain = plain.expect("a login has only texts");
        (keyring.seal(seal::REGISTRY_LOGIN, &plain), plain.len() as u64)
    }

    /// Decrypts a stored login.
    pub fn open(keyring: &Keyring, file: &NamedFile) -> Result<Self, SealError> {
        let plain = keyring.open(seal::REGISTRY_LOGIN, &file.content)?;
        let context = seal::REGISTRY_LOGIN.to_owned();
        jaco_model::json::decode_stored(&plain).map_err(|_| SealError::DoesNotOpen { context })
    }
}

/// Returns the id of the secret with the login at a registry.
pub fn id_of(registry: &RegistryPath) -> FileId {
    let digest = Digest::of(registry.to_string().as_bytes()).to_string();
    let name = format!("{NAME_PREFIX}{}", &digest[..NAME_DIGITS]);
    FileId { kind: FileKind::Secret, name: name.parse().expect("letters, digits and hyphens") }
}

/// Returns the patterns of the secret with the login at a registry.
pub fn patterns_of(registry: &RegistryPath) -> Vec<String> {
    vec![format!("{PATTERN_PREFIX}{registry}")]
}

/// Returns the registry of a secret that is a login. The state machine depends on the result, so it must never change.
pub fn registry_of<'a>(id: &FileId, patterns: &'a [String]) -> Option<&'a str> {
    let [pattern] = patterns else { return None };
    let is_login = id.kind == FileKind::Secret && id.name.as_str().starts_with(NAME_PREFIX);
    pattern.strip_prefix(PATTERN_PREFIX).filter(|_| is_login)
}

/// Returns the logins of the cluster.
pub fn logins(state: &State) -> impl Iterator<Item = (RegistryPath, &Arc<NamedFile>)> {
    state.files().filter_map(|file| {
        let registry: RegistryPath = registry_of(&file.id, &file.deployments)?.parse().ok()?;
        (id_of(&registry) == file.id).then_some((registry, file))
    })
}
