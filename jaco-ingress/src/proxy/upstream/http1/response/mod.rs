//! Parses the heads of responses. Pure.

use std::{mem::MaybeUninit, time::Duration};

use bytes::{Buf as _, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use httparse::{Header, ParserConfig, Response, Status};
use hyper::ext::ReasonPhrase;

use super::{
    Http1Error,
    decoder::Decoder,
    header_cache::{CachedHead, HeadCache, HeadReader},
};
use crate::proxy::request::headers::{members, tokens};

/// The longest head, in bytes.
pub(crate) const MAX_HEAD_BYTES: usize = 128 * 1024;
/// The largest number of headers.
const MAX_HEADERS: usize = 128;

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// The head of a response.
#[derive(Debug)]
pub(crate) struct ResponseHead {
    pub(crate) status: StatusCode,
    /// The reason phrase, if it is not the standard one.
    pub(crate) reason: Option<ReasonPhrase>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Decoder,
    /// True if the connection can take another request after the body.
    pub(crate) reusable: bool,
    /// The time for which the replica keeps the connection while it is idle, if it says so.
    pub(crate) keep_alive: Option<Duration>,
}

impl ResponseHead {
    /// Returns true for an informational response that precedes the final one (RFC 9110, 15.2).
    pub(crate) fn is_interim(&self) -> bool {
        self.status.is_informational() && self.status != StatusCode::SWITCHING_PROTOCOLS
    }
}

/// The parsed status line.
#[derive(Debug, Clone)]
pub(crate) struct StatusLine {
    status: StatusCode,
    /// The reason phrase, if it is not the standard one.
    reason: Option<ReasonPhrase>,
    /// True for HTTP/1.0.
    is_http10: bool,
}

impl StatusLine {
    fn from_response(response: &Response<'_, '_>) -> Result<Self, Http1Error> {
        let status = StatusCode::from_u16(response.code.unwrap_or(0))
            .map_err(|_| Http1Error::Malformed("invalid status code"))?;
        let reason = response
            .reason
            .filter(|reason| !reason.is_empty() && Some(*reason) != status.canonical_reason())
            .and_then(|reason| ReasonPhrase::try_from(reason.as_bytes()).ok());
        Ok(Self { status, reason, is_http10: response.version == Some(0) })
    }
}

/// The parsed header lines.
#[derive(Debug)]
struct HeaderLines {
    headers: HeaderMap,
    /// True if the replica closes the connection. `Connection: close` and `keep-alive` are not stored as headers.
    closes: bool,
    /// True if there is a `Transfer-Encoding`.
    has_coding: bool,
    /// The timeout in `Keep-Alive`.
    keep_alive: Option<Duration>,
}

impl HeaderLines {
    fn new(headers: HeaderMap) -> Self {
        Self { headers, closes: false, has_coding: false, keep_alive: None }
    }

    fn put(&mut self, (name, value): (HeaderName, HeaderValue)) {
        if name == header::CONNECTION {
            let close = value.as_bytes().eq_ignore_ascii_case(b"close");
            if close || value.as_bytes().eq_ignore_ascii_case(b"keep-alive") {
                self.closes |= close;
                return;
            }
            self.closes |= members(&value).any(|member| member.eq_ignore_ascii_case("close"));
        }
        self.has_coding |= name == header::TRANSFER_ENCODING;
        if name == KEEP_ALIVE {
            self.keep_alive = parse_keep_alive(&value);
        }
        self.headers.append(name, value);
    }

    /// Adds the parsed lines.
    fn put_all(
        &mut self,
        reader: &mut HeadReader<'_>,
        lines: &[Header<'_>],
    ) -> Result<(), Http1Error> {
        for line in lines {
            self.put(reader.read(line).ok_or(Http1Error::Malformed("invalid header"))?);
        }
        Ok(())
    }
}

/// A complete head with its length.
type ParsedHead = (StatusLine, HeaderLines, usize);

/// Removes the head of a response to `method` from `input`. Returns `None` if it is not complete.
///
/// # Errors
/// The head is invalid, too long or ambiguous.
pub(crate) fn read(
    input: &mut BytesMut,
    method: &Method,
    cache: &mut HeadCache,
) -> Result<Option<ResponseHead>, Http1Error> {
    let whole = match cache.match_head(input) {
        Some(known) => read_rest(input, known, cache)?,
        None => read_all(input, cache)?,
    };
    match whole {
        Some((start, lines, length)) if length <= MAX_HEAD_BYTES => {
            input.advance(length);
            finish_head(start, lines, method).map(Some)
        }
        None if input.len() <= MAX_HEAD_BYTES => Ok(None),
        _ => Err(Http1Error::Malformed("the head is too long")),
    }
}

fn read_all(input: &[u8], cache: &mut HeadCache) -> Result<Option<ParsedHead>, Http1Error> {
    let mut lines = [const { MaybeUninit::<Header<'_>>::uninit() }; MAX_HEADERS];
    let mut response = Response::new(&mut []);
    let parsed = ParserConfig::default()
        .parse_response_with_uninit_headers(&mut response, input, &mut lines)
        .map_err(malformed)?;
    let Status::Complete(length) = parsed else { return Ok(None) };
    let start = StatusLine::from_response(&response)?;
    let mut lines = HeaderLines::new(cache.take_map(response.headers.len()));
    let mut reader = cache.reader(&input[..length]);
    reader.keep_start(&start);
    lines.put_all(&mut reader, response.headers)?;
    Ok(Some((start, lines, length)))
}

/// Reads a head whose start is cached.
fn read_rest(
    input: &[u8],
    known: CachedHead,
    cache: &mut HeadCache,
) -> Result<Option<ParsedHead>, Http1Error> {
    let rest = &input[known.length..];
    let mut space;
    let (length, new) = if rest.starts_with(b"\r\n") {
        (2, &[][..])
    } else {
        space = [httparse::EMPTY_HEADER; MAX_HEADERS];
        match httparse::parse_headers(rest, &mut space[known.lines..]).map_err(malformed)? {
            Status::Complete(parsed) => parsed,
            Status::Partial => return Ok(None),
        }
    };
    let length = known.length + length;
    let mut lines = HeaderLines::new(cache.take_map(known.lines + new.len()));
    let mut reader = cache.reader(&input[..length]);
    for header in reader.take_known(known.lines) {
        lines.put(header);
    }
    lines.put_all(&mut reader, new)?;
    Ok(Some((known.start, lines, length)))
}

fn malformed(error: httparse::Error) -> Http1Error {
    Http1Error::Malformed(match error {
        httparse::Error::TooManyHeaders => "too many headers",
        httparse::Error::Version => "unsupported HTTP version",
        _ => "invalid head",
    })
}

/// Determines the end of the body (RFC 9112, 6.3) and removes headers that contradict it.
fn finish_head(
    start: StatusLine,
    lines: HeaderLines,
    method: &Method,
) -> Result<ResponseHead, Http1Error> {
    let StatusLine { status, reason, is_http10 } = start;
    let HeaderLines { mut headers, closes, has_coding, keep_alive } = lines;
    let mut reusable = !(is_http10 || closes);
    let length = normalize_content_length(&mut headers)?;
    let bodiless = status.is_informational()
        || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
        || method == Method::HEAD;
    if status == StatusCode::NO_CONTENT || status.is_informational() {
        headers.remove(header::CONTENT_LENGTH);
    }
    let body = match length {
        _ if bodiless => Decoder::EMPTY,
        _ if has_coding && is_http10 => {
            return Err(Http1Error::Malformed("Transfer-Encoding in HTTP/1.0"));
        }
        _ if has_coding => {
            // The response has a length and a transfer coding. The coding counts, but the connection is not used again.
            reusable &= headers.remove(header::CONTENT_LENGTH).is_none();
            let last = tokens(&headers, &header::TRANSFER_ENCODING).last();
            match last.is_some_and(|coding| coding.eq_ignore_ascii_case("chunked")) {
                true if tokens(&headers, &header::TRANSFER_ENCODING).count() == 1 => {
                    Decoder::chunked()
                }
                true => return Err(Http1Error::Malformed("unsupported Transfer-Encoding")),
                false => Decoder::until_closed(),
            }
        }
        Some(length) => Decoder::with_length(length),
        None => Decoder::until_closed(),
    };
    reusable &= !body.ends_by_closing();
    Ok(ResponseHead { status, reason, headers, body, reusable, keep_alive })
}

/// Returns the length of the body and reduces `Content-Length` to one line.
fn normalize_content_length(headers: &mut HeaderMap) -> Result<Option<u64>, Http1Error> {
    let broken = Http1Error::Malformed("invalid Content-Length");
    let mut lines = headers.get_all(header::CONTENT_LENGTH).iter();
    let (Some(first), second) = (lines.next(), lines.next()) else { return Ok(None) };
    if second.is_none()
        && let Some(length) = first.to_str().ok().and_then(parse_decimal)
    {
        return Ok(Some(length));
    }
    let mut lengths = headers
        .get_all(header::CONTENT_LENGTH)
        .iter()
        .flat_map(|line| line.to_str().unwrap_or("").split(','))
        .map(|length| parse_decimal(length.trim_matches([' ', '\t'])));
    let Some(length) = lengths.next().flatten() else { return Err(broken) };
    if lengths.any(|other| other != Some(length)) {
        return Err(broken);
    }
    headers.insert(header::CONTENT_LENGTH, length.into());
    Ok(Some(length))
}

/// Returns the timeout in a header such as `Keep-Alive: timeout=5, max=100`.
fn parse_keep_alive(value: &HeaderValue) -> Option<Duration> {
    let mut parameters = members(value).filter_map(|member| member.split_once('='));
    let (_, seconds) = parameters.find(|(name, _)| name.eq_ignore_ascii_case("timeout"))?;
    parse_decimal(seconds).map(Duration::from_secs)
}

fn parse_decimal(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests;
