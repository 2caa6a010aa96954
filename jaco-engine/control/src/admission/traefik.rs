//! Authorizes, validates and encrypts the setting `traefik_config`, and decrypts it for manifests.

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, Principal, Role},
};
use jaco_state::{
    command::{Command, SetTraefikConfig},
    seal::{self, Keyring},
    state::{State, StoredTraefikConfig},
};

use super::{permit_role, permit_unlimited};

/// Maximum size of the text. Every apply with labels parses it.
const MAX_CONFIG_BYTES: usize = 256 << 10;
/// The first line of the text that callers get. It keeps placeholders from replacing secrets.
const MASKED_HEADER: &str = "# Secrets are masked. To change the setting, use the original files.";

/// Replaces the setting `traefik_config`. A blank text clears it.
///
/// # Errors
/// `permission_denied`, `validation_failed`, or `version_mismatch` while a node is too old.
pub(crate) fn set_traefik_config(
    who: &Principal,
    keyring: &Keyring,
    text: &str,
) -> Result<Command, ApiError> {
    // It determines the guards of every team's routes.
    permit_role(who, Role::Admin)?;
    permit_unlimited(who)?;

    if text.trim().is_empty() {
        return Ok(Command::SetTraefikConfig(SetTraefikConfig { config: None }));
    }
    check_text(text)?;

    let config = StoredTraefikConfig {
        text: keyring.seal(seal::TRAEFIK_CONFIG, text.as_bytes()),
        digest: Digest::of(text.as_bytes()),
        size_bytes: text.len() as u64,
    };
    Ok(Command::SetTraefikConfig(SetTraefikConfig { config: Some(config) }))
}

fn check_text(text: &str) -> Result<(), ApiError> {
    if text.len() > MAX_CONFIG_BYTES {
        let message = format!(
            "traefik_config has {} bytes, and the limit is {} KiB",
            text.len(),
            MAX_CONFIG_BYTES >> 10
        );
        let hint = "keep only the entry points, the Docker provider and the middlewares";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint));
    }

    if text.contains(MASKED_HEADER) {
        let message = "this text is from `jaco cluster get`, and has placeholders for its secrets";
        let hint = "set traefik_config from the original files";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint));
    }

    jaco_manifest::check_traefik_config(text).map_err(|mut diagnostics| {
        // Errors end up in logs, and the lines may contain password hashes.
        for diagnostic in &mut diagnostics {
            diagnostic.source.clear();
        }
        let error = ApiError::new(ErrorCode::ValidationFailed, "traefik_config is invalid");
        ApiError { diagnostics, ..error }
    })
}

/// Returns the text of the setting with its secrets, or `None` if it is empty.
///
/// # Errors
/// `internal` if this node's keys cannot decrypt it. Translating without it could drop a guard.
pub(super) fn open_traefik_config(
    state: &State,
    keyring: &Keyring,
) -> Result<Option<String>, ApiError> {
    let Some(config) = state.traefik_config() else { return Ok(None) };

    let fail = |cause: &dyn std::fmt::Display| {
        ApiError::new(ErrorCode::Internal, format!("traefik_config cannot be opened: {cause}"))
    };
    let plain = keyring.open(seal::TRAEFIK_CONFIG, &config.text).map_err(|error| fail(&error))?;
    let text = std::str::from_utf8(&plain).map_err(|error| fail(&error))?;
    Ok(Some(text.to_owned()))
}

/// Returns the text of the setting with placeholders for its secrets, or `None` if it is empty.
///
/// # Errors
/// As [`open_traefik_config`].
pub(crate) fn show_traefik_config(
    state: &State,
    keyring: &Keyring,
) -> Result<Option<String>, ApiError> {
    let text = open_traefik_config(state, keyring)?;
    Ok(text.map(|text| format!("{MASKED_HEADER}\n{}", jaco_manifest::mask_traefik_config(&text))))
}

/// Warns if a rollback restores routes that were translated with another `traefik_config`.
pub(crate) fn warn_about_outdated_routes(state: &State, command: &Command) -> Option<Diagnostic> {
    let Command::RollbackDeployment(rollback) = command else { return None };
    let restored = state.stored_revision(&rollback.deployment, rollback.to?)?;
    if !state.has_outdated_routes(restored) {
        return None;
    }

    let message = format!(
        "the routes of revision {} were translated with another traefik_config, whose users, \
         address lists and other guards apply again",
        restored.number
    );
    let hint = "apply the files of that version to translate its labels again";
    Some(Diagnostic::of_cluster(message, Some(hint.to_owned())))
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;

    use super::*;
    use crate::admission::{
        admit_manifest,
        tests::{deployer, world},
    };

    #[test]
    fn an_apply_records_the_configuration_that_has_translated_its_labels() {
        let source = |text: &str| Source { name: "file".to_owned(), text: text.to_owned() };
        let jaco = source("deployment: shop\nroutes_from_labels: traefik\n");
        let compose = source(
            "services: {web: {image: 'web:1', expose: [80], labels: \
             ['traefik.enable=true', 'traefik.http.routers.web.rule=Host(`shop.test`)']}}",
        );
        let admin = Principal { role: Role::Admin, ..deployer() };
        let keyring = Keyring::ephemeral();

        let world = world(&["a", "b"]);
        let state = world.state();

        let text = "entryPoints: {web: {address: ':80'}}";
        set_traefik_config(&admin, &keyring, text).unwrap();

        let admitted = admit_manifest(state, &admin, &keyring, &jaco, &compose).unwrap();
        let Command::ApplyWithVolumes(command) = admitted.into_command() else { panic!() };
        assert!(command.translated_with.is_some());
        let route = &command.apply.routes[0];
        assert_eq!((route.port, route.options.port_from_image), (80, false));
    }
}
