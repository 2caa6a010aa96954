//! Reports commit statuses to GitHub, GitLab, and Gitea or Forgejo.

use std::time::Duration;

use http::{StatusCode, header};
use jaco_https::{CertificateDer, HttpsError, configure_client, load_system_roots, read_body};
use jaco_model::model::{CommitState, CommitStatus, Forge};
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value as Json, json};

use crate::{GitError, GitRemote, GitUrl, run_blocking};

/// GitHub's limit. GitLab allows 255.
const MAX_DESCRIPTION_CHARS: usize = 140;
/// GitLab's limit.
const MAX_URL_BYTES: usize = 255;
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The API for the commit statuses of one repository.
pub struct ForgeApi {
    forge: Forge,
    /// The URL to which a commit's hash is appended.
    endpoint: String,
    token: String,
    ca_pem: String,
}

impl From<HttpsError> for GitError {
    fn from(error: HttpsError) -> Self {
        Self::Forge(format!("{}; `--forge-url` sets the forge's address", error.describe()))
    }
}

impl ForgeApi {
    /// Locates the API. `server` is the forge's web address, if the repository's URL lacks it.
    #[must_use]
    pub fn new(forge: Forge, server: Option<&GitUrl>, remote: &GitRemote) -> Self {
        let path = remote.url.project();
        // A forge may be served below a path. Only GitLab's projects can have more than two parts.
        let prefix = match server {
            Some(server) => server.project(),
            None if forge == Forge::GitLab => "",
            None => path.rsplitn(3, '/').nth(2).unwrap_or_default(),
        };
        let project = path.strip_prefix(&format!("{prefix}/")).unwrap_or(path);
        let server = server.unwrap_or(&remote.url);
        let base = format!("{}/{prefix}", server.origin());
        let base = base.trim_end_matches('/');

        let endpoint = match (forge, server.host()) {
            (
                Forge::GitHub,
                "github.com" | "www.github.com" | "ssh.github.com" | "api.github.com",
            ) => {
                format!("https://api.github.com/repos/{project}/statuses")
            }
            (Forge::GitHub, _) => format!("{base}/api/v3/repos/{project}/statuses"),
            (Forge::GitLab, _) => {
                format!("{base}/api/v4/projects/{}/statuses", project.replace('/', "%2F"))
            }
            _ => format!("{base}/api/v1/repos/{project}/statuses"),
        };
        Self { forge, endpoint, token: remote.token.clone(), ca_pem: remote.ca_pem.clone() }
    }

    /// Returns the URL of the statuses.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    fn encode(&self, status: &CommitStatus) -> Json {
        let is_gitlab = self.forge == Forge::GitLab;
        let state = match status.state {
            CommitState::Pending if is_gitlab => "running",
            CommitState::Pending => "pending",
            CommitState::Success => "success",
            CommitState::Failure if is_gitlab => "failed",
            CommitState::Failure => "failure",
            CommitState::Superseded if is_gitlab => "canceled",
            CommitState::Superseded => "error",
        };
        let description = format!("{:.MAX_DESCRIPTION_CHARS$}", status.description);
        // GitHub refuses emoji, which the name of a directory may contain.
        let context = status.context.replace(|c: char| c.len_utf8() == 4, "?");

        let mut body = json!({"state": state, "context": context, "description": description});
        if let Some(url) = status.url.as_ref().filter(|url| url.len() <= MAX_URL_BYTES) {
            body["target_url"] = json!(url);
        }
        body
    }

    pub(crate) async fn send(
        &self,
        status: &CommitStatus,
        limit: Duration,
    ) -> Result<(), GitError> {
        let mut roots = run_blocking(load_system_roots).await;
        roots.extend(CertificateDer::pem_slice_iter(self.ca_pem.as_bytes()).flatten());
        let client = configure_client(roots)?.timeout(limit).build().map_err(HttpsError::from)?;

        let request = client
            .post(format!("{}/{}", self.endpoint, status.commit))
            .bearer_auth(&self.token)
            .header(header::ACCEPT, "application/vnd.github+json, application/json")
            .header(header::CONTENT_TYPE, "application/json")
            .body(self.encode(status).to_string());
        let response = request.send().await.map_err(HttpsError::from)?;

        // A redirect may turn the request into a GET, which succeeds with 200 and sets nothing.
        let code = response.status();
        if code == StatusCode::CREATED {
            return Ok(());
        }
        let body = read_body(response, MAX_RESPONSE_BYTES).await.unwrap_or_default();
        let body: Json = serde_json::from_slice(&body).unwrap_or_default();
        let message = body["message"].as_str().unwrap_or("no message");

        // GitLab refuses a state that it has already, for example from the previous leader.
        if code == StatusCode::BAD_REQUEST && message.starts_with("Cannot transition status") {
            return Ok(());
        }
        // GitHub also has a limit of statuses for each commit.
        let is_gone = code == StatusCode::NOT_FOUND
            && (status.state == CommitState::Superseded
                || message.to_lowercase().contains("commit"));
        if is_gone || code == StatusCode::UNPROCESSABLE_ENTITY {
            return Err(GitError::StatusRejected(format!("{message:.200}")));
        }
        Err(GitError::Forge(format!(
            "{} responds with {code} ({message:.200}); the token must be allowed to write statuses",
            self.endpoint
        )))
    }
}
