#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

#[cfg(test)]
mod tests;
mod verifier;

use std::{env, error::Error, sync::Arc, time::Duration};

pub use reqwest;
use reqwest::{
    ClientBuilder, NoProxy, Proxy, Response,
    redirect::{Action, Attempt, Policy},
};
pub use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, crypto::aws_lc_rs::default_provider};

pub use self::verifier::verify_server;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REDIRECTS: usize = 5;

/// The reason why a request has failed. It contains no URL, because that may have a password.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HttpsError {
    /// A variable names no valid proxy.
    #[error("{0} is not the URL of a proxy, such as http://proxy.example:3128")]
    Proxy(&'static str),
    /// The connection or the server has failed.
    #[error(transparent)]
    Request(reqwest::Error),
    /// A response exceeds this number of bytes.
    #[error("the response is larger than {} KiB", .0 >> 10)]
    TooLarge(usize),
}

impl From<reqwest::Error> for HttpsError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

impl HttpsError {
    /// Formats the error with its causes.
    #[must_use]
    pub fn describe(&self) -> String {
        let causes = std::iter::successors(Some(self as &dyn Error), |&error| error.source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    }
}

/// Returns the certificates that the system trusts.
#[must_use]
pub fn load_system_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Begins to build a client that trusts these certificates.
///
/// # Errors
/// [`HttpsError::Proxy`].
pub fn configure_client(roots: Vec<CertificateDer<'static>>) -> Result<ClientBuilder, HttpsError> {
    configure_with(roots, |name| env::var(name).ok())
}

fn configure_with(
    roots: Vec<CertificateDer<'static>>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<ClientBuilder, HttpsError> {
    let tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the default provider has the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier::TrustedCertificates::new(roots)))
        .with_no_client_auth();

    let mut client = ClientBuilder::new()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::custom(judge_redirect))
        .referer(false)
        .user_agent("jaco")
        .connect_timeout(CONNECT_TIMEOUT)
        .no_proxy();

    let read = |name: &str| {
        [name, &name.to_lowercase()]
            .into_iter()
            .filter_map(&variable)
            .find(|value| !value.is_empty())
    };
    let direct = read("NO_PROXY").unwrap_or_default().replace("*.", ".");
    if direct == "*" {
        return Ok(client);
    }

    let exceptions = NoProxy::from_string(&format!("localhost,127.0.0.0/8,::1,{direct}"));
    if let Some(url) = read("HTTPS_PROXY") {
        let proxy = Proxy::https(url).map_err(|_| HttpsError::Proxy("HTTPS_PROXY"))?;
        client = client.proxy(proxy.no_proxy(exceptions.clone()));
    }
    if let Some(url) = read("HTTP_PROXY") {
        let proxy = Proxy::http(url).map_err(|_| HttpsError::Proxy("HTTP_PROXY"))?;
        client = client.proxy(proxy.no_proxy(exceptions));
    }
    Ok(client)
}

/// Follows a few redirects, but none from HTTPS to plain HTTP.
fn judge_redirect(attempt: Attempt<'_>) -> Action {
    if attempt.previous().len() > MAX_REDIRECTS {
        return attempt.error("there are too many redirects");
    }

    let was_secure = attempt.previous().iter().any(|url| url.scheme() == "https");
    match attempt.url().scheme() {
        "https" => attempt.follow(),
        "http" if !was_secure => attempt.follow(),
        _ => attempt.error("the server redirects to an address that is not allowed"),
    }
}

/// Reads the body of a response.
///
/// # Errors
/// Fails if it is incomplete, or longer than `max_bytes`.
pub async fn read_body(mut response: Response, max_bytes: usize) -> Result<Vec<u8>, HttpsError> {
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        if body.len() + piece.len() > max_bytes {
            return Err(HttpsError::TooLarge(max_bytes));
        }
        body.extend_from_slice(&piece);
    }
    Ok(body)
}
