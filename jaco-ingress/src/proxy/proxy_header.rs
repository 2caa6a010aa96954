//! Reads and writes headers of the PROXY protocol, versions 1 and 2. Pure.

use std::net::{IpAddr, SocketAddr};

const V2_PREFIX: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
const V1_PREFIX: &[u8; 6] = b"PROXY ";
/// The longest header of version 1 that the specification allows, in bytes, with its line end.
const V1_MAX_BYTES: usize = 107;
/// The longest accepted header of version 2, in bytes. It has room for the addresses and a few extensions.
const V2_MAX_BYTES: usize = 4096;

/// The version of the PROXY protocol header that is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyHeader {
    /// Version 1, a line of text.
    V1,
    /// Version 2, which is binary.
    V2,
}

impl ProxyHeader {
    /// Returns the header for a connection from `source` to `destination`.
    #[must_use]
    pub fn of(self, source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
        // Both addresses of a header have the same family, so an IPv4 address is mapped to IPv6 if necessary.
        let (from, to) = match (source.ip().to_canonical(), destination.ip().to_canonical()) {
            (IpAddr::V4(from), IpAddr::V6(to)) => (from.to_ipv6_mapped().into(), IpAddr::V6(to)),
            (IpAddr::V6(from), IpAddr::V4(to)) => (IpAddr::V6(from), to.to_ipv6_mapped().into()),
            same => same,
        };
        let ports = [source.port(), destination.port()];
        match self {
            Self::V1 => {
                let family = if from.is_ipv4() { "TCP4" } else { "TCP6" };
                format!("PROXY {family} {from} {to} {} {}\r\n", ports[0], ports[1]).into_bytes()
            }
            Self::V2 => {
                let mut out = V2_PREFIX.to_vec();
                out.push(0x21);
                out.extend_from_slice(if from.is_ipv4() { &[0x11, 0, 12] } else { &[0x21, 0, 36] });
                for address in [from, to] {
                    match address {
                        IpAddr::V4(v4) => out.extend_from_slice(&v4.octets()),
                        IpAddr::V6(v6) => out.extend_from_slice(&v6.octets()),
                    }
                }
                for port in ports.iter() {
                    out.extend_from_slice(&port.to_be_bytes());
                }
                out
            }
        }
    }
}

/// The result of looking for a header in the first bytes of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderScan {
    /// More bytes are needed to decide.
    Incomplete,
    /// There is no PROXY protocol header.
    Absent,
    /// A header with its length and source address. Without an address, the proxy itself opened the connection.
    Header(usize, Option<SocketAddr>),
    /// The header is invalid.
    Invalid,
}

/// Looks for a header at the start of `bytes`.
pub(crate) fn read(bytes: &[u8]) -> HeaderScan {
    let begins = |whole: &[u8]| {
        let common = bytes.len().min(whole.len());
        bytes[..common] == whole[..common]
    };
    if begins(V2_PREFIX) {
        return if bytes.len() < 16 { HeaderScan::Incomplete } else { read_v2(bytes) };
    }
    if begins(V1_PREFIX) {
        let head = &bytes[..bytes.len().min(V1_MAX_BYTES)];
        let Some(end) = head.windows(2).position(|w| w == b"\r\n") else {
            let is_too_long = head.len() == V1_MAX_BYTES;
            return if is_too_long { HeaderScan::Invalid } else { HeaderScan::Incomplete };
        };
        let line = bytes.get(V1_PREFIX.len()..end).and_then(|line| std::str::from_utf8(line).ok());
        return line
            .and_then(read_v1)
            .map_or(HeaderScan::Invalid, |from| HeaderScan::Header(end + 2, from));
    }
    HeaderScan::Absent
}

fn read_v1(line: &str) -> Option<Option<SocketAddr>> {
    let fields: Vec<&str> = line.split(' ').collect();
    match *fields.as_slice() {
        ["UNKNOWN", ..] => Some(None),
        [family @ ("TCP4" | "TCP6"), source, destination, from, to] => {
            let source: IpAddr = source.parse().ok()?;
            let destination: IpAddr = destination.parse().ok()?;
            let from: u16 = from.parse().ok()?;
            let _: u16 = to.parse().ok()?;
            let v4 = family == "TCP4";
            (source.is_ipv4() == v4 && destination.is_ipv4() == v4)
                .then_some(Some(SocketAddr::new(source, from)))
        }
        _ => None,
    }
}

fn read_v2(bytes: &[u8]) -> HeaderScan {
    let length = usize::from(u16::from_be_bytes([bytes[14], bytes[15]]));
    let whole = 16 + length;
    if bytes[12] >> 4 != 2 || whole > V2_MAX_BYTES {
        return HeaderScan::Invalid;
    }
    if bytes.len() < whole {
        return HeaderScan::Incomplete;
    }
    let body = &bytes[16..whole];
    let port = |at: usize| u16::from_be_bytes([body[at], body[at + 1]]);
    let source = match (bytes[12] & 0xf, bytes[13]) {
        (0, _) => None,
        (1, 0x11) if length >= 12 => {
            let octets: [u8; 4] = std::array::from_fn(|i| body[i]);
            Some(SocketAddr::new(octets.into(), port(8)))
        }
        (1, 0x21) if length >= 36 => {
            let octets: [u8; 16] = std::array::from_fn(|i| body[i]);
            Some(SocketAddr::new(octets.into(), port(32)))
        }
        (1, 0x00) => None,
        _ => return HeaderScan::Invalid,
    };
    HeaderScan::Header(whole, source)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(
            source in any::<SocketAddr>(),
            destination in any::<SocketAddr>(),
            version in prop_oneof![Just(ProxyHeader::V1), Just(ProxyHeader::V2)],
        ) {
            let header = version.of(source, destination);
            for cut in 0..header.len() {
                prop_assert_eq!(read(&header[..cut]), HeaderScan::Incomplete);
            }
            let HeaderScan::Header(length, Some(read)) = read(&[&header[..], b"GET /"].concat())
            else {
                panic!("no header in {header:?}");
            };
            prop_assert_eq!(length, header.len());
            prop_assert_eq!(read.ip().to_canonical(), source.ip().to_canonical());
            prop_assert_eq!(read.port(), source.port());
        }

        #[test]
        fn no_bytes_are_too_strange(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&bytes);
            let _ = read(&[&V2_PREFIX[..], &bytes].concat());
            let _ = read(&[&V1_PREFIX[..], &bytes].concat());
        }
    }

    #[test]
    fn others_are_told_apart_at_once() {
        for other in [&b"GET / HTTP/1.1"[..], b"PRI * HTTP/2.0", b"\x16\x03\x01", b"\r\nGET", b"PO"]
        {
            assert_eq!(read(other), HeaderScan::Absent);
        }
        for open in [&b""[..], b"P", b"PROXY", b"\r\n\r\n"] {
            assert_eq!(read(open), HeaderScan::Incomplete);
        }
        for broken in [
            &b"PROXY TCP4 1.2.3.4 5.6.7.8 1\r\n"[..],
            b"PROXY TCP4 ::1 ::1 1 2\r\n",
            b"PROXY TCP4 1.2.3.4 5.6.7.8 1 99999\r\n",
            &b"PROXY x".repeat(40),
        ] {
            assert_eq!(read(broken), HeaderScan::Invalid, "{broken:?}");
        }
        assert_eq!(read(b"PROXY UNKNOWN\r\n"), HeaderScan::Header(15, None));
    }
}
