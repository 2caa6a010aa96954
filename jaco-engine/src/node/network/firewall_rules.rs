//! Builds the ruleset of the firewall. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use jaco_model::model::{NetworkId, NetworkName, NodeNetworkConfig, NodeNetworkService};
use jaco_net::{Bridge, IngressPort, InterfaceName, MeshLink, PortTargets, Ruleset};
use jaco_state::state::State;

use super::{
    mesh::Mesh,
    plan::{SharedNetworks, reachable_replicas},
};

/// Returns the ruleset of a node.
pub(crate) fn build_ruleset(network_config: &NodeNetworkConfig, mesh: Option<&Mesh>) -> Ruleset {
    let members = network_config.members.values().filter_map(|member| member.mesh_address);
    let link = mesh.and_then(|mesh| mesh.interface.parse().ok()).map(|interface| MeshLink {
        interface,
        own: network_config.mesh_address.into_iter().collect(),
        members: members.collect(),
    });
    let shared = SharedNetworks::from_config(network_config);
    let bridges = network_config.networks.iter().filter_map(|(id, network)| {
        let local = network.local.as_ref()?;
        let name: InterfaceName = local.bridge.parse().ok()?;
        let bridge = Bridge {
            scope: shared.scope(id, network),
            blocks: [(local.prefix, local.gateway)].into(),
            internal: network.internal,
            host_access: network.host_access,
        };
        Some((name, bridge))
    });
    Ruleset {
        pools: network_config.pools.clone(),
        scopes: network_config
            .networks
            .iter()
            .map(|(id, n)| (shared.scope(id, n), n.blocks.clone()))
            .collect(),
        bridges: bridges.collect(),
        mesh: link,
        ingress: network_config
            .served
            .iter()
            .map(|(port, protocol)| IngressPort { protocol: *protocol, port: *port })
            .collect(),
        virtual_pools: [network_config.service_pool].into(),
        virtuals: virtual_addresses(network_config),
        homes: multi_homed_containers(network_config),
    }
}

/// Returns the virtual addresses of services with the addresses of their replicas, up to the firewall's limit.
fn virtual_addresses(network_config: &NodeNetworkConfig) -> BTreeMap<IpAddr, BTreeSet<IpAddr>> {
    let services = network_config.networks.values().flat_map(|network| network.services.values());
    let replicas = |service: &NodeNetworkService| {
        let addresses = reachable_replicas(service).filter_map(|(_, replica)| replica.address);
        addresses.filter(|a| is_in_pools(network_config, *a)).take(Ruleset::MAX_REPLICAS).collect()
    };
    services.filter_map(|service| Some((service.address?, replicas(service)))).collect()
}

/// Returns the replicas of each port that only some replicas of a service have, because an update changes its ports.
pub(crate) fn build_port_targets(state: &State, network_config: &NodeNetworkConfig) -> PortTargets {
    let mut targets = PortTargets::new();
    for (NetworkId { deployment, .. }, network) in &network_config.networks {
        for (name, service) in &network.services {
            let rows = || state.replicas_of_service(deployment, name);
            let Some(address) = service.address else {
                continue;
            };
            if !rows().any(|r| !state.is_current(r)) {
                continue;
            }
            let reachable: BTreeMap<_, _> = reachable_replicas(service).collect();
            let mut ports = PortTargets::new();
            for row in rows() {
                let Some(replica) = reachable.get(&row.id.slot).and_then(|r| r.address) else {
                    continue;
                };
                for port in state.known_ports(row) {
                    ports.entry((address, port).into()).or_default().push(replica);
                }
            }
            targets
                .extend(ports.into_iter().filter(|(_, replicas)| replicas.len() < reachable.len()));
        }
    }
    targets
}

/// Returns the addresses of each container of this node that is attached to several networks.
fn multi_homed_containers(network_config: &NodeNetworkConfig) -> BTreeSet<BTreeSet<IpAddr>> {
    let here: Vec<IpNet> =
        network_config.networks.values().filter_map(|n| Some(n.local.as_ref()?.prefix)).collect();
    let local_addresses = |addresses: &BTreeMap<NetworkName, IpAddr>| -> BTreeSet<IpAddr> {
        let here = |address: &IpAddr| here.iter().any(|block| block.contains(address));
        addresses.values().copied().filter(here).collect()
    };
    let containers = network_config.containers.values().map(local_addresses);
    containers.filter(|addresses| addresses.len() > 1).collect()
}

fn is_in_pools(network_config: &NodeNetworkConfig, address: IpAddr) -> bool {
    network_config.pools.iter().any(|pool| pool.contains(&address))
}
