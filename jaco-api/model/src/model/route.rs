//! Routes: they send the requests for a domain and path to a service, with options such as authentication.
//!
//! A route may require a password from clients. The type parameter `P` is its form: [`Password`] in a manifest,
//! [`Sealed`] (encrypted) in the replicated state, [`Hidden`] in responses. So the compiler ensures that the raft
//! log, snapshots and responses never contain a password in plain text.

use std::{collections::BTreeMap, fmt};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Sealed, ServiceName, Span};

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

/// A route: requests for a domain and path go to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSpec<P = Sealed> {
    /// Domain; empty matches every domain.
    pub domain: String,
    /// Path prefix, which matches whole segments; `/` matches every path.
    pub path: String,
    /// The service.
    pub service: ServiceName,
    /// Port in its containers.
    pub port: u16,
    /// Its TLS setting.
    pub tls: TlsMode,
    /// Its options.
    #[serde(flatten)]
    pub options: RouteOptions<P>,
}

impl<P> RouteSpec<P> {
    /// Converts the passwords of the route. `other` gets each user with the password.
    ///
    /// # Errors
    /// The first error of `other`.
    pub fn try_with_passwords<Q, E>(
        self,
        mut other: impl FnMut(&str, P) -> Result<Q, E>,
    ) -> Result<RouteSpec<Q>, E> {
        let Self { domain, path, service, port, tls, options } = self;
        let users = options.basic_auth.into_iter();
        let basic_auth = users
            .map(|(user, password)| Ok((user.clone(), other(&user, password)?)))
            .collect::<Result<_, E>>()?;
        let options = RouteOptions {
            basic_auth,
            strip_path: options.strip_path,
            redirect_to: options.redirect_to,
            headers: options.headers,
            timeout: options.timeout,
            max_body: options.max_body,
            sticky: options.sticky,
            rate_limit: options.rate_limit,
            allow: options.allow,
            deny: options.deny,
            compress: options.compress,
            protocol: options.protocol,
        };
        Ok(RouteSpec { domain, path, service, port, tls, options })
    }

    /// Replaces the passwords, so that the route can be shown to every caller.
    #[must_use]
    pub fn hidden(self) -> RouteSpec<Hidden> {
        let hide = |_: &str, _| Ok::<_, std::convert::Infallible>(Hidden);
        match self.try_with_passwords(hide) {
            Ok(route) => route,
            Err(never) => match never {},
        }
    }
}

/// The options of a route. By default, none is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, bound(deserialize = "P: Deserialize<'de>"))]
pub struct RouteOptions<P = Sealed> {
    /// Removes the path of the route from the request before forwarding it.
    #[serde(skip_serializing_if = "super::container::is_default")]
    pub strip_path: bool,
    /// Responds with a redirect instead of forwarding the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<RedirectSpec>,
    /// Changes of headers. They also store the [`extras`](Self::extras).
    #[serde(flatten, with = "super::route_extras")]
    pub headers: HeaderRules,
    /// Timeout from the last byte of the request to the head of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// Largest body of a request, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_body: Option<u64>,
    /// Sends all requests of a client to the same replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky: Option<Stickiness>,
    /// Requires HTTP basic authentication: passwords by user. Empty requires none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub basic_auth: BTreeMap<String, P>,
    /// Limits the requests of one client, on each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RequestRate>,
    /// Client addresses that are allowed. Empty allows all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<IpNet>,
    /// Client addresses that are denied, even if they are in `allow`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<IpNet>,
    /// Compresses responses for clients that accept it.
    #[serde(skip_serializing_if = "super::container::is_default")]
    pub compress: bool,
    /// The protocol between the ingress and the service.
    #[serde(skip_serializing_if = "super::container::is_default")]
    pub protocol: RouteProtocol,
}

// A derived implementation would require `P: Default`.
impl<P> Default for RouteOptions<P> {
    fn default() -> Self {
        Self {
            strip_path: false,
            redirect_to: None,
            headers: HeaderRules::default(),
            timeout: None,
            max_body: None,
            sticky: None,
            basic_auth: BTreeMap::new(),
            rate_limit: None,
            allow: Vec::new(),
            deny: Vec::new(),
            compress: false,
            protocol: RouteProtocol::default(),
        }
    }
}

/// The target of a redirect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedirectSpec {
    /// The new URL, or its beginning.
    pub url: String,
    /// True for status 308, which browsers cache; false for 307.
    #[serde(default, skip_serializing_if = "super::container::is_default")]
    pub permanent: bool,
    /// True if the path and query of the request are appended.
    #[serde(default, skip_serializing_if = "super::container::is_default")]
    pub keep_path: bool,
}

/// Changes of the headers of requests and responses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeaderRules {
    /// Changes of request headers, which the service receives.
    #[serde(skip_serializing_if = "super::container::is_default")]
    pub request: HeaderChanges,
    /// Changes of response headers, which the client receives.
    #[serde(skip_serializing_if = "super::container::is_default")]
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

#[cfg(test)]
mod tests {
    use super::*;

    fn route(options: RouteOptions<Password>) -> RouteSpec<Password> {
        RouteSpec {
            domain: "shop.example".to_owned(),
            path: "/".to_owned(),
            service: "web".parse().unwrap(),
            port: 80,
            tls: TlsMode::Off,
            options,
        }
    }

    #[test]
    fn a_route_without_options_is_written_without_them() {
        let plain = route(RouteOptions::default());
        let text = serde_json::to_string(&plain).unwrap();
        assert_eq!(
            text,
            r#"{"domain":"shop.example","path":"/","service":"web","port":80,"tls":"off"}"#
        );
        assert_eq!(serde_json::from_str::<RouteSpec<Password>>(&text).unwrap(), plain);
    }

    #[test]
    fn passwords_are_not_shown() {
        let basic_auth = BTreeMap::from([("ann".to_owned(), Password("hunter2".to_owned()))]);
        let plain = route(RouteOptions { basic_auth, strip_path: true, ..Default::default() });
        assert!(!format!("{plain:?}").contains("hunter2"));
        let hidden = plain.hidden();
        assert!(hidden.options.strip_path);
        let text = serde_json::to_string(&hidden).unwrap();
        assert!(text.contains(r#""basic_auth":{"ann":"•••"}"#), "{text}");
        assert_eq!(serde_json::from_str::<RouteSpec<Hidden>>(&text).unwrap(), hidden);
    }
}
