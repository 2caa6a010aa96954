//! Checks that a certificate can be served for a domain.

use jaco_model::model::{CertificateValidity, Timestamp};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use super::provider;
use crate::store::Domain;

/// The reason for which a certificate cannot be served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateProblem {
    /// The chain contains no certificate.
    #[error("the chain holds no certificate")]
    NoCertificate,
    /// A certificate cannot be parsed.
    #[error("certificate {position} of the chain cannot be read: {reason}")]
    Unreadable {
        /// The position in the chain, from 1.
        position: usize,
        /// The reason.
        reason: String,
    },
    /// A certificate was not issued by the next one in the chain.
    #[error(
        "certificate {position} of the chain was issued by {issuer:?}, but {next:?} comes next"
    )]
    OutOfOrder {
        /// The position in the chain, from 1.
        position: usize,
        /// The issuer of the certificate.
        issuer: String,
        /// The subject of the next certificate.
        next: String,
    },
    /// The first certificate belongs to a CA.
    #[error("the first certificate of the chain belongs to a CA, {subject:?}")]
    LeafIsCa {
        /// The subject of the certificate.
        subject: String,
    },
    /// The private key cannot be parsed or its type is not supported.
    #[error("the private key cannot be used: {reason}")]
    BadKey {
        /// The reason.
        reason: String,
    },
    /// The private key belongs to another certificate.
    #[error("the private key does not match the first certificate")]
    WrongKey,
    /// The certificate is not valid for the domain.
    #[error("the certificate is not for {domain} but for {}", names.join(", "))]
    WrongName {
        /// The domain.
        domain: Domain,
        /// The names for which the certificate is valid.
        names: Vec<String>,
    },
    /// The certificate has expired.
    #[error("the certificate expired at {at}")]
    Expired {
        /// The time of expiry.
        at: Timestamp,
    },
    /// The certificate is not valid yet.
    #[error("the certificate is not valid before {at}")]
    NotYetValid {
        /// The time from which it is valid.
        at: Timestamp,
    },
}

impl CertificateProblem {
    /// Returns a hint on how to fix the problem.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NoCertificate => {
                "provide the PEM file that begins with -----BEGIN CERTIFICATE-----, \
                 often called fullchain.pem"
            }
            Self::Unreadable { .. } => "the file is damaged or not PEM: export it again",
            Self::OutOfOrder { .. } | Self::LeafIsCa { .. } => {
                "put the domain's certificate first, then the one that issued it, and so on"
            }
            Self::BadKey { .. } => {
                "provide the unencrypted private key as PEM: PKCS#8, PKCS#1 or SEC1; \
                 RSA, ECDSA P-256 or P-384, or Ed25519"
            }
            Self::WrongKey => "provide the key with which this certificate was requested",
            Self::WrongName { .. } => {
                "provide a certificate that has the domain among its subject alternative names"
            }
            Self::Expired { .. } => "provide a newer certificate",
            Self::NotYetValid { .. } => "wait, or check that the clock of this node is correct",
        }
    }
}

/// The properties of a certificate that can be served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedCertificate {
    /// The time for which it is valid.
    pub validity: CertificateValidity,
    /// The names for which it is valid.
    pub names: Vec<String>,
    /// The issuer.
    pub issuer: String,
}

/// Checks that a certificate chain and key can be served for a domain at the time `now`. Does not check that clients
/// trust the issuer.
///
/// # Errors
/// The first problem that is found.
pub fn check_certificate(
    chain_pem: &str,
    key_pem: &str,
    domain: &Domain,
    now: Timestamp,
) -> Result<CheckedCertificate, CertificateProblem> {
    let chain = read_chain(chain_pem)?;
    let parsed =
        chain.iter().enumerate().map(|(at, der)| parse(at, der)).collect::<Result<Vec<_>, _>>()?;
    let leaf = parsed.first().ok_or(CertificateProblem::NoCertificate)?;
    if leaf.is_ca() && parsed.len() > 1 {
        return Err(CertificateProblem::LeafIsCa { subject: leaf.subject().to_string() });
    }
    if let Some(at) = parsed.windows(2).position(|two| two[0].issuer() != two[1].subject()) {
        let issuer = parsed[at].issuer().to_string();
        let next = parsed[at + 1].subject().to_string();
        return Err(CertificateProblem::OutOfOrder { position: at + 1, issuer, next });
    }
    check_key(&chain, key_pem)?;
    let names = names(leaf);
    if !names.iter().any(|name| covers(name, domain)) {
        return Err(CertificateProblem::WrongName { domain: domain.clone(), names });
    }
    let validity = validity(leaf);
    if now >= validity.not_after {
        return Err(CertificateProblem::Expired { at: validity.not_after });
    }
    if now < validity.not_before {
        return Err(CertificateProblem::NotYetValid { at: validity.not_before });
    }
    Ok(CheckedCertificate { validity, names, issuer: leaf.issuer().to_string() })
}

fn read_chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, CertificateProblem> {
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).enumerate();
    all.map(|(at, der)| {
        der.map_err(|e| CertificateProblem::Unreadable { position: at + 1, reason: e.to_string() })
    })
    .collect()
}

fn parse<'a>(
    at: usize,
    der: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, CertificateProblem> {
    let unreadable = |reason: String| CertificateProblem::Unreadable { position: at + 1, reason };
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err(unreadable("something follows it".to_owned())),
        Err(error) => Err(unreadable(error.to_string())),
    }
}

fn check_key(chain: &[CertificateDer<'static>], pem: &str) -> Result<(), CertificateProblem> {
    let bad = |reason: String| CertificateProblem::BadKey { reason };
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| bad(e.to_string()))?;
    match CertifiedKey::from_der(chain.to_vec(), key, &provider()) {
        Ok(_) => Ok(()),
        Err(rustls::Error::InconsistentKeys(_)) => Err(CertificateProblem::WrongKey),
        Err(error) => Err(bad(error.to_string())),
    }
}

/// Returns the names for which a certificate is valid. Clients ignore the common name.
fn names(leaf: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = leaf.subject_alternative_name() else { return Vec::new() };
    let names = names.value.general_names.iter();
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        })
        .collect()
}

/// Returns true if a certificate name covers the domain. A wildcard covers exactly one label.
fn covers(name: &str, domain: &Domain) -> bool {
    name == domain.as_str()
        || name.strip_prefix("*.").is_some_and(|parent| {
            domain
                .as_str()
                .split_once('.')
                .is_some_and(|(label, rest)| label != "*" && rest == parent)
        })
}

fn validity(leaf: &X509Certificate<'_>) -> CertificateValidity {
    let time = |seconds: i64| Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000));
    CertificateValidity {
        not_before: time(leaf.validity().not_before.timestamp()),
        // The certificate is still valid in its last second.
        not_after: time(leaf.validity().not_after.timestamp().saturating_add(1)),
    }
}
