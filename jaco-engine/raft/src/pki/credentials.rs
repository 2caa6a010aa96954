//! This node's TLS certificate, which can be replaced while connections are served.

use std::{
    fmt,
    sync::{Arc, RwLock},
};

use jaco_model::{
    model::{CertificateValidity, Timestamp},
    sync::RwLockExt as _,
};
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use x509_parser::prelude::FromDer as _;

use super::{
    NodeIdentity, PeerIdentity, PkiError,
    identity::{peer_identity, x509_error},
    tls,
};

/// This node's certificate and key for TLS. Clones share them. A replacement takes effect with the next handshake; open
/// connections continue.
#[derive(Clone)]
pub struct Credentials {
    current: Arc<RwLock<LoadedCertificate>>,
}

#[derive(Clone)]
struct LoadedCertificate {
    key: Arc<CertifiedKey>,
    identity: PeerIdentity,
    validity: CertificateValidity,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.identity())
    }
}

impl Credentials {
    /// Creates credentials from a node's certificate and key.
    ///
    /// # Errors
    /// [`PkiError`] when either cannot be read, or the certificate names no node.
    pub fn new(identity: &NodeIdentity) -> Result<Self, PkiError> {
        Ok(Self { current: Arc::new(RwLock::new(LoadedCertificate::read(identity)?)) })
    }

    /// Replaces the certificate and the key.
    ///
    /// # Errors
    /// As [`Self::new`]; the former certificate stays in use then.
    pub fn replace(&self, identity: &NodeIdentity) -> Result<(), PkiError> {
        let next = LoadedCertificate::read(identity)?;
        *self.current.write_anyway() = next;
        Ok(())
    }

    /// Returns the identity in the certificate.
    #[must_use]
    pub fn identity(&self) -> PeerIdentity {
        self.read().identity
    }

    /// Returns the validity period of the certificate.
    #[must_use]
    pub fn validity(&self) -> CertificateValidity {
        self.read().validity
    }

    /// Returns true if it is time for a new certificate: two thirds of its lifetime are over, or it begins in the future
    /// because a clock was wrong when it was signed.
    #[must_use]
    pub fn renew_due(&self, now: Timestamp) -> bool {
        let validity = self.validity();
        now < validity.not_before || now >= validity.renew_at()
    }

    /// Returns true if clients that check dates accept the certificate.
    #[must_use]
    pub fn is_valid(&self, now: Timestamp) -> bool {
        let validity = self.validity();
        (validity.not_before..=validity.not_after).contains(&now)
    }

    fn read(&self) -> LoadedCertificate {
        self.current.read_anyway().clone()
    }
}

impl LoadedCertificate {
    fn read(identity: &NodeIdentity) -> Result<Self, PkiError> {
        let pem = |what| move |source| PkiError::Pem { what, source };
        let chain = CertificateDer::pem_slice_iter(identity.cert_pem.as_bytes())
            .collect::<Result<Vec<_>, _>>()
            .map_err(pem("the node certificate"))?;
        let leaf = chain.first().ok_or(PkiError::Pem {
            what: "the node certificate",
            source: rustls_pki_types::pem::Error::NoItemsFound,
        })?;
        let peer = peer_identity(leaf)?;
        let validity = validity(leaf)?;
        let key = PrivateKeyDer::from_pem_slice(identity.key_pem.as_bytes())
            .map_err(pem("the node's private key"))?;
        let key = CertifiedKey::from_der(chain, key, &tls::provider())
            .map_err(|source| PkiError::Tls { what: "the node's certificate and key", source })?;
        Ok(Self { key: Arc::new(key), identity: peer, validity })
    }
}

/// Reads the validity period of a certificate.
pub(super) fn validity(leaf: &CertificateDer<'_>) -> Result<CertificateValidity, PkiError> {
    let (_, parsed) = x509_parser::certificate::X509Certificate::from_der(leaf)
        .map_err(|e| PkiError::Certificate(x509_error(e)))?;
    let at = |t: x509_parser::time::ASN1Time| {
        Timestamp(u64::try_from(t.timestamp()).unwrap_or(0).saturating_mul(1000))
    };
    let span = parsed.validity();
    Ok(CertificateValidity { not_before: at(span.not_before), not_after: at(span.not_after) })
}

impl ResolvesServerCert for Credentials {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.read().key)
    }
}

impl ResolvesClientCert for Credentials {
    fn resolve(
        &self,
        _root_hint_subjects: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        Some(self.read().key)
    }
    fn has_certs(&self) -> bool {
        true
    }
}
