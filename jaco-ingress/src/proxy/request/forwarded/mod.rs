//! Writes the headers that tell a replica about the client and its request. Pure.

use std::{
    net::{IpAddr, SocketAddr},
    ops::Range,
};

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::headers::{is_forwarding_header, remove_matching, tokens};

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The client of a request, as determined from its connection and from trusted proxies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientInfo {
    /// The address of the client, or of the nearest proxy that is not trusted.
    pub(crate) address: IpAddr,
    /// True if the client used TLS, either to this node or to a trusted proxy.
    pub(crate) secure: bool,
}

/// Determines the client of a request. `peer` is the other end of the connection. Only if it is trusted are its headers
/// used. The client is then the last address in `X-Forwarded-For` that is not trusted itself.
pub(crate) fn resolve_client(
    headers: &HeaderMap,
    peer: IpAddr,
    secure: bool,
    trusted: impl Fn(IpAddr) -> bool,
) -> ClientInfo {
    let mut client = ClientInfo { address: peer.to_canonical(), secure };
    if !trusted(client.address) {
        return client;
    }
    let addresses: Vec<&str> = tokens(headers, &X_FORWARDED_FOR).collect();
    for text in addresses.iter().rev() {
        let Some(address) = parse_address(text) else { break };
        client.address = address.to_canonical();
        if !trusted(client.address) {
            break;
        }
    }
    if let Some(proto) = tokens(headers, &X_FORWARDED_PROTO).last() {
        client.secure = proto.eq_ignore_ascii_case("https");
    }
    client
}

/// Parses an address in `X-Forwarded-For`. Some proxies add the port of the client.
fn parse_address(text: &str) -> Option<IpAddr> {
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    let bracketed = || text.strip_prefix('[')?.strip_suffix(']')?.parse::<IpAddr>().ok();
    text.parse::<IpAddr>().ok().or_else(with_port).or_else(bracketed)
}

/// The facts from which the forwarding headers are written.
#[derive(Debug)]
pub(crate) struct ForwardingContext<'a> {
    /// The address of the peer as the value of a header.
    pub(crate) peer: &'a HeaderValue,
    /// True if the forwarding headers of the peer are trusted.
    pub(crate) trusted: bool,
    pub(crate) client: ClientInfo,
    /// The authority of the request, as the client wrote it.
    pub(crate) authority: &'a HeaderValue,
    /// The path prefix that was removed.
    pub(crate) prefix: Option<&'a str>,
    /// A random number for the request ID.
    pub(crate) random: u128,
}

/// Formats an address as the value of a header.
pub(crate) fn format_address(address: IpAddr) -> HeaderValue {
    let text = address.to_canonical().to_string();
    HeaderValue::from_str(&text).unwrap_or_else(|_| HeaderValue::from_static("unknown"))
}

/// The forwarding headers of a request, `Host` first. They are stored as lines of HTTP/1.1, which is cheaper than
/// inserting them into a map and writing the lines later.
#[derive(Debug, Default)]
pub(crate) struct ForwardingHeaders {
    text: Vec<u8>,
    /// True if none of these headers is in the header map of the request.
    separate: bool,
    /// The position of the request ID in `text`.
    id: Range<usize>,
}

impl ForwardingHeaders {
    /// Returns the complete header lines. Empty if the headers were moved into the map.
    pub(crate) fn lines(&self) -> &[u8] {
        if self.separate { &self.text } else { &[] }
    }

    /// Returns the request ID. Empty if there are no forwarding headers.
    pub(crate) fn id(&self) -> &[u8] {
        &self.text[self.id.clone()]
    }

    /// Moves the headers into the header map of the request.
    pub(crate) fn move_into(&mut self, headers: &mut HeaderMap) {
        self.separate = false;
        for line in self.text.split(|byte| *byte == b'\n') {
            let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
            let name = HeaderName::from_bytes(&line[..colon]);
            let value = HeaderValue::from_bytes(line[colon + 1..].trim_ascii());
            if let (Ok(name), Ok(value)) = (name, value) {
                headers.insert(name, value);
            }
        }
    }
}

/// Writes the forwarding headers. Removes those with the same names from `headers`, except `Host`, and all forwarding
/// headers of an untrusted peer.
///
/// `traceparent` is not among them: it stays as it is, and is not created. This proxy records no trace, and a service
/// whose request says so would record none either.
pub(crate) fn write_forwarding_headers(
    headers: &mut HeaderMap,
    context: &ForwardingContext<'_>,
) -> ForwardingHeaders {
    let trusted = context.trusted;
    if !trusted {
        remove_matching(headers, is_forwarding_header);
    }
    let mut lines = HeaderWriter::default();
    lines.begin(&header::HOST).put(context.authority);
    let peer = context.peer.as_bytes();
    lines.begin(&X_REAL_IP);
    if trusted {
        // The proxy may report the client in this header only.
        let reported = headers.remove(X_REAL_IP);
        let reported = reported.filter(|_| !headers.contains_key(X_FORWARDED_FOR));
        lines.put(reported.unwrap_or_else(|| format_address(context.client.address)));
    } else {
        lines.put(peer);
    }
    lines.begin(&X_FORWARDED_FOR);
    if trusted {
        lines.take_list(headers, &X_FORWARDED_FOR);
    }
    lines.put(peer);
    let proto = if context.client.secure { "https" } else { "http" };
    if trusted {
        headers.remove(X_FORWARDED_PROTO);
    }
    lines.begin(&X_FORWARDED_PROTO).put(proto);
    if !(trusted && headers.contains_key(X_FORWARDED_HOST)) {
        lines.begin(&X_FORWARDED_HOST).put(context.authority);
    }
    // A route cannot have a path that is not a valid header value.
    if let Some(prefix) =
        context.prefix.and_then(|prefix| HeaderValue::from_bytes(prefix.as_bytes()).ok())
    {
        headers.remove(X_FORWARDED_PREFIX);
        lines.begin(&X_FORWARDED_PREFIX).put(prefix);
    }
    lines.begin(&header::FORWARDED);
    if trusted {
        lines.take_list(headers, &header::FORWARDED);
    }
    let (open, close) = if peer.contains(&b':') { ("\"[", "]\"") } else { ("", "") };
    lines.put("for=").put(open).put(peer).put(close);
    lines.put(";host=\"").put(context.authority).put("\";proto=").put(proto);
    let id = if trusted { headers.remove(X_REQUEST_ID).filter(is_id) } else { None };
    lines.begin(&X_REQUEST_ID);
    let from = lines.0.len();
    match id {
        Some(id) => lines.put(id),
        None => lines.hex(&context.random.to_be_bytes()),
    };
    let id = from..lines.0.len();
    lines.end();
    ForwardingHeaders { text: lines.0, separate: true, id }
}

/// The two hexadecimal digits of each byte.
const HEX_DIGITS: [[u8; 2]; 256] = {
    let mut digits = [[0; 2]; 256];
    let mut byte = 0;
    while byte < digits.len() {
        digits[byte] = [b"0123456789abcdef"[byte >> 4], b"0123456789abcdef"[byte & 15]];
        byte += 1;
    }
    digits
};

/// Writes header lines.
struct HeaderWriter(Vec<u8>);

impl Default for HeaderWriter {
    fn default() -> Self {
        // Enough for all forwarding headers with a host name of common length.
        Self(Vec::with_capacity(448))
    }
}

impl HeaderWriter {
    /// Ends the previous line and starts a new one.
    fn begin(&mut self, name: &HeaderName) -> &mut Self {
        self.end();
        self.put(name).put(": ")
    }

    fn end(&mut self) {
        if !self.0.is_empty() {
            self.put("\r\n");
        }
    }

    /// Appends a part of the name or value of a header, which cannot contain line breaks.
    fn put(&mut self, text: impl AsRef<[u8]>) -> &mut Self {
        self.0.extend_from_slice(text.as_ref());
        self
    }

    /// Appends two hexadecimal digits for each byte.
    fn hex<const N: usize>(&mut self, bytes: &[u8; N]) -> &mut Self {
        self.put(bytes.map(|byte| HEX_DIGITS[usize::from(byte)]).as_flattened())
    }

    /// Moves the members of an existing list header into this line, so that another member can follow.
    fn take_list(&mut self, headers: &mut HeaderMap, name: &HeaderName) {
        for before in headers.get_all(name).into_iter().filter_map(|v| v.to_str().ok()) {
            self.put(before).put(", ");
        }
        headers.remove(name);
    }
}

fn is_id(value: &HeaderValue) -> bool {
    (1..=128).contains(&value.len()) && value.as_bytes().iter().all(u8::is_ascii_graphic)
}

#[cfg(test)]
mod tests;
