//! Sends requests to registries and to the servers of their tokens.

use std::{fs, path::Path};

use http::{HeaderMap, StatusCode, Uri, request};
use jaco_https::{
    HttpsError, configure_client, load_system_roots, read_body,
    reqwest::{Client, redirect::Policy},
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::Value;

use super::error::RegistryFailure;

/// Maximum length of a response. Registries accept manifests of this size.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Maximum number of characters that are quoted of a response.
const MAX_QUOTED_CHARS: usize = 300;

/// A client for one registry.
pub(super) struct RegistryClient {
    http: Client,
    /// Follows no redirects, because the body of a form contains credentials.
    for_forms: Client,
    /// The host of the registry, with its port if that is not the usual one.
    pub(super) host: String,
}

/// A response with its whole body.
#[derive(Debug)]
pub(super) struct RegistryResponse {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl RegistryClient {
    /// Creates a client that trusts the CAs of the system, and those that the container engine trusts for this host.
    /// `certificates` is the engine's directory for them.
    pub(super) fn new(host: &str, certificates: &Path) -> Result<Self, RegistryFailure> {
        let roots = [load_system_roots(), read_certificates(&certificates.join(host))].concat();
        let build = || {
            let for_forms = configure_client(roots.clone())?.redirect(Policy::none()).build()?;
            Ok(Self { http: configure_client(roots)?.build()?, for_forms, host: host.to_owned() })
        };
        build().map_err(|source: HttpsError| RegistryFailure::Unreachable {
            server: host.to_owned(),
            registry: host.to_owned(),
            source: source.into(),
        })
    }

    /// Sends a request and reads the whole response.
    pub(super) async fn send(
        &self,
        request: request::Builder,
        form: String,
    ) -> Result<RegistryResponse, RegistryFailure> {
        // Tokens often come from another server than the registry.
        let server = request.uri_ref().and_then(Uri::authority).map(ToString::to_string);
        let server = server.unwrap_or_else(|| self.host.clone());
        let client = if form.is_empty() { &self.http } else { &self.for_forms };
        let request =
            request.body(form).map_err(|error| self.describe_unreachable(&server, error))?;

        let exchange = async {
            let response = client.execute(request.try_into()?).await?;
            let status = response.status();
            let headers = response.headers().clone();
            Ok(RegistryResponse {
                status,
                headers,
                body: read_body(response, MAX_RESPONSE_BYTES).await?,
            })
        };
        exchange.await.map_err(|error: HttpsError| self.describe_unreachable(&server, error))
    }

    fn describe_unreachable(
        &self,
        server: &str,
        error: impl std::error::Error + Send + Sync + 'static,
    ) -> RegistryFailure {
        let server = server.to_owned();
        let registry = self.host.clone();
        RegistryFailure::Unreachable { server, registry, source: Box::new(error) }
    }
}

impl RegistryResponse {
    /// Returns the status and the server's own words.
    pub(super) fn describe(&self) -> String {
        match self.quote().as_str() {
            "" => self.status.to_string(),
            words => format!("{}: {words}", self.status),
        }
    }

    /// Returns the messages of the errors in the response, or its whole text if that is not a web page.
    fn quote(&self) -> String {
        let body = String::from_utf8_lossy(&self.body);
        let words = match find_error_messages(&body) {
            Some(messages) => messages,
            None if body.trim_start().starts_with('<') => String::new(),
            None => body.trim().to_owned(),
        };
        let one_line = words.chars().map(|c| if c.is_control() { ' ' } else { c });
        one_line.take(MAX_QUOTED_CHARS).collect()
    }
}

/// Returns the messages of a JSON error, in the form of the specification or of a token server.
fn find_error_messages(body: &str) -> Option<String> {
    let Ok(json) = serde_json::from_str::<Value>(body) else { return None };

    let errors = json["errors"].as_array().into_iter().flatten();
    let messages: Vec<&str> = errors.filter_map(|error| error["message"].as_str()).collect();
    if !messages.is_empty() {
        return Some(messages.join(", "));
    }

    let keys = ["details", "message", "error_description", "error"];
    keys.into_iter().find_map(|key| json[key].as_str()).map(str::to_owned)
}

/// Reads the certificates of CAs in a directory. Files that cannot be read are skipped, and cause an error of TLS later.
fn read_certificates(directory: &Path) -> Vec<CertificateDer<'static>> {
    // Most registries have no such directory.
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };

    let mut certificates = Vec::new();
    for path in entries.flatten().map(|entry| entry.path()) {
        if path.extension().is_some_and(|extension| extension == "crt")
            && let Ok(pem) = fs::read(&path)
        {
            certificates.extend(CertificateDer::pem_slice_iter(&pem).flatten());
        }
    }
    certificates
}
