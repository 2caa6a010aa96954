//! Describes the HTTP routes of a node as plain data and finds the route of a request.
//!
//! Input is a [`IngressConfig`], the complete configuration; output is an immutable routing [`Table`]. This module opens no
//! sockets, reads no clock and does not know which replicas run: that is the job of `proxy`.

mod compile;
mod host;
mod hosts;
mod options;
mod path;
mod policy;
mod table;

use std::{collections::BTreeMap, net::SocketAddr};

use jaco_model::model::{DeploymentName, NodeName, ReplicaId, ServiceName, TlsMode};

pub use compile::{LeftOut, Reason};
pub use host::{InvalidHost, host_of};
pub use options::{
    Credential, HeaderEdits, IngressRouteOptions, RateLimit, Redirect, Sticky, UpstreamProtocol,
};
pub(crate) use path::{find_cut_rest, strip_literal, strip_prefix};
pub use path::{normal, without_prefix};
pub use policy::{AuthEndpoint, PassthroughTarget, RoutePolicies, RoutePolicy};
pub(crate) use table::PrefixEnd;
pub use table::Table;

/// The complete HTTP configuration of one node. A new value replaces the previous one as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IngressConfig {
    /// The routes of the cluster. Of two routes with the same domain and path, the first one is served.
    pub routes: Vec<Route>,
    /// The answers to HTTP-01 challenges of a CA: key authorizations by token.
    pub challenges: BTreeMap<String, String>,
}

/// Sends the requests for a domain and path to a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// A host name, a wildcard for exactly one label such as `*.example.com`, or the empty string, which matches every
    /// name without a route of its own.
    pub domain: String,
    /// The path prefix, which matches whole segments; `/` matches every path.
    pub path: String,
    /// The TLS mode.
    pub tls: TlsMode,
    /// True if there is a certificate for the domain. Without one, requests are served over plain HTTP.
    pub has_certificate: bool,
    /// The deployment of the service.
    pub deployment: DeploymentName,
    /// The service that gets the requests.
    pub service: ServiceName,
    /// The running and healthy replicas, and those that are being drained.
    pub upstreams: Vec<Upstream>,
    /// The options of the route.
    pub options: IngressRouteOptions,
}

/// A replica that requests can be sent to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upstream {
    /// The address on which the replica listens.
    pub address: SocketAddr,
    /// The identity of the replica.
    pub replica: ReplicaId,
    /// The node on which it runs.
    pub node: NodeName,
    /// True if it runs on this node.
    pub local: bool,
    /// True if the replica finishes its open requests and gets no new ones.
    pub draining: bool,
}
