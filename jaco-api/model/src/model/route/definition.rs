//! A route with a field for each of its options.

use std::{collections::BTreeMap, convert::Infallible};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{
    ForwardAuth, HeaderRules, Hidden, RedirectSpec, RequestRate, RouteProtocol, Stickiness,
    TlsMode, TlsPassthrough, cors::CorsPolicy,
};
use crate::model::{Domain, Sealed, ServiceName, Span, container::is_default};

/// A route: requests for a domain and path go to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RouteDefinition<P = Sealed> {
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

impl<P> RouteDefinition<P> {
    /// Creates a route without options, whose certificate the cluster obtains. An empty `domain` matches every domain.
    #[must_use]
    pub fn new(domain: &str, path: &str, service: ServiceName, port: u16) -> Self {
        Self {
            domain: domain.to_owned(),
            path: path.to_owned(),
            service,
            port,
            tls: TlsMode::Auto,
            options: RouteOptions::default(),
        }
    }

    /// Replaces its TLS setting.
    #[must_use]
    pub fn with_tls(self, tls: TlsMode) -> Self {
        Self { tls, ..self }
    }

    /// Replaces its options.
    #[must_use]
    pub fn with_options(self, options: RouteOptions<P>) -> Self {
        Self { options, ..self }
    }

    /// Returns whether clients can use HTTPS, with a certificate of the cluster or of the service.
    #[must_use]
    pub fn has_https(&self) -> bool {
        self.tls != TlsMode::Off || self.options.passthrough.is_some()
    }

    /// Returns the route's URL without a final slash. A route for every domain has the host `*`.
    #[must_use]
    pub fn url(&self) -> String {
        // Plain HTTP works before an import, and redirects afterwards.
        let is_secured = self.has_https() && !needs_import(&self.tls, &self.domain);
        let scheme = if is_secured { "https" } else { "http" };
        let host = if self.domain.is_empty() { "*" } else { &self.domain };
        format!("{scheme}://{host}{}", self.path.trim_end_matches('/'))
    }

    /// Converts the passwords of the route. `convert` gets each user with the password.
    ///
    /// # Errors
    /// The first error of `convert`.
    pub fn try_with_passwords<Q, E>(
        self,
        convert: impl FnMut(&str, P) -> Result<Q, E>,
    ) -> Result<RouteDefinition<Q>, E> {
        let Self { domain, path, service, port, tls, options } = self;
        let options = RouteOptions {
            basic_auth: convert_passwords(options.basic_auth, convert)?,
            strip_path: options.strip_path,
            redirect_to: options.redirect_to,
            headers: options.headers,
            auth: options.auth,
            allow_preflight: options.allow_preflight,
            exact_path: options.exact_path,
            passthrough: options.passthrough,
            check: options.check,
            timeout: options.timeout,
            max_body: options.max_body,
            sticky: options.sticky,
            rate_limit: options.rate_limit,
            allow: options.allow,
            deny: options.deny,
            compress: options.compress,
            protocol: options.protocol,
            literal_path: options.literal_path,
            upstream_tls: options.upstream_tls,
            cors: options.cors,
            login_url: options.login_url,
            forward_password: options.forward_password,
            port_from_image: options.port_from_image,
        };
        Ok(RouteDefinition { domain, path, service, port, tls, options })
    }

    /// Replaces the passwords, so that the route can be shown to every caller.
    #[must_use]
    pub fn hidden(self) -> RouteDefinition<Hidden> {
        let Ok(route) = self.try_with_passwords(|_, _| Ok::<_, Infallible>(Hidden));
        route
    }
}

/// The options of a route. By default, none is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, bound(deserialize = "P: Deserialize<'de>"))]
#[non_exhaustive]
pub struct RouteOptions<P = Sealed> {
    /// Removes the path of the route from the request before forwarding it.
    #[serde(skip_serializing_if = "is_default")]
    pub strip_path: bool,
    /// Responds with a redirect instead of forwarding the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<RedirectSpec>,
    /// Changes of the headers of requests and responses.
    #[serde(skip_serializing_if = "is_default")]
    pub headers: HeaderRules,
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
    /// Sends a request at regular times, so that an outage is noticed without clients.
    #[serde(skip_serializing_if = "is_default")]
    pub check: Option<RouteCheck>,
    /// Compares paths with this text character by character, instead of by whole segments. It is
    /// the route's path as it was written, with its final slash. The path `/` never has it.
    #[serde(skip_serializing_if = "is_default")]
    pub literal_path: Option<String>,
    /// Connects to the service with TLS and HTTP/1.1, without verifying its certificate. A manifest
    /// writes this as `protocol: https`.
    #[serde(skip_serializing_if = "is_default")]
    pub upstream_tls: bool,
    /// Responds to CORS preflight requests, and adds the CORS headers to other responses.
    #[serde(skip_serializing_if = "is_default")]
    pub cors: Option<CorsPolicy>,
    /// The URL or path to which a client is redirected if the service of `auth` responds with 401.
    /// `{url}` stands for the encoded URL of the request.
    #[serde(skip_serializing_if = "is_default")]
    pub login_url: Option<String>,
    /// Forwards the `Authorization` header of `basic_auth` to the service.
    #[serde(skip_serializing_if = "is_default")]
    pub forward_password: bool,
    /// The lowest TCP port that the image exposes replaces `port` if it is lower, or if `port` is 0.
    /// An apply resolves and clears this option.
    #[serde(skip_serializing_if = "is_default")]
    pub port_from_image: bool,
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
    #[serde(skip_serializing_if = "is_default")]
    pub compress: bool,
    /// The protocol between the ingress and the service.
    #[serde(skip_serializing_if = "is_default")]
    pub protocol: RouteProtocol,
}

/// A request that the cluster sends through a route at regular times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RouteCheck {
    /// The path and the query, as a client would send them.
    pub path: String,
    /// The expected status. If it is absent, every status below 400 passes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub status: Option<u16>,
    /// The time between two requests.
    pub interval: Span,
}

impl RouteCheck {
    /// Creates a check that runs every 30 seconds, and passes with every status below 400.
    #[must_use]
    pub fn new(path: impl Into<String>) -> Self {
        Self { path: path.into(), status: None, interval: Span::secs(30) }
    }

    /// Returns whether a response with this status passes.
    #[must_use]
    pub fn accepts(&self, status: u16) -> bool {
        self.status.map_or(status < 400, |expected| status == expected)
    }
}

// A derived implementation would require `P: Default`.
impl<P> Default for RouteOptions<P> {
    fn default() -> Self {
        Self {
            strip_path: false,
            redirect_to: None,
            headers: HeaderRules::default(),
            auth: None,
            allow_preflight: false,
            exact_path: false,
            passthrough: None,
            timeout: None,
            max_body: None,
            sticky: None,
            basic_auth: BTreeMap::new(),
            rate_limit: None,
            allow: Vec::new(),
            deny: Vec::new(),
            compress: false,
            protocol: RouteProtocol::default(),
            check: None,
            literal_path: None,
            upstream_tls: false,
            cors: None,
            login_url: None,
            forward_password: false,
            port_from_image: false,
        }
    }
}

/// Returns true if a route asks for a certificate that will never be ordered.
pub(super) fn needs_import(tls: &TlsMode, domain: &str) -> bool {
    *tls == TlsMode::Auto && domain.parse().is_ok_and(|domain: Domain| domain.is_private())
}

fn convert_passwords<P, Q, E>(
    passwords: BTreeMap<String, P>,
    mut convert: impl FnMut(&str, P) -> Result<Q, E>,
) -> Result<BTreeMap<String, Q>, E> {
    let mut converted = BTreeMap::new();
    for (user, password) in passwords {
        let password = convert(&user, password)?;
        converted.insert(user, password);
    }
    Ok(converted)
}
