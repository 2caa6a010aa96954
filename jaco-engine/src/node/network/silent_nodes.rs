//! Keeps traffic away from nodes that have gone silent, long before the cluster declares them down.
//!
//! Each node decides this for its own traffic. Nothing is written to the state, and no replica moves because of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use jaco_api::{
    model::{NodeName, NodeNetworkConfig},
    sync::replace_if_different,
};
use jaco_net::doctor::{PROBE_PORT, SilenceDetector};
use tokio::{sync::watch, time::sleep};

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
            peers = configs.borrow_and_update().as_deref().map(list_avoidable).unwrap_or_default();
            detectors.retain(|path, _| peers.contains_key(path));
        }
        let mut silent = BTreeSet::new();
        for (&(own, peer), name) in &peers {
            let detector: &mut Option<SilenceDetector> = detectors.entry((own, peer)).or_default();
            *detector = detector
                .take()
                .or_else(|| SilenceDetector::open(own, (peer, PROBE_PORT).into()).ok());
            if detector.as_mut().is_some_and(SilenceDetector::check) {
                silent.insert(name.clone());
            }
        }
        for node in silent.difference(&silent_nodes.borrow()) {
            tracing::info!(%node, "avoiding the replicas of a node that is not responding");
        }
        silent_nodes.send_if_modified(|current| replace_if_different(current, silent));
        if !peers.is_empty() {
            sleep(SilenceDetector::INTERVAL).await;
        } else if configs.changed().await.is_err() {
            return;
        }
    }
}

/// Lists the other nodes that run a service which also runs elsewhere, by the mesh addresses of both ends.
fn list_avoidable(config: &NodeNetworkConfig) -> BTreeMap<(IpAddr, IpAddr), NodeName> {
    let services = config.networks.values().flat_map(|network| network.services.values());
    let nodes = services.map(|service| {
        service.replicas.values().map(|replica| &replica.node).collect::<BTreeSet<_>>()
    });
    let others =
        nodes.filter(|nodes| nodes.len() > 1).flatten().filter(|node| **node != config.node);
    others
        .filter_map(|node| {
            Some(((config.mesh_address?, config.members.get(node)?.mesh_address?), node.clone()))
        })
        .collect()
}

/// Treats the replicas on silent nodes as unhealthy, in services that have a healthy replica elsewhere.
pub(super) fn avoid_nodes(config: &mut NodeNetworkConfig, silent: &BTreeSet<NodeName>) {
    for service in config.networks.values_mut().flat_map(|network| network.services.values_mut()) {
        let replicas = &mut service.replicas;
        if replicas.values().any(|r| r.healthy && r.address.is_some() && !silent.contains(&r.node))
        {
            replicas
                .values_mut()
                .for_each(|replica| replica.healthy &= !silent.contains(&replica.node));
        }
    }
}
