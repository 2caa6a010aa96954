//! Checks the parsers of the ingress with arbitrary bytes, for the fuzz targets of the workspace.

use std::net::SocketAddr;

use bytes::BytesMut;
use http::{HeaderMap, Method, StatusCode, header};

use crate::{
    proxy::{
        Decoded, FrameTracker, HeadCache, HeaderScan, Http1Error, ProxyHeader,
        read_proxy_header as read, read_response,
    },
    route::{Table, host_of, normal, strip_prefix, without_prefix},
};

/// The number of bytes after which a parser must not wait for more.
const MAX_HEADER_BYTES: usize = 4096;
/// The signatures of PROXY protocol headers, which a fuzzer can hardly guess.
const V1_PREFIX: &[u8] = b"PROXY ";
const V2_PREFIX: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Checks the start of a connection. The first byte selects the signature that is put before the others.
///
/// # Panics
/// If a rule is broken.
pub fn proxy_header(data: &[u8]) {
    let bytes = match data.split_first() {
        Some((0, rest)) => rest.to_vec(),
        Some((1, rest)) => [V1_PREFIX, rest].concat(),
        Some((2, rest)) => [V2_PREFIX, rest].concat(),
        _ => return,
    };
    let whole = read(&bytes);
    let decided = (0..=bytes.len()).find(|cut| read(&bytes[..*cut]) != HeaderScan::Incomplete);
    match decided {
        None => assert!(bytes.len() < MAX_HEADER_BYTES, "{} bytes are waited for", bytes.len()),
        // The result must not depend on the way in which the bytes are split, and no more bytes than necessary may be
        // read.
        Some(first) => {
            let early = read(&bytes[..first]);
            assert_eq!(early, whole, "after {first} bytes");
            if let HeaderScan::Header(length, _) = early {
                assert_eq!(length, first, "nothing behind the header is taken");
            }
        }
    }
    if let HeaderScan::Header(_, Some(source)) = whole {
        for version in [ProxyHeader::V1, ProxyHeader::V2] {
            check_round_trip(version, source);
        }
    }
    if whole == HeaderScan::Absent {
        assert!(!bytes.starts_with(V1_PREFIX) && !bytes.starts_with(V2_PREFIX));
    }
}

fn check_round_trip(version: ProxyHeader, source: SocketAddr) {
    let written = version.of(source, SocketAddr::from(([127, 0, 0, 1], 80)));
    let HeaderScan::Header(length, Some(again)) = read(&written) else { panic!("{written:?}") };
    assert_eq!(length, written.len());
    let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    assert_eq!(canonical(again), canonical(source), "{version:?}");
}

/// Checks that the frames of a WebSocket are followed in the same way however their bytes are split. The first byte selects
/// the size of the pieces.
///
/// # Panics
/// If a rule is broken.
pub fn websocket(data: &[u8]) {
    let Some((size, bytes)) = data.split_first() else { return };
    let mut whole = FrameTracker::default();
    let mut pieces = FrameTracker::default();
    whole.advance(bytes);
    bytes.chunks(usize::from(*size).max(1)).for_each(|piece| pieces.advance(piece));
    assert_eq!(whole, pieces);
    if whole.accepts_close_frame() {
        whole.advance(&[0x88, 0]);
        assert!(!whole.accepts_close_frame(), "a second Close frame could follow");
    }
}

/// Checks that a response is parsed in the same way however its bytes are split and whatever the cache contains. The
/// first byte selects the request method, the second the size of the pieces. The bytes before the first zero are an
/// earlier response.
///
/// # Panics
/// If a rule is broken.
pub fn answer(data: &[u8]) {
    let [method, size, bytes @ ..] = data else { return };
    let method = if *method == 0 { Method::HEAD } else { Method::GET };
    let mut cache = HeadCache::default();
    let bytes = match bytes.iter().position(|byte| *byte == 0) {
        Some(end) => {
            // The earlier response may be invalid.
            let _ = ParsedResponse::parse(&bytes[..end], end.max(1), &method, &mut cache);
            &bytes[end + 1..]
        }
        None => bytes,
    };
    let whole =
        ParsedResponse::parse(bytes, bytes.len().max(1), &method, &mut HeadCache::default());
    let pieces = ParsedResponse::parse(bytes, usize::from(*size).max(1), &method, &mut cache);
    match (whole, pieces) {
        (Ok(whole), Ok(pieces)) => assert_eq!(whole, pieces),
        (Err(_), Err(_)) => {}
        (whole, pieces) => panic!("{whole:?}, but {pieces:?} in pieces of {size}"),
    }
}

#[derive(Debug, PartialEq, Eq)]
struct ParsedResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: HeaderMap,
    behind: Vec<u8>,
}

impl ParsedResponse {
    fn parse(
        bytes: &[u8],
        size: usize,
        method: &Method,
        cache: &mut HeadCache,
    ) -> Result<Self, Http1Error> {
        let mut pieces = bytes.chunks(size);
        let mut input = BytesMut::new();
        let mut head = loop {
            match read_response(&mut input, method, cache)? {
                Some(head) => break head,
                None => input.extend_from_slice(pieces.next().ok_or(Http1Error::Closed)?),
            }
        };
        let lengths = head.headers.get_all(header::CONTENT_LENGTH).iter().count();
        let coded = head.headers.contains_key(header::TRANSFER_ENCODING);
        let bodiless = head.body.has_ended();
        assert!(lengths <= 1 && (bodiless || !coded || lengths == 0), "{head:?}");
        assert!(!(head.reusable && head.body.ends_by_closing()), "{head:?}");
        let mut body = Vec::new();
        let mut trailers = HeaderMap::new();
        loop {
            match head.body.decode(&mut input)? {
                Decoded::Data(data) => {
                    assert!(!data.is_empty() && !bodiless);
                    body.extend_from_slice(&data);
                }
                Decoded::Trailers(received) => trailers = received,
                Decoded::Ended => break,
                Decoded::More => match pieces.next() {
                    Some(piece) => input.extend_from_slice(piece),
                    None if head.body.ends_by_closing() => break,
                    None => return Err(Http1Error::Closed),
                },
            }
        }
        for name in [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::CONNECTION] {
            assert!(!trailers.contains_key(&name), "{trailers:?}");
        }
        input.extend(pieces.flatten());
        let status = head.status;
        let headers = head.headers;
        Ok(Self { status, headers, body, trailers, behind: input.to_vec() })
    }
}

/// Checks an authority, a path and the path of a route, each on one line.
///
/// # Panics
/// If a rule is broken.
pub fn route(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let mut lines = text.split('\n');
    let mut next = || lines.next().unwrap_or_default();
    let authority = next();
    let path = next();
    let prefix = next();
    check_host(authority);
    if path.starts_with('/') {
        check_normal_form(path);
        if prefix.starts_with('/') {
            check_prefix(path, prefix);
        }
    }
}

/// Checks that a host name has only one spelling and cannot be confused with another name or a wildcard.
fn check_host(authority: &str) {
    let Some(host) = host_of(authority) else { return };
    assert!(!host.is_empty() && host.len() <= 253);
    assert!(!host.bytes().any(|b| b.is_ascii_uppercase() || !b.is_ascii_graphic()), "{host}");
    assert!(!host.contains(['/', '@', '%', '[', ']', '*']), "{host}");
    assert!(host.split('.').all(|label| !label.is_empty()), "{host}");
    let again = if host.contains(':') { format!("[{host}]") } else { host.clone().into_owned() };
    for spelled in [format!("{again}:443"), again.to_ascii_uppercase(), again] {
        assert_eq!(host_of(&spelled).as_deref(), Some(&*host), "{spelled}");
    }
}

/// Checks that normalizing a path keeps its meaning, is idempotent and never leaves the root.
fn check_normal_form(path: &str) {
    let plain = normal(path);
    assert_eq!(normal(&plain), plain, "{path}");
    assert!(plain.starts_with('/') && plain.is_ascii(), "{plain}");
    assert_eq!(read_segments(&plain), read_segments(path), "{path} became {plain}");
    let mut names = plain.split('/').skip(1).peekable();
    while let Some(name) = names.next() {
        assert!(!matches!(name, "." | ".."), "{path} became {plain}");
        assert!(!name.is_empty() || names.peek().is_none(), "{path} became {plain}");
    }
}

/// Checks that a route matches exactly the paths that a service would treat as being below its prefix.
fn check_prefix(path: &str, prefix: &str) {
    let (table, left_out) = Table::compile([("", prefix, ())]);
    if !left_out.is_empty() {
        return;
    }
    let plain = normal(path);
    let own = normal(prefix);
    let own = own.trim_end_matches('/');
    let below = read_segments(path).starts_with(&read_segments(prefix));
    assert_eq!(table.find("a.test", &plain).is_some(), below, "{path} under {prefix}");
    let left = without_prefix(&plain, own);
    assert!(left.starts_with('/'), "{left}");
    if below {
        assert_eq!(normal(left), left, "{path} without {prefix}");
        let spelled = strip_prefix(path, own);
        assert!(spelled.starts_with('/') && !spelled.starts_with("//"), "{spelled}");
        assert_eq!(normal(&spelled), left, "{path} without {prefix} became {spelled}");
        let joined = [read_segments(prefix), read_segments(left)].concat();
        assert_eq!(joined, read_segments(path), "{path}, {prefix}");
    } else {
        assert_eq!(left, plain);
    }
}

/// A character of a path as a service reads it. A reserved character has another meaning when it is escaped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PathCharacter {
    Plain(u8),
    Escaped(u8),
}

/// Returns the segments of a path as a service reads them: decoded once, with `.` and `..` resolved.
fn read_segments(path: &str) -> Vec<Vec<PathCharacter>> {
    let mut names = Vec::new();
    for segment in path.split('/') {
        let name = read_segment(segment.as_bytes());
        match name.as_slice() {
            [] | [PathCharacter::Plain(b'.')] => {}
            [PathCharacter::Plain(b'.'), PathCharacter::Plain(b'.')] => drop(names.pop()),
            _ => names.push(name),
        }
    }
    names
}

fn read_segment(mut bytes: &[u8]) -> Vec<PathCharacter> {
    let mut out = Vec::new();
    while let Some((first, rest)) = bytes.split_first() {
        bytes = rest;
        let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
        let escaped = (*first == b'%').then(|| digit(0).zip(digit(1))).flatten();
        let byte = match escaped {
            Some((high, low)) => {
                bytes = &rest[2..];
                u8::try_from(high * 16 + low).unwrap_or_default()
            }
            None => *first,
        };
        let reserved = b"!$&'()*+,;=:@/".contains(&byte);
        out.push(if reserved && escaped.is_some() {
            PathCharacter::Escaped(byte)
        } else {
            PathCharacter::Plain(byte)
        });
    }
    out
}
