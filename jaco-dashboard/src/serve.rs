//! Serves the dashboard over HTTP/1.1, within limits on connections, sizes and times.

use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use http::Request;
use http_body_util::{BodyExt as _, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

use crate::Dashboard;

const MAX_CONNECTIONS: usize = 512;
const MAX_REQUEST_BYTES: usize = 64 << 10;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Ends connections whose clients never read their responses.
const CONNECTION_LIFETIME: Duration = Duration::from_hours(1);

impl Dashboard {
    /// Serves plain HTTP until the future is dropped.
    pub async fn serve_tcp(self, listener: TcpListener) {
        let incoming = stream::unfold(listener, |listener| async move {
            let connection = accept(&listener).await;
            Some((connection, listener))
        });
        self.serve(incoming).await;
    }

    /// Serves connections, each with the address of its client, until the stream ends or the future
    /// is dropped.
    pub async fn serve<T: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        self,
        incoming: impl Stream<Item = (T, SocketAddr)>,
    ) {
        let dashboard = Arc::new(self);
        let mut incoming = pin!(incoming);
        let mut connections = JoinSet::new();

        while let Some((io, peer)) = incoming.next().await {
            // Ended connections count against the limit until they are joined.
            while connections.try_join_next().is_some() {}
            if connections.len() >= MAX_CONNECTIONS {
                tracing::warn!(%peer, "closing a connection, because the dashboard has too many");
                continue;
            }

            let dashboard = Arc::clone(&dashboard);
            let service = service_fn(move |request| {
                let dashboard = Arc::clone(&dashboard);
                async move {
                    let request = read_body(request).await;
                    Ok::<_, Infallible>(dashboard.respond(request, peer).await)
                }
            });

            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(READ_TIMEOUT)
                .max_buf_size(MAX_REQUEST_BYTES)
                .serve_connection(TokioIo::new(io), service)
                .with_upgrades();
            connections.spawn(timeout(CONNECTION_LIFETIME, connection));
        }
    }
}

/// Waits for the next connection that can be accepted.
async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(connection) => return connection,
            Err(error) => {
                // The usual cause, a lack of file descriptors, would otherwise make this loop spin.
                tracing::warn!(%error, "the dashboard cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn read_body(request: Request<Incoming>) -> Request<Vec<u8>> {
    let (head, body) = request.into_parts();

    let reading = Limited::new(body, MAX_REQUEST_BYTES).collect();
    let form = match timeout(READ_TIMEOUT, reading).await {
        Ok(Ok(form)) => form.to_bytes().into(),
        // A form that is late or too large counts as empty, and is therefore refused.
        Ok(Err(_)) | Err(_) => Vec::new(),
    };

    Request::from_parts(head, form)
}
