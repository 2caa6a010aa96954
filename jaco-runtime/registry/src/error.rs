//! Defines why a request to a registry has failed.

use std::{error::Error, io};

use jaco_model::error::{ApiError, ErrorCode};

/// The reason why a registry has refused a request, or could not be asked.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct RegistryError(#[from] pub(crate) RegistryFailure);

#[derive(Debug, thiserror::Error)]
pub(crate) enum RegistryFailure {
    /// The server is the registry itself, or that of its tokens.
    #[error("cannot reach {server}")]
    Unreachable { server: String, registry: String, source: Box<dyn Error + Send + Sync> },
    #[error("{0} did not respond in time")]
    TimedOut(String),
    #[error("{host} does not respond like a registry: {response}")]
    Unexpected { host: String, response: String },
    #[error("{0} does not support password authentication")]
    UnknownChallenge(String),
    #[error("{host} asks for the password to be sent without encryption, to {realm}")]
    PlainRealm { host: String, realm: String },
    #[error("{host} rejected the credentials of {username}: {response}")]
    Refused { host: String, username: String, response: String },
    #[error("{host} requires credentials for this image, or does not have it: {response}")]
    NeedsCredentials { host: String, response: String },
    #[error("the rate limit of {host} has been reached: {response}")]
    RateLimited { host: String, response: String },
}

impl RegistryError {
    /// Returns whether no connection to the registry could be made.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        matches!(self.0, RegistryFailure::Unreachable { .. } | RegistryFailure::TimedOut(_))
    }

    /// Returns whether the registry has asked for fewer requests.
    #[must_use]
    pub fn is_rate_limit(&self) -> bool {
        matches!(self.0, RegistryFailure::RateLimited { .. })
    }

    /// Describes the error with its remedy, but without the user name, which only administrators may see.
    #[must_use]
    pub fn into_public_message(self) -> String {
        let (message, hint) = match &self.0 {
            RegistryFailure::Refused { host, response, .. } => {
                (format!("{host} rejected the cluster's credentials: {response}"), "replaces")
            }
            RegistryFailure::NeedsCredentials { .. } => (self.to_string(), "stores"),
            _ => return ApiError::from(self).message,
        };
        format!("{message}; `jaco registry login` {hint} credentials")
    }

    /// Returns whether another client would fail too. Otherwise, one with a proxy, a CA or a client
    /// certificate for the registry may succeed.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self.0, RegistryFailure::Refused { .. } | RegistryFailure::PlainRealm { .. })
    }
}

impl From<RegistryError> for ApiError {
    fn from(RegistryError(failure): RegistryError) -> Self {
        let mut message = failure.to_string();
        let mut has_unknown_issuer = false;
        for cause in std::iter::successors(failure.source(), |&cause| cause.source()) {
            message = format!("{message}: {cause}");
            has_unknown_issuer |= is_certificate_error(cause);
        }

        match failure {
            RegistryFailure::Refused { .. } => Self::new(ErrorCode::RegistryLoginRefused, message),
            RegistryFailure::Unreachable { registry, .. } if has_unknown_issuer => {
                let hint = format!(
                    "store the CA certificate as /etc/docker/certs.d/{registry}/ca.crt \
                     on every node"
                );
                Self::new(ErrorCode::RegistryUnreachable, message).with("hint", hint)
            }
            _ => Self::new(ErrorCode::RegistryUnreachable, message),
        }
    }
}

/// Returns true if the certificate of a server was not accepted.
fn is_certificate_error(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return matches!(error, rustls::Error::InvalidCertificate(_));
    }
    // An error of the operating system does not return this one as its source.
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(|inner| is_certificate_error(inner))
}
