#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod actions;
mod entrance;
mod gate;
mod html;
mod pages;
mod respond;
mod responses;
mod serve;
mod sessions;
mod visit;

use std::{fmt, net::SocketAddr};

use jaco_client::{Client, Error};
use tokio::sync::Mutex;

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
        let dashboard = Self { entrance, hosts: Vec::new(), sessions: Sessions::default() };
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
        Self { entrance, hosts, sessions: Sessions::default() }
    }
}
