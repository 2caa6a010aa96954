//! Logins of the cluster at image registries.

use jaco_model::{
    model::{RegistryLogin, RegistryPath},
    pb,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{Client, Error, call::request_id, retry::Idempotent};

/// A login to store.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewRegistryLogin {
    /// The registry, or the part of it whose images are pulled with the login.
    pub registry: RegistryPath,
    /// Name of the user, or `<token>` if the password is an identity token.
    pub username: String,
    /// The password, or an access token. The cluster stores it encrypted and never returns it.
    pub password: String,
    /// Stores the login without asking the registry if it accepts it.
    pub unchecked: bool,
}

impl NewRegistryLogin {
    /// Creates a login that the registry must accept.
    #[must_use]
    pub fn new(registry: RegistryPath, username: String, password: String) -> Self {
        Self { registry, username, password, unchecked: false }
    }
}

impl std::fmt::Debug for NewRegistryLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NewRegistryLogin({} at {})", self.username, self.registry)
    }
}

/// The result of [`Client::log_in_to_registry`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RegistryLoginSet {
    /// The login without its password.
    #[serde(flatten)]
    pub login: RegistryLogin,
    /// False when there was nothing to change.
    pub changed: bool,
    /// False when the registry was not asked, or asks nobody for a login.
    pub checked: bool,
}

fn service(channel: Channel) -> pb::registries_client::RegistriesClient<Channel> {
    pb::registries_client::RegistriesClient::new(channel)
}

/// # Logins at registries
impl Client {
    /// Stores a login at a registry, with which all nodes pull images. The node that is connected asks the registry first.
    ///
    /// # Errors
    /// `registry_login_refused`, `registry_unreachable`, `permission_denied`.
    pub async fn log_in_to_registry(
        &self,
        login: &NewRegistryLogin,
    ) -> Result<RegistryLoginSet, Error> {
        let request = pb::RegistryLoginRequest {
            registry: login.registry.to_string(),
            username: login.username.clone(),
            password: login.password.clone(),
            unchecked: login.unchecked,
            request_id: request_id(),
        };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).login(r).await })
            .await?;
        let login = answer.login.ok_or_else(|| Error::answer("no login in the response"))?;
        let login = login.try_into().map_err(Error::answer)?;
        Ok(RegistryLoginSet { login, changed: answer.changed, checked: answer.checked })
    }

    /// Deletes a login. Later pulls use the login for a larger part of the registry, or none.
    ///
    /// # Errors
    /// `registry_login_not_found`, `permission_denied`.
    pub async fn log_out_of_registry(&self, registry: &RegistryPath) -> Result<(), Error> {
        let request =
            pb::RegistryLogoutRequest { registry: registry.to_string(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).logout(r).await })
            .await?;
        Ok(())
    }

    /// Lists the logins without their passwords, sorted by registry.
    ///
    /// # Errors
    /// `permission_denied`.
    pub async fn registry_logins(&self) -> Result<Vec<RegistryLogin>, Error> {
        let request = pb::ListRegistryLoginsRequest {};
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).list(r).await })
            .await?
            .logins
            .into_iter()
            .map(|login| login.try_into().map_err(Error::answer))
            .collect()
    }
}
