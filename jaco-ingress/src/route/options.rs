//! Defines the options of a route.

use std::{fmt, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;
use zeroize::Zeroizing;

use super::RoutePolicy;

/// The options of a route. By default none is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IngressRouteOptions {
    /// Removes the path prefix before the request is forwarded, and sends it in `X-Forwarded-Prefix`.
    pub strip_path: bool,
    /// Answers with a redirect instead of forwarding the request.
    pub redirect: Option<Redirect>,
    /// Changes the headers that the service gets.
    pub request_headers: HeaderEdits,
    /// Changes the headers that the client gets.
    pub response_headers: HeaderEdits,
    /// The longest time from the last byte of the request to the head of the response.
    pub timeout: Option<Duration>,
    /// The largest request body, in bytes.
    pub max_body: Option<u64>,
    /// Keeps each client on one replica for as long as that replica exists.
    pub sticky: Option<Sticky>,
    /// The names and passwords that are accepted. `None` admits every client without a password; an empty list admits
    /// none.
    pub basic_auth: Option<Vec<Credential>>,
    /// Limits the requests of one client to this node.
    pub rate_limit: Option<RateLimit>,
    /// The client addresses that are allowed; an empty list allows all.
    pub allow: Vec<IpNet>,
    /// The client addresses that are denied, even if they are in `allow`.
    pub deny: Vec<IpNet>,
    /// Compresses responses for clients that accept gzip.
    pub compress: bool,
    /// The protocol of the service.
    pub protocol: UpstreamProtocol,
    /// Forward authentication, CORS, TLS passthrough, maintenance and error pages.
    pub policy: RoutePolicy,
}

/// Identifies a client whose requests go to one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sticky {
    /// Identifies the client by a cookie that names the replica of its first response.
    Cookie,
    /// Identifies the client by its address. Every node chooses the same replica. When a replica goes, only its own
    /// clients get another one.
    Address,
}

/// The protocol that a service speaks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum UpstreamProtocol {
    /// HTTP/1.1.
    #[default]
    Http1,
    /// HTTP/2 without TLS, from the first byte: gRPC.
    H2c,
}

/// Redirects a request to another URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redirect {
    /// The start of the new URL, such as `https://www.example.com`.
    pub to: String,
    /// Sends 308, which browsers may cache, instead of 307.
    pub permanent: bool,
    /// Appends the path and query of the request to the URL.
    pub keep_path: bool,
}

/// Changes headers: first removes some, then sets others, replacing those with the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeaderEdits {
    /// The headers to set.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// The headers to remove.
    pub remove: Vec<HeaderName>,
}

impl HeaderEdits {
    /// Returns true if there is nothing to change.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty()
    }

    /// Applies the changes to `headers`.
    pub fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
    }
}

/// A user name with its password. Debug output omits the password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The user name. It cannot contain a colon.
    pub user: String,
    /// The password. Its memory is wiped when it is dropped.
    pub password: Zeroizing<String>,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Limits requests with a token bucket that is refilled evenly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RateLimit {
    /// The average number of requests per period.
    pub requests: u32,
    /// The period. Zero counts as one millisecond.
    pub per: Duration,
    /// The number of requests that are allowed at once. Zero counts as one.
    pub burst: u32,
}

impl RateLimit {
    /// Returns the average number of requests per second.
    #[must_use]
    pub fn per_second(&self) -> f64 {
        f64::from(self.requests) / self.per.max(Duration::from_millis(1)).as_secs_f64()
    }
}
