//! Routes: they send the requests for a domain and path to a service, with options such as authentication.
//!
//! A route may require a password from clients. The type parameter `P` is its form: [`Password`] in a manifest,
//! [`Sealed`](super::Sealed) (encrypted) in the replicated state, [`Hidden`] in responses. So the compiler ensures that the raft
//! log, snapshots and responses never contain a password in plain text.

pub(super) mod cors;
pub(super) mod definition;
mod guards;
mod stored;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{DeploymentName, ProxyProtocol, ServiceName, Span, container::is_default};

/// The value of `timeout: off`: a year, which nodes of every version understand.
pub const NO_ROUTE_TIMEOUT: Span = Span::secs(31_557_600);

/// The placeholder in a route's `login_url` for the encoded URL of the request.
#[doc(hidden)]
pub const LOGIN_URL_PLACEHOLDER: &str = "{url}";

/// The TLS setting of a route.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TlsMode {
    /// The cluster obtains and renews a certificate with ACME.
    #[default]
    Auto,
    /// Plain HTTP only.
    Off,
    /// An imported certificate of this name.
    Imported(String),
}

/// The service that authenticates the requests of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// Its deployment, if that is not the route's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deployment: Option<DeploymentName>,
    /// The service.
    pub service: ServiceName,
    /// The port in its containers.
    pub port: u16,
    /// The path and query of its endpoint.
    pub path: String,
    /// The headers of its response that the application receives, in lower case.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy_headers: Vec<String>,
    /// The path prefixes that need no authentication.
    #[serde(default, skip_serializing_if = "is_default")]
    pub except: Vec<String>,
}

/// The service that terminates TLS for a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsPassthrough {
    /// The service.
    pub service: ServiceName,
    /// Its TLS port.
    pub port: u16,
    /// The PROXY protocol header that begins each connection, if any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxy_protocol: Option<ProxyProtocol>,
    /// True if plain HTTP is redirected to HTTPS instead of being forwarded to the route's port.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirects_http: bool,
}

/// The target of a redirect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedirectSpec {
    /// The new URL, or its beginning.
    pub url: String,
    /// True for status 308, which browsers cache; false for 307.
    #[serde(default, skip_serializing_if = "is_default")]
    pub permanent: bool,
    /// True if the path and query of the request are appended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keep_path: bool,
}

/// Changes of the headers of requests and responses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeaderRules {
    /// Changes of request headers, which the service receives.
    #[serde(skip_serializing_if = "is_default")]
    pub request: HeaderChanges,
    /// Changes of response headers, which the client receives.
    #[serde(skip_serializing_if = "is_default")]
    pub response: HeaderChanges,
}

impl HeaderRules {
    /// Lists the values of the headers that are set.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.request.set.values_mut().chain(self.response.set.values_mut())
    }
}

/// Headers to remove and to set. Setting a header replaces all headers of the same name and takes place after the
/// removal. Names are in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeaderChanges {
    /// Headers to set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<String, String>,
    /// Headers to remove.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// The property by which the ingress recognizes a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stickiness {
    /// A cookie.
    Cookie,
    /// The client's address.
    Ip,
}

/// A rate limit for the requests of one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRate {
    /// The average number of requests in `per`.
    pub requests: u32,
    /// The period.
    pub per: Span,
    /// The number of requests that may come at once.
    pub burst: u32,
}

impl fmt::Display for RequestRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.requests, self.per)?;
        if self.burst != self.requests {
            write!(f, ", {} at once", self.burst)?;
        }
        Ok(())
    }
}

/// The protocol between the ingress and a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteProtocol {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2 without TLS, for example gRPC.
    H2c,
}

/// A password in plain text, from a manifest. Only the serialized form shows it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Password(pub String);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// The placeholder for a password in responses. Serialized as `•••`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Hidden;

impl From<Hidden> for String {
    fn from(_: Hidden) -> Self {
        "•••".to_owned()
    }
}
impl From<String> for Hidden {
    fn from(_: String) -> Self {
        Self
    }
}

/// A format of `htpasswd` in which a route's password may be hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PasswordScheme {
    /// bcrypt.
    Bcrypt,
    /// Apache's iterated MD5.
    Apr1,
    /// SHA-1 without a salt.
    Sha1,
}

impl PasswordScheme {
    /// Returns the format that a password's prefix announces, or `None` for a plain password.
    #[must_use]
    pub fn from_hash(password: &str) -> Option<Self> {
        match password.as_bytes() {
            [b'$', b'2', b'a' | b'b' | b'y', b'$', ..] => Some(Self::Bcrypt),
            _ if password.starts_with("$apr1$") => Some(Self::Apr1),
            _ if password.starts_with("{SHA}") => Some(Self::Sha1),
            _ => None,
        }
    }
}
