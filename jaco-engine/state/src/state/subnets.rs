//! Reads address blocks and maintains their indexes.
//!
//! The usage of each pool is an index, so that nothing has to count blocks to find out if one is free.

use std::{collections::BTreeSet, net::IpAddr, ops::Bound, sync::Arc};

use ipnet::IpNet;
use jaco_model::model::{
    AddressPool, AddressPools, BlockCount, DeploymentName, Digest, NetworkName, NodeId, Replica,
    ServiceName, Subnet, SubnetKey,
};

use super::{State, gaps::Gaps};

/// The usage and the free ranges of each configured address pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Blocks(Arc<Vec<PoolUse>>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct PoolUse {
    count: BlockCount,
    gaps: Gaps,
}

impl Blocks {
    /// Returns the usage of empty pools.
    fn unused(pools: &AddressPools) -> Self {
        let empty = |pool: &AddressPool| PoolUse {
            count: BlockCount { capacity: pool.blocks(), ..Default::default() },
            gaps: Gaps::whole(&pool.addresses()),
        };
        Self(Arc::new(pools.iter().map(empty).collect()))
    }
}

impl Default for Blocks {
    fn default() -> Self {
        Self::unused(&AddressPools::default())
    }
}

impl State {
    /// Returns all blocks by deployment, network and node, including those in quarantine.
    pub fn subnets(&self) -> impl DoubleEndedIterator<Item = &Arc<Subnet>> {
        self.subnets.iter().map(|(_, s)| s)
    }
    /// Returns the block of a network on a node. It may be in quarantine.
    #[must_use]
    pub fn subnet(&self, key: &SubnetKey) -> Option<&Arc<Subnet>> {
        self.subnets.find(key)
    }
    /// Returns the blocks of a node. O(its blocks).
    pub fn subnets_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Subnet>> {
        self.subnets_from(node, None)
    }
    /// Returns the blocks of a deployment on a node. O(result).
    pub fn subnets_of_on<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        node: NodeId,
    ) -> impl Iterator<Item = &'a Arc<Subnet>> {
        self.subnets_from(node, Some(deployment)).take_while(|s| s.key.deployment == *deployment)
    }

    fn subnets_from(
        &self,
        node: NodeId,
        first: Option<&DeploymentName>,
    ) -> impl Iterator<Item = &Arc<Subnet>> {
        let first = first.cloned().unwrap_or_else(|| super::view::lowest_replica_id().deployment);
        self.subnets_by_node
            .range((Bound::Included((node, first, lowest_network_name())), Bound::Unbounded))
            .take_while(move |(n, ..)| *n == node)
            .filter_map(|(node, deployment, network)| {
                let key = SubnetKey {
                    deployment: deployment.clone(),
                    network: network.clone(),
                    node: *node,
                };
                self.subnets.find(&key)
            })
    }

    /// Blocks in quarantine that were released at this raft index or before.
    pub fn quarantined_until(&self, index: u64) -> impl Iterator<Item = &Arc<Subnet>> {
        self.quarantine
            .iter()
            .take_while(move |(released, _)| *released <= index)
            .filter_map(|(_, key)| self.subnets.find(key))
    }
    /// Returns whether any block is in quarantine.
    #[must_use]
    pub fn has_quarantine(&self) -> bool {
        !self.quarantine.is_empty()
    }

    /// Returns the usage of each pool, in the order of the setting.
    pub fn pools(&self) -> impl Iterator<Item = (&AddressPool, BlockCount)> {
        self.settings.address_pools.iter().zip(self.blocks.0.iter().map(|pool| pool.count))
    }
    /// Returns the total usage of all pools.
    #[must_use]
    pub fn blocks(&self) -> BlockCount {
        self.pools().fold(BlockCount::default(), |all, (_, count)| all.and(count))
    }
    /// Returns the next free block. O(gaps that are too small for one).
    #[must_use]
    pub fn next_block(&self) -> Option<IpNet> {
        let mut pools = self.settings.address_pools.iter().zip(self.blocks.0.iter());
        pools.find_map(|(pool, left)| pool.lowest_in(left.gaps.iter()))
    }
    /// Returns the free mesh address for the next node.
    #[must_use]
    pub fn next_mesh_address(&self) -> Option<IpAddr> {
        let used: BTreeSet<_> = self.nodes().filter_map(|n| n.mesh_address).collect();
        self.settings.mesh_pool.lowest_free(used)
    }

    /// Returns the networks of a service's container. Returns `None` if no stored revision contains the
    /// container.
    fn networks_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        container: &Digest,
    ) -> Option<BTreeSet<NetworkName>> {
        let in_force = self.active_revision(deployment);
        let kept = in_force.into_iter().chain(self.stored_revisions(deployment));
        let same = kept
            .filter_map(|revision| revision.services.get(service))
            .filter(|planned| planned.container == *container)
            .map(|planned| &planned.schedule.networks);
        same.fold(None, |all, networks| {
            let mut all: BTreeSet<_> = all.unwrap_or_default();
            all.extend(networks.iter().cloned());
            Some(all)
        })
    }

    /// Returns the networks that replicas of a deployment need on a node. Returns `None` if they are
    /// unknown for one of the replicas: then no network may be removed. O(the deployment's replicas
    /// on the node).
    pub(crate) fn needed_networks(
        &self,
        deployment: &DeploymentName,
        node: NodeId,
    ) -> Option<BTreeSet<NetworkName>> {
        let mut needed = BTreeSet::new();
        if self.node(node).is_none() {
            return Some(needed);
        }
        // A prepared container does not exist yet, but it starts without another check of the
        // blocks.
        let containers = |r: &Replica| {
            let prepared = r.preparation.as_ref().map(|p| p.container);
            std::iter::once(r.container).chain(prepared)
        };
        for replica in self.replicas_of_on(deployment, node) {
            if let Some(task) = self.task(&replica.id) {
                needed.extend(task.planned.schedule.networks.iter().cloned());
                continue;
            }
            for container in containers(replica) {
                needed.extend(self.networks_of(deployment, &replica.id.service, &container)?);
            }
        }
        Some(needed)
    }

    /// Builds the indexes of blocks from the rows.
    pub(super) fn rebuild_subnet_indexes(&mut self) {
        self.subnets_by_node = self.subnets.iter().map(|(key, _)| by_node(key)).collect();
        self.subnets_by_address =
            self.subnets.iter().map(|(key, s)| (s.prefix, key.clone())).collect();
        self.quarantine =
            self.subnets.iter().filter_map(|(k, s)| Some((s.released?, k.clone()))).collect();
        self.recount_blocks();
    }

    /// Recounts the blocks of every pool after the pools have changed. O(blocks).
    pub(super) fn recount_blocks(&mut self) {
        self.blocks = Blocks::unused(&self.settings.address_pools);
        // Adds the blocks one by one to an empty index, because counting a block reads its
        // neighbours.
        for (prefix, key) in std::mem::take(&mut self.subnets_by_address) {
            let released = self.subnets.find(&key).is_some_and(|s| s.released.is_some());
            self.count_block(prefix, released, true);
            self.subnets_by_address.insert(prefix, key);
        }
    }

    /// Counts a block in or out. The index must contain the neighbours of the block, but not the
    /// block.
    pub(super) fn count_block(&mut self, prefix: IpNet, released: bool, adds: bool) {
        self.fill_gaps(prefix, adds);
        let Some(at) = self.settings.address_pools.position_of(prefix) else { return };
        let Some(pool) = self.settings.address_pools.iter().nth(at) else { return };
        // Several blocks can share one slot if they are smaller than the pool's current block size.
        let slot = pool.block_of(prefix);
        let shared = prefix.prefix_len() > pool.block() && self.has_block_in(slot);
        let taken = if shared { 0 } else { pool.blocks_in(prefix) };
        let Some(PoolUse { count, .. }) = Arc::make_mut(&mut self.blocks.0).get_mut(at) else {
            return;
        };
        let (used, quarantined) = if released { (0, 1) } else { (1, 0) };
        let change = |value: &mut u64, by: u64| {
            *value = if adds { *value + by } else { value.saturating_sub(by) };
        };
        change(&mut count.taken, taken);
        change(&mut count.used, used);
        change(&mut count.quarantined, quarantined);
    }

    /// Marks the addresses of a block as used or free, in every pool that contains some of them.
    fn fill_gaps(&mut self, prefix: IpNet, fills: bool) {
        let pools = Arc::make_mut(&mut self.blocks.0).iter_mut();
        for (pool, left) in self.settings.address_pools.iter().zip(pools) {
            match pool.common(prefix) {
                Some(range) if fills => left.gaps.take(&range),
                Some(range) => left.gaps.give_back(&range),
                None => {}
            }
        }
    }

    fn has_block_in(&self, slot: IpNet) -> bool {
        self.subnets_by_address.range(slot..).next().is_some_and(|(next, _)| slot.contains(next))
    }
}

/// Returns the key of a block in the index by node.
pub(super) fn by_node(key: &SubnetKey) -> (NodeId, DeploymentName, NetworkName) {
    (key.node, key.deployment.clone(), key.network.clone())
}

/// Returns a name that sorts before or equal to every network name.
pub(super) fn lowest_network_name() -> NetworkName {
    NetworkName::new("0").expect("`0` is a network name")
}
