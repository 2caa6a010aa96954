//! Labels that mark JACO's containers, networks and volumes.

use std::collections::BTreeMap;

/// Labels by key.
pub type Labels = BTreeMap<String, String>;

/// Keys of the labels that JACO sets. They override the user's labels.
pub mod label {
    /// The cluster a container, network or volume belongs to.
    pub const CLUSTER: &str = "jaco.cluster_id";
    /// The deployment.
    pub const DEPLOYMENT: &str = "jaco.deployment";
    /// The service.
    pub const SERVICE: &str = "jaco.service";
    /// The replica.
    pub const REPLICA: &str = "jaco.replica_id";
    /// The generation of the replica.
    pub const GENERATION: &str = "jaco.generation";
    /// The revision that created this generation.
    pub const REVISION: &str = "jaco.revision";
    /// The time of a scheduled run, in RFC 3339.
    pub const SCHEDULED_RUN: &str = "jaco.tick";
    /// The engine's id of the main container that a sidecar is attached to.
    pub const MAIN_CONTAINER: &str = "jaco.lead";
    /// The key of a network in its compose file.
    pub const NETWORK: &str = "jaco.network";
    /// The addresses of a network on this node.
    pub const SUBNET: &str = "jaco.subnet";
    /// Present when the node filters and translates the traffic of the network instead of the engine.
    pub const POLICED: &str = "jaco.policed";
    /// The mode in which the engine forwards packets to the containers of a network. Absent when the engine has only
    /// one, and for its default mode if other nodes reach the containers in that mode, too.
    pub const GATEWAY_MODE: &str = "jaco.gateway_mode";
}
