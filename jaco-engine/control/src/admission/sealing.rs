//! Encrypts the secrets of a revision outside its container documents: the passwords and header values of routes, and the
//! options of drivers. Decrypts them to compare manifests.

use std::collections::BTreeMap;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentDefinition, NetworkName, NetworkSpec, Password, RouteDefinition, Sealed,
        VolumeName, VolumeSpec,
    },
};
use jaco_state::{
    command::ApplyDeployment,
    seal::{self, Keyring, SealError},
    state::State,
};

/// Returns the routes of a manifest with encrypted passwords. A password that is already in force keeps its
/// ciphertext, so that the state can tell that nothing changed.
pub(super) fn seal_routes(
    state: &State,
    keyring: &Keyring,
    document: &DeploymentDefinition,
) -> Vec<RouteDefinition> {
    let mut present: BTreeMap<(&str, &str, &str), &Sealed> = BTreeMap::new();
    let in_force = state.active_revision(&document.deployment);
    for route in in_force.iter().flat_map(|revision| &revision.routes) {
        for (user, password) in &route.options.basic_auth {
            present.insert((&route.domain, &route.path, user), password);
        }
    }
    let seal = |route: &RouteDefinition<Password>| {
        let domain = route.domain.clone();
        let path = route.path.clone();
        let sealed = route.clone().try_with_passwords(|user, password| {
            let plain = password.0.as_bytes();
            let same = present.get(&(&*domain, &*path, user)).filter(|sealed| {
                keyring.open(seal::ROUTE_PASSWORD, sealed).is_ok_and(|known| *known == plain)
            });
            Ok::<_, std::convert::Infallible>(match same {
                Some(sealed) => Sealed::clone(sealed),
                None => keyring.seal(seal::ROUTE_PASSWORD, plain),
            })
        });
        match sealed {
            Ok(route) => route,
            Err(never) => match never {},
        }
    };
    document.routes.iter().map(seal).collect()
}

/// Decrypts a password.
///
/// # Errors
/// [`SealError`], also if the plaintext is not UTF-8.
fn open_password(keyring: &Keyring, sealed: &Sealed) -> Result<Password, SealError> {
    let plain = keyring.open(seal::ROUTE_PASSWORD, sealed)?;
    let text = std::str::from_utf8(&plain)
        .map_err(|_| SealError::DoesNotOpen { context: seal::ROUTE_PASSWORD.to_owned() })?;
    Ok(Password(text.to_owned()))
}

/// Returns the routes with decrypted passwords.
///
/// # Errors
/// `internal` if this node's keys cannot decrypt a password.
pub(super) fn open_routes(
    keyring: &Keyring,
    routes: &[RouteDefinition],
) -> Result<Vec<RouteDefinition<Password>>, ApiError> {
    let open = |route: &RouteDefinition| {
        let shown = format!("{}{}", route.domain, route.path);
        route.clone().try_with_passwords(|user, sealed| {
            open_password(keyring, &sealed).map_err(|error| {
                let message =
                    format!("the password of {user} at {shown} cannot be opened: {error}");
                ApiError::new(ErrorCode::Internal, message)
            })
        })
    };
    routes.iter().map(open).collect()
}

/// Lists the values that are stored in sealed form inside readable specifications.
pub(super) fn list_options<'a, P>(
    volumes: &'a mut BTreeMap<VolumeName, VolumeSpec>,
    networks: &'a mut BTreeMap<NetworkName, NetworkSpec>,
    routes: &'a mut [RouteDefinition<P>],
) -> impl Iterator<Item = &'a mut String> {
    let volumes = volumes.values_mut().flat_map(|spec| spec.driver_opts.values_mut());
    let networks = networks.values_mut().flat_map(|spec| spec.driver_opts.values_mut());
    volumes
        .chain(networks)
        .chain(routes.iter_mut().flat_map(|route| route.options.headers.values_mut()))
}

/// Seals the options of a command. A value of the active revision keeps its ciphertext, so that
/// the state can tell that nothing changed.
pub(super) fn seal_options(state: &State, keyring: &Keyring, command: &mut ApplyDeployment) {
    let mut sealed = BTreeMap::new();
    if let Some(active) = state.active_revision(&command.deployment) {
        let mut volumes = active.volumes.clone();
        let mut networks = active.networks.clone();
        let mut routes = active.routes.clone();
        for stored in list_options(&mut volumes, &mut networks, &mut routes) {
            let plain = keyring.open_text(stored).ok().filter(|plain| plain != stored);
            sealed.extend(plain.map(|plain| (plain, stored.clone())));
        }
    }
    for value in list_options(&mut command.volumes, &mut command.networks, &mut command.routes) {
        *value = sealed.entry(value.clone()).or_insert_with(|| keyring.seal_text(value)).clone();
    }
}

/// Replaces stored options by the values of the manifest.
///
/// # Errors
/// `internal` if this node's keys cannot decrypt a value.
pub(super) fn open_values<'a>(
    keyring: &Keyring,
    values: impl Iterator<Item = &'a mut String>,
) -> Result<(), ApiError> {
    for value in values {
        *value = keyring.open_text(value).map_err(|error| {
            ApiError::new(
                ErrorCode::Internal,
                format!("an option or a header cannot be opened: {error}"),
            )
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_model::model::{Principal, Role};
    use jaco_raft::testing::builders::{Scenario, name};
    use jaco_state::{
        command::{Envelope, Outcome, encode},
        state::snapshot,
        summary,
    };

    use super::*;
    use crate::admission::{admit_manifest, open_definition};

    const COMPOSE: &str = "services: {web: {image: 'web:1'}}\n";

    fn source(text: String) -> Source {
        Source { name: "file".to_owned(), text }
    }

    /// Applies a route with these users. Returns the outcome and the log entry.
    fn applied(s: &mut Scenario, keyring: &Keyring, users: &str) -> (Outcome, Vec<u8>) {
        let who = Principal {
            identity: name("ci"),
            role: Role::Admin,
            deployments: Vec::new(),
            allow_privileged: false,
            uid: None,
        };
        let jaco = format!(
            "deployment: shop\nacme_email: ops@shop.example\nroutes:\n  - {{domain: shop.example, service: web, port: 80, basic_auth: {users}}}\n"
        );
        let compose = source(COMPOSE.to_owned());
        let admitted = admit_manifest(&s.state, &who, keyring, &source(jaco), &compose).unwrap();
        let command = admitted.into_command();
        let entry = encode(&Envelope { command: command.clone(), ..s.log[0].1.clone() });
        (s.run(command), entry)
    }

    fn holds(bytes: &[u8], text: &str) -> bool {
        bytes.windows(text.len()).any(|window| window == text.as_bytes())
    }

    #[test]
    fn the_same_passwords_again_are_no_change_and_the_log_holds_none() {
        let mut s = Scenario::new();
        let keyring = Keyring::ephemeral();
        let revision = |number, changed| Outcome::Revision { number, changed };
        for (users, outcome) in [
            ("{ann: hunter2}", revision(1, true)),
            ("{ann: hunter2}", revision(1, false)),
            ("{ann: hunter3}", revision(2, true)),
            ("{ann: hunter3, bob: hunter2}", revision(3, true)),
            ("{bob: hunter2, ann: hunter3}", revision(3, false)),
            ("{bob: hunter2}", revision(4, true)),
        ] {
            let (found, entry) = applied(&mut s, &keyring, users);
            assert_eq!(found, outcome, "{users}");
            assert!(holds(&entry, "shop.example") && !holds(&entry, "hunter"), "{users}");
        }
        let bytes = snapshot::write(&s.state);
        assert!(holds(&bytes, "bob") && !holds(&bytes, "hunter"));
        let status = summary::deployment(&s.state, &name("shop")).unwrap();
        assert_eq!(status.routes[0].options.basic_auth.keys().collect::<Vec<_>>(), ["bob"]);
    }

    #[test]
    fn what_is_in_force_is_read_with_the_keys_it_was_sealed_with() {
        let mut s = Scenario::new();
        let keyring = Keyring::ephemeral();
        applied(&mut s, &keyring, "{ann: hunter2}");
        // A new key encrypts new passwords only; those in force keep their ciphertext.
        keyring.rotate().unwrap();
        let (outcome, _) = applied(&mut s, &keyring, "{ann: hunter2}");
        assert_eq!(outcome, Outcome::Revision { number: 1, changed: false });
        let revision = s.state.active_revision(&name("shop")).unwrap();
        let read = |keyring: &Keyring| open_definition(&s.state, keyring, &name("shop"), revision);
        let document = read(&keyring).unwrap();
        assert_eq!(document.routes[0].options.basic_auth["ann"], Password("hunter2".to_owned()));
        assert_eq!(document.acme_email.as_deref(), Some("ops@shop.example"));
        assert_eq!(read(&Keyring::ephemeral()).unwrap_err().code, ErrorCode::Internal);
    }
}
