#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod actions;
mod cache;
mod delta;
mod entrance;
mod gate;
mod html;
mod pages;
mod respond;
mod responses;
mod serve;
mod sessions;
mod terminal;
mod visit;

use std::{fmt, net::SocketAddr, sync::Arc};

use jaco_client::{Client, Error};
use tokio::sync::{Mutex, Semaphore};

use self::{
    entrance::Entrance,
    sessions::{Sessions, draw_secret},
};

/// A web dashboard with its sessions.
pub struct Dashboard {
    entrance: Entrance,
    /// The names that requests may use, besides `localhost` and IP addresses.
    hosts: Vec<String>,
    sessions: Sessions,
    /// The terminals that can still be opened; absent if terminals are off.
    terminals: Option<Arc<Semaphore>>,
}

impl fmt::Debug for Dashboard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dashboard").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

impl Dashboard {
    /// Creates a dashboard for plain HTTP on loopback.
    ///
    /// The first browser that opens the returned path gets the client's permissions.
    #[must_use]
    pub fn with_link(client: Client) -> (Self, String) {
        let secret = draw_secret();
        let path = format!("/?key={secret}");

        let entrance = Entrance::Link { secret, client: Mutex::new(Some(client)) };
        let dashboard =
            Self { entrance, hosts: Vec::new(), sessions: Sessions::default(), terminals: None };
        (dashboard, path)
    }

    /// Creates a dashboard for HTTPS under these names and any IP address.
    ///
    /// `connect` returns a client for the token and the address of a user who signs in.
    #[must_use]
    pub fn with_login(
        hosts: Vec<String>,
        connect: impl Fn(&str, SocketAddr) -> Result<Client, Error> + Send + Sync + 'static,
    ) -> Self {
        let entrance = Entrance::Login { connect: Box::new(connect) };
        Self { entrance, hosts, sessions: Sessions::default(), terminals: None }
    }

    /// Offers terminals into replicas to the users who may run `jaco exec`. They are off by default.
    ///
    /// A server that calls [`Dashboard::respond`] must keep hyper's `OnUpgrade` in the extensions of
    /// the request.
    #[must_use]
    pub fn with_terminal(mut self, is_enabled: bool) -> Self {
        self.terminals = is_enabled.then(|| Arc::new(Semaphore::new(terminal::MAX_TERMINALS)));
        self
    }
}
