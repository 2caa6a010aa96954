//! Sends requests to registries and to the servers of their tokens.

use std::{fs, path::Path};

use http::{HeaderMap, StatusCode, Uri, request};
use jaco_https::{
    HttpsError, configure_client, load_system_roots, read_body,
    reqwest::{Client, redirect::Policy},
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::Value;

use super::error::RegistryError;

/// Maximum length of an answer.
const MAX_ANSWER_BYTES: usize = 256 << 10;
/// Maximum number of characters that are quoted of an answer.
const MAX_QUOTED_CHARS: usize = 300;

/// A client for one registry.
pub(super) struct RegistryClient {
    http: Client,
    /// Follows no redirects, because the body of a form contains credentials.
    for_forms: Client,
    /// The host of the registry, with its port if that is not the usual one.
    pub(super) host: String,
}

/// An answer with its whole body.
#[derive(Debug)]
pub(super) struct RegistryAnswer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl RegistryClient {
    /// Creates a client that trusts the CAs of the system, and those that the container engine trusts for this host.
    /// `certificates` is the engine's directory for them.
    pub(super) fn new(host: &str, certificates: &Path) -> Result<Self, RegistryError> {
        let roots = [load_system_roots(), read_certificates(&certificates.join(host))].concat();
        let build = || {
            let for_forms = configure_client(roots.clone())?.redirect(Policy::none()).build()?;
            Ok(Self { http: configure_client(roots)?.build()?, for_forms, host: host.to_owned() })
        };
        build().map_err(|source: HttpsError| RegistryError::Unreachable {
            server: host.to_owned(),
            registry: host.to_owned(),
            source: source.into(),
        })
    }

    /// Sends a request and reads the whole answer.
    pub(super) async fn send(
        &self,
        request: request::Builder,
        form: String,
    ) -> Result<RegistryAnswer, RegistryError> {
        // Tokens often come from another server than the registry.
        let server = request.uri_ref().and_then(Uri::authority).map(ToString::to_string);
        let server = server.unwrap_or_else(|| self.host.clone());
        let client = if form.is_empty() { &self.http } else { &self.for_forms };
        let request = request.body(form).map_err(|error| self.unreachable(&server, error))?;
        let exchange = async {
            let response = client.execute(request.try_into()?).await?;
            let status = response.status();
            let headers = response.headers().clone();
            Ok(RegistryAnswer {
                status,
                headers,
                body: read_body(response, MAX_ANSWER_BYTES).await?,
            })
        };
        exchange.await.map_err(|error: HttpsError| self.unreachable(&server, error))
    }

    fn unreachable(
        &self,
        server: &str,
        error: impl std::error::Error + Send + Sync + 'static,
    ) -> RegistryError {
        let server = server.to_owned();
        let registry = self.host.clone();
        RegistryError::Unreachable { server, registry, source: Box::new(error) }
    }
}

impl RegistryAnswer {
    /// Returns the status and the server's own words.
    pub(super) fn describe(&self) -> String {
        match self.quote().as_str() {
            "" => self.status.to_string(),
            words => format!("{}: {words}", self.status),
        }
    }

    /// Returns the messages of the errors in the answer, or its whole text if that is not a web page.
    fn quote(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        let listed = answer["errors"].as_array().into_iter().flatten();
        let listed: Vec<&str> = listed.filter_map(|error| error["message"].as_str()).collect();
        let keys = ["details", "message", "error_description", "error"];
        let single = || keys.into_iter().find_map(|key| answer[key].as_str()).map(str::to_owned);
        let plain = || if text.trim_start().starts_with('<') { "" } else { text.trim() };
        let words = match listed.is_empty() {
            true => single().unwrap_or_else(|| plain().to_owned()),
            false => listed.join(", "),
        };
        let one_line = words.chars().map(|c| if c.is_control() { ' ' } else { c });
        one_line.take(MAX_QUOTED_CHARS).collect()
    }
}

/// Reads the certificates of CAs in a directory. Files that cannot be read are skipped, and cause an error of TLS later.
fn read_certificates(directory: &Path) -> Vec<CertificateDer<'static>> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = files.filter(|file| file.extension().is_some_and(|extension| extension == "crt"));
    let read = |text: Vec<u8>| CertificateDer::pem_slice_iter(&text).flatten().collect::<Vec<_>>();
    files.filter_map(|file| fs::read(file).ok()).flat_map(read).collect()
}
