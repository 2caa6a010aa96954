//! The cluster's CA, node certificates and tokens.
//!
//! In: authenticated identities. Out: certificates, TLS configurations, the identity of a peer. Names in a certificate
//! come from the identity, never from a request. Private keys must never be printed.

mod authority;
mod credentials;
mod files;
mod identity;
mod incoming;
mod tls;
mod token;
mod verify;

pub use authority::{Authority, NODE_CERTIFICATE_LIFE};
pub use credentials::Credentials;
pub use files::NodeFiles;
pub use identity::{NodeIdentity, PeerIdentity, SigningRequest, peer_identity};
pub use incoming::{TlsIncoming, incoming};
pub use tls::{ClientAuth, client_config, pinned_config, server_config};
pub use token::{CaPin, InvalidJoinToken, JoinSecret, new_token, same_digest, token_digest};

use std::path::PathBuf;

use jaco_model::model::Digest;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};

/// An error with a certificate, a key or a token.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PkiError {
    /// A file cannot be read or written.
    #[error("cannot {operation} {path}", path = path.display())]
    Io {
        /// `read`, `write` or `create`.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// PEM text holds no certificate or key.
    #[error("{what} is not valid PEM")]
    Pem {
        /// The expected certificate or key.
        what: &'static str,
        /// The cause.
        source: rustls_pki_types::pem::Error,
    },
    /// A certificate or key cannot be created.
    #[error("cannot create {what}")]
    Make {
        /// The certificate or key.
        what: &'static str,
        /// The cause.
        source: rcgen::Error,
    },
    /// A certificate cannot be read.
    #[error("the certificate cannot be read")]
    Certificate(#[source] x509_parser::error::X509Error),
    /// A certificate names no member of a cluster.
    #[error("the certificate does not identify a node ({found} `jaco://` names, no valid pair)")]
    NoIdentity {
        /// Number of `jaco://` names in the certificate.
        found: usize,
    },
    /// TLS refuses the certificates, keys or settings.
    #[error("TLS rejects {what}")]
    Tls {
        /// The refused certificate, key or setting.
        what: &'static str,
        /// The cause.
        source: rustls::Error,
    },
    /// The client certificate verifier cannot be built.
    #[error("the client certificate verifier cannot be built")]
    Verifier(#[source] rustls::client::VerifierBuilderError),
}

/// Returns the fingerprint of a CA certificate, `sha256:<hex>`, which people compare.
///
/// # Errors
/// [`PkiError::Pem`] when the text holds no certificate.
pub fn fingerprint(ca_pem: &str) -> Result<String, PkiError> {
    Ok(format!("sha256:{}", Digest::of(&certificate("the CA certificate", ca_pem)?)))
}

/// Returns the first certificate of a PEM text.
fn certificate(what: &'static str, pem: &str) -> Result<CertificateDer<'static>, PkiError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|source| PkiError::Pem { what, source })
}

/// Returns a TLS configuration without a client certificate, for calls to one node of cluster 1.
///
/// # Panics
/// Panics if a text is not a certificate, or not a name.
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub fn anonymous_config(ca_pem: &str, node: &str) -> std::sync::Arc<rustls::ClientConfig> {
    let expected = PeerIdentity {
        cluster: jaco_model::model::ClusterId(uuid::Uuid::from_u128(1)),
        node: node.parse().expect("a valid name"),
        member: jaco_model::model::NodeId(1),
    };
    let roots = tls::roots(ca_pem).expect("a valid CA certificate");
    let verifier = verify::PeerVerifier::new(roots, tls::provider(), expected);
    let mut config = rustls::ClientConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(std::sync::Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    std::sync::Arc::new(config)
}

#[cfg(test)]
mod tests;
