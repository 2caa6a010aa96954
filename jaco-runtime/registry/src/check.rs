//! Asks a registry whether it accepts credentials, as the Distribution specification describes it.

use std::{path::Path, time::Duration};

use http::{Method, StatusCode};
use jaco_model::model::RegistryPath;
use jaco_runtime::container::Credential;
use tokio::time::timeout;

use super::{
    error::{RegistryError, RegistryFailure},
    session::RegistrySession,
};

/// The directory in which Docker finds the certificates of private registries, by host.
pub const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";
/// Maximum time for all requests together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks a registry whether it accepts credentials. Returns false if it requires none.
///
/// With `allows_plain`, it also tries without TLS. `certificates` is the container engine's
/// directory with the CAs of private registries.
///
/// # Errors
/// Fails if the registry rejects the credentials or cannot be asked.
pub async fn check_login(
    registry: &RegistryPath,
    credential: &Credential,
    allows_plain: bool,
    certificates: &Path,
) -> Result<bool, RegistryError> {
    let mut session = RegistrySession::new(registry, allows_plain, certificates)?;
    match timeout(CHECK_TIMEOUT, try_credential(&mut session, credential)).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(RegistryFailure::TimedOut(session.host().to_owned()).into()),
    }
}

async fn try_credential(
    session: &mut RegistrySession,
    credential: &Credential,
) -> Result<bool, RegistryFailure> {
    // The response to an anonymous request says how to authenticate.
    let response = session.send(Method::GET, "", None).await?;
    if response.status.is_success() {
        return Ok(false);
    }
    if response.status != StatusCode::UNAUTHORIZED {
        return Err(session.describe_unexpected(&response));
    }

    session.learn_challenge(&response)?;
    let authorization = session.authorize(Some(credential), "").await?;
    let response = session.send(Method::GET, "", authorization.as_deref()).await?;
    session.accept(response, Some(credential))?;
    Ok(true)
}
