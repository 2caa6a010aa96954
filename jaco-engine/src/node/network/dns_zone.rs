//! Builds the names that the DNS server answers, and the addresses where it listens. Pure.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use jaco_model::model::{NetworkId, NodeNetworkConfig, NodeNetworkService, ReplicaId, ServiceName};
use jaco_net::dns::{
    Bridge, Container, Endpoint, FORWARDER_TIMEOUT, Forwarders, NamedPort, NamedReplica,
    NamedService, Names,
};

use super::plan::reachable_replicas;

/// The UDP and TCP port of DNS.
pub(super) const DNS_PORT: u16 = 53;

/// Configures the DNS server of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Naming {
    /// Servers for names outside the cluster.
    pub forwarders: Forwarders,
    /// Maximum time for an answer of one server.
    pub patience: Duration,
    /// Loopback addresses where programs of the host can send queries. They can resolve the services of every
    /// deployment, by names below `jaco.internal`. Containers use the gateway of their network instead.
    pub host: BTreeSet<SocketAddr>,
}

impl From<Forwarders> for Naming {
    fn from(forwarders: Forwarders) -> Self {
        Self { forwarders, patience: FORWARDER_TIMEOUT, host: BTreeSet::new() }
    }
}

impl Naming {
    /// Returns the addresses where the DNS server listens.
    pub(crate) fn listen_addresses(
        &self,
        network_config: &NodeNetworkConfig,
    ) -> BTreeSet<SocketAddr> {
        let gateways = gateways(network_config).into_iter().map(|ip| SocketAddr::new(ip, DNS_PORT));
        gateways.chain(self.host.iter().copied()).collect()
    }

    /// Returns the names that the DNS server answers.
    pub(crate) fn build_names(&self, network_config: &NodeNetworkConfig) -> Names {
        Names {
            host: self.host.iter().map(SocketAddr::ip).collect(),
            ..container_names(network_config)
        }
    }
}

/// Returns the names for the containers of a node.
fn container_names(network_config: &NodeNetworkConfig) -> Names {
    let services = |services: &std::collections::BTreeMap<ServiceName, NodeNetworkService>| {
        services.iter().map(|(name, service)| build_service(name, service)).collect()
    };
    let bridges = network_config.networks.iter().filter_map(|(id, network)| {
        let local = network.local.as_ref()?;
        Some((local.gateway, Bridge { block: local.prefix, scope: id.clone() }))
    });
    Names {
        node: network_config.node.clone(),
        pools: network_config.pools.iter().copied().collect(),
        scopes: network_config
            .networks
            .iter()
            .map(|(id, n)| (id.clone(), services(&n.services)))
            .collect(),
        bridges: bridges.collect(),
        host: BTreeSet::new(),
        containers: network_config
            .containers
            .iter()
            .map(|(id, all)| build_container(id, all))
            .collect(),
    }
}

/// Returns the gateways where containers send their queries.
fn gateways(network_config: &NodeNetworkConfig) -> BTreeSet<IpAddr> {
    network_config
        .networks
        .values()
        .filter_map(|network| Some(network.local.as_ref()?.gateway))
        .collect()
}

fn build_container(
    id: &ReplicaId,
    addresses: &std::collections::BTreeMap<jaco_model::model::NetworkName, IpAddr>,
) -> Container {
    let of = |network: &jaco_model::model::NetworkName| NetworkId {
        deployment: id.deployment.clone(),
        network: network.clone(),
    };
    Container { addresses: addresses.iter().map(|(n, address)| (of(n), *address)).collect() }
}

fn build_service(name: &ServiceName, service: &NodeNetworkService) -> NamedService {
    let ports = service.ports.iter().map(|(number, protocol)| NamedPort {
        name: None,
        number: *number,
        protocol: *protocol,
    });
    let answered: BTreeSet<_> = reachable_replicas(service).map(|(slot, _)| slot).collect();
    let replicas = service.replicas.iter().map(|(slot, replica)| NamedReplica {
        slot: slot.clone(),
        addresses: replica.address.into_iter().collect(),
        node: replica.node.clone(),
        healthy: answered.contains(slot),
        hostname: replica.hostname.clone(),
    });
    NamedService {
        name: name.clone(),
        endpoint: match service.address {
            Some(address) => Endpoint::Vip(vec![address]),
            None => Endpoint::Dnsrr,
        },
        aliases: service.aliases.iter().cloned().collect(),
        ports: ports.collect(),
        replicas: replicas.collect(),
    }
}
