//! Splits a connection to a replica, with or without TLS, into halves that different tasks can own.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker, ready},
};

use jaco_model::sync::LockExt as _;
use rustix::net::{RecvFlags, Shutdown, recv, shutdown};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};
use tokio_rustls::client::TlsStream;

/// Both directions share the state of TLS. The lock is never held while waiting.
type SharedTlsStream = Arc<Mutex<TlsStream<TcpStream>>>;

/// The two halves of a connection, joined for a tunnel.
pub(crate) type UpstreamStream = tokio::io::Join<UpstreamReader, UpstreamWriter>;

/// The receiving half of a connection.
#[derive(Debug)]
pub(crate) enum UpstreamReader {
    Plain(OwnedReadHalf),
    Tls(SharedTlsStream),
}

/// The sending half of a connection. Dropping it tells the replica that no more data follows.
#[derive(Debug)]
pub(crate) enum UpstreamWriter {
    Plain(OwnedWriteHalf),
    Tls(TlsWriter),
}

#[derive(Debug)]
pub(crate) struct TlsWriter {
    stream: SharedTlsStream,
    closes_on_drop: bool,
}

pub(super) fn split_tls(stream: TlsStream<TcpStream>) -> (UpstreamReader, UpstreamWriter) {
    let stream = Arc::new(Mutex::new(stream));
    let reader = UpstreamReader::Tls(Arc::clone(&stream));
    (reader, UpstreamWriter::Tls(TlsWriter { stream, closes_on_drop: true }))
}

impl UpstreamReader {
    /// Returns whether neither data nor the end of the stream has arrived, as far as this process
    /// knows. Data that has arrived is lost.
    pub(super) fn is_silent(&self) -> bool {
        match self {
            Self::Plain(half) => would_block(half.try_read(&mut [0])),
            // This consumes the messages of TLS itself, such as session tickets.
            Self::Tls(stream) => {
                let cx = &mut Context::from_waker(Waker::noop());
                poll_read_tls(stream, cx, &mut ReadBuf::new(&mut [0])).is_pending()
            }
        }
    }

    /// Asks the kernel whether neither data nor the end of the stream has arrived.
    pub(super) fn is_silent_now(&self) -> bool {
        let peek = |socket: &TcpStream| {
            let seen = recv(socket, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT);
            would_block(seen.map(|(length, _)| length).map_err(Into::into))
        };
        match self {
            Self::Plain(half) => peek(half.as_ref()),
            Self::Tls(stream) => peek(stream.lock_anyway().get_ref().0),
        }
    }

    /// Waits until a read may return data.
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(half) => half.as_ref().poll_read_ready(cx),
            // Decrypted data may be waiting although the socket has none.
            Self::Tls(_) => Poll::Ready(Ok(())),
        }
    }
}

fn would_block(read: io::Result<usize>) -> bool {
    read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

fn poll_read_tls(
    stream: &SharedTlsStream,
    cx: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    Poll::Ready(match ready!(Pin::new(&mut *stream.lock_anyway()).poll_read(cx, buffer)) {
        // Many servers close without `close_notify`. HTTP's own framing detects a truncated body.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        result => result,
    })
}

impl AsyncRead for UpstreamReader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_read(cx, buffer),
            Self::Tls(stream) => poll_read_tls(stream, cx, buffer),
        }
    }
}

impl UpstreamWriter {
    /// Drops this half without telling the replica.
    pub(super) fn forget(self) {
        match self {
            Self::Plain(half) => half.forget(),
            Self::Tls(mut writer) => writer.closes_on_drop = false,
        }
    }

    #[inline]
    fn with_stream<T>(
        &mut self,
        operation: impl FnOnce(Pin<&mut (dyn AsyncWrite + Unpin)>) -> T,
    ) -> T {
        match self {
            Self::Plain(half) => operation(Pin::new(half)),
            Self::Tls(writer) => operation(Pin::new(&mut *writer.stream.lock_anyway())),
        }
    }
}

impl AsyncWrite for UpstreamWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().with_stream(|stream| stream.poll_write(cx, data))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().with_stream(|stream| stream.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().with_stream(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().with_stream(|stream| stream.poll_shutdown(cx))
    }
}

impl Drop for TlsWriter {
    fn drop(&mut self) {
        if !self.closes_on_drop {
            return;
        }
        let mut stream = self.stream.lock_anyway();
        let cx = &mut Context::from_waker(Waker::noop());
        // A drop cannot wait for room to send `close_notify`. An error means that the replica is gone.
        if Pin::new(&mut *stream).poll_shutdown(cx).is_pending() {
            let _ = shutdown(stream.get_ref().0, Shutdown::Write);
        }
    }
}
