//! Keeps sessions in memory.
//!
//! Browsers send cookies to every port of a host, and applications run on the same hosts. So each session has a random path, and its
//! cookie is limited to that path.

use std::{collections::VecDeque, time::Duration};

use jaco_client::Client;
use subtle::ConstantTimeEq as _;
use tokio::{sync::Mutex, time::Instant};

const IDLE_TIMEOUT: Duration = Duration::from_hours(24);
/// A further login ends the oldest session of the same identity.
const MAX_SESSIONS_PER_IDENTITY: usize = 16;

pub(crate) fn draw_secret() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

pub(crate) fn is_same_secret(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

#[derive(Clone)]
pub(crate) struct BrowserSession {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) cookie: String,
    pub(crate) form_key: String,
    identity: String,
    used_at: Instant,
}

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
            used_at: Instant::now(),
        };
        let mut all = self.0.lock().await;
        let mut places = 0..MAX_SESSIONS_PER_IDENTITY;
        all.push_front(session.clone());
        all.retain(|other| other.identity != identity || places.next().is_some());
        session
    }

    pub(crate) async fn find(&self, path: &str, cookies: &[&str]) -> Option<BrowserSession> {
        let mut all = self.0.lock().await;
        all.retain(|session| session.used_at.elapsed() < IDLE_TIMEOUT);
        let session = all.iter_mut().find(|session| {
            is_same_secret(&session.path, path)
                && cookies.iter().any(|cookie| is_same_secret(cookie, &session.cookie))
        })?;
        session.used_at = Instant::now();
        Some(session.clone())
    }

    pub(crate) async fn close(&self, session: &BrowserSession) {
        self.0.lock().await.retain(|other| other.path != session.path);
    }
}
