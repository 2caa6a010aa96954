//! Maps host names to certificates. The map is immutable.

use std::{collections::BTreeMap, sync::Arc};

use rustls::sign::CertifiedKey;

use super::{TlsError, challenge_certificate, load_certified_key};
use crate::store::{Certificate, Domain};

/// A stored certificate that cannot be loaded.
#[derive(Debug)]
pub struct Unserved {
    /// The domain of the certificate.
    pub domain: Domain,
    /// The reason.
    pub error: TlsError,
    /// True if the previous certificate of the domain is still served.
    pub old_is_served: bool,
}

struct TableCertificate {
    stored: Certificate,
    key: Arc<CertifiedKey>,
}

struct ChallengeCertificate {
    digest: [u8; 32],
    key: Arc<CertifiedKey>,
}

/// The certificates of a node by host name, and its answers to TLS-ALPN-01 challenges.
#[derive(Default)]
pub struct CertificateTable {
    certificates: BTreeMap<Domain, Arc<TableCertificate>>,
    answers: BTreeMap<Domain, Arc<ChallengeCertificate>>,
    fallback: Option<Arc<TableCertificate>>,
}

impl std::fmt::Debug for CertificateTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut out = f.debug_struct("CertificateTable");
        out.field("certificates", &self.certificates.keys()).finish_non_exhaustive()
    }
}

impl CertificateTable {
    /// Creates the next table from the stored certificates and challenges. Does not parse unchanged certificates again.
    /// If a certificate cannot be loaded, the previous one of its domain is kept and the error is returned.
    ///
    /// Clients that send no host name, or an unknown one, get the certificate of `fallback`. Without a fallback they
    /// are refused.
    #[must_use]
    pub fn next<'a>(
        &self,
        certificates: impl IntoIterator<Item = (&'a Domain, &'a Certificate)>,
        answers: impl IntoIterator<Item = (&'a Domain, &'a [u8; 32])>,
        fallback: Option<&Domain>,
    ) -> (Self, Vec<Unserved>) {
        let mut next = Self::default();
        let mut unserved = Vec::new();
        for (domain, stored) in certificates {
            let old = self.certificates.get(domain);
            let loaded = match old.filter(|old| old.stored == *stored) {
                Some(old) => Some(Arc::clone(old)),
                None => match load_certified_key(stored) {
                    Ok(key) => Some(Arc::new(TableCertificate { stored: stored.clone(), key })),
                    Err(error) => {
                        let domain = domain.clone();
                        let old_is_served = old.is_some();
                        unserved.push(Unserved { domain, error, old_is_served });
                        old.cloned()
                    }
                },
            };
            next.certificates.extend(loaded.map(|loaded| (domain.clone(), loaded)));
        }
        for (domain, digest) in answers {
            let old = self.answers.get(domain).filter(|old| old.digest == *digest);
            let answer = match old {
                Some(old) => Ok(Arc::clone(old)),
                None => challenge_certificate(domain, digest)
                    .map(|key| Arc::new(ChallengeCertificate { digest: *digest, key })),
            };
            match answer {
                Ok(answer) => drop(next.answers.insert(domain.clone(), answer)),
                Err(error) => {
                    unserved.push(Unserved { domain: domain.clone(), error, old_is_served: false });
                }
            }
        }
        next.fallback = fallback.and_then(|domain| next.certificates.get(domain).cloned());
        (next, unserved)
    }

    /// Returns the certificate for a host name: its own, else that of its wildcard, else the fallback.
    pub(super) fn certificate(&self, name: Option<&str>) -> Option<&Arc<CertifiedKey>> {
        let named = name.and_then(|name| {
            let exact = name.parse::<Domain>().ok()?;
            self.certificates.get(&exact).or_else(|| {
                let (_, parent) = exact.as_str().split_once('.')?;
                self.certificates.get(&format!("*.{parent}").parse::<Domain>().ok()?)
            })
        });
        named.or(self.fallback.as_ref()).map(|loaded| &loaded.key)
    }

    /// Returns the certificate of the first domain.
    pub(super) fn first_certificate(&self) -> Option<&Arc<CertifiedKey>> {
        self.certificates.values().next().map(|loaded| &loaded.key)
    }

    /// Returns the certificate that answers a challenge for the host name.
    pub(super) fn challenge(&self, name: Option<&str>) -> Option<&Arc<CertifiedKey>> {
        let domain = name?.parse::<Domain>().ok()?;
        self.answers.get(&domain).map(|answer| &answer.key)
    }

    /// Returns the leaf certificate that is served for exactly this domain, as DER. Compare it with the stored one.
    #[must_use]
    pub fn leaf(&self, domain: &Domain) -> Option<&[u8]> {
        self.certificates.get(domain).and_then(|loaded| loaded.key.cert.first()).map(AsRef::as_ref)
    }

    /// Returns the domains with a certificate.
    pub fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.certificates.keys()
    }
}
