//! The client of one CA.
//!
//! Input is credentials and requests as plain data. Output is credentials, certificates, renewal windows and errors
//! with the text of the CA. The client keeps only connections. It must not decide which certificates are ordered, or
//! when.

use std::{fmt, time::Duration};

use instant_acme::{
    Account, AccountCredentials, CertificateIdentifier, ExternalAccountKey, Key, NewAccount,
};
use jaco_model::model::{RenewalWindow, Timestamp};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use zeroize::Zeroizing;

use super::{
    error::AcmeError,
    http::{AcmeHttpClient, LastError},
};

/// The number of retries after the CA has rejected a nonce. The library has then already sent each request three times.
pub(super) const MAX_NONCE_RETRIES: u32 = 10;

/// The time limits for a CA.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The longest time for one response.
    pub answer: Duration,
    /// The longest time to validate a domain, and again to issue the certificate.
    pub work: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { answer: Duration::from_secs(30), work: Duration::from_secs(4 * 60) }
    }
}

/// An external account of the CA to which the ACME account is bound (EAB).
#[derive(Clone)]
pub struct ExternalAccount {
    /// The identifier of the key.
    pub key_id: String,
    /// The key in base64url, as the CA provides it.
    pub hmac_key: Zeroizing<String>,
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalAccount").field("key_id", &self.key_id).finish_non_exhaustive()
    }
}

/// A client of one CA.
pub struct AcmeClient {
    directory: String,
    http: AcmeHttpClient,
    pub(super) limits: Limits,
}

impl fmt::Debug for AcmeClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeClient").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// An ACME account with its connection state.
pub(super) struct AcmeSession {
    pub(super) account: Account,
    pub(super) last_error: LastError,
}

impl AcmeSession {
    pub(super) fn error(
        &self,
        operation: &'static str,
    ) -> impl FnOnce(instant_acme::Error) -> AcmeError {
        let last_error = self.last_error.clone();
        move |error| AcmeError::from_library(operation, error, last_error.take())
    }
}

impl AcmeClient {
    /// Creates a client for the CA with the ACME directory at `directory`, an `https` URL. Trusts the root certificates
    /// of the system and those in `extra_roots`, a PEM bundle.
    ///
    /// # Errors
    /// The bundle is invalid, or there are no root certificates at all.
    pub fn new(
        directory: &str,
        extra_roots: Option<&str>,
        limits: Limits,
    ) -> Result<Self, AcmeError> {
        let mut roots = jaco_https::load_system_roots();
        let bundle = |source| AcmeError::Input { what: "the CA bundle", source };
        for root in CertificateDer::pem_slice_iter(extra_roots.unwrap_or_default().as_bytes()) {
            let root = root.map_err(|e| bundle(e.into()))?;
            rustls::RootCertStore::empty().add(root.clone()).map_err(|e| bundle(e.into()))?;
            roots.push(root);
        }
        if roots.is_empty() {
            return Err(bundle("it and the system have no root certificate".into()));
        }
        let http = AcmeHttpClient::new(roots, limits.answer)
            .map_err(|e| AcmeError::Input { what: "the environment", source: e.into() })?;
        Ok(Self { directory: directory.to_owned(), http, limits })
    }

    /// Returns the URL of the ACME directory.
    #[must_use]
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Creates an account and returns its credentials, which are secret. Accepts the terms of the CA, because the
    /// operator accepts them by enabling ACME.
    ///
    /// # Errors
    /// The CA refuses or does not answer, or the key of the external account is not base64url.
    pub async fn register(
        &self,
        email: Option<&str>,
        external: Option<&ExternalAccount>,
    ) -> Result<Zeroizing<String>, AcmeError> {
        let contact = email.map(|email| format!("mailto:{email}"));
        let contact: Vec<&str> = contact.iter().map(String::as_str).collect();
        let external = external.map(external_key).transpose()?;
        let new = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        for _ in 0..MAX_NONCE_RETRIES {
            match self.create(&new, external.as_ref()).await {
                Err(error) if error.is_bad_nonce() => {}
                created => return created,
            }
        }
        self.create(&new, external.as_ref()).await
    }

    async fn create(
        &self,
        new: &NewAccount<'_>,
        external: Option<&ExternalAccountKey>,
    ) -> Result<Zeroizing<String>, AcmeError> {
        let operation = "create an account";
        let (http, last_error) = self.http.session();
        let created = Account::builder_with_http(Box::new(http))
            .create(new, self.directory.clone(), external)
            .await;
        let (_, credentials) =
            created.map_err(|e| AcmeError::from_library(operation, e, last_error.take()))?;
        let text = serde_json::to_string(&credentials);
        text.map(Zeroizing::new).map_err(|e| AcmeError::Garbage {
            operation,
            answer: None,
            source: e.into(),
        })
    }

    /// Replaces the contact addresses of an account.
    ///
    /// # Errors
    /// The CA refuses or does not answer, or the credentials are invalid.
    pub async fn update_contact(
        &self,
        credentials: &str,
        emails: &[&str],
    ) -> Result<(), AcmeError> {
        let session = self.session(credentials).await?;
        let contact: Vec<String> = emails.iter().map(|email| format!("mailto:{email}")).collect();
        let contact: Vec<&str> = contact.iter().map(String::as_str).collect();
        let mut retries = MAX_NONCE_RETRIES;
        loop {
            let updated = session.account.update_contacts(&contact).await;
            match updated.map_err(session.error("update the contact of the account")) {
                Err(error) if error.is_bad_nonce() && retries > 0 => retries -= 1,
                updated => return updated,
            }
        }
    }

    pub(super) async fn session(&self, credentials: &str) -> Result<AcmeSession, AcmeError> {
        let unusable = |source| AcmeError::Input { what: "the account's credentials", source };
        let json: serde_json::Value =
            serde_json::from_str(credentials).map_err(|e| unusable(e.to_string().into()))?;
        if json.get("directory").and_then(|d| d.as_str()) != Some(&self.directory) {
            return Err(unusable(format!("they are not for {}", self.directory).into()));
        }
        // This error must not include the text, because it contains the key.
        let credentials: AccountCredentials = serde_json::from_str(credentials)
            .map_err(|_| unusable("they are not ACME account credentials".into()))?;
        let (http, last_error) = self.http.session();
        let restored =
            Account::builder_with_http(Box::new(http)).from_credentials(credentials).await;
        let account = restored
            .map_err(|e| AcmeError::from_library("fetch the directory", e, last_error.take()))?;
        Ok(AcmeSession { account, last_error })
    }

    /// Creates a session for requests that need no account. The key is new, and the CA does not know it.
    async fn anonymous_session(&self) -> Result<AcmeSession, AcmeError> {
        let operation = "fetch the directory";
        let (http, last_error) = self.http.session();
        let (_, key) =
            Key::generate_pkcs8().map_err(|e| AcmeError::from_library(operation, e, None))?;
        let account = Account::builder_with_http(Box::new(http))
            .from_parts(String::new(), key, self.directory.clone())
            .await;
        let account =
            account.map_err(|e| AcmeError::from_library(operation, e, last_error.take()))?;
        Ok(AcmeSession { account, last_error })
    }

    /// Returns the renewal window that the CA suggests for a certificate, and the time after which to ask again.
    /// Returns `None` if the CA suggests none. Needs no account.
    ///
    /// # Errors
    /// The CA cannot be reached or sends an invalid response, or the chain is invalid.
    pub async fn fetch_renewal_window(
        &self,
        chain: &str,
    ) -> Result<Option<(RenewalWindow, Duration)>, AcmeError> {
        let leaf = CertificateDer::from_pem_slice(chain.as_bytes())
            .map_err(|e| AcmeError::Input { what: "the certificate", source: e.into() })?;
        // Without the key identifier of its issuer, a certificate cannot be named in the request.
        let Ok(id) = CertificateIdentifier::try_from(&leaf) else { return Ok(None) };
        let session = self.anonymous_session().await?;
        match session.account.renewal_info(&id).await {
            Ok((info, retry_after)) => {
                let time = |t: std::time::SystemTime| Timestamp::from_system_time(t);
                let window = info.suggested_window;
                Ok(Some((
                    RenewalWindow {
                        start: time(window.start.into()),
                        end: time(window.end.into()),
                    },
                    retry_after,
                )))
            }
            Err(instant_acme::Error::Unsupported(_)) => Ok(None),
            Err(error) => Err(session.error("fetch the renewal information")(error)),
        }
    }
}

fn external_key(external: &ExternalAccount) -> Result<ExternalAccountKey, AcmeError> {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
    let key = BASE64_URL_SAFE_NO_PAD
        .decode(external.hmac_key.trim_end_matches('='))
        .map(Zeroizing::new)
        .map_err(|_| AcmeError::Input {
            what: "the key of the external account",
            source: "it is not base64url".into(),
        })?;
    Ok(ExternalAccountKey::new(external.key_id.clone(), &key))
}
