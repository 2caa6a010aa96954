//! Serves an HTTP/1.1 connection, and frees its buffers while it is idle.
//!
//! hyper keeps 16 KiB of buffers for each connection. Between requests it has no other state, so an
//! idle connection is taken away from it, and handed to a new instance when the next request
//! begins.

use std::{
    convert::Infallible,
    future::poll_fn,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use futures::FutureExt as _;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    time::Instant,
};

use super::{ConnectedPeer, HttpServer};
use crate::proxy::{
    downstream::{head_timer::HeadTimer, preface::PrefixedStream},
    request,
};

/// The size of the read buffer, in bytes. It is larger if `Limits::head_bytes` is.
const READ_BUFFER_BYTES: usize = 64 * 1024;
/// The default limit of hyper. It is not set explicitly, because that costs time on each request.
const DEFAULT_MAX_HEADERS: usize = 100;
/// A connection whose requests follow each other within this time keeps its buffers between them.
const BUSY_INTERVAL: Duration = Duration::from_millis(250);

impl HttpServer {
    /// Serves requests in a new task, which ends when the connection has been idle for `linger`.
    pub(super) fn spawn_http1<S>(
        self: &Arc<Self>,
        stream: PrefixedStream<S>,
        peer: Arc<ConnectedPeer>,
        linger: Duration,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let server = Arc::clone(self);
        self.tasks.spawn(async move {
            if let Some(stream) = server.serve_requests(stream, &peer, linger).await {
                server.spawn_idle(stream, peer, linger);
            }
        });
    }

    /// Waits for the next request in a task that is as small as possible.
    fn spawn_idle<S>(
        self: &Arc<Self>,
        mut stream: PrefixedStream<S>,
        peer: Arc<ConnectedPeer>,
        lingered: Duration,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        peer.authority.clear();
        peer.timers.clear();
        let since = Instant::now();
        let deadline = since + self.idle_time(&peer).saturating_sub(lingered);
        let expiry = self.idle_deadlines.share(deadline, &self.stop);

        let server = Arc::clone(self);
        self.tasks.spawn(async move {
            let has_request = tokio::select! {
                biased;
                has_data = poll_fn(|cx| stream.poll_for_data(cx)) => has_data,
                () = expiry.cancelled() => false,
            };
            if !has_request {
                // This sends the closing message of TLS if the client still reads.
                let _ = stream.shutdown().now_or_never();
                return;
            }

            let linger = if since.elapsed() < BUSY_INTERVAL {
                BUSY_INTERVAL.min(server.idle_time(&peer))
            } else {
                Duration::ZERO
            };
            server.spawn_http1(stream, peer, linger);
        });
    }

    /// Serves requests until none has begun for `linger`, and returns the stream. `None` if the
    /// connection has ended.
    async fn serve_requests<S>(
        self: &Arc<Self>,
        mut stream: PrefixedStream<S>,
        peer: &Arc<ConnectedPeer>,
        linger: Duration,
    ) -> Option<PrefixedStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let limits = &self.shared.limits;
        let activity = stream.watch();
        activity.is_idle.store(false, Relaxed);
        let service = service_fn(|request: Request<Incoming>| {
            request::handle_request(Arc::clone(self), Arc::clone(peer), None, request)
                .map(Ok::<_, Infallible>)
        });

        let mut builder = http1::Builder::new();
        if limits.headers != DEFAULT_MAX_HEADERS {
            builder.max_headers(limits.headers);
        }
        let mut connection = builder
            .timer(HeadTimer::new(peer.timers.clone(), limits.head_time, Arc::clone(&activity)))
            .header_read_timeout(linger)
            .max_header_size(limits.head_bytes as usize)
            .max_buf_size(READ_BUFFER_BYTES.max(limits.head_bytes as usize))
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();

        let serving = poll_fn(|cx| match connection.poll_unpin(cx) {
            // While writing is blocked, hyper still has the end of the last response.
            Poll::Pending
                if activity.is_idle.load(Relaxed) && !activity.is_blocked.load(Relaxed) =>
            {
                Poll::Ready(None)
            }
            ended => ended.map(Some),
        });
        let ended = tokio::select! {
            biased;
            ended = serving => ended,
            () = self.stop.cancelled() => {
                std::pin::Pin::new(&mut connection).graceful_shutdown();
                Some(self.kill.run_until_cancelled(&mut connection).await?)
            }
        };
        if let Some(ended) = ended {
            if let Err(error) = ended {
                tracing::trace!(%error, "connection ended with an error");
            }
            return None;
        }

        // The connection is idle. Bytes that hyper has read ahead belong to the next request.
        let parts = connection.into_parts()?;
        let mut stream = parts.io.into_inner();
        stream.unread(&parts.read_buf);
        Some(stream)
    }
}
