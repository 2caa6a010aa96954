//! Authorizes changes and uses of the cluster's secrets and configs.

use std::collections::BTreeSet;

use globset::Glob;
use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentDefinition, FileId, MAX_FILE_BYTES, Principal},
};
use jaco_state::{
    command::{Command, DeleteFile, SetFile},
    registry_login::registry_of,
    seal::{self, Keyring},
    state::State,
};

use super::permit_unlimited;

/// Maximum number of globs that limit which deployments use a secret or config.
const MAX_GLOBS: usize = 64;

/// Sets the content of a secret or config. Without `deployments`, it keeps its limit; `*` lifts the limit. Returns `None` if
/// nothing changes.
///
/// # Errors
/// `permission_denied`, or `validation_failed` for content that is too large or an invalid glob.
pub fn set_file(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    id: FileId,
    content: &[u8],
    deployments: Vec<String>,
) -> Result<Option<Command>, ApiError> {
    permit_unlimited(who)?;
    if content.len() > MAX_FILE_BYTES {
        let message = format!("a {} has at most {MAX_FILE_BYTES} bytes", id.kind);
        return Err(ApiError::new(ErrorCode::ValidationFailed, message)
            .with("hint", "mount a volume for larger files"));
    }
    if deployments.len() > MAX_GLOBS {
        let message = format!("a {} carries at most {MAX_GLOBS} deployment globs", id.kind);
        return Err(ApiError::new(ErrorCode::ValidationFailed, message));
    }
    for glob in &deployments {
        Glob::new(glob).map_err(|e| {
            let message = format!("deployment glob {glob:?}: {}", e.kind());
            ApiError::new(ErrorCode::ValidationFailed, message)
        })?;
    }
    let limit = state.file(&id).map(|present| &present.deployments);
    let deployments = match limit.filter(|limit| registry_of(&id, limit).is_none()) {
        Some(limit) if deployments.is_empty() => limit.clone(),
        _ if deployments == ["*"] => Vec::new(),
        _ => deployments,
    };
    // The same content keeps its ciphertext, so that the state can tell that nothing changed.
    let same = state.file(&id).filter(|present| {
        keyring.open(seal::FILE, &present.content).is_ok_and(|plain| *plain == content)
    });
    if same.is_some_and(|present| present.deployments == deployments) {
        return Ok(None);
    }
    let sealed = match same {
        Some(present) => present.content.clone(),
        None => keyring.seal(seal::FILE, content),
    };
    let size = content.len() as u64;
    Ok(Some(Command::SetFile(SetFile { id, content: sealed, size, deployments })))
}

/// Deletes a secret or config.
///
/// # Errors
/// `permission_denied`. `apply` checks that it exists and is unused.
pub fn delete_file(who: &Principal, id: FileId) -> Result<Command, ApiError> {
    permit_unlimited(who)?;
    Ok(Command::DeleteFile(DeleteFile { id }))
}

/// Reports the secrets and configs that a manifest uses and the cluster does not have, with their positions.
pub(super) fn missing(
    state: &State,
    document: &DeploymentDefinition,
    compose: &Source,
) -> Vec<Diagnostic> {
    // A login at a registry is for pulls alone.
    let is_missing = |id: &&FileId| {
        state.file(id).is_none_or(|file| registry_of(id, &file.deployments).is_some())
    };
    let missing: BTreeSet<FileId> = used(document).filter(is_missing).cloned().collect();
    if missing.is_empty() { Vec::new() } else { jaco_manifest::missing_files(compose, &missing) }
}

fn used(document: &DeploymentDefinition) -> impl Iterator<Item = &FileId> {
    document.services.values().flat_map(|(schedule, _)| &schedule.files)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Role;
    use jaco_raft::testing::builders::{Scenario, name};
    use jaco_state::command::{Envelope, Outcome};

    use super::*;

    fn who(role: Role, globs: &[&str]) -> Principal {
        Principal {
            identity: name("ci"),
            role,
            deployments: globs.iter().map(|g| (*g).to_owned()).collect(),
            allow_privileged: false,
            uid: None,
        }
    }

    fn set(s: &Scenario, keyring: &Keyring, content: &[u8], globs: &[&str]) -> Option<Command> {
        let globs = globs.iter().map(|g| (*g).to_owned()).collect();
        set_file(&s.state, &who(Role::Admin, &[]), keyring, name("secret/db"), content, globs)
            .unwrap()
    }

    #[test]
    fn the_same_content_again_is_no_change() {
        let mut s = Scenario::new();
        let keyring = Keyring::ephemeral();
        let first = set(&s, &keyring, b"one", &[]).unwrap();
        assert_eq!(s.run(first), Outcome::Done);
        assert_eq!(set(&s, &keyring, b"one", &[]), None);
        // A change of the globs does not change the content.
        let limited = set(&s, &keyring, b"one", &["shop"]).unwrap();
        assert_eq!(s.run(limited), Outcome::Done);
        assert_eq!(s.state.file(&name("secret/db")).unwrap().version, 1);
        let second = set(&s, &keyring, b"two", &["shop"]).unwrap();
        let sealed =
            jaco_state::command::encode(&Envelope { command: second, ..s.log[0].1.clone() });
        assert!(!sealed.windows(3).any(|w| w == b"two"), "the log never holds a content");
    }

    #[test]
    fn only_unlimited_admins_change_what_belongs_to_the_cluster() {
        let s = Scenario::new();
        let keyring = Keyring::ephemeral();
        for (caller, allowed) in [
            (who(Role::Admin, &[]), true),
            (who(Role::Admin, &["shop"]), false),
            (who(Role::Deployer, &[]), false),
            (who(Role::Viewer, &[]), false),
        ] {
            let id = name::<FileId>("secret/db");
            let set = set_file(&s.state, &caller, &keyring, id.clone(), b"x", Vec::new());
            assert_eq!(set.is_ok(), allowed, "{caller:?}");
            assert_eq!(delete_file(&caller, id).is_ok(), allowed, "{caller:?}");
        }
        let id = name::<FileId>("config/big");
        let big = vec![0; MAX_FILE_BYTES + 1];
        let refused = set_file(&s.state, &who(Role::Admin, &[]), &keyring, id, &big, Vec::new());
        assert_eq!(refused.unwrap_err().code, ErrorCode::ValidationFailed);
    }
}
