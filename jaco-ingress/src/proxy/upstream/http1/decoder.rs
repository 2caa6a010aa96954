//! Decodes the body of a response from the bytes of its connection. Pure.

use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use httparse::Status;

use super::Http1Error;
use crate::proxy::request::headers;

/// The longest line with a chunk size and its extensions, in bytes, and the largest size of all trailers.
const MAX_CHUNK_LINE_BYTES: usize = 4096;
const MAX_TRAILER_BYTES: usize = 8 * 1024;
/// The largest number of trailers.
const MAX_TRAILERS: usize = 64;

/// Decodes the body of one response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decoder(BodyState);

#[derive(Debug, Clone, PartialEq, Eq)]
enum BodyState {
    /// This many bytes of the body are missing.
    Length(u64),
    UntilClosed,
    /// The line with the size of the next chunk follows.
    Size,
    /// This many bytes of the chunk are missing.
    Chunk(u64),
    /// The line end after a chunk follows.
    ChunkEnd,
    Trailers,
    Ended,
}

/// The result of one decoding step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decoded {
    /// A part of the body, which is not empty.
    Data(Bytes),
    /// The trailers, which are not empty. The body has ended.
    Trailers(HeaderMap),
    /// More bytes are needed.
    More,
    Ended,
}

impl Decoder {
    pub(crate) const EMPTY: Self = Self(BodyState::Ended);

    pub(crate) fn with_length(length: u64) -> Self {
        Self(if length == 0 { BodyState::Ended } else { BodyState::Length(length) })
    }

    pub(crate) fn chunked() -> Self {
        Self(BodyState::Size)
    }

    pub(crate) fn until_closed() -> Self {
        Self(BodyState::UntilClosed)
    }

    /// Returns true if the body ends when the connection is closed, so that closing is not an error.
    pub(crate) fn ends_by_closing(&self) -> bool {
        self.0 == BodyState::UntilClosed
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0 == BodyState::Ended
    }

    /// Returns the number of missing bytes, if it is known.
    pub(crate) fn remaining_bytes(&self) -> Option<u64> {
        match self.0 {
            BodyState::Length(remaining) => Some(remaining),
            BodyState::Ended => Some(0),
            _ => None,
        }
    }

    /// Decodes the next part of `input` and removes it.
    ///
    /// # Errors
    /// The input is invalid.
    pub(crate) fn decode(&mut self, input: &mut BytesMut) -> Result<Decoded, Http1Error> {
        loop {
            match &mut self.0 {
                BodyState::Ended => return Ok(Decoded::Ended),
                _ if input.is_empty() => return Ok(Decoded::More),
                BodyState::UntilClosed => return Ok(Decoded::Data(input.split().freeze())),
                BodyState::Length(remaining) => {
                    let (data, rest) = take_part(input, *remaining);
                    self.0 = if rest == 0 { BodyState::Ended } else { BodyState::Length(rest) };
                    return Ok(Decoded::Data(data));
                }
                BodyState::Chunk(remaining) => {
                    let (data, rest) = take_part(input, *remaining);
                    self.0 = if rest == 0 { BodyState::ChunkEnd } else { BodyState::Chunk(rest) };
                    return Ok(Decoded::Data(data));
                }
                BodyState::ChunkEnd => match &**input {
                    [b'\r', b'\n', ..] => {
                        input.advance(2);
                        self.0 = BodyState::Size;
                    }
                    [b'\r'] => return Ok(Decoded::More),
                    _ => return Err(Http1Error::Malformed("a chunk does not end after its size")),
                },
                BodyState::Size => match read_chunk_size(input)? {
                    None => return Ok(Decoded::More),
                    Some(0) => self.0 = BodyState::Trailers,
                    Some(length) => self.0 = BodyState::Chunk(length),
                },
                BodyState::Trailers => {
                    let Some(trailers) = read_trailers(input)? else { return Ok(Decoded::More) };
                    self.0 = BodyState::Ended;
                    if !trailers.is_empty() {
                        return Ok(Decoded::Trailers(trailers));
                    }
                }
            }
        }
    }
}

/// Returns the available part of `remaining` bytes, and the number of bytes that are missing after it.
fn take_part(input: &mut BytesMut, remaining: u64) -> (Bytes, u64) {
    let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(input.len());
    (input.split_to(length).freeze(), remaining - length as u64)
}

fn read_chunk_size(input: &mut BytesMut) -> Result<Option<u64>, Http1Error> {
    // The parser reads a missing digit as zero, which would end the body.
    if !input.first().is_some_and(u8::is_ascii_hexdigit) {
        return Err(Http1Error::Malformed("invalid chunk size"));
    }
    match httparse::parse_chunk_size(input) {
        Ok(Status::Complete((length, size))) if length <= MAX_CHUNK_LINE_BYTES => {
            input.advance(length);
            Ok(Some(size))
        }
        Ok(Status::Partial) if input.len() <= MAX_CHUNK_LINE_BYTES => Ok(None),
        Ok(_) => Err(Http1Error::Malformed("the line with the chunk size is too long")),
        Err(_) => Err(Http1Error::Malformed("invalid chunk size")),
    }
}

fn read_trailers(input: &mut BytesMut) -> Result<Option<HeaderMap>, Http1Error> {
    const INVALID: Http1Error = Http1Error::Malformed("invalid trailers");
    let mut lines = [httparse::EMPTY_HEADER; MAX_TRAILERS];
    let (length, lines) = match httparse::parse_headers(input, &mut lines) {
        Ok(Status::Complete(parsed)) if parsed.0 <= MAX_TRAILER_BYTES => parsed,
        Ok(Status::Partial) if input.len() <= MAX_TRAILER_BYTES => return Ok(None),
        Ok(_) | Err(_) => return Err(INVALID),
    };
    let mut trailers = HeaderMap::new();
    for line in lines {
        let name = HeaderName::from_bytes(line.name.as_bytes()).map_err(|_| INVALID)?;
        let value = HeaderValue::from_bytes(line.value).map_err(|_| INVALID)?;
        if headers::is_allowed_trailer(&name) {
            trailers.append(name, value);
        }
    }
    input.advance(length);
    Ok(Some(trailers))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Decodes a body that arrives in these pieces. Returns the body, its trailers and the bytes after it.
    fn decode(
        mut decoder: Decoder,
        pieces: &[&[u8]],
    ) -> Result<(Vec<u8>, HeaderMap, Vec<u8>), Http1Error> {
        let mut input = BytesMut::new();
        let mut body = Vec::new();
        let mut trailers = HeaderMap::new();
        let mut pieces = pieces.iter();
        loop {
            match decoder.decode(&mut input)? {
                Decoded::Data(data) => {
                    assert!(!data.is_empty());
                    body.extend_from_slice(&data);
                }
                Decoded::Trailers(received) => trailers = received,
                Decoded::Ended => break,
                Decoded::More => match pieces.next() {
                    Some(piece) => input.extend_from_slice(piece),
                    None => return Err(Http1Error::Closed),
                },
            }
        }
        assert!(decoder.has_ended());
        input.extend(pieces.copied().flatten());
        Ok((body, trailers, input.to_vec()))
    }

    const CHUNKS: &[u8] =
        b"5;a=\"b\"\r\nhello\r\n00A \r\n, visitors\r\n0\r\nX-Sum: 42\r\nContent-Length: 9\r\n\r\nnext";

    proptest! {
        #[test]
        fn chunks_are_the_same_in_whatever_pieces_they_come(
            cuts in prop::collection::vec(0..CHUNKS.len(), 0..12),
        ) {
            let mut cuts = cuts;
            cuts.extend([0, CHUNKS.len()]);
            cuts.sort_unstable();
            let pieces: Vec<&[u8]> = cuts.windows(2).map(|cut| &CHUNKS[cut[0]..cut[1]]).collect();
            let (body, trailers, behind) = decode(Decoder::chunked(), &pieces).expect("readable");
            prop_assert_eq!(body, b"hello, visitors");
            prop_assert_eq!(trailers.len(), 1, "only what may be one");
            prop_assert_eq!(&trailers["x-sum"], "42");
            prop_assert_eq!(behind, b"next");
        }
    }

    #[test]
    fn a_length_is_kept_to() {
        let (body, _, behind) =
            decode(Decoder::with_length(6), &[b"one", b"twothree"]).expect("whole");
        assert_eq!((&*body, &*behind), (&b"onetwo"[..], &b"three"[..]));
        assert!(matches!(decode(Decoder::with_length(6), &[b"one"]), Err(Http1Error::Closed)));
        assert_eq!(Decoder::with_length(0), Decoder::EMPTY);
    }

    #[test]
    fn broken_chunks_are_no_body() {
        for broken in [
            "x\r\n",
            "-1\r\n",
            "\r\n",
            "5\r\nhello!",
            "5\r\nhello\n",
            "fffffffffffffffff\r\n",
            "0\r\nno header\r\n\r\n",
        ] {
            let read = decode(Decoder::chunked(), &[broken.as_bytes()]);
            assert!(matches!(read, Err(Http1Error::Malformed(_))), "{broken:?}");
        }
        let endless = [b"5;".as_slice(), &[b'a'; MAX_CHUNK_LINE_BYTES]];
        assert!(matches!(decode(Decoder::chunked(), &endless), Err(Http1Error::Malformed(_))));
        let endless = [b"0\r\nx: ".as_slice(), &[b'a'; MAX_TRAILER_BYTES]];
        assert!(matches!(decode(Decoder::chunked(), &endless), Err(Http1Error::Malformed(_))));
    }
}
