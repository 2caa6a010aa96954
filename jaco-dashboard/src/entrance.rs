//! Opens a session for a browser that has the link or a valid token.

use std::net::SocketAddr;

use http::{Response, StatusCode};
use jaco_client::{Client, Error, ErrorCode};
use tokio::sync::Mutex;

use crate::{
    Dashboard,
    html::layout,
    respond::PageRequest,
    responses,
    sessions::{COOKIE_PREFIX, is_same_secret},
    visit::Fields,
};

/// Stands for the user of the link in the log. No token can have this name.
const LINK_IDENTITY: &str = "(link)";

type Connect = dyn Fn(&str, SocketAddr) -> Result<Client, Error> + Send + Sync;

/// The way in which browsers get a session.
pub(crate) enum Entrance {
    /// The first browser that knows the secret takes the client.
    Link { secret: String, client: Mutex<Option<Client>> },
    /// Each user signs in with a token, over HTTPS.
    Login { connect: Box<Connect> },
}

impl Entrance {
    fn is_login(&self) -> bool {
        matches!(self, Self::Login { .. })
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_login() { "https" } else { "http" }
    }

    /// Returns the page for a browser without a session.
    pub(crate) fn show(&self, error: Option<&Error>) -> Response<String> {
        responses::page(StatusCode::UNAUTHORIZED, layout::render_entrance(self.is_login(), error))
    }

    /// Checks the credentials of a request. Returns `None` if it has none that could be valid.
    async fn admit(&self, request: &PageRequest<'_>) -> Result<Option<AdmittedUser>, Error> {
        match self {
            Self::Link { secret, client } => {
                let query = Fields::decode(request.query.as_bytes());
                let key = query.text("key");
                if key.is_empty() {
                    return Ok(None);
                }

                let peer = request.peer;
                if !is_same_secret(secret, key) {
                    tracing::warn!(%peer, "refused a dashboard link with a wrong key");
                    return Ok(None);
                }
                let Some(client) = client.lock().await.take() else {
                    tracing::warn!(%peer, "refused a dashboard link that has already been used");
                    return Ok(None);
                };

                let identity = LINK_IDENTITY.to_owned();

                // The overview follows, so that the secret leaves the address bar.
                Ok(Some(AdmittedUser { client, identity, next: String::new() }))
            }
            Self::Login { connect } => {
                let token = request.form.as_ref().map_or("", |form| form.text("token"));
                if token.is_empty() {
                    return Ok(None);
                }

                let client = connect(token, request.peer)?;
                let identity = client.identify().await?.identity.to_string();
                let next = format!("{}?{}", request.page, request.query);
                Ok(Some(AdmittedUser { client, identity, next }))
            }
        }
    }
}

/// A user who may have a session.
struct AdmittedUser {
    client: Client,
    /// The name of the token, or `LINK_IDENTITY`.
    identity: String,
    /// The page to show first, with its query.
    next: String,
}

impl Dashboard {
    /// Responds to a request without a session: opens one, or asks for credentials.
    pub(crate) async fn sign_in(&self, request: &PageRequest<'_>) -> Response<String> {
        let user = match self.entrance.admit(request).await {
            Ok(Some(user)) => user,
            Ok(None) => return self.entrance.show(None),
            Err(error) => {
                // Only the code is logged, because a message might quote the token.
                let code = error.code().map(ErrorCode::as_str);
                tracing::warn!(peer = %request.peer, code, "refused a sign-in to the dashboard");
                return self.entrance.show(Some(&error));
            }
        };

        let session = self.sessions.open(user.client, &user.identity).await;
        let identity = &user.identity;
        tracing::info!(peer = %request.peer, identity, "signed in to the dashboard");

        let root = format!("/{}/", session.path);
        let secure = if self.entrance.is_login() { "; Secure" } else { "" };
        let secret = &session.cookie;
        let cookie =
            format!("{COOKIE_PREFIX}{secret}; Path={root}; HttpOnly; SameSite=Lax{secure}");
        responses::redirect_with_cookie(&format!("{root}{}", user.next), &cookie)
    }
}
