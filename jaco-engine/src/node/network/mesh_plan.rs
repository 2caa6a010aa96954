//! Builds the configuration of the mesh interface. Pure.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use ipnet::IpNet;
use jaco_model::model::{MeshKey, NodeNetworkConfig, NodeNetworkMember};
use jaco_net::{MeshConfig, MeshPeer};

/// Interval of keepalive packets. It is short enough for the NAT of common home routers.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(25);

/// Returns the mesh configuration of a node. It has one peer for each other member that has reported its mesh
/// facts.
pub(crate) fn build_mesh_config(
    network_config: &NodeNetworkConfig,
    port: u16,
    mtu: u32,
) -> MeshConfig {
    // The address has the prefix length of the pool, so that all members are reached through the interface.
    let own = network_config
        .mesh_address
        .and_then(|a| IpNet::new(a, network_config.mesh_pool.prefix_len()).ok());
    let peers: BTreeMap<MeshKey, MeshPeer> =
        network_config.members.values().filter_map(build_peer).collect();
    MeshConfig { addresses: own.into_iter().collect(), listen_port: port, mtu, peers }
}

fn build_peer(member: &NodeNetworkMember) -> Option<(MeshKey, MeshPeer)> {
    let facts = member.mesh.as_ref()?;
    let own = member.mesh_address.map(IpNet::from);
    let allowed = member.blocks.iter().copied().chain(own).collect();
    let endpoint = is_reachable(facts.endpoint).then_some(facts.endpoint);
    Some((facts.public_key, MeshPeer { endpoint, allowed, keepalive: Some(KEEPALIVE_INTERVAL) }))
}

fn is_reachable(endpoint: SocketAddr) -> bool {
    !endpoint.ip().is_unspecified() && endpoint.port() != 0
}

/// Returns the host addresses of the other members. The paths to them limit the packet size.
pub(crate) fn peer_addresses(network_config: &NodeNetworkConfig) -> impl Iterator<Item = IpAddr> {
    let facts = network_config.members.values().filter_map(|member| member.mesh.as_ref());
    facts.map(|facts| facts.endpoint).filter(|e| is_reachable(*e)).map(|endpoint| endpoint.ip())
}
