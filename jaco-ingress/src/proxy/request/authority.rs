//! Finds the authority of a request: the host that it is for.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use http::{HeaderValue, Version, header, request::Parts};
use jaco_model::sync::LockExt as _;

use super::response::ProxyRefusal;
use crate::route::host_of;

/// The authority of a request.
#[derive(Debug)]
pub(crate) struct RequestAuthority {
    /// The authority as the client wrote it.
    pub(crate) raw: HeaderValue,
    /// Its host name in the form that routes use.
    pub(crate) host: String,
}

/// The last authority of a connection. Most clients ask for the same host again, so it does not have to be parsed for
/// each request.
#[derive(Debug, Default)]
pub(crate) struct AuthorityCache(Mutex<Option<Arc<RequestAuthority>>>);

impl AuthorityCache {
    pub(crate) fn clear(&self) {
        *self.0.lock_anyway() = None;
    }

    /// Returns the authority of a request. `local` is the address of this node to which the client has connected. It
    /// counts if the request does not need a host and has none.
    ///
    /// # Errors
    /// The request has no host, several hosts or an invalid one.
    pub(crate) fn resolve(
        &self,
        request: &Parts,
        local: SocketAddr,
    ) -> Result<Arc<RequestAuthority>, ProxyRefusal> {
        let address;
        let raw = match find_authority(request)? {
            Some(raw) => raw,
            None => {
                address = local.to_string();
                address.as_bytes()
            }
        };
        let mut cached = self.0.lock_anyway();
        if let Some(cached) = cached.as_ref().filter(|cached| cached.raw.as_bytes() == raw) {
            return Ok(Arc::clone(cached));
        }
        let authority = Arc::new(RequestAuthority::parse(raw).ok_or(INVALID_HOST)?);
        *cached = Some(Arc::clone(&authority));
        Ok(authority)
    }
}

pub(crate) const INVALID_HOST: ProxyRefusal = ProxyRefusal::BadRequest("invalid host");

impl RequestAuthority {
    fn parse(raw: &[u8]) -> Option<Self> {
        let host = host_of(std::str::from_utf8(raw).ok()?)?.into_owned();
        Some(Self { raw: HeaderValue::from_bytes(raw).ok()?, host })
    }

    /// Returns the port, if the client has written it.
    pub(crate) fn port(&self) -> Option<u16> {
        self.raw.to_str().ok()?.rsplit_once(':')?.1.parse().ok()
    }
}

/// Returns the only authority of a request. Two different ones could be used to poison a cache in front of this node.
/// Returns `None` if there is none, which HTTP/1.0 allows. Some health checks make use of it.
fn find_authority(request: &Parts) -> Result<Option<&[u8]>, ProxyRefusal> {
    let mut lines = request.headers.get_all(header::HOST).iter();
    let host = lines.next().map(HeaderValue::as_bytes);
    let second = lines.next();
    if second.is_some() {
        return Err(ProxyRefusal::BadRequest("duplicate Host header"));
    }
    let target = request.uri.authority().map(|target| target.as_str().as_bytes());
    match (target, host) {
        (Some(target), Some(host)) if host.eq_ignore_ascii_case(target) => Ok(Some(host)),
        // In HTTP/1.1 an absolute target takes precedence over the `Host` header; in HTTP/2 the two must agree.
        (Some(_), Some(_)) if request.version == Version::HTTP_2 => {
            Err(ProxyRefusal::BadRequest("the Host header differs from :authority"))
        }
        (Some(one), _) | (None, Some(one)) => Ok(Some(one)),
        (None, None) if request.version == Version::HTTP_10 => Ok(None),
        (None, None) => Err(ProxyRefusal::BadRequest("missing Host header")),
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn asked(target: &str, hosts: &[&str], version: Version) -> Parts {
        let mut request = Request::builder().uri(target).version(version);
        for host in hosts {
            request = request.header(header::HOST, host.as_bytes());
        }
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn one_host_is_asked_for_whatever_was_before() {
        let cached = AuthorityCache::default();
        let old = Version::HTTP_11;
        let new = Version::HTTP_2;
        let local = SocketAddr::from(([10, 0, 0, 1], 8080));
        for _ in 0..2 {
            for (target, hosts, version, expected) in [
                ("/", &["a.test"][..], old, Ok("a.test")),
                ("/", &["A.test:80"], old, Ok("a.test")),
                ("http://b.test/", &[], new, Ok("b.test")),
                ("http://b.test/", &["B.test"], new, Ok("b.test")),
                ("http://b.test/", &["a.test"], old, Ok("b.test")),
                (
                    "http://b.test/",
                    &["a.test"],
                    new,
                    Err(ProxyRefusal::BadRequest("the Host header differs from :authority")),
                ),
                (
                    "/",
                    &["a.test", "a.test"],
                    old,
                    Err(ProxyRefusal::BadRequest("duplicate Host header")),
                ),
                ("/", &[], old, Err(ProxyRefusal::BadRequest("missing Host header"))),
                ("/", &[], Version::HTTP_10, Ok("10.0.0.1")),
                ("/", &["a b"], old, Err(INVALID_HOST)),
                ("/", &["\u{e9}.test"], old, Err(INVALID_HOST)),
            ] {
                let found = cached.resolve(&asked(target, hosts, version), local);
                assert_eq!(found.as_ref().map(|a| &*a.host).map_err(|e| *e), expected);
                if let (Ok(found), [host]) = (found, hosts) {
                    let raw = if expected == Ok("a.test") { host } else { &&*found.host };
                    assert!(found.raw.as_bytes().eq_ignore_ascii_case(raw.as_bytes()));
                }
            }
        }
    }

    #[test]
    fn the_port_is_the_one_that_the_client_has_written() {
        for (raw, port) in [
            ("a.test", None),
            ("a.test:", None),
            ("a.test:8080", Some(8080)),
            ("[::1]", None),
            ("[::1]:8080", Some(8080)),
        ] {
            let authority = RequestAuthority::parse(raw.as_bytes()).expect("an authority");
            assert_eq!(authority.port(), port, "{raw}");
        }
    }
}
