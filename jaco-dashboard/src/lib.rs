#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod actions;
mod gate;
mod html;
mod pages;
mod respond;
mod sessions;
mod visit;

use std::{convert::Infallible, fmt, net::SocketAddr, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use http::Request;
use http_body_util::{BodyExt as _, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_client::{Client, Error};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    task::JoinSet,
    time::timeout,
};

use self::sessions::{Sessions, draw_secret};

const MAX_CONNECTIONS: usize = 512;
const MAX_REQUEST_BYTES: usize = 64 << 10;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Ends connections whose clients never read their responses.
const CONNECTION_LIFETIME: Duration = Duration::from_hours(1);

type Connect = dyn Fn(&str, SocketAddr) -> Result<Client, Error> + Send + Sync;

/// The way in which visitors get a session.
enum Entrance {
    /// The secret of a link, and the client for the first visitor who knows it.
    Link(String, tokio::sync::Mutex<Option<Client>>),
    Login(Box<Connect>),
}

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
    /// Creates a dashboard for plain HTTP on loopback. The first browser that opens the returned path gets the client's permissions.
    #[must_use]
    pub fn with_link(client: Client) -> (Self, String) {
        let secret = draw_secret();
        let path = format!("/?key={secret}");
        (
            Self {
                entrance: Entrance::Link(secret, Some(client).into()),
                hosts: Vec::new(),
                sessions: Sessions::default(),
            },
            path,
        )
    }

    /// Creates a dashboard for HTTPS under these names and any IP address. `connect` returns a client for a visitor's token and address.
    #[must_use]
    pub fn with_login(
        hosts: Vec<String>,
        connect: impl Fn(&str, SocketAddr) -> Result<Client, Error> + Send + Sync + 'static,
    ) -> Self {
        Self { entrance: Entrance::Login(Box::new(connect)), hosts, sessions: Sessions::default() }
    }

    /// Serves plain HTTP until the future is dropped.
    pub async fn serve_tcp(self, listener: TcpListener) {
        self.serve(
            stream::poll_fn(|cx| listener.poll_accept(cx).map(Some))
                .filter_map(|accepted| std::future::ready(accepted.ok())),
        )
        .await;
    }

    /// Serves connections, each with the address of its visitor, until the stream ends or the future is dropped.
    pub async fn serve<T: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        self,
        incoming: impl Stream<Item = (T, SocketAddr)>,
    ) {
        let dashboard = Arc::new(self);
        let mut incoming = std::pin::pin!(incoming);
        let mut connections = JoinSet::new();
        while let Some((io, visitor)) = incoming.next().await {
            while connections.try_join_next().is_some() {}
            let dashboard = Arc::clone(&dashboard);
            let service = service_fn(move |request: Request<Incoming>| {
                let dashboard = Arc::clone(&dashboard);
                let (head, body) = request.into_parts();
                async move {
                    // A form that is late or too large counts as empty, and is therefore refused.
                    let form =
                        timeout(READ_TIMEOUT, Limited::new(body, MAX_REQUEST_BYTES).collect())
                            .await
                            .ok()
                            .and_then(Result::ok)
                            .unwrap_or_default();
                    Ok::<_, Infallible>(
                        dashboard
                            .respond(Request::from_parts(head, form.to_bytes().into()), visitor)
                            .await,
                    )
                }
            });
            if connections.len() < MAX_CONNECTIONS {
                let connection = http1::Builder::new()
                    .timer(TokioTimer::new())
                    .header_read_timeout(READ_TIMEOUT)
                    .max_buf_size(MAX_REQUEST_BYTES)
                    .serve_connection(TokioIo::new(io), service);
                connections.spawn(timeout(CONNECTION_LIFETIME, connection));
            }
        }
    }
}
