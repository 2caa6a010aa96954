//! Checks that addresses are unique. Blocks of networks, addresses of nodes and virtual addresses are
//! disjoint in the state, and no host has a bridge in a block that now belongs to another host. A service
//! keeps its virtual address as long as it needs one.
//!
//! Ignores the networks of removed nodes, even if their hosts have joined again.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use ipnet::IpNet;
use jaco_engine::testing::replay::ReplayedEntry;
use jaco_model::model::{NodeId, NodeName, Subnet, SubnetKey, VirtualAddressKey};
use jaco_state::state::State;

use super::{Broken, Invariant};
use crate::world::World;

#[derive(Default)]
pub(super) struct Addresses {
    /// All IDs that a node name has had.
    members: BTreeMap<NodeName, BTreeSet<NodeId>>,
    /// The virtual addresses after the previous entry that current revisions need.
    services: BTreeMap<VirtualAddressKey, IpAddr>,
}

/// Returns true if the current revision needs this virtual address.
fn asks(state: &State, key: &VirtualAddressKey) -> bool {
    let planned = state.active_service(&key.deployment, &key.service);
    planned.is_some_and(|p| p.schedule.virtual_networks().any(|n| *n == key.network))
}

/// Returns the virtual addresses. Fails if one is not unique, not in the pool, or belongs to a service that
/// does not exist.
fn services(
    state: &State,
    blocks: &[(IpNet, &SubnetKey)],
    nodes: &BTreeMap<IpAddr, &NodeName>,
) -> Result<BTreeMap<VirtualAddressKey, IpAddr>, Broken> {
    let pool = state.settings().service_pool;
    let mut owners = BTreeMap::new();
    for row in state.virtual_addresses() {
        let key = &row.key;
        let address = row.address;
        if let Some(other) = owners.insert(address, key) {
            return Err(format!("{other:?} and {key:?} both have {address}"));
        }
        let of_block = blocks.iter().any(|(prefix, _)| prefix.contains(&address));
        if !pool.contains(address) || of_block || nodes.contains_key(&address) {
            return Err(format!("{key:?} has {address}, which is not a service's"));
        }
        let replicas = state.replicas_of_service(&key.deployment, &key.service).count();
        if !asks(state, key) && replicas == 0 {
            return Err(format!("{key:?} has {address} and is not there"));
        }
    }
    Ok(owners.into_iter().map(|(address, key)| (key.clone(), address)).collect())
}

impl Invariant for Addresses {
    fn name(&self) -> &'static str {
        "addresses are given out once"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        let state = &step.after;
        for node in state.nodes() {
            self.members.entry(node.name.clone()).or_default().insert(node.id);
        }
        let mut blocks: Vec<_> = state.subnets().map(|s| (s.prefix, &s.key)).collect();
        blocks.sort_unstable();
        // The prefixes are sorted, so overlapping ones are neighbours.
        for pair in blocks.windows(2) {
            if jaco_model::model::overlap(pair[0].0, pair[1].0) {
                return Err(format!("entry {}: {:?} and {:?}", step.index, pair[0], pair[1]));
            }
        }
        let mut nodes = BTreeMap::new();
        for node in state.nodes() {
            let Some(address) = node.mesh_address else { continue };
            if let Some(other) = nodes.insert(address, &node.name) {
                return Err(format!("{other} and {} both have {address}", node.name));
            }
            if let Some((prefix, key)) = blocks.iter().find(|(p, _)| p.contains(&address)) {
                return Err(format!(
                    "{} has {address}, which is in {prefix} of {key:?}",
                    node.name
                ));
            }
        }
        let services = services(state, &blocks, &nodes)?;
        for (key, address) in &self.services {
            let now = services.get(key);
            if now.is_some_and(|now| now != address) || (now.is_none() && asks(state, key)) {
                return Err(format!("{key:?} had {address} and has {now:?}"));
            }
        }
        // An unneeded address may disappear, and a later one may differ.
        self.services = services.into_iter().filter(|(key, _)| asks(state, key)).collect();
        Ok(())
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        let state = world.replay.newest();
        let in_use: Vec<_> = state.subnets().filter(|s| s.released.is_none()).collect();
        for host in world.site.cluster.hosts() {
            let name = host.name();
            let Some(node) = state.node_named(name) else { continue };
            if self.members.get(name).is_none_or(|numbers| numbers.len() > 1) {
                continue;
            }
            for (network, prefix) in host.engine().subnets() {
                // Blocks do not overlap, so a bridge with the prefix of one is in no other.
                let same = in_use.iter().find(|s| s.prefix == prefix);
                let overlaps = |s: &&&Arc<Subnet>| jaco_model::model::overlap(s.prefix, prefix);
                let owner = same.or_else(|| in_use.iter().find(overlaps));
                let Some(SubnetKey { deployment, network: of, node: on }) = owner.map(|s| &s.key)
                else {
                    continue;
                };
                let own = jaco_model::model::NetworkSpec::engine_name(deployment, of);
                if *on != node.id || own != network {
                    return Err(format!(
                        "{name} has {network} with {prefix}, which {deployment} has on node {on}"
                    ));
                }
            }
        }
        Ok(())
    }
}
