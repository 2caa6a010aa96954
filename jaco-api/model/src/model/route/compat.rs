//! The released form of a route, and its conversion to and from [`RouteDefinition`].
//!
//! Programs construct [`RouteOptions`] field by field, so it cannot grow. The options of 0.1.2 are therefore one entry in its list
//! of removed request headers, with a prefix that no header name can have. That entry exists only in memory: in JSON and protobuf,
//! these options are ordinary fields.

use std::{collections::BTreeMap, convert::Infallible};

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    ForwardAuth, HeaderRules, Hidden, RedirectSpec, RequestRate, RouteProtocol, Stickiness,
    TlsMode, TlsPassthrough,
    cors::CorsPolicy,
    definition::{RouteCheck, RouteDefinition, RouteSettings, convert_passwords, format_url},
};
use crate::model::{Sealed, ServiceName, Span, container::is_default};

/// The beginning of the entry that stores [`RouteExtras`] among the removed request headers.
const EXTRAS_PREFIX: &str = ":extras ";

/// A route: requests for a domain and path go to a service.
///
/// Convert it to a [`RouteDefinition`] to read or change its options. That type has a field for each of them.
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
        other: impl FnMut(&str, P) -> Result<Q, E>,
    ) -> Result<RouteSpec<Q>, E> {
        let Self { domain, path, service, port, tls, options } = self;
        let RouteOptions {
            strip_path,
            redirect_to,
            headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
        } = options;
        let basic_auth = convert_passwords(basic_auth, other)?;
        let options = RouteOptions {
            strip_path,
            redirect_to,
            headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
        };
        Ok(RouteSpec { domain, path, service, port, tls, options })
    }

    /// Replaces the passwords, so that the route can be shown to every caller.
    #[must_use]
    pub fn hidden(self) -> RouteSpec<Hidden> {
        let Ok(route) = self.try_with_passwords(|_, _| Ok::<_, Infallible>(Hidden));
        route
    }

    /// Returns whether clients can use HTTPS, with a certificate of the cluster or of the service.
    #[must_use]
    pub fn has_https(&self) -> bool {
        let extras = self.options.headers.read_extras_or_deny();
        self.tls != TlsMode::Off || extras.passthrough.is_some()
    }

    /// Returns the route's URL without a final slash. A route for every domain has the host `*`.
    #[must_use]
    pub fn url(&self) -> String {
        format_url(self.has_https(), &self.tls, &self.domain, &self.path)
    }
}

/// The options of a [`RouteSpec`]. By default, none is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, bound(deserialize = "P: Deserialize<'de>"))]
pub struct RouteOptions<P = Sealed> {
    /// Removes the path of the route from the request before forwarding it.
    #[serde(skip_serializing_if = "is_default")]
    pub strip_path: bool,
    /// Responds with a redirect instead of forwarding the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<RedirectSpec>,
    /// Changes of headers. They also store forward authentication and the other [`RouteExtras`], so replacing them removes these
    /// options. Change the headers of a [`RouteDefinition`] instead, where that cannot happen.
    #[serde(flatten, serialize_with = "write_headers", deserialize_with = "read_headers")]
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
    #[serde(skip_serializing_if = "is_default")]
    pub compress: bool,
    /// The protocol between the ingress and the service.
    #[serde(skip_serializing_if = "is_default")]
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

impl<P> RouteOptions<P> {
    /// Returns the options that have no field here. If they cannot be read, the result requires an authentication that no request
    /// passes.
    #[must_use]
    #[deprecated(
        since = "0.1.3",
        note = "convert the route to a `RouteDefinition`, which has fields"
    )]
    pub fn extras(&self) -> RouteExtras {
        self.headers.read_extras_or_deny()
    }

    /// Replaces these options, and returns the previous ones. Assigning [`headers`](Self::headers) resets them.
    #[deprecated(
        since = "0.1.3",
        note = "convert the route to a `RouteDefinition`, which has fields"
    )]
    pub fn replace_extras(&mut self, extras: &RouteExtras) -> RouteExtras {
        let previous = self.headers.take_extras();
        self.headers.put_extras(extras);
        previous
    }
}

/// The options of a route that [`RouteOptions`] has no fields for. By default, none is set.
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
}

impl RouteExtras {
    /// Returns the options that stand in for unreadable ones. These may have contained a guard, so no request may pass: the
    /// authentication service is on port 0, where nothing can listen.
    fn deny_all() -> Self {
        let auth = ForwardAuth {
            deployment: None,
            service: ServiceName::new("unreadable-options").expect("this is a service name"),
            port: 0,
            path: "/".to_owned(),
            copy_headers: Vec::new(),
            except: Vec::new(),
        };
        Self { auth: Some(auth), ..Self::default() }
    }
}

/// The options that a [`RouteSpec`] stores among its header rules cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("the options in the header rules of the route {route} cannot be read")]
pub struct UnreadableRoute {
    route: String,
    source: serde_json::Error,
}

impl HeaderRules {
    fn read_extras(&self) -> Result<RouteExtras, serde_json::Error> {
        let removed = &self.request.remove;
        match removed.iter().find_map(|name| name.strip_prefix(EXTRAS_PREFIX)) {
            Some(json) => serde_json::from_str(json),
            None => Ok(RouteExtras::default()),
        }
    }

    /// Reads the extras for a released function that cannot return an error.
    fn read_extras_or_deny(&self) -> RouteExtras {
        self.read_extras().unwrap_or_else(|_| RouteExtras::deny_all())
    }

    /// Removes the extras and returns them, so that only real header rules remain.
    pub(crate) fn take_extras(&mut self) -> RouteExtras {
        let extras = self.read_extras_or_deny();
        self.request.remove.retain(|name| !name.starts_with(EXTRAS_PREFIX));
        extras
    }

    /// Stores the extras, in place of any earlier ones.
    pub(crate) fn put_extras(&mut self, extras: &RouteExtras) {
        self.request.remove.retain(|name| !name.starts_with(EXTRAS_PREFIX));
        if !is_default(extras) {
            let json = serde_json::to_string(extras).expect("the extras have only string keys");
            self.request.remove.push(format!("{EXTRAS_PREFIX}{json}"));
        }
    }
}

/// The serialized form of the field `headers` of [`RouteOptions`].
#[derive(Serialize, Deserialize)]
struct HeadersAndExtras {
    #[serde(default, skip_serializing_if = "is_default")]
    headers: HeaderRules,
    #[serde(flatten)]
    extras: RouteExtras,
}

fn write_headers<S: Serializer>(headers: &HeaderRules, to: S) -> Result<S::Ok, S::Error> {
    let mut headers = headers.clone();
    let extras = headers.take_extras();
    HeadersAndExtras { headers, extras }.serialize(to)
}

fn read_headers<'de, D: Deserializer<'de>>(from: D) -> Result<HeaderRules, D::Error> {
    let HeadersAndExtras { mut headers, extras } = HeadersAndExtras::deserialize(from)?;
    headers.put_extras(&extras);
    Ok(headers)
}

impl<P> RouteDefinition<P> {
    /// Converts a route for a released function that cannot return an error. If its options cannot be read, no request passes the
    /// result.
    #[must_use]
    #[doc(hidden)]
    pub fn from_spec_or_deny(spec: RouteSpec<P>) -> Self {
        let RouteSpec { domain, path, service, port, tls, options } = spec;
        let RouteOptions {
            strip_path,
            redirect_to,
            mut headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
        } = options;
        let RouteExtras {
            auth,
            allow_preflight,
            exact_path,
            passthrough,
            check,
            literal_path,
            upstream_tls,
            cors,
            login_url,
            forward_password,
            port_from_image,
        } = headers.take_extras();

        let options = RouteSettings {
            strip_path,
            redirect_to,
            headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
            auth,
            allow_preflight,
            exact_path,
            passthrough,
            check,
            literal_path,
            upstream_tls,
            cors,
            login_url,
            forward_password,
            port_from_image,
        };
        Self { domain, path, service, port, tls, options }
    }
}

impl<P> TryFrom<RouteSpec<P>> for RouteDefinition<P> {
    type Error = UnreadableRoute;

    fn try_from(spec: RouteSpec<P>) -> Result<Self, UnreadableRoute> {
        match spec.options.headers.read_extras() {
            Ok(_) => Ok(Self::from_spec_or_deny(spec)),
            Err(source) => Err(UnreadableRoute { route: spec.url(), source }),
        }
    }
}

impl<P> From<RouteDefinition<P>> for RouteSpec<P> {
    fn from(route: RouteDefinition<P>) -> Self {
        let RouteDefinition { domain, path, service, port, tls, options } = route;
        // Names all fields, so that a new one must be considered here.
        let RouteSettings {
            strip_path,
            redirect_to,
            mut headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
            auth,
            allow_preflight,
            exact_path,
            passthrough,
            check,
            literal_path,
            upstream_tls,
            cors,
            login_url,
            forward_password,
            port_from_image,
        } = options;
        headers.put_extras(&RouteExtras {
            auth,
            allow_preflight,
            exact_path,
            passthrough,
            check,
            literal_path,
            upstream_tls,
            cors,
            login_url,
            forward_password,
            port_from_image,
        });

        let options = RouteOptions {
            strip_path,
            redirect_to,
            headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
        };
        Self { domain, path, service, port, tls, options }
    }
}
