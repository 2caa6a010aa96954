//! Pools the connections to one upstream: idle ones for HTTP/1.1 and shared ones for HTTP/2.
//!
//! The pool never retries. The caller gets a request back that could not be sent, and decides if it can be sent again
//! and to which replica.

use std::{
    collections::BTreeMap,
    fmt, io,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use tokio::{net::TcpStream, runtime::Handle, time::Instant};

use super::{
    endpoint::UpstreamEndpoint,
    http1,
    http2::{Http2Connection, Http2Connections},
    tls,
};
use crate::{proxy::workers::identify_worker, route::UpstreamProtocol};

/// The largest number of idle connections per upstream and thread. With a shared limit, a thread
/// that is no longer busy would keep the others from reusing theirs.
const MAX_IDLE_CONNECTIONS: usize = 512;
/// The longest time that a connection stays idle.
const MAX_IDLE_TIMEOUT: Duration = Duration::from_secs(55);
/// The same for an upstream that does not say how long it keeps connections. Many servers close them after 5 seconds.
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// The time before the end of a connection in which it is not used any more. A request could meet the end.
const CLOSE_MARGIN: Duration = Duration::from_secs(1);
/// The interval at which idle connections are removed that are too old or closed by the upstream.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// A connection that can take a request.
pub(crate) enum UpstreamConnection {
    /// Takes one request at a time.
    Http1(Box<http1::Http1Connection>),
    /// Takes many requests at the same time.
    Http2(Http2Connection),
}

impl fmt::Debug for UpstreamConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http1(_) => "Http1",
            Self::Http2(_) => "Http2",
        })
    }
}

/// The requirements for a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionRequirements {
    pub(crate) protocol: UpstreamProtocol,
    /// True if the connection must have TLS, and false if it must not. Only HTTP/1.1 can have it.
    pub(crate) tls: bool,
    /// True if the connection must be new.
    pub(crate) fresh: bool,
    /// True if the request cannot be retried. The kernel is then asked if the upstream has closed the connection.
    pub(crate) verify_open: bool,
}

/// The reason for which there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("cannot connect to the upstream")]
    Connect(#[source] io::Error),
    #[error("timed out while connecting to the upstream")]
    TimedOut,
    #[error("the upstream does not speak the protocol of the route")]
    Handshake(#[source] hyper::Error),
    #[error("the TLS handshake with the upstream failed")]
    Tls(#[source] io::Error),
}

#[derive(Default)]
pub(crate) struct ConnectionPool {
    idle: Mutex<IdleConnections>,
    http2: Http2Connections,
    /// Held while an HTTP/2 connection is opened. Other requests wait for it instead of opening their own.
    dialing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct IdleConnections {
    /// The connections by the worker that polls their sockets.
    by_worker: BTreeMap<usize, IdleStack>,
    /// True while a task removes old connections.
    has_sweeper: bool,
}

/// Connections with the time of their last use, the latest last.
type IdleStack = Vec<(Box<http1::Http1Connection>, Instant)>;

impl IdleConnections {
    fn select_own(&mut self) -> &mut IdleStack {
        self.by_worker.entry(identify_worker()).or_default()
    }

    fn count(&self) -> usize {
        self.by_worker.values().map(Vec::len).sum()
    }
}

impl fmt::Debug for ConnectionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionPool").finish_non_exhaustive()
    }
}

/// Returns true if the upstream keeps a connection that is idle since this time.
fn is_kept(connection: &http1::Http1Connection, since: Instant) -> bool {
    let announced = connection.keep_alive.map(|time| time.saturating_sub(CLOSE_MARGIN));
    since.elapsed() < announced.unwrap_or(DEFAULT_IDLE_TIMEOUT).min(MAX_IDLE_TIMEOUT)
}

impl ConnectionPool {
    fn take_idle(&self, tls: bool, verify_open: bool) -> Option<Box<http1::Http1Connection>> {
        let mut idle = self.idle.lock_anyway();
        let stack = idle.select_own();
        // Two routes may disagree about the protocol of a port, for example while one is corrected.
        while let Some(at) = stack.iter().rposition(|(idle, _)| idle.has_tls() == tls) {
            let (connection, since) = stack.remove(at);
            let usable = is_kept(&connection, since) && connection.is_open();
            if usable && (!verify_open || connection.is_open_now()) {
                return Some(connection);
            }
        }
        None
    }

    /// Removes connections that are too old or closed, and frees the memory of idle ones. Returns false if none is left;
    /// the sweeping task then ends.
    fn sweep(&self) -> bool {
        let mut idle = self.idle.lock_anyway();
        for stack in idle.by_worker.values_mut() {
            stack.retain(|(connection, since)| is_kept(connection, *since) && connection.is_open());
            for (connection, _) in stack {
                connection.release_memory();
            }
        }
        let has_http2 = self.http2.sweep();
        idle.has_sweeper = has_http2 || idle.count() > 0;
        idle.has_sweeper
    }
}

async fn sweep_periodically(endpoint: Weak<UpstreamEndpoint>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        match endpoint.upgrade() {
            Some(endpoint) if endpoint.pool.sweep() => {}
            _ => return,
        }
    }
}

impl UpstreamEndpoint {
    /// Returns a connection to the pool after a complete exchange.
    pub(crate) fn release_connection(self: &Arc<Self>, connection: Box<http1::Http1Connection>) {
        let mut idle = self.pool.idle.lock_anyway();
        let stack = idle.select_own();
        if stack.len() >= MAX_IDLE_CONNECTIONS {
            return;
        }
        stack.push((connection, Instant::now()));
        self.start_sweeper(&mut idle);
    }

    fn start_sweeper(self: &Arc<Self>, idle: &mut IdleConnections) {
        // During shutdown connections are dropped outside of a runtime.
        if !idle.has_sweeper
            && let Ok(runtime) = Handle::try_current()
        {
            idle.has_sweeper = true;
            runtime.spawn(sweep_periodically(Arc::downgrade(self)));
        }
    }

    /// Returns a connection and true if it was used before.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        requirements: ConnectionRequirements,
        timeout: Duration,
    ) -> Result<(UpstreamConnection, bool), ConnectError> {
        match requirements.protocol {
            UpstreamProtocol::Http1 => {
                if !requirements.fresh
                    && let Some(connection) =
                        self.pool.take_idle(requirements.tls, requirements.verify_open)
                {
                    return Ok((UpstreamConnection::Http1(connection), true));
                }
                // Boxed, like below: otherwise every request would reserve memory that few requests need.
                let connection = Box::pin(self.open_http1(requirements.tls, timeout)).await?;
                Ok((UpstreamConnection::Http1(connection), false))
            }
            UpstreamProtocol::H2c => {
                // A closed connection is never returned, so `fresh` does not matter here.
                if let Some(connection) = self.pool.http2.take() {
                    return Ok((UpstreamConnection::Http2(connection), true));
                }
                let _dialing = self.pool.dialing.lock().await;
                if let Some(connection) = self.pool.http2.take() {
                    return Ok((UpstreamConnection::Http2(connection), true));
                }
                let stream = Box::pin(self.dial(timeout)).await?;
                let added = Box::pin(self.pool.http2.add(stream)).await;
                let connection = added.map_err(ConnectError::Handshake)?;
                self.start_sweeper(&mut self.pool.idle.lock_anyway());
                Ok((UpstreamConnection::Http2(connection), false))
            }
        }
    }

    async fn open_http1(
        &self,
        tls: bool,
        timeout: Duration,
    ) -> Result<Box<http1::Http1Connection>, ConnectError> {
        let stream = self.dial(timeout).await?;
        if !tls {
            return Ok(http1::Http1Connection::new(stream));
        }
        let stream = Box::pin(tls::handshake(stream)).await.map_err(ConnectError::Tls)?;
        Ok(http1::Http1Connection::from_tls(stream))
    }

    /// Opens a TCP connection and records its success or failure.
    pub(crate) async fn dial(&self, timeout: Duration) -> Result<TcpStream, ConnectError> {
        let dialing = pin!(tokio::time::timeout(timeout, TcpStream::connect(self.address)));
        // This is no failure of the upstream, which must be used again as soon as its node responds.
        let dialed = self.unless_avoided(dialing).await.ok_or(ConnectError::TimedOut)?;
        let result = dialed.map_or(Err(ConnectError::TimedOut), |connected| {
            connected.map_err(ConnectError::Connect)
        });
        match &result {
            Ok(stream) => {
                self.mark_reachable();
                configure_socket(stream);
            }
            Err(_) => self.mark_unreachable(),
        }
        result
    }
}

/// Disables delays for small writes and enables keepalive, which detects that the host of the peer is gone.
pub(crate) fn configure_socket(stream: &TcpStream) {
    use rustix::net::sockopt;
    // The connection works without these options too.
    let _ = stream.set_nodelay(true);
    let _ = sockopt::set_socket_keepalive(stream, true);
    let _ = sockopt::set_tcp_keepidle(stream, Duration::from_secs(60));
    let _ = sockopt::set_tcp_keepintvl(stream, Duration::from_secs(15));
    let _ = sockopt::set_tcp_keepcnt(stream, 4);
}

#[cfg(test)]
mod tests {
    use jaco_test_machine::reserve_address;
    use tokio::net::TcpListener;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn a_connection_that_the_upstream_has_closed_is_let_go() {
        let listener = TcpListener::bind(reserve_address()).await.expect("a free port");
        let endpoint = Arc::new(UpstreamEndpoint::new(listener.local_addr().expect("bound")));
        let protocol = UpstreamProtocol::Http1;
        let fresh =
            ConnectionRequirements { protocol, tls: false, fresh: true, verify_open: false };
        let mut held = Vec::new();
        for _ in 0..2 {
            let (connection, reused) = endpoint.acquire(fresh, TIMEOUT).await.expect("accepted");
            let UpstreamConnection::Http1(connection) = connection else {
                panic!("{connection:?}")
            };
            assert!(!reused);
            held.push(listener.accept().await.expect("one that waits").0);
            endpoint.release_connection(connection);
        }
        let idle = || endpoint.pool.idle.lock().expect("not poisoned").count();
        assert!(endpoint.pool.sweep() && idle() == 2);
        for left in [1, 0] {
            held.pop();
            let gone = async {
                while idle() != left {
                    tokio::task::yield_now().await;
                    assert_eq!(endpoint.pool.sweep(), idle() > 0);
                }
            };
            tokio::time::timeout(TIMEOUT, gone).await.expect("it is removed");
        }
        assert!(endpoint.pool.take_idle(false, false).is_none());
    }

    #[tokio::test]
    async fn a_connection_is_not_used_when_the_upstream_may_be_closing_it() {
        let listener = TcpListener::bind(reserve_address()).await.expect("a free port");
        let endpoint = Arc::new(UpstreamEndpoint::new(listener.local_addr().expect("bound")));
        let cases = [(None, 4), (Some(2), 1), (Some(65), 55)];
        let mut opened = Vec::new();
        let mut held = Vec::new();
        for _ in cases {
            let stream = endpoint.dial(TIMEOUT).await.expect("accepted");
            opened.push(http1::Http1Connection::new(stream));
            held.push(listener.accept().await.expect("one that waits"));
        }
        tokio::time::pause();
        for (mut connection, (keep_alive, seconds)) in opened.into_iter().zip(cases) {
            connection.keep_alive = keep_alive.map(Duration::from_secs);
            let idle = Duration::from_secs(seconds);
            endpoint.release_connection(connection);
            tokio::time::advance(idle - Duration::from_millis(10)).await;
            let connection = endpoint.pool.take_idle(false, true).expect("it is kept");
            endpoint.release_connection(connection);
            tokio::time::advance(idle).await;
            assert!(endpoint.pool.take_idle(false, true).is_none(), "{keep_alive:?}");
        }
    }

    #[tokio::test]
    async fn a_connection_of_http2_is_shared_as_far_as_the_upstream_allows_and_closed_when_idle() {
        // It never sends its limit, so each connection takes one request.
        let listener = TcpListener::bind(reserve_address()).await.expect("a free port");
        let endpoint = Arc::new(UpstreamEndpoint::new(listener.local_addr().expect("bound")));
        let protocol = UpstreamProtocol::H2c;
        let any = ConnectionRequirements { protocol, tls: false, fresh: false, verify_open: false };
        let (first, reused) = endpoint.acquire(any, TIMEOUT).await.expect("accepted");
        assert!(!reused);
        let (second, reused) = endpoint.acquire(any, TIMEOUT).await.expect("accepted");
        assert!(!reused, "the first one is in use");
        drop(first);
        let (third, reused) = endpoint.acquire(any, TIMEOUT).await.expect("open");
        assert!(reused);
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(endpoint.pool.sweep(), "both are in use");
        drop((second, third));
        assert!(!endpoint.pool.sweep());
    }
}
