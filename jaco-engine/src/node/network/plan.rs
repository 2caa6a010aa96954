//! Decisions that firewall rules and names share: which networks are the same one, and which replicas answer for a
//! service. Pure.
//!
//! In a shared network, each deployment has its own address blocks, but the network configuration lists the
//! blocks of all deployments for each of them. So networks with the same blocks are the same network.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use jaco_model::model::{
    NetworkId, NodeNetwork, NodeNetworkConfig, NodeNetworkReplica, NodeNetworkService, Slot,
};

/// The networks of a node, grouped by their address blocks.
pub(crate) struct SharedNetworks<'f>(BTreeMap<&'f BTreeSet<IpNet>, Vec<&'f NetworkId>>);

impl<'f> SharedNetworks<'f> {
    pub(crate) fn from_config(network_config: &'f NodeNetworkConfig) -> Self {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, network) in network_config.networks.iter().filter(|(_, n)| !n.blocks.is_empty()) {
            all.entry(&network.blocks).or_default().push(id);
        }
        Self(all)
    }

    /// Returns the scope of a network: that of the first deployment in it.
    pub(super) fn scope(&self, id: &NetworkId, network: &NodeNetwork) -> NetworkId {
        let first = self.0.get(&network.blocks).and_then(|members| members.first());
        first.map_or(id, |first| first).clone()
    }

    /// Returns the networks that several deployments share, each with the names that the deployments use for
    /// it.
    pub(crate) fn groups(&self) -> Vec<BTreeSet<NetworkId>> {
        let groups = self.0.values().filter(|members| members.len() > 1);
        groups.map(|members| members.iter().copied().cloned().collect()).collect()
    }
}

/// Returns the healthy replicas. If there are none, returns all that have started: a replica that starts or
/// fails its health check is better than none, and the members of a replicated service need each other to
/// become healthy.
pub(super) fn reachable_replicas(
    service: &NodeNetworkService,
) -> impl Iterator<Item = (&Slot, &NodeNetworkReplica)> + '_ {
    let started = || service.replicas.iter().filter(|(_, replica)| replica.address.is_some());
    let any_healthy = started().any(|(_, replica)| replica.healthy);
    started().filter(move |(_, replica)| replica.healthy || !any_healthy)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the numbers of the selected replicas. Each replica is `healthy`, `started` or neither.
    fn selected(replicas: &[&str]) -> Vec<u32> {
        let replica = |state: &str| NodeNetworkReplica {
            node: "a".parse().unwrap(),
            address: (state != "pending").then(|| "10.244.0.2".parse().unwrap()),
            healthy: state == "healthy",
            hostname: None,
        };
        let all = (1..).zip(replicas).map(|(n, state)| (Slot::Index(n), replica(state)));
        let service =
            NodeNetworkService { replicas: all.collect(), ..NodeNetworkService::default() };
        let slots = reachable_replicas(&service).map(|(slot, _)| slot.clone());
        slots.map(|slot| slot.to_string().parse().unwrap()).collect()
    }

    #[test]
    fn started_replicas_get_requests_while_none_is_healthy() {
        assert!(selected(&["pending"]).is_empty());
        assert_eq!(selected(&["pending", "started", "started"]), [2, 3]);
        assert_eq!(selected(&["started", "healthy", "started"]), [2]);
        assert_eq!(selected(&["healthy", "healthy", "pending"]), [1, 2]);
    }
}
