//! The ingress configuration of a node, as plain data: the replicas behind each route and published port.

use std::net::IpAddr;

use super::{DeploymentName, NodeName, ProxyProtocol, ReplicaId, ServiceName};

/// A published port of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrontPort {
    /// Its deployment.
    pub deployment: DeploymentName,
    /// The service.
    pub service: ServiceName,
    /// The port in its containers.
    pub target: u16,
    /// The version of the PROXY protocol header that begins each connection to a replica; absent for none.
    pub proxy_protocol: Option<ProxyProtocol>,
    /// The replicas that receive the connections.
    pub backends: Vec<Backend>,
}

/// A replica that can receive requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backend {
    /// The replica.
    pub replica: ReplicaId,
    /// Its node.
    pub node: NodeName,
    /// Its address in the first of its networks.
    pub address: IpAddr,
    /// True if it is draining: it finishes its open requests and gets no new ones.
    pub draining: bool,
}
