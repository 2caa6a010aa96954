//! Builds a zone from its data.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use jaco_model::model::{NetworkId, NodeName, Protocol};

use super::{NameOwner, ReplicaEntry, ServiceEntry, Zone, ZoneNetwork, ZonePort, client};
use crate::dns::{
    labels::key,
    names::{Endpoint, NamedPort, NamedService, Names},
};

pub(super) fn zone(names: &Names, shared: &[BTreeSet<NetworkId>]) -> Zone {
    // A network with a local bridge or container exists, even if it has no services yet.
    let mut all: BTreeMap<&NetworkId, &[NamedService]> = names
        .scopes
        .iter()
        .map(|(network_id, services)| (network_id, services.as_slice()))
        .collect();
    let bridged = names.bridges.values().map(|bridge| &bridge.scope);
    let joined =
        names.containers.iter().flat_map(|c| c.addresses.iter().map(|(network_id, _)| network_id));
    for network_id in bridged.chain(joined) {
        all.entry(network_id).or_insert(&[]);
    }
    let indexes: BTreeMap<&NetworkId, usize> = all.keys().copied().zip(0..).collect();

    let mut left_out = Vec::new();
    let mut deployments: BTreeMap<Box<[u8]>, Vec<usize>> = BTreeMap::new();
    let mut compose_names = BTreeMap::new();
    let mut networks = Vec::with_capacity(all.len());
    for (network_id, services) in &all {
        let network = network(network_id, services, &names.node, &mut left_out);
        deployments.entry(network.deployment.clone()).or_default().push(networks.len());
        let compose_name = key(&format!("{}_{}", network_id.deployment, network_id.network));
        compose_names.extend(compose_name.map(|name| (name, networks.len())));
        networks.push(network);
    }
    left_out.sort();
    left_out.dedup();
    let mut same = BTreeMap::new();
    for group in shared {
        let members: Vec<usize> = group.iter().filter_map(|s| indexes.get(s).copied()).collect();
        for &member in &members {
            same.insert(member, members.iter().copied().filter(|other| *other != member).collect());
        }
    }
    let bridges = names.bridges.iter();
    Zone {
        pools: names.pools.clone(),
        client_containers: client::client_containers(names, &indexes, &networks),
        networks,
        shared: same,
        deployments,
        compose_names,
        bridges: bridges
            .map(|(at, bridge)| (*at, (bridge.block, [indexes[&bridge.scope]])))
            .collect(),
        host: (names.host.clone(), indexes.values().copied().collect()),
        left_out,
    }
}

fn network(
    network_id: &NetworkId,
    services: &[NamedService],
    node: &NodeName,
    left_out: &mut Vec<String>,
) -> ZoneNetwork {
    let mut network = ZoneNetwork {
        deployment: key(network_id.deployment.as_str()).unwrap_or_default(),
        services: Vec::with_capacity(services.len()),
        names: BTreeMap::new(),
        parents: BTreeSet::new(),
        owners: Vec::with_capacity(services.iter().map(|s| s.replicas.len()).sum()),
    };
    for (index, service) in services.iter().enumerate() {
        let mut add_name = |text: &str, target: NameOwner| match key(text) {
            Some(name) => insert_name(&mut network.names, &mut network.parents, name, target),
            None => left_out.push(text.to_owned()),
        };
        add_name(service.name.as_str(), NameOwner::Service(index));
        for alias in &service.aliases {
            add_name(alias, NameOwner::Service(index));
        }
        let mut order: Vec<_> = service.replicas.iter().collect();
        order.sort_by(|a, b| (&a.slot, &a.addresses).cmp(&(&b.slot, &b.addresses)));
        for (place, replica) in order.iter().enumerate() {
            if let Some(hostname) = &replica.hostname {
                add_name(hostname, NameOwner::Replica(index, place));
            }
            let owner = |address: &IpAddr| (*address, NameOwner::Replica(index, place));
            network.owners.extend(replica.addresses.iter().map(owner));
        }
        let replicas: Vec<ReplicaEntry> = order
            .iter()
            .map(|replica| ReplicaEntry {
                slot: replica.slot.clone(),
                addresses: replica.addresses.clone(),
                healthy: replica.healthy,
                local: replica.node == *node,
            })
            .collect();
        let entry = service_entry(service, replicas);
        network.owners.extend(entry.vip.iter().map(|vip| (*vip, NameOwner::Service(index))));
        network.services.push(entry);
    }
    network.owners.sort_unstable();
    network
}

fn insert_name(
    names: &mut BTreeMap<Box<[u8]>, Vec<NameOwner>>,
    parents: &mut BTreeSet<Box<[u8]>>,
    name: Box<[u8]>,
    target: NameOwner,
) {
    let mut rest = &name[..];
    while let [length, more @ ..] = rest {
        rest = more.get(usize::from(*length)..).unwrap_or_default();
        if !rest.is_empty() {
            parents.insert(rest.into());
        }
    }
    let targets = names.entry(name).or_default();
    if !targets.contains(&target) {
        targets.push(target);
    }
}

fn service_entry(service: &NamedService, replicas: Vec<ReplicaEntry>) -> ServiceEntry {
    let healthy = |local: bool| {
        let all = replicas.iter().enumerate();
        all.filter(|(_, m)| m.healthy && m.local == local).map(|(index, _)| index).collect()
    };
    let local = healthy(true);
    let remote = healthy(false);
    ServiceEntry {
        name: key(service.name.as_str()).unwrap_or_default(),
        vip: match &service.endpoint {
            Endpoint::Vip(addresses) => addresses.clone(),
            Endpoint::Dnsrr => Vec::new(),
        },
        ports: service.ports.iter().map(port).collect(),
        replicas,
        local,
        remote,
    }
}

fn port(port: &NamedPort) -> ZonePort {
    let underscored = |text: &str| key(&format!("_{text}"));
    ZonePort {
        name: port.name.as_deref().filter(|name| !name.contains('.')).and_then(underscored),
        digits: underscored(&port.number.to_string()).unwrap_or_default(),
        protocol: match port.protocol {
            Protocol::Tcp => b"_tcp",
            Protocol::Udp => b"_udp",
        },
        number: port.number,
    }
}
