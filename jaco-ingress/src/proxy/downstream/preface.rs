//! Reads the first bytes of a connection: the PROXY protocol header and the HTTP/2 preface.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::proxy::proxy_header::{self, HeaderScan};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Most requests arrive with one read of this size.
const USUAL_HEAD_BYTES: usize = 2048;
const MAX_HELLO_BYTES: usize = 64 << 10;

/// A stream whose first bytes were already read. Reading it returns these bytes first.
pub(crate) struct PrefixedStream<S> {
    buffer: BytesMut,
    inner: S,
    activity: Option<Arc<StreamActivity>>,
}

/// Tells others what a stream does while a connection owns it.
#[derive(Debug, Default)]
pub(crate) struct StreamActivity {
    /// Becomes true when data is read.
    pub(crate) has_data: AtomicBool,
    /// True from the end of the wait for an HTTP/1.1 request until more data is read.
    pub(crate) is_idle: AtomicBool,
    /// True while data cannot be written, because the client is slow.
    pub(crate) is_blocked: AtomicBool,
}

impl<S> PrefixedStream<S> {
    fn note_write<T>(&self, written: Poll<T>) -> Poll<T> {
        if let Some(activity) = &self.activity {
            activity.is_blocked.store(written.is_pending(), Relaxed);
        }
        written
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> PrefixedStream<S> {
    pub(crate) fn new(inner: S) -> Self {
        Self::with_buffer(BytesMut::new(), inner)
    }

    /// Creates a stream from which `buffer` was already read.
    pub(crate) fn with_buffer(buffer: BytesMut, inner: S) -> Self {
        Self { buffer, inner, activity: None }
    }

    /// Returns the activity of this stream, which changes while it is used.
    pub(crate) fn watch(&mut self) -> Arc<StreamActivity> {
        Arc::clone(self.activity.get_or_insert_default())
    }

    /// Puts bytes back that were read but not used.
    pub(crate) fn unread(&mut self, bytes: &[u8]) {
        self.buffer = bytes.iter().chain(&self.buffer).collect();
    }

    /// Waits for data without holding a buffer. Returns false at the end of the stream.
    pub(crate) fn poll_for_data(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if self.buffer.is_empty() {
            let mut bytes = [0; USUAL_HEAD_BYTES];
            let mut read = ReadBuf::new(&mut bytes);
            if ready!(Pin::new(&mut self.inner).poll_read(cx, &mut read)).is_ok() {
                self.buffer.extend_from_slice(read.filled());
            }
        }
        Poll::Ready(!self.buffer.is_empty())
    }

    async fn read_more(&mut self) -> io::Result<bool> {
        Ok(self.inner.read_buf(&mut self.buffer).await? > 0)
    }

    /// Reads the TLS ClientHello without consuming it. Returns its server name, which is empty if it has none or is malformed.
    pub(crate) async fn peek_server_name(&mut self) -> io::Result<String> {
        let mut acceptor = rustls::server::Acceptor::default();
        let mut parsed = 0;
        while parsed < MAX_HELLO_BYTES {
            if parsed == self.buffer.len() {
                self.buffer.reserve(2048);
                if !self.read_more().await? {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            let length = acceptor.read_tls(&mut &self.buffer[parsed..])?;
            match acceptor.accept() {
                Ok(Some(hello)) => {
                    return Ok(hello.client_hello().server_name().unwrap_or_default().to_owned());
                }
                Ok(None) if length > 0 => parsed += length,
                _ => break,
            }
        }
        Ok(String::new())
    }

    /// Removes the PROXY protocol header, if there is one, and returns its source address. Returns `None` if there is
    /// no header or if it names no source.
    ///
    /// # Errors
    /// The connection fails or ends, or the header is invalid.
    pub(crate) async fn read_proxy_header(&mut self) -> io::Result<Option<SocketAddr>> {
        loop {
            match proxy_header::read(&self.buffer) {
                HeaderScan::Absent => return Ok(None),
                HeaderScan::Invalid => return Err(io::ErrorKind::InvalidData.into()),
                HeaderScan::Header(length, source) => {
                    self.buffer.advance(length);
                    return Ok(source);
                }
                HeaderScan::Incomplete => {
                    if !self.read_more().await? {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
    }

    /// Returns true if the client speaks HTTP/2.
    ///
    /// # Errors
    /// The connection fails or ends before the protocol is known.
    pub(crate) async fn detect_http2(&mut self) -> io::Result<bool> {
        loop {
            let common = self.buffer.len().min(HTTP2_PREFACE.len());
            if self.buffer[..common] != HTTP2_PREFACE[..common] {
                return Ok(false);
            }
            if common == HTTP2_PREFACE.len() {
                return Ok(true);
            }
            if !self.read_more().await? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefixedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        if self.buffer.is_empty() {
            ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
        } else {
            let length = self.buffer.len().min(buf.remaining());
            buf.put_slice(&self.buffer.split_to(length));
            if self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
        }
        if buf.filled().len() > before
            && let Some(activity) = &self.activity
        {
            activity.has_data.store(true, Relaxed);
            activity.is_idle.store(false, Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefixedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.note_write(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(cx);
        self.note_write(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.note_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}
