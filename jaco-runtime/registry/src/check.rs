//! Asks a registry if it accepts a login, as the Distribution specification describes it.

use std::{path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{
    Request, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use jaco_model::model::RegistryPath;
use jaco_runtime::{ContainerRuntime, RuntimeError, container::Credential};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::timeout;

use super::{
    challenge::LoginChallenge,
    client::{RegistryAnswer, RegistryClient},
    error::RegistryError,
};

/// The directory in which Docker finds the certificates of private registries, by host.
pub const ENGINE_CERTIFICATES: &str = "/etc/docker/certs.d";
/// Maximum time for all requests together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks a registry if it accepts a login. Returns false if it asks nobody for one. `allows_plain` also tries without TLS;
/// `certificates` is the engine's directory with the CAs of private registries.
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
    let timed_out = |_| Err(RegistryError::TimedOut(host.to_owned()));
    timeout(CHECK_TIMEOUT, check.run(allows_plain)).await.unwrap_or_else(timed_out)
}

/// Lets the engine try a registry that the node has not reached. It may have a proxy, a CA or a client certificate for it.
pub async fn ask_engine(
    engine: &dyn ContainerRuntime,
    registry: &RegistryPath,
    credential: &Credential,
    own: RegistryError,
) -> Result<bool, RegistryError> {
    if matches!(own, RegistryError::Refused { .. } | RegistryError::PlainRealm { .. }) {
        return Err(own);
    }
    match timeout(CHECK_TIMEOUT, engine.check_login(registry.host(), credential)).await {
        Ok(Ok(true)) => Ok(true),
        // After a refusal by an insecure registry, new engines try plain HTTP and report only that status.
        Ok(Err(RuntimeError::Refused { status, message }))
            if status == 401
                || ["400", "401", "403"]
                    .iter()
                    .any(|code| message.contains(&format!("with status: {code}"))) =>
        {
            Err(RegistryError::Refused {
                host: registry.host().to_owned(),
                username: credential.username.clone(),
                answer: message,
            })
        }
        _ => Err(own),
    }
}

/// A login that a registry is asked about.
struct LoginCheck<'a> {
    client: RegistryClient,
    credential: &'a Credential,
}

impl LoginCheck<'_> {
    async fn run(&self, allows_plain: bool) -> Result<bool, RegistryError> {
        let (url, answer) = self.reach(allows_plain).await?;
        if answer.status.is_success() {
            return Ok(false);
        }
        if answer.status != StatusCode::UNAUTHORIZED {
            return Err(self.unexpected(&answer));
        }
        let headers = answer.headers.get_all(WWW_AUTHENTICATE).into_iter();
        let challenge =
            LoginChallenge::from_headers(headers.filter_map(|header| header.to_str().ok()));
        let authorization = match challenge {
            Some(LoginChallenge::Basic) => self.basic(),
            Some(LoginChallenge::Bearer { realm, service }) => {
                let is_plain = url.starts_with("http://");
                let token = self.request_token(&realm, service.as_deref(), is_plain).await?;
                format!("Bearer {token}")
            }
            None => return Err(RegistryError::UnknownChallenge(self.client.host.clone())),
        };
        let request = Request::get(&url).header(AUTHORIZATION, authorization);
        self.accept(self.client.send(request, String::new()).await?).map(|_| true)
    }

    /// Asks the registry for its version, and returns the URL for that.
    async fn reach(&self, allows_plain: bool) -> Result<(String, RegistryAnswer), RegistryError> {
        let url = |scheme: &str| format!("{scheme}://{}/v2/", self.client.host);
        let with_tls = url("https");
        let plain = url("http");
        let error = match self.client.send(Request::get(&with_tls), String::new()).await {
            Ok(answer) => return Ok((with_tls, answer)),
            Err(error) if !allows_plain => return Err(error),
            Err(error) => error,
        };
        match self.client.send(Request::get(&plain), String::new()).await {
            // A server that only knows TLS refuses the request.
            Ok(answer) if answer.status != StatusCode::BAD_REQUEST => Ok((plain, answer)),
            _ => Err(error),
        }
    }

    /// Exchanges the login for a token.
    async fn request_token(
        &self,
        realm: &str,
        service: Option<&str>,
        allows_plain: bool,
    ) -> Result<String, RegistryError> {
        let scheme = realm.parse::<Uri>().ok().and_then(|uri| uri.scheme_str().map(str::to_owned));
        let is_safe = match scheme.as_deref() {
            Some("https") => true,
            Some("http") => allows_plain,
            _ => false,
        };
        if !is_safe {
            let host = self.client.host.clone();
            let realm = realm.to_owned();
            return Err(RegistryError::PlainRealm { host, realm });
        }
        let Credential { username, password } = self.credential;
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let service = service.map(|name| format!("&service={}", encode(name))).unwrap_or_default();
        let answer = if username == Credential::IDENTITY_TOKEN {
            // Azure requires the parameter `scope`. Docker sends an empty one to check a login, too.
            let grant = "grant_type=refresh_token&client_id=jaco&scope=";
            let form = format!("{grant}&refresh_token={}{service}", encode(password));
            let request = Request::post(realm);
            let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            self.client.send(request, form).await?
        } else {
            let separator = if realm.contains('?') { '&' } else { '?' };
            let url = format!("{realm}{separator}account={}{service}", encode(username));
            let request = Request::get(url).header(AUTHORIZATION, self.basic());
            self.client.send(request, String::new()).await?
        };
        let answer = self.accept(answer)?;
        let content: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let token = ["token", "access_token"].into_iter().find_map(|key| content[key].as_str());
        token.map(str::to_owned).ok_or_else(|| RegistryError::Unexpected {
            host: self.client.host.clone(),
            answer: format!("{} without a token", answer.status),
        })
    }

    /// Returns the header for the login itself.
    fn basic(&self) -> String {
        let Credential { username, password } = self.credential;
        format!("Basic {}", STANDARD.encode(format!("{username}:{password}")))
    }

    /// Returns the answer if it means that the login is accepted.
    fn accept(&self, answer: RegistryAnswer) -> Result<RegistryAnswer, RegistryError> {
        let refusals = [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
        match answer.status {
            status if status.is_success() => Ok(answer),
            status if refusals.contains(&status) => Err(RegistryError::Refused {
                host: self.client.host.clone(),
                username: self.credential.username.clone(),
                answer: answer.describe(),
            }),
            _ => Err(self.unexpected(&answer)),
        }
    }

    fn unexpected(&self, answer: &RegistryAnswer) -> RegistryError {
        let host = self.client.host.clone();
        let answer = answer.describe();
        RegistryError::Unexpected { host, answer }
    }
}
