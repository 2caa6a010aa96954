//! Errors of the firewall, the mesh and the bridges.

use ipnet::IpNet;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NetworkId,
};

use crate::{Contradiction, mesh::MeshKey};

/// A reason why the network of this node is not configured as requested.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetError {
    /// A part of the kernel, or the tool that controls it, is missing or cannot be used at all.
    #[error("{facility} cannot be used on this node")]
    Unavailable {
        /// The missing part, for example `nftables`.
        facility: &'static str,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The kernel refused a change. The previous state is still loaded.
    #[error("the kernel refused the new {what}")]
    Refused {
        /// The refused part, for example `ruleset`.
        what: &'static str,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The state of the kernel cannot be read.
    #[error("the {what} cannot be read from the kernel")]
    Unreadable {
        /// The part that was read, for example `peers`.
        what: &'static str,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Another interface has the name of the mesh. It is not changed.
    #[error("{name} is not a mesh interface: rename it, or use another name for the mesh")]
    ForeignInterface {
        /// The name of the interface.
        name: String,
    },
    /// The host already has another route to the prefix of a peer. It is not changed.
    #[error(
        "the host already has another route to {prefix}: remove it, or use another address pool"
    )]
    RouteTaken {
        /// The destination of the route.
        prefix: IpNet,
    },
    /// This node does not support the requested kind of mesh.
    #[cfg(any(feature = "kernel", feature = "userspace"))]
    #[error(transparent)]
    NoMesh(#[from] crate::mesh::NoMesh),
    /// One prefix belongs to two networks, so the firewall cannot tell which containers may communicate.
    #[error("the prefix {prefix} belongs to both {first} and {second}")]
    OverlappingScopes {
        /// The prefix of `second` that overlaps.
        prefix: IpNet,
        /// The first network.
        first: NetworkId,
        /// The second network.
        second: NetworkId,
    },
    /// A network has a prefix outside every pool. Rules for it would affect other traffic of the host.
    #[error("the prefix {prefix} of {scope} is outside every address pool")]
    OutsidePools {
        /// The prefix.
        prefix: IpNet,
        /// The network of the prefix.
        scope: NetworkId,
    },
    /// The ruleset contradicts itself.
    #[error("the firewall ruleset is inconsistent: {0}")]
    Contradictory(#[from] Contradiction),
    /// The kernel accepted the ruleset but holds different rules.
    #[error("the firewall rules differ from what was loaded: {}", differences.join("; "))]
    NotAsLoaded {
        /// All differences, in words.
        differences: Vec<String>,
    },
    /// Two peers have the same addresses, so the mesh cannot tell where to send a packet.
    #[error("the prefix {prefix} belongs to two mesh peers, {first} and {second}")]
    OverlappingPeers {
        /// The prefix.
        prefix: IpNet,
        /// The first peer.
        first: MeshKey,
        /// The second peer.
        second: MeshKey,
    },
}

impl From<NetError> for ApiError {
    fn from(error: NetError) -> Self {
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        let code = match error {
            NetError::NotAsLoaded { .. } => ErrorCode::IsolationSelfTestFailed,
            _ => ErrorCode::IsolationUnavailable,
        };
        let api = Self::new(code, error.to_string());
        match cause {
            Some(cause) => api.with("cause", cause),
            None => api,
        }
    }
}
