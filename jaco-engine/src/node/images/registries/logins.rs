//! Selects the login of the cluster for each pull.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::model::{NamedFile, RegistryPath, Timestamp};
use jaco_raft::watch::StateWatch;
use jaco_runtime::{
    RuntimeError,
    container::{Credential, Credentials, PullLogin},
};
use jaco_state::{
    registry_login::{LoginSecret, logins},
    seal::Keyring,
    state::State,
};
use tokio::sync::watch;

/// Describes a pull with a login.
const WITH_LOGIN: &str = "with the cluster's credentials; `jaco registry login` replaces them";
/// Describes a pull for which the cluster has no login.
const WITHOUT_LOGIN: &str = "without credentials; `jaco registry login` stores them";

/// The logins of the cluster, read from the newest state at each pull.
pub(crate) struct ClusterLogins {
    state: StateWatch,
    keyring: Keyring,
    /// Number of changes of the logins.
    changes: watch::Sender<u64>,
}

impl ClusterLogins {
    pub(crate) fn new(state: StateWatch, keyring: Keyring) -> Self {
        Self { state, keyring, changes: watch::Sender::default() }
    }

    /// Announces changes of the logins until the state machine stops. Those that exist at its start are one, too.
    pub(crate) async fn follow(self: Arc<Self>) {
        let stored = |state: &State| -> Vec<Arc<NamedFile>> {
            logins(state).map(|(_, login)| Arc::clone(login)).collect()
        };

        let mut state = self.state.subscribe();
        let mut known: Vec<Arc<NamedFile>> = Vec::new();
        while let Ok(newest) = state.changed().await {
            let current = stored(&newest);
            if current != known {
                known = current;
                self.changes.send_modify(|changes| *changes += 1);
            }
        }
    }

    /// Returns the login for the smallest part of the registry that contains the image. Its description tells the user and the
    /// registry, which only administrators may see.
    pub(crate) fn select(&self, image: &str) -> Result<PullLogin, RuntimeError> {
        let state = self.state.newest();
        let repository = RegistryPath::of_image(image);
        let of_host = logins(&state).filter(|(registry, _)| registry.host() == repository.host());
        let of_host: Vec<_> = of_host.collect();
        let fitting = of_host.iter().filter(|(registry, _)| registry.contains(&repository));
        let Some((registry, login)) = fitting.max_by_key(|(registry, _)| registry.path().len())
        else {
            let others = of_host.iter().map(|(registry, _)| registry.to_string());
            let description = describe_anonymous(&others.collect::<Vec<_>>());
            return Ok(PullLogin { credential: None, description });
        };

        let secret = LoginSecret::open(&self.keyring, login).map_err(|error| {
            let message =
                format!("the cluster's registry credentials cannot be decrypted: {error}");
            RuntimeError::PullFailed { image: image.to_owned(), message }
        })?;
        let username = secret.username.clone();
        let password = secret.password.clone();
        let description = describe(&username, registry, login.updated_at);
        Ok(PullLogin { credential: Some(Credential { username, password }), description })
    }
}

#[async_trait]
impl Credentials for ClusterLogins {
    async fn credential(&self, image: &str) -> Option<Credential> {
        self.select(image).ok()?.credential
    }

    /// Returns the login for an image. The description becomes a part of the status, which is not only for administrators. So
    /// it tells nothing about the login.
    async fn login(&self, image: &str) -> Result<PullLogin, RuntimeError> {
        let credential = self.select(image)?.credential;
        let description = if credential.is_some() { WITH_LOGIN } else { WITHOUT_LOGIN };
        Ok(PullLogin { credential, description: description.to_owned() })
    }

    fn changes(&self) -> Option<watch::Receiver<u64>> {
        Some(self.changes.subscribe())
    }
}

/// Describes as whom an image is pulled, and since when the login is stored.
fn describe(username: &str, registry: &RegistryPath, updated_at: Timestamp) -> String {
    // People need no milliseconds.
    let since = Timestamp(updated_at.0 / 1000 * 1000).to_string().replace(".000Z", "Z");
    match username {
        Credential::IDENTITY_TOKEN => format!("with the token for {registry} stored at {since}"),
        _ => format!("as {username}, with the credentials for {registry} stored at {since}"),
    }
}

/// Describes a pull without a login. `others` are the parts of the same registry for which there are logins.
fn describe_anonymous(others: &[String]) -> String {
    match others {
        [] => WITHOUT_LOGIN.to_owned(),
        others => {
            format!("without credentials; the cluster has credentials for {}", others.join(" and "))
        }
    }
}
