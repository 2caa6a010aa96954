//! Defines the policy of a route: forward authentication, CORS, TLS passthrough, maintenance and
//! error pages.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderName, StatusCode};
use ipnet::IpNet;
use jaco_model::model::CorsPolicy;

use super::{Credential, Upstream};
use crate::proxy::ProxyHeader;

/// Policies by the domain and path of their routes, for
/// [`Ingress::set_with_policies`](crate::Ingress::set_with_policies).
pub type RoutePolicies = BTreeMap<(String, String), RoutePolicy>;

/// The guards and pages of a route, in its [options](super::IngressRouteOptions::policy). By
/// default there are none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoutePolicy {
    /// Matches only the path itself. The paths below it go to the route with the next shorter prefix.
    pub exact_path: bool,
    /// Compares paths with this text character by character, instead of by whole segments. It must
    /// be the route's path, with or without a final slash.
    pub literal_path: Option<String>,
    /// Connects to the replicas with TLS and HTTP/1.1, without verifying their certificates.
    pub upstream_tls: bool,
    /// Responds to CORS preflight requests, and adds the CORS headers to other responses.
    pub cors: Option<CorsPolicy>,
    /// Forwards the `Authorization` header although the route has `basic_auth`.
    pub forward_password: bool,
    /// The URL or path to which a client is redirected if the service of `auth` responds with 401.
    /// `{url}` stands for the encoded URL of the request.
    pub login_url: Option<String>,
    /// More users for `basic_auth`, whose passwords are hashes of `htpasswd`.
    pub hashed_users: Vec<Credential>,
    /// Lets CORS preflight requests pass without authentication.
    pub allow_preflight: bool,
    /// Asks another service whether a request may pass. Clients cannot send identity headers through any route to the same
    /// application.
    pub auth: Option<AuthEndpoint>,
    /// Forwards the domain's TLS connections. Only the route for `/` can do that.
    pub passthrough: Option<PassthroughTarget>,
    /// Responds with status 503 to all clients outside these ranges.
    pub maintenance: Option<Vec<IpNet>>,
    /// The HTML of that response.
    pub maintenance_page: Option<Bytes>,
    /// The HTML of the errors that the ingress itself reports, by status. `None` stands for every other status.
    pub error_pages: BTreeMap<Option<StatusCode>, Bytes>,
}

/// A service that authenticates requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthEndpoint {
    /// Its replicas.
    pub upstreams: Vec<Upstream>,
    /// The path and query of its endpoint.
    pub path: String,
    /// The headers of its response that the application receives.
    pub copy_headers: Vec<HeaderName>,
    /// The path prefixes that need no authentication.
    pub except: Vec<String>,
}

/// A service that terminates TLS itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PassthroughTarget {
    /// Its replicas, with their TLS port.
    pub upstreams: Vec<Upstream>,
    /// The PROXY protocol header that they expect, if any.
    pub proxy_header: Option<ProxyHeader>,
    /// Redirects plain HTTP to HTTPS instead of forwarding it.
    pub redirects_http: bool,
}

impl RoutePolicy {
    /// Lists the replicas that it uses besides the route's own.
    pub(crate) fn upstreams(&self) -> impl Iterator<Item = &[Upstream]> {
        let auth = self.auth.iter().map(|auth| &auth.upstreams[..]);
        auth.chain(self.passthrough.iter().map(|target| &target.upstreams[..]))
    }

    /// Returns whether maintenance keeps a client out.
    pub(crate) fn is_closed_to(&self, client: std::net::IpAddr) -> bool {
        self.maintenance
            .as_ref()
            .is_some_and(|allowed| !allowed.iter().any(|range| range.contains(&client)))
    }
}
