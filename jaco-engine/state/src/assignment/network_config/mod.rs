//! Derives the network configuration of one node from the state.
//!
//! In: the state, the node and the container documents that it can decrypt. Out: a
//! [`NodeNetworkConfig`]. Takes time proportional to the address blocks of the cluster and to the
//! replicas in the networks of this node.

#[cfg(test)]
pub(super) mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ipnet::IpNet;
use jaco_model::model::{
    Attachment, ContainerSpec, Digest, Intent, NetworkId, NetworkName, NetworkSpec, Node,
    NodeCondition, NodeId, NodeNetwork, NodeNetworkConfig, NodeNetworkMember, NodeNetworkReplica,
    NodeNetworkService, Protocol, Replica, ServiceName, Slot, Subnet,
};

use super::{Documents, assigned_subnet};
use crate::state::{State, StoredService};

/// Derives the network configuration of `node` from the state. Returns `None` if the node is not a
/// member.
#[must_use]
pub fn node_network_config(
    state: &State,
    node: NodeId,
    documents: &dyn Documents,
) -> Option<NodeNetworkConfig> {
    let own = state.node(node)?;
    let settings = state.settings();
    let mut networks: BTreeMap<NetworkId, NodeNetwork> = BTreeMap::new();
    for subnet in in_use(state.subnets()) {
        let deployment = subnet.key.deployment.clone();
        let network = subnet.key.network.clone();
        let id = NetworkId { deployment, network };
        let described = networks.entry(id).or_insert_with_key(|id| describe(state, id));
        described.blocks.insert(subnet.prefix);
        if subnet.key.node == node {
            described.local = Some(assigned_subnet(subnet));
        }
    }
    let here = merge_shared_networks(state, &mut networks);
    for (id, network) in &mut networks {
        network.services =
            if here.contains(id) { services(state, id, documents) } else { names_only(state, id) };
    }
    let others = state.members().filter(|other| other.id != node);
    Some(NodeNetworkConfig {
        node: own.name.clone(),
        index: state.index(),
        pools: settings.address_pools.iter().map(|pool| pool.prefix()).collect(),
        service_pool: settings.service_pool.prefix(),
        mesh_pool: settings.mesh_pool.prefix(),
        mesh_address: own.mesh_address,
        mesh_key: own.facts.mesh.as_ref().map(|facts| facts.public_key),
        members: others.map(|other| (other.name.clone(), member(state, other))).collect(),
        networks,
        served: published(state),
        containers: state
            .replicas_on(node)
            .filter(|replica| !replica.observed.addresses.is_empty())
            .map(|replica| (replica.id.clone(), replica.observed.addresses.clone()))
            .collect(),
    })
}

/// Returns the ports that revisions in force publish.
fn published(state: &State) -> BTreeSet<(u16, Protocol)> {
    let in_force = state.deployments().filter_map(|d| state.active_revision(&d.name));
    let services = in_force.flat_map(|revision| revision.services.values());
    let ports = services.flat_map(|planned| &planned.schedule.ports);
    ports.filter_map(|port| Some((port.published?, port.protocol))).collect()
}

fn in_use<'s>(subnets: impl Iterator<Item = &'s Arc<Subnet>>) -> impl Iterator<Item = &'s Subnet> {
    subnets.map(|subnet| &**subnet).filter(|subnet| subnet.released.is_none())
}

fn member(state: &State, node: &Node) -> NodeNetworkMember {
    NodeNetworkMember {
        mesh_address: node.mesh_address,
        mesh: node.facts.mesh.clone(),
        blocks: in_use(state.subnets_on(node.id)).map(|subnet| subnet.prefix).collect(),
    }
}

/// Gives each deployment's part of a shared network the blocks of all deployments that share it.
/// Returns the networks that have containers on this node, and those that share a network with
/// them.
fn merge_shared_networks(
    state: &State,
    networks: &mut BTreeMap<NetworkId, NodeNetwork>,
) -> BTreeSet<NetworkId> {
    let mut shared: BTreeMap<String, Vec<NetworkId>> = BTreeMap::new();
    for id in networks.keys() {
        if let Some(name) =
            spec(state, id).map(|spec| state.name_network(&id.deployment, &id.network, spec))
        {
            shared.entry(name).or_default().push(id.clone());
        }
    }
    let is_local = |id: &NetworkId| networks.get(id).is_some_and(|n| n.local.is_some());
    let mut here: BTreeSet<NetworkId> =
        networks.keys().filter(|id| is_local(id)).cloned().collect();
    for members in shared.into_values().filter(|members| members.len() > 1) {
        let blocks = members.iter().filter_map(|id| networks.get(id)).flat_map(|n| &n.blocks);
        let blocks: BTreeSet<IpNet> = blocks.copied().collect();
        let is_here = members.iter().any(|id| here.contains(id));
        for id in members {
            if let Some(network) = networks.get_mut(&id) {
                network.blocks.clone_from(&blocks);
            }
            if is_here {
                here.insert(id);
            }
        }
    }
    here
}

/// Returns the specification of a network from the active revision, or else from a task or the
/// newest revision that has it.
fn spec<'s>(state: &'s State, id: &NetworkId) -> Option<&'s NetworkSpec> {
    let in_force = state.active_revision(&id.deployment);
    let tasks = state.tasks_of(&id.deployment).map(|(_, task)| &task.networks);
    let kept = state.stored_revisions(&id.deployment).rev().map(|revision| &revision.networks);
    let mut all = in_force.map(|revision| &revision.networks).into_iter().chain(tasks).chain(kept);
    all.find_map(|networks| networks.get(&id.network))
}

fn describe(state: &State, id: &NetworkId) -> NodeNetwork {
    let spec = spec(state, id);
    NodeNetwork {
        internal: spec.is_some_and(|spec| spec.internal),
        host_access: spec.is_some_and(NetworkSpec::has_host_access),
        ..NodeNetwork::default()
    }
}

/// Returns the services that are on a network in the revision in force.
fn planned<'s>(
    state: &'s State,
    id: &'s NetworkId,
) -> impl Iterator<Item = (&'s ServiceName, &'s StoredService)> {
    let in_force = state.active_revision(&id.deployment).into_iter();
    let services = in_force.flat_map(|revision| &revision.services);
    services.filter(|(_, planned)| {
        planned.schedule.own_networks().any(|network| *network == id.network)
    })
}

fn names_only(state: &State, id: &NetworkId) -> BTreeMap<ServiceName, NodeNetworkService> {
    planned(state, id).map(|(name, _)| (name.clone(), NodeNetworkService::default())).collect()
}

/// Describes the services that can be resolved in a network: those of the revision in force, and
/// those that still have replicas.
fn services(
    state: &State,
    id: &NetworkId,
    documents: &dyn Documents,
) -> BTreeMap<ServiceName, NodeNetworkService> {
    let mut services = BTreeMap::new();
    for (name, planned) in planned(state, id) {
        let service: &mut NodeNetworkService = services.entry(name.clone()).or_default();
        add_document(service, id, &planned.container, documents);
        let published = planned.schedule.ports.iter().map(|port| (port.target, port.protocol));
        service.ports.extend(published);
    }
    for replica in state.replicas_of(&id.deployment).filter(|r| state.task(&r.id).is_none()) {
        let Some(found) = documents.container(&replica.container) else { continue };
        if attachment(&found, &id.network).is_none() || replica.intent == Intent::Remove {
            continue;
        }
        let service = services.entry(replica.id.service.clone()).or_default();
        add_document(service, id, &replica.container, documents);
        service.replicas.extend(describe_replica(state, id, replica, &found));
    }
    for (name, service) in &mut services {
        service.address = state.virtual_address(&id.deployment, &id.network, name);
    }
    services
}

fn attachment<'c>(spec: &'c ContainerSpec, network: &NetworkName) -> Option<&'c Attachment> {
    spec.networks.iter().find(|attachment| attachment.network == *network)
}

/// Adds the aliases and ports from a container document to a service.
fn add_document(
    service: &mut NodeNetworkService,
    id: &NetworkId,
    container: &Digest,
    documents: &dyn Documents,
) {
    let Some(spec) = documents.container(container) else { return };
    let aliases = attachment(&spec, &id.network).map(|a| a.aliases.iter().cloned());
    service.aliases.extend(aliases.into_iter().flatten());
    service.ports.extend(spec.expose.iter().flat_map(|text| exposed(text)));
}

/// Parses `80`, `80/udp` or `8000-8010/tcp`. The manifest parser has validated the text.
pub(super) fn exposed(text: &str) -> BTreeSet<(u16, Protocol)> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = if protocol == "udp" { Protocol::Udp } else { Protocol::Tcp };
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) => (first..=last).map(|port| (port, protocol)).collect(),
        _ => BTreeSet::new(),
    }
}

fn describe_replica(
    state: &State,
    id: &NetworkId,
    replica: &Replica,
    spec: &ContainerSpec,
) -> Option<(Slot, NodeNetworkReplica)> {
    let node = state.node(replica.node)?;
    // The state of containers on a node that is down is unknown.
    let known =
        replica.observed.generation == replica.generation && node.condition != NodeCondition::Down;
    let address = replica.observed.addresses.get(&id.network).copied();
    let seen = NodeNetworkReplica {
        node: node.name.clone(),
        address: address.filter(|_| known),
        healthy: known && replica.is_running(),
        hostname: hostname(replica, spec),
    };
    Some((replica.id.slot.clone(), seen))
}

/// Returns the host name that the container may report to others: its own, or else the start of the
/// engine's container ID.
fn hostname(replica: &Replica, spec: &ContainerSpec) -> Option<Arc<str>> {
    const SHORT_ID_BYTES: usize = 12;
    let own = || replica.observed.container.as_deref()?.get(..SHORT_ID_BYTES);
    spec.hostname.as_deref().or_else(own).map(Into::into)
}
