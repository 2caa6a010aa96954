//! Selects the DNS servers for containers that name some of their own. Pure.

use std::net::{IpAddr, SocketAddr};

use jaco_model::model::{NetworkId, NodeNetworkConfig, ReplicaId};
use jaco_net::dns::ContainerForwarders;
use jaco_state::assignment::NameServers;

use super::dns_zone::DNS_PORT;

/// Returns the DNS forwarders of this node's containers. The host sends the queries in place of the container,
/// so it uses no server that the container itself could not reach: no container in another network, and no node
/// address in the mesh.
pub(crate) fn build_container_forwarders(
    network_config: &NodeNetworkConfig,
    servers: &NameServers,
) -> ContainerForwarders {
    let addresses =
        |replica: &ReplicaId| network_config.containers.get(replica).into_iter().flatten();
    let forwarders = servers.iter().flat_map(|(replica, servers)| {
        addresses(replica).map(move |(_, address)| {
            let allowed = servers
                .iter()
                .filter_map(|server| reachable_server(network_config, replica, *address, *server));
            (*address, allowed.map(|server| SocketAddr::new(server, DNS_PORT)).collect())
        })
    });
    ContainerForwarders {
        servers: forwarders.collect(),
        starting: servers.keys().any(|replica| addresses(replica).next().is_none()),
    }
}

/// Returns the address of a server that the container with the address `own` names. `None` if the container
/// cannot reach it.
fn reachable_server(
    network_config: &NodeNetworkConfig,
    replica: &ReplicaId,
    own: IpAddr,
    server: IpAddr,
) -> Option<IpAddr> {
    if server.is_loopback() {
        // The server runs in the container itself.
        return Some(own);
    }
    if network_config.mesh_pool.contains(&server) || network_config.service_pool.contains(&server) {
        return None;
    }
    if !network_config.pools.iter().any(|pool| pool.contains(&server)) {
        return Some(server);
    }
    let networks = network_config.containers.get(replica)?.keys().filter_map(|network| {
        let deployment = replica.deployment.clone();
        let network = network.clone();
        network_config.networks.get(&NetworkId { deployment, network })
    });
    let mut blocks = networks.flat_map(|network| &network.blocks);
    blocks.any(|block| block.contains(&server)).then_some(server)
}
