//! Checks that containers reach the containers of other nodes.
//!
//! Probes between hosts do not pass the forward chains. So this check sends a datagram from a
//! bridge to a closed port of a real container, whose kernel responds with an ICMP error. Firewalls
//! often make an exception for pings.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use jaco_model::model::{Check, Finding};

use super::{
    DesiredMesh, DesiredNetwork, DesiredPeer, PROBE_PORT,
    container_query::{ipv4_block, send_as_container},
    ethernet::ReceivedFrame,
    probe::advise_firewalld,
};
use crate::{firewall::Ruleset, mesh::MeshPeer};

/// A container may have a firewall of its own, so a node passes if one of several responds.
const MAX_TARGETS: usize = 3;
const MAX_CONCURRENT_PEERS: usize = 8;
/// The kernel may send only one ICMP error per second.
const REPLY_TIMEOUT: Duration = Duration::from_millis(1200);

/// Returns a finding for each node that has passed its probe in `findings`, and has a replica on
/// one of this node's networks.
pub async fn check_container_traffic(
    desired: &DesiredNetwork,
    findings: &[Finding],
) -> Vec<Finding> {
    let (Some(mesh), Some(rules)) = (&desired.mesh, &desired.rules) else { return Vec::new() };
    let reachable = mesh
        .peers
        .iter()
        .filter(|(_, peer)| findings.contains(&Finding::ok(Check::Probe, &peer.name)));
    let checks: Vec<_> = reachable
        .filter_map(|(key, peer)| Some(check_peer(mesh, rules, peer, mesh.config.peers.get(key)?)))
        .collect();

    let results: Vec<_> = stream::iter(checks).buffered(MAX_CONCURRENT_PEERS).collect().await;
    results.into_iter().flatten().collect()
}

async fn check_peer(
    mesh: &DesiredMesh,
    rules: &Ruleset,
    peer: &DesiredPeer,
    routed: &MeshPeer,
) -> Option<Finding> {
    let subject = format!("containers on {}", peer.name);
    let mut silent = Vec::<Ipv4Addr>::new();
    for address in rules.virtuals.values().flatten() {
        if silent.len() >= MAX_TARGETS {
            break;
        }

        // The target must be on the peer, and in a network that this node has a bridge for.
        let IpAddr::V4(target) = *address else { continue };
        if !routed.allowed.iter().any(|block| block.contains(address)) {
            continue;
        }
        let shared = rules.bridges.iter().find(|(_, bridge)| {
            let blocks = rules.scopes.get(&bridge.scope);
            blocks.is_some_and(|blocks| blocks.iter().any(|block| block.contains(address)))
        });
        let Some((name, bridge)) = shared else { continue };

        let subnet = ipv4_block(bridge)?;
        let destination = SocketAddrV4::new(target, PROBE_PORT);
        let is_reply = |frame: ReceivedFrame<'_>| frame == ReceivedFrame::Icmp { source: target };
        match send_as_container(name, subnet, destination, &[], REPLY_TIMEOUT, is_reply).await {
            Ok(Some(true)) => return Some(Finding::ok(Check::Probe, subject)),
            Ok(Some(false)) => silent.push(target),
            Ok(None) | Err(_) => {}
        }
    }

    // If no probe could be sent, there is nothing to report.
    let example = silent.first()?;
    let cause =
        format!("the hosts reach each other, but containers of this node do not reach {example}");
    let interface = &mesh.interface;
    let fix = format!(
        "unless that container has its own firewall, allow forwarding on both hosts: \
         with nftables, add `iifname {interface} accept` and `oifname {interface} accept` to your \
         forward chain; {}",
        advise_firewalld(mesh)
    );
    Some(Finding::failed(Check::Probe, subject, cause, fix))
}
