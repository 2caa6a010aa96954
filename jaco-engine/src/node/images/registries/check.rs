//! Checks new credentials with their registry: directly, or else through the container engine.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::RegistryPath,
};
use jaco_runtime::{ContainerRuntime, RuntimeError, container::Credential};
use tokio::time::timeout;

const ENGINE_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks a registry whether it accepts credentials. Returns false if it requires none.
#[cfg(feature = "registry")]
pub(crate) async fn check_login(
    engine: &dyn ContainerRuntime,
    registry: &RegistryPath,
    credential: &Credential,
) -> Result<bool, ApiError> {
    // An engine that does not respond has not allowed it.
    let allows_plain = engine.allows_plain_registry(registry.host()).await.unwrap_or(false);
    let certificates = std::path::Path::new(jaco_registry::DOCKER_CERTIFICATES);
    let error =
        match jaco_registry::check_login(registry, credential, allows_plain, certificates).await {
            Ok(is_required) => return Ok(is_required),
            Err(error) if error.is_final() => return Err(error.into()),
            Err(error) => error,
        };

    // The engine may have a proxy, a CA or a client certificate for the registry.
    tracing::debug!(%registry, %error, "asking the container engine to check the credentials");
    ask_engine(engine, registry, credential, error.into()).await
}

/// Asks a registry through the container engine whether it accepts credentials.
#[cfg(not(feature = "registry"))]
pub(crate) async fn check_login(
    engine: &dyn ContainerRuntime,
    registry: &RegistryPath,
    credential: &Credential,
) -> Result<bool, ApiError> {
    let part = crate::node::optional::OptionalPart::REGISTRY;
    let message = format!("the container engine has not confirmed the credentials, and {part}");
    let undecided = ApiError::new(ErrorCode::RegistryUnreachable, message);
    ask_engine(engine, registry, credential, undecided).await
}

/// Lets the engine check credentials. Returns `undecided` if it neither accepts nor rejects them.
async fn ask_engine(
    engine: &dyn ContainerRuntime,
    registry: &RegistryPath,
    credential: &Credential,
    undecided: ApiError,
) -> Result<bool, ApiError> {
    let host = registry.host();
    match timeout(ENGINE_TIMEOUT, engine.check_login(host, credential)).await {
        Ok(Ok(true)) => Ok(true),
        Ok(Err(RuntimeError::Refused { status, message })) if is_rejection(status, &message) => {
            let username = &credential.username;
            let message = format!("{host} rejected the credentials of {username}: {message}");
            Err(ApiError::new(ErrorCode::RegistryLoginRefused, message))
        }
        _ => Err(undecided),
    }
}

/// Returns whether an engine's error means that the registry has rejected the credentials.
fn is_rejection(status: u16, message: &str) -> bool {
    // After a refusal by an insecure registry, new engines try plain HTTP, and report the
    // registry's status only in their message.
    let quotes = |status: &str| message.contains(&format!("with status: {status}"));
    status == 401 || ["400", "401", "403"].into_iter().any(quotes)
}
