//! Keeps traffic away from nodes that have gone silent, long before the cluster declares them down.
//!
//! Each node decides this for its own traffic. No replica moves because of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use jaco_model::{
    model::{NodeName, NodeNetworkConfig},
    sync::replace_if_different,
};
use jaco_net::doctor::{PROBE_PORT, SilenceDetector};
use tokio::{sync::watch, time::sleep};

/// The mesh addresses of this node and of another one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MeshPath {
    own: IpAddr,
    peer: IpAddr,
}

/// Publishes the silent nodes until this node stops.
pub(super) async fn detect_silent_nodes(
    mut configs: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    silent_nodes: watch::Sender<BTreeSet<NodeName>>,
) {
    let mut peers = BTreeMap::new();
    let mut detectors = BTreeMap::new();
    configs.mark_changed();
    while let Ok(has_changed) = configs.has_changed() {
        if has_changed || peers.is_empty() {
            peers = configs.borrow_and_update().as_deref().map(list_hosts).unwrap_or_default();
            detectors.retain(|path, _| peers.contains_key(path));
        }

        let mut silent = BTreeSet::new();
        for (&path, name) in &peers {
            let detector: &mut Option<SilenceDetector> = detectors.entry(path).or_default();
            if detector.is_none() {
                // This fails until the mesh has its address and route, so each round tries again.
                *detector = SilenceDetector::open(path.own, (path.peer, PROBE_PORT).into()).ok();
            }
            if detector.as_mut().is_some_and(SilenceDetector::check) {
                silent.insert(name.clone());
            }
        }

        for node in silent.difference(&silent_nodes.borrow()) {
            tracing::info!(%node, "avoiding the replicas of a node that is not responding");
        }
        for node in silent_nodes.borrow().difference(&silent) {
            tracing::info!(%node, "no longer avoiding the replicas of a node");
        }
        silent_nodes.send_if_modified(|current| replace_if_different(current, silent));

        if !peers.is_empty() {
            sleep(SilenceDetector::INTERVAL).await;
        } else if configs.changed().await.is_err() {
            return;
        }
    }
}

/// Lists the other nodes that have containers.
fn list_hosts(config: &NodeNetworkConfig) -> BTreeMap<MeshPath, NodeName> {
    let mut hosts = BTreeMap::new();
    let Some(own) = config.mesh_address else { return hosts };

    // The ingress also needs the replicas of networks that have no container on this node.
    for (node, member) in config.members.iter().filter(|(_, member)| !member.blocks.is_empty()) {
        if let Some(peer) = member.mesh_address {
            hosts.insert(MeshPath { own, peer }, node.clone());
        }
    }
    hosts
}

/// Treats the replicas on silent nodes as unhealthy, in services that have a healthy replica
/// elsewhere.
pub(super) fn avoid_nodes(config: &mut NodeNetworkConfig, silent: &BTreeSet<NodeName>) {
    for service in config.networks.values_mut().flat_map(|network| network.services.values_mut()) {
        let replicas = &mut service.replicas;
        let has_alternative = replicas.values().any(|replica| {
            replica.healthy && replica.address.is_some() && !silent.contains(&replica.node)
        });
        if !has_alternative {
            continue;
        }

        for replica in replicas.values_mut() {
            if silent.contains(&replica.node) {
                replica.healthy = false;
            }
        }
    }
}
