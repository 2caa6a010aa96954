//! Certificates in the form in which the state stores them: checked, and with a sealed key.

use std::sync::Arc;

use jaco_ingress::{
    Certificate,
    acme::phase::LETS_ENCRYPT_STAGING,
    tls::{CertificateProblem, check_certificate},
};
use jaco_model::model::{CertificateSource, Digest, Domain, StoredCertificate, Timestamp};
use jaco_state::seal::{self, Keyring};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use zeroize::Zeroizing;

/// Begins the line that names the ACME directory from which a certificate comes.
const DIRECTORY_PREFIX: &str = "ACME directory: ";

/// Checks that a certificate can be served for `domain` at the time `now`, and converts it for the state.
///
/// # Errors
/// The reason why it cannot be served.
pub fn seal_certificate(
    domain: &Domain,
    certificate: &Certificate,
    source: CertificateSource,
    keyring: &Keyring,
    now: Timestamp,
) -> Result<StoredCertificate, CertificateProblem> {
    let checked = check_certificate(&certificate.chain, &certificate.key, domain, now)?;
    let leaf = CertificateDer::from_pem_slice(certificate.chain.as_bytes())
        .map_err(|_| CertificateProblem::NoCertificate)?;
    Ok(StoredCertificate {
        domain: domain.to_string(),
        source,
        chain: Arc::from(certificate.chain.as_str()),
        key: keyring.seal(seal::CERTIFICATE, certificate.key.as_bytes()),
        names: checked.names,
        issuer: checked.issuer,
        not_before: checked.validity.not_before,
        not_after: checked.validity.not_after,
        fingerprint: Digest::of(&leaf),
        stored_at: now,
    })
}

/// Adds the ACME directory of its CA to a certificate, in a line before the chain. PEM allows such text, so every
/// version can use the certificate, and the line stays with it in the state and in the caches of nodes.
pub(super) fn name_directory(certificate: Certificate, directory: &str) -> Certificate {
    Certificate {
        chain: format!("{DIRECTORY_PREFIX}{directory}\n{}", certificate.chain),
        ..certificate
    }
}

/// Returns true if a certificate comes from another CA than the one with this ACME directory.
///
/// Certificates that were obtained before version 0.1.1 do not name their directory. They count as from this CA, except
/// those of the staging server of Let's Encrypt, whose issuers have names such as `(STAGING) Let's Encrypt`.
pub(super) fn is_from_other_ca(certificate: &StoredCertificate, directory: &str) -> bool {
    match certificate.chain.lines().next().and_then(|line| line.strip_prefix(DIRECTORY_PREFIX)) {
        Some(own) => own != directory,
        None => certificate.issuer.contains("(STAGING)") && directory != LETS_ENCRYPT_STAGING,
    }
}

/// Opens a stored certificate, to serve it. Returns `None` when this node cannot open its key.
pub fn open_certificate(stored: &StoredCertificate, keyring: &Keyring) -> Option<Certificate> {
    let key = keyring.open(seal::CERTIFICATE, &stored.key).ok()?;
    let key = Zeroizing::new(std::str::from_utf8(&key).ok()?.to_owned());
    Some(Certificate { chain: stored.chain.to_string(), key })
}
