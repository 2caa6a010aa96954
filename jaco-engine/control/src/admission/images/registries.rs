//! Authorizes changes of the cluster's logins at registries.
//!
//! A login belongs to the whole cluster: every deployment may run the images that it can read. So only administrators
//! who are not limited to some deployments see and change logins.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Principal, RegistryPath},
};
use jaco_state::{
    command::{Command, DeleteFile, SetFile},
    registry_login::{LoginSecret, id_of, patterns_of},
    seal::Keyring,
    state::State,
};

use crate::admission::permit_unlimited;

/// Maximum length of a name with its password. Registries do not accept much longer headers.
const MAX_LOGIN_BYTES: usize = 16 << 10;

/// Checks that the caller may store this login.
///
/// # Errors
/// `permission_denied` or `validation_failed`.
pub(crate) fn permit_login(who: &Principal, login: &LoginSecret) -> Result<(), ApiError> {
    permit_unlimited(who)?;
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::ValidationFailed, message));
    if login.username.is_empty() || login.username.chars().any(char::is_control) {
        return invalid("the username is empty or contains control characters");
    }
    if login.username.contains(':') {
        // For registries, the password begins there. The name is not quoted, because it may contain one.
        return invalid("the username contains a colon: omit the colon and everything after it");
    }
    if login.password.is_empty() {
        return invalid("the password is empty");
    }
    if login.username.len() + login.password.len() > MAX_LOGIN_BYTES {
        return invalid(&format!("name and password are longer than {MAX_LOGIN_BYTES} bytes"));
    }
    Ok(())
}

/// Stores a login. Returns `None` if nothing changes.
///
/// # Errors
/// `permission_denied` or `validation_failed`.
pub fn set_login(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    registry: &RegistryPath,
    login: &LoginSecret,
) -> Result<Option<Command>, ApiError> {
    permit_login(who, login)?;
    let id = id_of(registry);
    let present = state.file(&id).and_then(|file| LoginSecret::open(keyring, file).ok());
    if present.is_some_and(|present| present == *login) {
        return Ok(None);
    }
    let (content, size) = login.seal(keyring);
    let deployments = patterns_of(registry);
    Ok(Some(Command::SetFile(SetFile { id, content, size, deployments })))
}

/// Deletes a login.
///
/// # Errors
/// `permission_denied`, `registry_login_not_found`.
pub fn delete_login(
    state: &State,
    who: &Principal,
    registry: &RegistryPath,
) -> Result<Command, ApiError> {
    permit_unlimited(who)?;
    let id = id_of(registry);
    if state.file(&id).is_none() {
        let message = format!("the cluster has no credentials for {registry}");
        return Err(ApiError::new(ErrorCode::RegistryLoginNotFound, message));
    }
    Ok(Command::DeleteFile(DeleteFile { id }))
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_model::model::{AuditKind, Role};
    use jaco_raft::testing::world::World;
    use jaco_state::{command::Outcome, registry_login::logins, seal};

    use super::*;
    use crate::admission::{
        VisibleDeployments,
        tests::{apply_to, deployer, world},
    };

    fn admin() -> Principal {
        Principal { role: Role::Admin, ..deployer() }
    }

    fn secret(password: &str) -> LoginSecret {
        LoginSecret { username: "bob".to_owned(), password: password.to_owned() }
    }

    fn acme() -> RegistryPath {
        "ghcr.io/acme".parse().unwrap()
    }

    /// Stores a login. Returns false if nothing has changed.
    fn log_in(world: &mut World, keyring: &Keyring, password: &str) -> bool {
        let login = secret(password);
        let command = set_login(world.state(), &admin(), keyring, &acme(), &login).unwrap();
        let Some(command) = command else { return false };
        assert_eq!(world.command(command), Outcome::Done);
        true
    }

    #[test]
    fn a_login_is_stored_replaced_and_deleted() {
        let mut world = world(&["a"]);
        let keyring = Keyring::ephemeral();
        let missing = delete_login(world.state(), &admin(), &acme()).unwrap_err();
        assert_eq!(missing.code, ErrorCode::RegistryLoginNotFound);
        assert!(log_in(&mut world, &keyring, "one"));
        assert!(!log_in(&mut world, &keyring, "one"), "it is the same login");
        assert!(log_in(&mut world, &keyring, "two"));
        let stored: Vec<_> = logins(world.state()).collect();
        assert_eq!(stored.len(), 1);
        assert_eq!(stored[0].0, acme());
        assert!(LoginSecret::open(&keyring, stored[0].1).unwrap() == secret("two"));
        assert!(keyring.open(seal::FILE, &stored[0].1.content).is_err(), "it is no other secret");

        world.command(delete_login(world.state(), &admin(), &acme()).unwrap());
        assert_eq!(logins(world.state()).count(), 0);
        let events: Vec<_> = world.state().audit_after(0).cloned().collect();
        let of_logins = events.iter().filter(|event| event.payload.contains_key("registry"));
        let kinds: Vec<_> = of_logins.clone().map(|event| event.kind).collect();
        let set = AuditKind::RegistryCredentialUpsert;
        let removed = AuditKind::RegistryCredentialRemove;
        assert_eq!(kinds, [set, set, removed]);
        let limited = Principal { deployments: vec!["shop".to_owned()], ..deployer() };
        for event in of_logins {
            assert_eq!(event.payload["registry"], "ghcr.io/acme");
            assert!(VisibleDeployments::of(&admin()).includes_event(event));
            assert!(!VisibleDeployments::of(&limited).includes_event(event));
        }
    }

    #[test]
    fn only_unlimited_administrators_change_logins() {
        let mut world = world(&["a"]);
        let keyring = Keyring::ephemeral();
        log_in(&mut world, &keyring, "one");
        let limited = Principal { deployments: vec!["*".to_owned()], ..admin() };
        for who in [deployer(), limited] {
            let login = secret("two");
            let set = set_login(world.state(), &who, &keyring, &acme(), &login);
            assert_eq!(set.unwrap_err().code, ErrorCode::PermissionDenied);
            let deleted = delete_login(world.state(), &who, &acme());
            assert_eq!(deleted.unwrap_err().code, ErrorCode::PermissionDenied);
        }
    }

    #[test]
    fn a_login_that_no_registry_can_read_is_refused() {
        let check = |username: &str, password: &str| {
            let username = username.to_owned();
            let password = password.to_owned();
            permit_login(&admin(), &LoginSecret { username, password })
        };
        for (username, password, problem) in [
            ("", "x", "is empty"),
            ("bob\n", "x", "control characters"),
            ("bob:s3cret", "x", "contains a colon"),
            ("bob", "", "the password is empty"),
        ] {
            let refused = check(username, password).unwrap_err();
            assert_eq!(refused.code, ErrorCode::ValidationFailed);
            assert!(refused.message.contains(problem), "{refused}");
            assert!(!refused.message.contains("s3cret"), "{refused}");
        }
        for (username, password) in
            [("robot$acme+ci", "a:b"), ("bob@example.com", "pässwörd"), ("_json_key", "{\n}\n")]
        {
            assert_eq!(check(username, password), Ok(()), "{username}");
        }
    }

    #[test]
    fn no_container_gets_a_login_as_a_secret() {
        let mut world = world(&["a"]);
        let keyring = Keyring::ephemeral();
        log_in(&mut world, &keyring, "one");
        let text = format!(
            "services: {{web: {{image: 'web:1', secrets: [login]}}}}\n\
             secrets: {{login: {{external: true, name: {}}}}}\n",
            id_of(&acme()).name
        );
        let compose = Source { name: "compose.yaml".to_owned(), text };
        let refused = apply_to(&world, &deployer(), &compose).unwrap_err();
        assert_eq!(refused.code, ErrorCode::SecretNotFound, "{refused:?}");
    }
}
