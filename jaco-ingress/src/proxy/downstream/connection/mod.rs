//! Accepts client connections, limits them, detects their protocol and drains them when the listener stops.

mod http1;
mod passthrough;

use std::{
    convert::Infallible,
    future::Future,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use hyper::{
    Request, body::Incoming, header::HeaderValue, server::conn::http2, service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep_until, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::{
    sync::{CancellationToken, WaitForCancellationFutureOwned},
    task::{AbortOnDropHandle, TaskTracker, task_tracker::TaskTrackerToken},
};

use super::{
    client_limits::ConnectionGuard,
    idle_deadlines::IdleDeadlines,
    preface::PrefixedStream,
    stream_counts::{StreamCounts, StreamGuard, wait_until_idle, wait_until_silent},
    streams::{ConnectionWithStreams, StreamExecutor},
    write_timeout::WriteTimeout,
};
use crate::proxy::{
    IngressState, Transport,
    deadline_timer::TimerPool,
    request::{self, authority::AuthorityCache, forwarded},
    retirement::NOTICE_TIME,
    tunnel::TunnelStop,
    upstream::http1::Upload,
};

/// The pause after a failed accept. It mostly fails because the process has no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The longest time from the start of a connection to its first byte if the listener stops meanwhile.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(1);
/// The largest amount of unread data of one HTTP/2 request, in bytes.
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The same for all requests of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;
/// The largest window of HTTP/2.
const MAX_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// Serves connections of one listener.
pub(crate) struct HttpServer {
    pub(crate) shared: Arc<IngressState>,
    transport: Transport,
    /// Lets connections finish their open requests and then close.
    stop: CancellationToken,
    /// Closes open connections. Cancelled only after `stop`.
    pub(crate) kill: CancellationToken,
    /// The tasks of connections.
    pub(crate) tasks: TaskTracker,
    /// The upgraded connections of the listener.
    pub(crate) tunnels: Tunnels,
    idle_deadlines: IdleDeadlines,
}

/// The upgraded connections of one listener. They do not end before the listener does.
#[derive(Clone)]
pub(crate) struct Tunnels {
    pub(crate) stop: TunnelStop,
    pub(crate) tasks: TaskTracker,
}

type ClientStream = PrefixedStream<WriteTimeout<TcpStream>>;

/// A connection whose transport is known.
enum AcceptedStream {
    Plain(ClientStream),
    Tls(PrefixedStream<Box<TlsStream<ClientStream>>>),
}

/// The peer of a connection. The connection and the tunnel that it may become share it.
#[derive(Debug)]
pub(crate) struct ConnectedPeer {
    pub(crate) address: SocketAddr,
    /// The address as the value of a header.
    pub(crate) address_value: HeaderValue,
    /// The address of this node to which the peer has connected.
    pub(crate) local_address: SocketAddr,
    pub(crate) trusted: bool,
    pub(crate) secure: bool,
    pub(crate) authority: AuthorityCache,
    pub(crate) timers: TimerPool,
    _connection: ConnectionGuard,
}

/// Serves a listener until `stop` is cancelled, then drains its connections.
pub(crate) async fn serve(
    shared: Arc<IngressState>,
    listener: TcpListener,
    transport: Transport,
    stop: CancellationToken,
) {
    if let (Transport::Tls(_), Ok(address)) = (&transport, listener.local_addr()) {
        shared.https_port.store(address.port(), Relaxed);
    }
    let stop = stop.child_token();
    let kill = CancellationToken::new();
    // Dropping this future closes all connections. Locals are dropped in reverse order, so `stop` is cancelled before
    // `kill`.
    let killing = kill.clone().drop_guard();
    let _stopping = stop.clone().drop_guard();
    let drain = shared.limits.drain_time;
    let tunnel_stop = TunnelStop { pause: stop.clone(), kill: kill.clone() };
    let tunnels = Tunnels { stop: tunnel_stop, tasks: TaskTracker::new() };
    let mut retirement = Some(shared.retirement.listener_token());
    let connection_stop = stop.child_token();
    let mut server = Arc::new(HttpServer {
        shared,
        transport,
        stop: connection_stop,
        kill,
        tasks: TaskTracker::new(),
        tunnels,
        idle_deadlines: IdleDeadlines::default(),
    });
    // Tunnels come last, because an open connection may still become one.
    let mut trackers = vec![server.tasks.clone(), server.tunnels.tasks.clone()];
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = server.shared.retirement.begun(), if retirement.is_some() => None,
            accepted = listener.accept() => Some(accepted),
        };
        match accepted {
            Some(Ok((stream, peer))) => server.spawn_connection(stream, peer),
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
            None => {
                let successor = Arc::new(server.successor());
                trackers.insert(1, successor.tasks.clone());
                let former = std::mem::replace(&mut server, successor);
                if let Some(token) = retirement.take() {
                    tokio::spawn(former.retire(token));
                }
            }
        }
    }
    for (stream, peer) in close_listener(listener, server.shared.limits.connections) {
        server.spawn_connection(stream, peer);
    }
    if timeout(drain, wait_until_empty(&trackers)).await.is_err() {
        drop(killing);
        wait_until_empty(&trackers).await;
    }
}

/// Closes a listener. Returns up to `max` connections that are established but were not accepted yet. The kernel would
/// reset them, unless another process has the socket, too.
fn close_listener(listener: TcpListener, max: usize) -> Vec<(TcpStream, SocketAddr)> {
    // Tokio may not have noticed the last ones.
    let Ok(listener) = listener.into_std() else { return Vec::new() };
    let waiting = std::iter::from_fn(|| listener.accept().ok()).take(max);
    let to_async = |(stream, peer): (std::net::TcpStream, SocketAddr)| {
        stream.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(stream).ok()?, peer))
    };
    waiting.filter_map(to_async).collect()
}

async fn wait_until_empty(trackers: &[TaskTracker]) {
    for tasks in trackers {
        tasks.close();
        tasks.wait().await;
    }
}

impl ConnectedPeer {
    /// Creates the client of a route's check, which is this host.
    pub(crate) fn for_check(shared: &IngressState) -> Option<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Some(Self {
            address,
            address_value: forwarded::format_address(address.ip()),
            local_address: address,
            trusted: false,
            secure: false,
            authority: AuthorityCache::default(),
            timers: TimerPool::default(),
            _connection: shared.connections.admit(address.ip(), usize::MAX)?,
        })
    }
}

impl HttpServer {
    /// Creates a server for the requests that the ingress itself sends.
    pub(crate) fn without_listener(shared: Arc<IngressState>) -> Self {
        let stop = CancellationToken::new();
        let kill = CancellationToken::new();
        let tunnel_stop = TunnelStop { pause: stop.clone(), kill: kill.clone() };
        let tunnels = Tunnels { stop: tunnel_stop, tasks: TaskTracker::new() };
        Self {
            shared,
            transport: Transport::Plain,
            stop,
            kill,
            tasks: TaskTracker::new(),
            tunnels,
            idle_deadlines: IdleDeadlines::default(),
        }
    }

    /// Creates a server for the further connections of the same listener.
    fn successor(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            transport: self.transport.clone(),
            stop: self.tunnels.stop.pause.child_token(),
            kill: self.kill.clone(),
            tasks: TaskTracker::new(),
            tunnels: self.tunnels.clone(),
            idle_deadlines: IdleDeadlines::default(),
        }
    }

    /// Ends the connections of this server while its successor accepts others. Drops `token` when all have ended.
    async fn retire(self: Arc<Self>, token: TaskTrackerToken) {
        self.tasks.close();
        let _ = timeout(NOTICE_TIME, self.tasks.wait()).await;
        self.stop.cancel();
        self.tasks.wait().await;
        drop(token);
    }

    fn spawn_connection(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        // A listener for both families shows IPv4 clients as `::ffff:1.2.3.4`.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if self.tasks.len() + self.tunnels.tasks.len() >= self.shared.limits.connections {
            tracing::debug!(%peer, "connection refused: too many connections");
            return;
        }

        let server = Arc::clone(self);
        let Some(worker) = self.shared.workers.choose() else {
            self.tasks.spawn(server.open_connection(stream, peer));
            return;
        };

        // A socket is polled by the runtime in which it was registered.
        let unregistered = stream.into_std();
        let serving = async move {
            match unregistered.and_then(TcpStream::from_std) {
                Ok(stream) => server.open_connection(stream, peer).await,
                Err(error) => tracing::warn!(%error, "cannot hand a connection to its thread"),
            }
        };
        self.tasks.spawn_on(serving, &worker);
    }

    async fn open_connection(self: Arc<Self>, stream: TcpStream, address: SocketAddr) {
        match self.accept_client_before_stop(stream, address).await {
            Some((AcceptedStream::Plain(stream), peer, http2)) => {
                self.spawn_client(stream, peer, http2);
            }
            Some((AcceptedStream::Tls(stream), peer, http2)) => {
                self.spawn_client(stream, peer, http2);
            }
            None => {}
        }
    }

    /// Waits until the connections of this server must end.
    pub(crate) fn stopping(&self) -> WaitForCancellationFutureOwned {
        self.stop.clone().cancelled_owned()
    }

    /// Sends the rest of a request whose response has already started. Dropping the handle cancels it.
    pub(crate) fn spawn_upload(&self, upload: Upload) -> AbortOnDropHandle<()> {
        let kill = self.kill.clone();
        AbortOnDropHandle::new(self.tasks.spawn(async move {
            tokio::select! {
                () = upload.finish() => {}
                () = kill.cancelled() => {}
            }
        }))
    }

    /// Works like [`Self::accept_client`]. Also returns `None` if the listener stops and the client has sent nothing. A
    /// client that has just connected gets some time, because its request is probably on its way.
    async fn accept_client_before_stop(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> Option<(AcceptedStream, Arc<ConnectedPeer>, bool)> {
        let deadline = Instant::now() + FIRST_BYTE_TIMEOUT;
        let too_late = async {
            self.stop.cancelled().await;
            tokio::select! {
                () = sleep_until(deadline) => {}
                () = self.kill.cancelled() => {}
            }
        };
        tokio::select! {
            accepted = self.accept_client(stream, address) => accepted,
            () = too_late => None,
        }
    }

    /// Identifies the peer and detects HTTP/2. Returns `None` if the connection was refused, failed, was passed through or only served a
    /// TLS-ALPN-01 challenge.
    async fn accept_client(
        &self,
        stream: TcpStream,
        mut address: SocketAddr,
    ) -> Option<(AcceptedStream, Arc<ConnectedPeer>, bool)> {
        let limits = &self.shared.limits;
        let local = stream.local_addr().ok()?;
        crate::proxy::upstream::pool::configure_socket(&stream);
        let mut stream = PrefixedStream::new(WriteTimeout::new(stream, limits.take_time));
        let mut trusted = limits.trusts(address.ip());
        if trusted
            && let Some(client) =
                run_within(limits.proxy_idle_time, stream.read_proxy_header()).await?
        {
            address = client;
            trusted = limits.trusts(client.ip());
        }
        let max = if trusted { usize::MAX } else { limits.connections_per_ip };
        let Some(guard) = self.shared.connections.admit(address.ip(), max) else {
            tracing::debug!(
                peer = %address,
                "connection refused: too many connections from this address"
            );
            return None;
        };
        let first_byte_time = if trusted { limits.proxy_idle_time } else { limits.head_time };
        let secure = matches!(self.transport, Transport::Tls(_));
        let address_value = forwarded::format_address(address.ip());
        let peer = Arc::new(ConnectedPeer {
            address,
            address_value,
            local_address: SocketAddr::new(local.ip().to_canonical(), local.port()),
            trusted,
            secure,
            authority: AuthorityCache::default(),
            timers: TimerPool::default(),
            _connection: guard,
        });
        match &self.transport {
            Transport::Plain => {
                let http2 = run_within(first_byte_time, stream.detect_http2()).await?;
                Some((AcceptedStream::Plain(stream), peer, http2))
            }
            Transport::Tls(config) => {
                if self.shared.live.load().passes_tls {
                    let name = run_within(limits.handshake_time, stream.peek_server_name()).await?;
                    if let Some(route) = self.find_passthrough(&name) {
                        self.pass_through(route, stream, peer);
                        return None;
                    }
                }
                let acceptor = TlsAcceptor::from(Arc::clone(config));
                let stream = run_within(limits.handshake_time, acceptor.accept(stream)).await?;
                // The handshake was the complete answer to the CA.
                if stream.get_ref().1.alpn_protocol() == Some(b"acme-tls/1") {
                    return None;
                }
                let mut stream = PrefixedStream::new(Box::new(stream));
                let http2 = run_within(first_byte_time, stream.detect_http2()).await?;
                Some((AcceptedStream::Tls(stream), peer, http2))
            }
        }
    }

    /// Continues in a new task, because a task keeps the memory of its largest step.
    fn spawn_client<S>(
        self: &Arc<Self>,
        stream: PrefixedStream<S>,
        peer: Arc<ConnectedPeer>,
        http2: bool,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        if http2 {
            let server = Arc::clone(self);
            self.tasks.spawn(async move { server.serve_http2(stream, peer).await });
        } else {
            self.spawn_http1(stream, peer, Duration::ZERO);
        }
    }

    async fn serve_http2<S>(
        self: &Arc<Self>,
        mut stream: PrefixedStream<S>,
        peer: Arc<ConnectedPeer>,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let limits = &self.shared.limits;
        let idle_time = self.idle_time(&peer);
        // A proxy sends the requests of many clients over one connection. So a replica that does not read one of them
        // must not delay the others.
        let window = if peer.trusted {
            limits.streams.saturating_mul(STREAM_WINDOW_BYTES).min(MAX_WINDOW_BYTES)
        } else {
            CONNECTION_WINDOW_BYTES
        };
        let counts = Arc::new(StreamCounts::default());
        let service_counts = Arc::clone(&counts);
        let server = Arc::clone(self);
        let service = service_fn(move |request: Request<Incoming>| {
            let server = Arc::clone(&server);
            let guard = StreamGuard::new(&service_counts);
            let peer = Arc::clone(&peer);
            async move {
                Ok::<_, Infallible>(
                    request::handle_request(server, peer, Some(guard), request).await,
                )
            }
        });
        let streams = StreamExecutor::default();
        let activity = stream.watch();
        let connection = http2::Builder::new(streams.clone())
            .timer(TokioTimer::new())
            .max_concurrent_streams(limits.streams)
            .max_pending_accept_reset_streams(limits.reset_streams)
            .max_header_list_size(limits.head_bytes)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(window)
            .max_send_buf_size(256 * 1024)
            .keep_alive_interval(Duration::from_secs(30))
            .keep_alive_timeout(Duration::from_secs(20))
            .serve_connection(TokioIo::new(stream), service);
        let mut connection = Box::pin(ConnectionWithStreams::new(connection, streams));
        let idle = wait_until_idle(Arc::clone(&counts), idle_time);
        let ended = tokio::select! {
            biased;
            ended = connection.as_mut() => Some(ended),
            () = self.stop.cancelled() => None,
            () = idle => None,
        };
        let ended = match ended {
            Some(ended) => ended,
            None => {
                connection.connection().graceful_shutdown();
                tokio::select! {
                    ended = connection => ended,
                    () = wait_until_silent(counts, activity) => return,
                    () = self.kill.cancelled() => return,
                }
            }
        };
        if let Err(error) = ended {
            tracing::trace!(%error, "connection ended with an error");
        }
    }

    /// Returns the longest time between the requests of a connection.
    fn idle_time(&self, peer: &ConnectedPeer) -> Duration {
        let limits = &self.shared.limits;
        if peer.trusted { limits.proxy_idle_time } else { limits.idle_time }
    }
}

/// Returns the result of `step`, or `None` if it fails or takes longer than `time`.
async fn run_within<T>(time: Duration, step: impl Future<Output = io::Result<T>>) -> Option<T> {
    timeout(time, step).await.ok()?.ok()
}

#[cfg(test)]
mod tests;
