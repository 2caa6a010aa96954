//! Connects and authenticates to one registry, and remembers how, so that later requests need no
//! further attempts.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{
    Method, Request, StatusCode, Uri,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use jaco_model::model::RegistryPath;
use jaco_runtime::container::Credential;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{
    challenge::LoginChallenge,
    client::{RegistryClient, RegistryResponse},
    error::RegistryFailure,
};

/// The types that container engines accept. With fewer, a registry would convert the manifest, and
/// report another digest.
const MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, */*";

pub(super) struct RegistrySession {
    client: RegistryClient,
    allows_plain: bool,
    /// True once the registry has responded without TLS.
    is_plain: bool,
    challenge: Option<LoginChallenge>,
}

impl RegistrySession {
    pub(super) fn new(
        registry: &RegistryPath,
        allows_plain: bool,
        certificates: &Path,
    ) -> Result<Self, RegistryFailure> {
        let host = match registry.host() {
            "docker.io" => "registry-1.docker.io",
            other => other,
        };
        let client = RegistryClient::new(host, certificates)?;
        Ok(Self { client, allows_plain, is_plain: false, challenge: None })
    }

    pub(super) fn host(&self) -> &str {
        &self.client.host
    }

    /// Sends a request for a path below `/v2/`.
    pub(super) async fn send(
        &mut self,
        method: Method,
        path: &str,
        authorization: Option<&str>,
    ) -> Result<RegistryResponse, RegistryFailure> {
        let client = &self.client;
        let attempt = |scheme: &str| {
            let url = format!("{scheme}://{}/v2/{path}", client.host);
            let mut request =
                Request::builder().method(&method).uri(url).header(ACCEPT, MEDIA_TYPES);
            if let Some(authorization) = authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
            client.send(request, String::new())
        };

        let error = match attempt(if self.is_plain { "http" } else { "https" }).await {
            // Credentials go only where their challenge came from.
            Err(error) if self.allows_plain && !self.is_plain && authorization.is_none() => error,
            result => return result,
        };
        match attempt("http").await {
            // A server that only knows TLS refuses the request.
            Ok(response) if response.status != StatusCode::BAD_REQUEST => {
                self.is_plain = true;
                Ok(response)
            }
            _ => Err(error),
        }
    }

    /// Reads from a refusal how to authenticate.
    pub(super) fn learn_challenge(
        &mut self,
        response: &RegistryResponse,
    ) -> Result<(), RegistryFailure> {
        let headers = response.headers.get_all(WWW_AUTHENTICATE).into_iter();
        let challenge =
            LoginChallenge::from_headers(headers.filter_map(|value| value.to_str().ok()));
        let unknown = || RegistryFailure::UnknownChallenge(self.client.host.clone());
        self.challenge = Some(challenge.ok_or_else(unknown)?);
        Ok(())
    }

    /// Returns the `Authorization` header for a scope, if the registry has asked for one.
    pub(super) async fn authorize(
        &self,
        credential: Option<&Credential>,
        scope: &str,
    ) -> Result<Option<String>, RegistryFailure> {
        match &self.challenge {
            None => Ok(None),
            Some(LoginChallenge::Basic) => Ok(credential.map(format_basic_auth)),
            Some(LoginChallenge::Bearer { realm, service }) => {
                let token =
                    self.request_token(realm, service.as_deref(), credential, scope).await?;
                Ok(Some(format!("Bearer {token}")))
            }
        }
    }

    async fn request_token(
        &self,
        realm: &str,
        service: Option<&str>,
        credential: Option<&Credential>,
        scope: &str,
    ) -> Result<String, RegistryFailure> {
        // The registry names the server, and must not make us reveal the password on the network.
        let scheme = realm.parse::<Uri>().ok().and_then(|uri| uri.scheme_str().map(str::to_owned));
        let is_safe = match scheme.as_deref() {
            Some("https") => true,
            Some("http") => self.is_plain || credential.is_none(),
            _ => false,
        };
        if !is_safe {
            return Err(RegistryFailure::PlainRealm {
                host: self.client.host.clone(),
                realm: realm.to_owned(),
            });
        }

        let response = match credential {
            Some(Credential { username, password }) if username == Credential::IDENTITY_TOKEN => {
                // Azure requires `scope`. Docker sends an empty one to check credentials, too.
                let fields = [
                    ("scope", Some(scope)),
                    ("refresh_token", Some(password)),
                    ("service", service),
                ];
                let form =
                    format!("grant_type=refresh_token&client_id=jaco&{}", encode_fields(fields));
                let request = Request::post(realm);
                let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
                self.client.send(request, form).await?
            }
            _ => {
                let query = encode_fields([
                    ("account", credential.map(|credential| credential.username.as_str())),
                    ("service", service),
                    ("scope", (!scope.is_empty()).then_some(scope)),
                ]);
                let separator = if realm.contains('?') { '&' } else { '?' };
                let mut request = Request::get(format!("{realm}{separator}{query}"));
                if let Some(credential) = credential {
                    request = request.header(AUTHORIZATION, format_basic_auth(credential));
                }
                self.client.send(request, String::new()).await?
            }
        };

        let response = self.accept(response, credential)?;
        find_token(&response.body).ok_or_else(|| RegistryFailure::Unexpected {
            host: self.client.host.clone(),
            response: format!("{} without a token", response.status),
        })
    }

    /// Returns the response if it is a success.
    pub(super) fn accept(
        &self,
        response: RegistryResponse,
        credential: Option<&Credential>,
    ) -> Result<RegistryResponse, RegistryFailure> {
        let refusals = [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
        if response.status.is_success() {
            return Ok(response);
        }
        if !refusals.contains(&response.status) {
            return Err(self.describe_unexpected(&response));
        }

        let host = self.client.host.clone();
        let response = response.describe();
        Err(match credential {
            Some(own) => {
                RegistryFailure::Refused { host, username: own.username.clone(), response }
            }
            None => RegistryFailure::NeedsCredentials { host, response },
        })
    }

    pub(super) fn describe_unexpected(&self, response: &RegistryResponse) -> RegistryFailure {
        let host = self.client.host.clone();
        if response.status == StatusCode::TOO_MANY_REQUESTS {
            return RegistryFailure::RateLimited { host, response: response.describe() };
        }
        RegistryFailure::Unexpected { host, response: response.describe() }
    }
}

fn encode_fields(fields: [(&str, Option<&str>); 3]) -> String {
    let encode = |(name, value): (&str, Option<&str>)| {
        Some(format!("{name}={}", utf8_percent_encode(value?, NON_ALPHANUMERIC)))
    };
    Vec::from_iter(fields.into_iter().filter_map(encode)).join("&")
}

fn format_basic_auth(Credential { username, password }: &Credential) -> String {
    format!("Basic {}", STANDARD.encode(format!("{username}:{password}")))
}

/// Returns the token in a response. Docker's specification and OAuth use different keys for it.
fn find_token(body: &[u8]) -> Option<String> {
    let Ok(content) = serde_json::from_slice::<Value>(body) else { return None };
    let token = ["token", "access_token"].into_iter().find_map(|key| content[key].as_str())?;
    Some(token.to_owned())
}
