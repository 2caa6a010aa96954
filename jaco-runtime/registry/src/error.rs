//! Defines why a registry has not accepted a login.

use std::{error::Error, io};

use jaco_model::error::{ApiError, ErrorCode};

/// The reason why a registry has not accepted a login, or could not be asked.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// The server is the registry itself, or that of its tokens.
    #[error("cannot reach {server}")]
    Unreachable { server: String, registry: String, source: Box<dyn Error + Send + Sync> },
    #[error("{0} did not respond in time")]
    TimedOut(String),
    #[error("{host} does not respond like a registry: {answer}")]
    Unexpected { host: String, answer: String },
    #[error("{0} does not support password authentication")]
    UnknownChallenge(String),
    #[error("{host} asks for the password to be sent without encryption, to {realm}")]
    PlainRealm { host: String, realm: String },
    #[error("{host} rejected the credentials of {username}: {answer}")]
    Refused { host: String, username: String, answer: String },
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        let code = match &error {
            RegistryError::Refused { .. } => ErrorCode::RegistryLoginRefused,
            _ => ErrorCode::RegistryUnreachable,
        };
        let mut message = error.to_string();
        let mut has_unknown_issuer = false;
        let mut cause = error.source();
        while let Some(inner) = cause {
            message = format!("{message}: {inner}");
            has_unknown_issuer |= is_certificate_error(inner);
            cause = inner.source();
        }
        let answer = Self::new(code, message);
        match &error {
            RegistryError::Unreachable { registry, .. } if has_unknown_issuer => answer.with(
                "hint",
                format!(
                    "store the CA certificate as /etc/docker/certs.d/{registry}/ca.crt on every node"
                ),
            ),
            _ => answer,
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
