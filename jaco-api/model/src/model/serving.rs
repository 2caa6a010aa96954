//! The report about the routes of a domain: their stored definition, and the actual state on each node.

use std::{fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

use super::{
    CertificateSummary, DeploymentName, Digest, Hidden, NodeName, ReplicaId, RouteDefinition,
    ServiceName,
};

/// A port on which a node must listen for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listener {
    /// `http`, `https`, or a published port such as `5432/tcp`.
    pub name: String,
    /// The reason why it is closed; absent if it is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<String>,
}

/// The full report about a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteDetail {
    /// The stored definition.
    #[serde(flatten)]
    pub stored: StoredRoutes,
    /// The actual state on each node, by name.
    pub nodes: Vec<NodeRoutes>,
}

/// The stored definition of a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRoutes {
    /// The domain; empty for routes that match every domain.
    pub domain: String,
    /// Its routes, by path.
    pub routes: Vec<StoredRoute>,
    /// The certificate of the domain; absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateSummary>,
}

/// A route and the deployment it belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRoute {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The route.
    #[serde(flatten)]
    pub route: RouteDefinition<Hidden>,
}

/// The result of comparing the actual routes of a node with the stored ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteMatch {
    /// They are equal.
    Current,
    /// They differ, or the node is behind.
    Stale,
    /// The node does not serve the domain, or a port is closed that must be open.
    Missing,
    /// The node did not answer.
    NotReached,
}

impl RouteMatch {
    /// Returns the stable `snake_case` name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Stale => "stale",
            Self::Missing => "missing",
            Self::NotReached => "not_reached",
        }
    }
}

impl fmt::Display for RouteMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The actual state of a domain on a node, compared with the stored definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRoutes {
    /// The node.
    pub node: NodeName,
    /// The result of the comparison.
    #[serde(rename = "match")]
    pub matches: RouteMatch,
    /// The differences, or the reason why the node was not reached, one line each.
    pub differences: Vec<String>,
    /// The state that the node reported; absent if it was not reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub served: Option<ServedDomain>,
}

/// The actual state of a domain on a node, read from its proxy and its listeners.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedDomain {
    /// Its listeners, by name.
    pub listeners: Vec<Listener>,
    /// The routes of the domain, by path.
    pub routes: Vec<ServedRoute>,
    /// SHA-256 of the leaf certificate that it sends to clients of the domain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaf: Option<Digest>,
}

/// A route that a node serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedRoute {
    /// Its path.
    pub path: String,
    /// Its deployment.
    pub deployment: DeploymentName,
    /// Its service.
    pub service: ServiceName,
    /// Open requests and tunnels.
    pub in_flight: u64,
    /// The replicas that receive its requests.
    pub upstreams: Vec<ServedUpstream>,
}

/// A replica that receives requests from a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedUpstream {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeName,
    /// Its address.
    pub address: SocketAddr,
    /// True if it is draining: it finishes its open requests and gets no new ones.
    pub draining: bool,
    /// True if it is ejected: the node could not connect to it and sends it no requests for a while.
    pub passed_over: bool,
    /// Open requests and tunnels from the node to it.
    pub in_flight: u64,
}
