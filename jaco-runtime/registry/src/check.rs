//! Asks a registry whether it accepts credentials, as the Distribution specification describes it.

use std::{path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{
    Request, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use jaco_model::model::RegistryPath;
use jaco_runtime::container::Credential;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::timeout;

use super::{
    challenge::LoginChallenge,
    client::{RegistryClient, RegistryResponse},
    error::{RegistryError, RegistryFailure},
};

/// The directory in which Docker finds the certificates of private registries, by host.
pub const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";
/// Maximum time for all requests together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks a registry whether it accepts credentials. Returns false if it requires none.
///
/// With `allows_plain`, it also tries without TLS. `certificates` is the container engine's
/// directory with the CAs of private registries.
///
/// # Errors
/// Fails if the registry rejects the credentials or cannot be asked.
pub async fn check_login(
    registry: &RegistryPath,
    credential: &Credential,
    allows_plain: bool,
    certificates: &Path,
) -> Result<bool, RegistryError> {
    let host = match registry.host() {
        "docker.io" => "registry-1.docker.io",
        other => other,
    };
    let client = RegistryClient::new(host, certificates)?;
    let check = LoginCheck { client, credential };
    match timeout(CHECK_TIMEOUT, check.run(allows_plain)).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(RegistryFailure::TimedOut(host.to_owned()).into()),
    }
}

/// Credentials that a registry is asked about.
struct LoginCheck<'a> {
    client: RegistryClient,
    credential: &'a Credential,
}

impl LoginCheck<'_> {
    async fn run(&self, allows_plain: bool) -> Result<bool, RegistryFailure> {
        // The response to an anonymous request says how to authenticate.
        let (url, response) = self.reach(allows_plain).await?;
        if response.status.is_success() {
            return Ok(false);
        }
        if response.status != StatusCode::UNAUTHORIZED {
            return Err(self.describe_unexpected(&response));
        }

        let headers = response.headers.get_all(WWW_AUTHENTICATE).into_iter();
        let challenge =
            LoginChallenge::from_headers(headers.filter_map(|header| header.to_str().ok()));
        let authorization = match challenge {
            Some(LoginChallenge::Basic) => self.format_basic_auth(),
            Some(LoginChallenge::Bearer { realm, service }) => {
                let is_plain = url.starts_with("http://");
                let token = self.request_token(&realm, service.as_deref(), is_plain).await?;
                format!("Bearer {token}")
            }
            None => return Err(RegistryFailure::UnknownChallenge(self.client.host.clone())),
        };

        let request = Request::get(&url).header(AUTHORIZATION, authorization);
        self.accept(self.client.send(request, String::new()).await?)?;
        Ok(true)
    }

    /// Asks the registry for its version, and returns the URL for that.
    async fn reach(
        &self,
        allows_plain: bool,
    ) -> Result<(String, RegistryResponse), RegistryFailure> {
        let url = |scheme: &str| format!("{scheme}://{}/v2/", self.client.host);
        let with_tls = url("https");
        let plain = url("http");
        let error = match self.client.send(Request::get(&with_tls), String::new()).await {
            Ok(response) => return Ok((with_tls, response)),
            Err(error) if !allows_plain => return Err(error),
            Err(error) => error,
        };

        match self.client.send(Request::get(&plain), String::new()).await {
            // A server that only knows TLS refuses the request.
            Ok(response) if response.status != StatusCode::BAD_REQUEST => Ok((plain, response)),
            _ => Err(error),
        }
    }

    /// Exchanges the credentials for a token.
    async fn request_token(
        &self,
        realm: &str,
        service: Option<&str>,
        allows_plain: bool,
    ) -> Result<String, RegistryFailure> {
        // The registry names the server, and must not make us reveal the password on the network.
        let scheme = realm.parse::<Uri>().ok().and_then(|uri| uri.scheme_str().map(str::to_owned));
        let is_safe = match scheme.as_deref() {
            Some("https") => true,
            Some("http") => allows_plain,
            _ => false,
        };
        if !is_safe {
            let host = self.client.host.clone();
            let realm = realm.to_owned();
            return Err(RegistryFailure::PlainRealm { host, realm });
        }

        let Credential { username, password } = self.credential;
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let service = service.map(|name| format!("&service={}", encode(name))).unwrap_or_default();
        let response = if username == Credential::IDENTITY_TOKEN {
            // Azure requires the parameter `scope`. Docker sends an empty one to check credentials, too.
            let grant = "grant_type=refresh_token&client_id=jaco&scope=";
            let form = format!("{grant}&refresh_token={}{service}", encode(password));
            let request = Request::post(realm);
            let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            self.client.send(request, form).await?
        } else {
            let separator = if realm.contains('?') { '&' } else { '?' };
            let url = format!("{realm}{separator}account={}{service}", encode(username));
            let request = Request::get(url).header(AUTHORIZATION, self.format_basic_auth());
            self.client.send(request, String::new()).await?
        };

        let response = self.accept(response)?;
        find_token(&response.body).ok_or_else(|| RegistryFailure::Unexpected {
            host: self.client.host.clone(),
            response: format!("{} without a token", response.status),
        })
    }

    /// Returns the header that contains the credentials themselves.
    fn format_basic_auth(&self) -> String {
        let Credential { username, password } = self.credential;
        format!("Basic {}", STANDARD.encode(format!("{username}:{password}")))
    }

    /// Returns the response if it means that the credentials are accepted.
    fn accept(&self, response: RegistryResponse) -> Result<RegistryResponse, RegistryFailure> {
        let refusals = [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
        match response.status {
            status if status.is_success() => Ok(response),
            status if refusals.contains(&status) => Err(RegistryFailure::Refused {
                host: self.client.host.clone(),
                username: self.credential.username.clone(),
                response: response.describe(),
            }),
            _ => Err(self.describe_unexpected(&response)),
        }
    }

    fn describe_unexpected(&self, response: &RegistryResponse) -> RegistryFailure {
        let host = self.client.host.clone();
        let response = response.describe();
        RegistryFailure::Unexpected { host, response }
    }
}

/// Returns the token in a response. Docker's specification and OAuth use different keys for it.
fn find_token(body: &[u8]) -> Option<String> {
    let Ok(content) = serde_json::from_slice::<Value>(body) else { return None };
    let token = ["token", "access_token"].into_iter().find_map(|key| content[key].as_str())?;
    Some(token.to_owned())
}
