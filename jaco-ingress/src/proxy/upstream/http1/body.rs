//! Reads the body of a replica's response.

use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::{Frame, SizeHint};

use super::{
    Http1Connection, Http1Error,
    decoder::{Decoded, Decoder},
    stream::UpstreamStream,
};

/// The body of a response, with the connection from which it is read.
#[derive(Debug)]
pub(crate) struct Http1Body {
    /// `None` after the end of the body.
    connection: Option<Box<Http1Connection>>,
    decoder: Decoder,
    reusable: bool,
}

impl Http1Body {
    pub(crate) fn new(connection: Box<Http1Connection>, decoder: Decoder, reusable: bool) -> Self {
        Self { connection: Some(connection), decoder, reusable }
    }

    /// Returns the connection if the whole body was read and the connection can take another request.
    pub(crate) fn take_connection(&mut self) -> Option<Box<Http1Connection>> {
        if !self.decoder.has_ended() {
            return None;
        }
        self.connection.take().filter(|_| self.reusable)?.into_idle()
    }

    /// Returns the connection for another protocol, with the bytes that were already read from it.
    pub(crate) fn into_parts(self) -> Option<(UpstreamStream, BytesMut)> {
        self.connection?.into_parts()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.decoder.has_ended()
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.decoder.remaining_bytes().map_or_else(SizeHint::default, SizeHint::with_exact)
    }

    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Http1Error>>> {
        Poll::Ready(loop {
            let Some(connection) = &mut self.connection else { break None };
            match self.decoder.decode(&mut connection.buffer) {
                Ok(Decoded::Data(data)) => break Some(Ok(Frame::data(data))),
                Ok(Decoded::Trailers(trailers)) => break Some(Ok(Frame::trailers(trailers))),
                Ok(Decoded::Ended) => break None,
                Ok(Decoded::More) => match ready!(connection.poll_more(cx)) {
                    Ok(0) if self.decoder.ends_by_closing() => {
                        self.decoder = Decoder::EMPTY;
                        self.connection = None;
                        break None;
                    }
                    Ok(0) => break Some(Err(Http1Error::Closed)),
                    Ok(_) => {}
                    Err(error) => break Some(Err(error.into())),
                },
                Err(fault) => break Some(Err(fault)),
            }
        })
    }
}
