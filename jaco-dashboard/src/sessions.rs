//! Keeps sessions in memory.
//!
//! Browsers send cookies to every port of a host, and applications run on the same hosts. Each
//! session therefore has a random path, and its cookie is limited to that path.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use jaco_client::Client;
use subtle::ConstantTimeEq as _;
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use crate::{cache::SessionCache, delta::SentPages};

pub(crate) const COOKIE_PREFIX: &str = "jaco_session=";

const IDLE_TIMEOUT: Duration = Duration::from_hours(24);
/// A further sign-in ends the oldest session of the same identity.
const MAX_SESSIONS_PER_IDENTITY: usize = 16;

pub(crate) fn draw_secret() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// Compares two secrets in constant time.
pub(crate) fn is_same_secret(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

/// The session of one browser. Its path, its cookie and its form key must not be logged.
#[derive(Clone)]
pub(crate) struct BrowserSession {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) cookie: String,
    /// The secret that each form must send back.
    pub(crate) form_key: String,
    pub(crate) identity: String,
    pub(crate) shared: Arc<SessionState>,
    used_at: Instant,
}

/// What the requests of a session share.
#[derive(Default)]
pub(crate) struct SessionState {
    pub(crate) cache: SessionCache,
    pub(crate) sent: Mutex<SentPages>,
    /// Sends nothing. Its receivers notice that it is dropped with the session.
    pub(crate) lifetime: watch::Sender<()>,
}

impl BrowserSession {
    fn is_named_by(&self, path: &str, cookies: &[&str]) -> bool {
        is_same_secret(&self.path, path)
            && cookies.iter().any(|cookie| is_same_secret(cookie, &self.cookie))
    }
}

/// The open sessions, the newest first.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<VecDeque<BrowserSession>>);

impl Sessions {
    pub(crate) async fn open(&self, client: Client, identity: &str) -> BrowserSession {
        let session = BrowserSession {
            client,
            path: draw_secret(),
            cookie: draw_secret(),
            form_key: draw_secret(),
            identity: identity.to_owned(),
            shared: Arc::default(),
            used_at: Instant::now(),
        };

        let mut all = self.0.lock().await;
        all.push_front(session.clone());

        let is_own = |other: &BrowserSession| other.identity == identity;
        if all.iter().filter(|other| is_own(other)).count() > MAX_SESSIONS_PER_IDENTITY
            && let Some(oldest) = all.iter().rposition(is_own)
        {
            tracing::info!(identity, "ending the oldest dashboard session of an identity");
            all.remove(oldest);
        }

        session
    }

    /// Finds the session that has this path and one of these cookies, and keeps it alive.
    pub(crate) async fn find(&self, path: &str, cookies: &[&str]) -> Option<BrowserSession> {
        let mut all = self.0.lock().await;
        all.retain(|session| session.used_at.elapsed() < IDLE_TIMEOUT);

        let session = all.iter_mut().find(|session| session.is_named_by(path, cookies))?;
        session.used_at = Instant::now();
        Some(session.clone())
    }

    pub(crate) async fn close(&self, session: &BrowserSession) {
        self.0.lock().await.retain(|other| other.path != session.path);
    }
}
