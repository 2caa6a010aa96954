//! The options of routes that are newer than [`RouteOptions`].
//!
//! Programs construct that type field by field, so it cannot grow. Its extras are therefore one entry in the list of removed
//! request headers, with a prefix that no header name can have. In JSON and protobuf they are ordinary fields.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    DeploymentName, HeaderRules, ProxyProtocol, RouteOptions, RouteSpec, ServiceName, Span,
    TlsMode, container::is_default,
};

const PREFIX: &str = ":extras ";

/// The value of `timeout: off`: a year, which nodes of every version understand.
pub const NO_ROUTE_TIMEOUT: Span = Span::secs(31_557_600);

/// More options of a route. By default, none is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RouteExtras {
    /// Asks another service whether a request may pass.
    #[serde(skip_serializing_if = "is_default")]
    pub auth: Option<ForwardAuth>,
    /// Lets CORS preflight requests pass without authentication.
    #[serde(skip_serializing_if = "is_default")]
    pub allow_preflight: bool,
    /// Matches only the path itself, and nothing below it.
    #[serde(skip_serializing_if = "is_default")]
    pub exact_path: bool,
    /// Forwards the domain's TLS connections without decrypting them. The route's own TLS mode is then off.
    #[serde(skip_serializing_if = "is_default")]
    pub passthrough: Option<TlsPassthrough>,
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

impl HeaderRules {
    fn extras(&self) -> RouteExtras {
        let stored = self.request.remove.iter().find_map(|name| name.strip_prefix(PREFIX));
        stored.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    fn replace_extras(&mut self, extras: &RouteExtras) -> RouteExtras {
        let previous = self.extras();
        self.request.remove.retain(|name| !name.starts_with(PREFIX));
        if !is_default(extras) {
            let json = serde_json::to_string(extras).expect("the extras have only string keys");
            self.request.remove.push(format!("{PREFIX}{json}"));
        }
        previous
    }
}

impl<P> RouteOptions<P> {
    /// Returns the options that have no field here.
    #[must_use]
    pub fn extras(&self) -> RouteExtras {
        self.headers.extras()
    }

    /// Replaces these options, and returns the previous ones. Assigning [`headers`](Self::headers) resets them.
    pub fn replace_extras(&mut self, extras: &RouteExtras) -> RouteExtras {
        self.headers.replace_extras(extras)
    }
}

impl<P> RouteSpec<P> {
    /// Returns whether clients can use HTTPS, with a certificate of the cluster or of the service.
    #[must_use]
    pub fn has_https(&self) -> bool {
        self.tls != TlsMode::Off || self.options.extras().passthrough.is_some()
    }

    /// Returns the route's URL without a final slash. A route for every domain has the host `*`.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.has_https() { "https" } else { "http" };
        let host = if self.domain.is_empty() { "*" } else { &self.domain };
        format!("{scheme}://{host}{}", self.path.trim_end_matches('/'))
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
            _ => password.starts_with("{SHA}").then_some(Self::Sha1),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct HeadersAndExtras {
    #[serde(default, skip_serializing_if = "is_default")]
    headers: HeaderRules,
    #[serde(flatten)]
    extras: RouteExtras,
}

pub(super) fn serialize<S: Serializer>(headers: &HeaderRules, to: S) -> Result<S::Ok, S::Error> {
    let mut headers = headers.clone();
    let extras = headers.replace_extras(&RouteExtras::default());
    HeadersAndExtras { headers, extras }.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<HeaderRules, D::Error> {
    let HeadersAndExtras { mut headers, extras } = HeadersAndExtras::deserialize(from)?;
    headers.replace_extras(&extras);
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{model::Hidden, pb};

    #[test]
    fn extras_are_ordinary_fields_in_json_and_protobuf() {
        let json = r#"{"domain":"a.test","path":"/","service":"web","port":80,"tls":"off","headers":{"request":{"remove":["x"]}},"auth":{"service":"sso","port":1,"path":"/"},"compress":true}"#;
        let route: RouteSpec<Hidden> = serde_json::from_str(json).unwrap();
        assert_eq!(route.options.extras().auth.unwrap().service.as_str(), "sso");
        assert_eq!(serde_json::to_string(&route).unwrap(), json);
        let message = pb::Route::from(route.clone());
        assert_eq!(message.options.clone().unwrap().request_headers.unwrap().remove, ["x"]);
        assert_eq!(RouteSpec::try_from(message).unwrap(), route);
    }
}
