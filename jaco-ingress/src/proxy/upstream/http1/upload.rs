//! Sends requests to replicas.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, Bytes, BytesMut};
use http::HeaderName;
use http_body::{Body as _, Frame};
use tokio::io::AsyncWrite as _;

use super::{
    Http1Error,
    request::{self, Framing, RequestHead},
    stream::UpstreamWriter,
};
use crate::proxy::request::body::{BodyFault, RequestBody};

/// The amount of data that is collected before a write, in bytes.
const WRITE_BUFFER_BYTES: usize = 16 * 1024;
/// The largest part of a body that is copied behind the data before it, in bytes.
const MAX_COPIED_BYTES: usize = 4096;

/// The sending half of an exchange.
#[derive(Debug)]
pub(crate) struct Upload {
    write: UpstreamWriter,
    body: RequestBody,
    framing: Framing,
    announced: Vec<HeaderName>,
    /// Bytes that are written next.
    out: BytesMut,
    /// A part of the body that is too large to be copied. It is written after `out`.
    part: Bytes,
    ended: bool,
    /// True if anything was written.
    begun: bool,
    /// True if written data may still be in the buffer of TLS.
    unflushed: bool,
    /// True if anything was read from the body.
    body_started: bool,
}

impl Upload {
    pub(crate) fn new(write: UpstreamWriter, request: &RequestHead<'_>, body: RequestBody) -> Self {
        let framing = Framing::from_body(&body);
        let ended = framing == Framing::Empty;
        Self {
            write,
            framing,
            announced: if ended {
                Vec::new()
            } else {
                request::announced_trailers(request.headers)
            },
            out: request.encode(framing),
            part: Bytes::new(),
            ended,
            begun: false,
            unflushed: false,
            body_started: false,
            body,
        }
    }

    /// Returns true if everything was written.
    pub(crate) fn is_done(&self) -> bool {
        self.ended && self.is_written() && !self.unflushed
    }

    fn is_written(&self) -> bool {
        self.out.is_empty() && self.part.is_empty()
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.begun
    }

    /// Returns the body, if nothing was sent or read from it.
    pub(crate) fn into_unsent_body(self) -> Option<RequestBody> {
        (!self.begun && !self.body_started).then_some(self.body)
    }

    pub(crate) fn into_write(self) -> UpstreamWriter {
        self.write
    }

    /// Writes the rest of the request.
    pub(crate) async fn finish(mut self) {
        match poll_fn(|cx| self.poll(cx)).await {
            // Many replicas would treat a half-closed connection as closed.
            Ok(()) => self.write.forget(),
            Err(fault) => {
                let reason = &fault as &dyn std::error::Error;
                tracing::trace!(reason, "upload to a replica failed");
            }
        }
    }

    /// Writes until everything is written, or until the body or the connection is not ready.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Http1Error>> {
        loop {
            let gathered = self.gather(cx)?;
            if self.is_written() {
                ready!(Pin::new(&mut self.write).poll_flush(cx))?;
                self.unflushed = false;
                return match gathered {
                    Poll::Ready(()) => Poll::Ready(Ok(())),
                    Poll::Pending => Poll::Pending,
                };
            }
            ready!(self.write(cx))?;
        }
    }

    /// Reads parts of the body until there is enough data for a write. Ready when there is enough or the body has
    /// ended.
    fn gather(&mut self, cx: &mut Context<'_>) -> Result<Poll<()>, Http1Error> {
        while !self.ended && self.part.is_empty() && self.out.len() < WRITE_BUFFER_BYTES {
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Pending => return Ok(Poll::Pending),
                Poll::Ready(Some(frame)) => self.take(frame?)?,
                Poll::Ready(None) => self.end(None)?,
            }
            self.body_started = true;
        }
        Ok(Poll::Ready(()))
    }

    fn take(&mut self, frame: Frame<Bytes>) -> Result<(), Http1Error> {
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(frame) => return self.end(Some(frame)),
        };
        if data.is_empty() {
            return Ok(());
        }
        match &mut self.framing {
            Framing::Chunked => request::write_chunk_size(&mut self.out, data.len()),
            Framing::Length(remaining) => {
                *remaining = remaining.checked_sub(data.len() as u64).ok_or(BodyFault::Broken)?;
            }
            Framing::Empty => return Err(BodyFault::Broken.into()),
        }
        if data.len() <= MAX_COPIED_BYTES {
            self.out.extend_from_slice(&data);
            self.close_chunk();
        } else {
            self.part = data;
        }
        Ok(())
    }

    fn close_chunk(&mut self) {
        if self.framing == Framing::Chunked {
            self.out.extend_from_slice(b"\r\n");
        }
    }

    fn end(&mut self, trailers: Option<Frame<Bytes>>) -> Result<(), Http1Error> {
        self.ended = true;
        match self.framing {
            Framing::Chunked => {
                let trailers = trailers.as_ref().and_then(Frame::trailers_ref);
                request::write_last_chunk(&mut self.out, &self.announced, trailers);
                Ok(())
            }
            Framing::Length(1..) => Err(BodyFault::Broken.into()),
            Framing::Length(0) | Framing::Empty => Ok(()),
        }
    }

    fn write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let write = Pin::new(&mut self.write);
        let written = if self.part.is_empty() {
            ready!(write.poll_write(cx, &self.out))?
        } else {
            let both = [IoSlice::new(&self.out), IoSlice::new(&self.part)];
            ready!(write.poll_write_vectored(cx, &both))?
        };
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        self.begun = true;
        self.unflushed = true;
        let of_out = written.min(self.out.len());
        self.out.advance(of_out);
        if !self.part.is_empty() {
            self.part.advance(written - of_out);
            if self.part.is_empty() {
                self.close_chunk();
            }
        }
        Poll::Ready(Ok(()))
    }
}
