//! Connects to replicas and exchanges requests for responses.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::BytesMut;
use http::{Method, Response};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::io::poll_read_buf;

use super::{
    Http1Body, Http1Error,
    header_cache::HeadCache,
    request::RequestHead,
    response::{self, MAX_HEAD_BYTES, ResponseHead},
    stream::{UpstreamReader, UpstreamStream, UpstreamWriter, split_tls},
    upload::Upload,
};
use crate::proxy::request::body::RequestBody;

/// The initial and the largest size of a read, in bytes. The size doubles whenever a read fills the buffer.
const READ_BYTES_RANGE: (usize, usize) = (16 * 1024, 128 * 1024);

/// A connection that takes one request at a time. Boxed because it is moved often.
#[derive(Debug)]
pub(crate) struct Http1Connection {
    read: UpstreamReader,
    /// `None` while a request is being written.
    write: Option<UpstreamWriter>,
    /// Bytes that were read and not yet used.
    pub(crate) buffer: BytesMut,
    read_bytes: usize,
    head_cache: HeadCache,
    /// The time for which the replica keeps the connection while it is idle, if it has said so.
    pub(crate) keep_alive: Option<Duration>,
}

impl Http1Connection {
    pub(crate) fn new(stream: TcpStream) -> Box<Self> {
        let (read, write) = stream.into_split();
        Self::from_halves(UpstreamReader::Plain(read), UpstreamWriter::Plain(write))
    }

    pub(crate) fn from_tls(stream: TlsStream<TcpStream>) -> Box<Self> {
        let (read, write) = split_tls(stream);
        Self::from_halves(read, write)
    }

    fn from_halves(read: UpstreamReader, write: UpstreamWriter) -> Box<Self> {
        Box::new(Self {
            read,
            write: Some(write),
            buffer: BytesMut::new(),
            read_bytes: READ_BYTES_RANGE.0,
            head_cache: HeadCache::default(),
            keep_alive: None,
        })
    }

    pub(crate) fn has_tls(&self) -> bool {
        matches!(self.read, UpstreamReader::Tls(_))
    }

    /// Returns false if this process knows that the replica has closed the connection.
    pub(crate) fn is_open(&self) -> bool {
        // Data that arrives before a request is not a response.
        self.read.is_silent()
    }

    /// Returns false if the kernel knows that the replica has closed the connection.
    pub(crate) fn is_open_now(&self) -> bool {
        self.read.is_silent_now()
    }

    /// Prepares the connection for the next request. Returns `None` if it cannot take one.
    pub(crate) fn into_idle(mut self: Box<Self>) -> Option<Box<Self>> {
        if self.write.is_none() || !self.buffer.is_empty() {
            return None;
        }
        self.read_bytes = READ_BYTES_RANGE.0;
        if self.buffer.capacity() > READ_BYTES_RANGE.0 {
            self.buffer = BytesMut::new();
        }
        Some(self)
    }

    /// Frees memory while the connection is idle.
    pub(crate) fn release_memory(&mut self) {
        self.buffer = BytesMut::new();
        self.head_cache = HeadCache::default();
    }

    /// Returns the stream, with the bytes that were already read from it.
    pub(crate) fn into_parts(self) -> Option<(UpstreamStream, BytesMut)> {
        Some((tokio::io::join(self.read, self.write?), self.buffer))
    }

    /// Reads more bytes. Returns zero if the replica has closed the connection.
    pub(crate) fn poll_more(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // The buffer is only allocated when there is data to read.
        ready!(self.read.poll_ready(cx))?;
        self.buffer.reserve(self.read_bytes);
        let available = self.buffer.capacity() - self.buffer.len();
        let length = ready!(poll_read_buf(Pin::new(&mut self.read), cx, &mut self.buffer))?;
        if length == available {
            self.read_bytes = (2 * self.read_bytes).min(READ_BYTES_RANGE.1);
        }
        Poll::Ready(Ok(length))
    }

    fn poll_head(
        &mut self,
        cx: &mut Context<'_>,
        method: &Method,
    ) -> Poll<Result<ResponseHead, Http1Error>> {
        loop {
            let length = ready!(self.poll_more(cx))?;
            if length == 0 {
                return Poll::Ready(Err(Http1Error::Closed));
            }
            // Only a line end can complete a head. So a head that arrives byte by byte is not parsed again for each
            // byte.
            let new = self.buffer.len() - length;
            if self.buffer.len() <= MAX_HEAD_BYTES && !self.buffer[new..].contains(&b'\n') {
                continue;
            }
            while let Some(head) = response::read(&mut self.buffer, method, &mut self.head_cache)? {
                if !head.is_interim() {
                    return Poll::Ready(Ok(head));
                }
            }
        }
    }
}

/// A response whose head has arrived.
#[derive(Debug)]
pub(crate) struct StartedResponse {
    pub(crate) response: Response<Http1Body>,
    /// The rest of the request, if the response started before it was sent.
    pub(crate) upload: Option<Upload>,
}

/// An exchange that failed before a response.
#[derive(Debug)]
pub(crate) struct FailedExchange {
    /// True if nothing was sent. The request body is then unchanged.
    pub(crate) unsent: bool,
    pub(crate) error: Http1Error,
}

/// Sends a request and waits for the head of its response. Takes `body`, unless nothing was sent. Takes the headers of
/// the request when a response arrives.
pub(crate) async fn exchange(
    mut connection: Box<Http1Connection>,
    request: RequestHead<'_>,
    body: &mut RequestBody,
) -> Result<StartedResponse, FailedExchange> {
    let Some(write) = connection.write.take() else {
        return Err(FailedExchange { unsent: true, error: Http1Error::Closed });
    };
    let mut upload = Upload::new(write, &request, std::mem::replace(body, RequestBody::EMPTY));
    // A replica may reject a request and close the connection before it has read the whole request.
    let mut write_error = None;
    let answered = poll_fn(|cx| {
        if !upload.is_done()
            && write_error.is_none()
            && let Poll::Ready(Err(error)) = upload.poll(cx)
        {
            match error {
                Http1Error::Connection(_) if upload.has_begun() => write_error = Some(error),
                error => return Poll::Ready(Err(error)),
            }
        }
        connection.poll_head(cx, request.method)
    })
    .await;
    let head = match answered {
        Ok(head) => head,
        Err(error) => {
            let unsent = upload.into_unsent_body();
            let is_unsent = unsent.is_some();
            *body = unsent.unwrap_or(RequestBody::EMPTY);
            return Err(FailedExchange { unsent: is_unsent, error: write_error.unwrap_or(error) });
        }
    };
    let upload = if upload.is_done() {
        connection.write = Some(upload.into_write());
        None
    } else {
        write_error.is_none().then_some(upload)
    };
    connection.head_cache.keep_map(std::mem::take(request.headers));
    connection.keep_alive = head.keep_alive;
    let mut response = Response::new(Http1Body::new(connection, head.body, head.reusable));
    *response.status_mut() = head.status;
    *response.headers_mut() = head.headers;
    if let Some(reason) = head.reason {
        response.extensions_mut().insert(reason);
    }
    Ok(StartedResponse { response, upload })
}

#[cfg(test)]
mod tests {
    use jaco_test_machine::reserve_address;
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn a_connection_that_waits_has_no_room() {
        let listener = TcpListener::bind(reserve_address()).await.expect("bound");
        let stream = TcpStream::connect(listener.local_addr().expect("an address")).await;
        let mut connection = Http1Connection::new(stream.expect("connected"));
        let mut replica = listener.accept().await.expect("accepted").0;
        let waits = poll_fn(|cx| Poll::Ready(connection.poll_more(cx).is_pending())).await;
        assert!(waits && connection.buffer.capacity() == 0);
        replica.write_all(b"HTTP").await.expect("written");
        assert_eq!(poll_fn(|cx| connection.poll_more(cx)).await.expect("read"), 4);
    }
}
