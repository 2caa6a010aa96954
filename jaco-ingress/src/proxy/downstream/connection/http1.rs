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
    pub(super) async fn serve_http1<S>(
        self: &Arc<Self>,
        mut stream: PrefixedStream<S>,
        peer: Arc<ConnectedPeer>,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut linger = Duration::ZERO;
        loop {
            let Some(idle) = Box::pin(self.serve_requests(stream, &peer, linger)).await else {
                return;
            };
            stream = idle;

            let since = Instant::now();
            let limit = self.idle_time(&peer);
            let has_request = tokio::select! {
                biased;
                has_data = stream.wait_for_data() => has_data,
                () = peer.timers.start(since + limit.saturating_sub(linger)) => false,
                () = self.stop.cancelled() => false,
            };
            if !has_request {
                // This sends the closing message of TLS if the client still reads.
                let _ = stream.shutdown().now_or_never();
                return;
            }

            linger = if since.elapsed() < BUSY_INTERVAL {
                BUSY_INTERVAL.min(limit)
            } else {
                Duration::ZERO
            };
        }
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
