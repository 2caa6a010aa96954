//! Waits until the state contains the ports that nodes cannot open for clients.
//!
//! A node tries its ports after a change has reached it, and then reports those that it cannot open. Until then, the
//! state does not show whether the changed ports are open.

use std::time::Duration;

use futures::future::join_all;
use jaco_model::model::{Node, NodeCondition};
use jaco_state::{
    state::{ClosedListeners, State},
    summary,
};

use crate::rpc::{Api, Membership, ask_if_drained, is_drained, routes::serving};

/// Time limit for the reports of all nodes.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits for a limited time until the state contains the closed ports of every node that is up, as they are after the
/// newest change. Returns at once if the deployment needs no ports. An empty name selects all deployments.
pub(in crate::rpc) async fn wait_for_port_reports(
    api: &Api,
    membership: &Membership,
    deployment: &str,
) {
    let state = membership.state.newest();
    let is_selected = |name: &str| deployment.is_empty() || name == deployment;
    let needs_ports = state
        .deployments()
        .any(|row| is_selected(row.name.as_str()) && summary::needs_ports(&state, row));
    if !needs_ports {
        return;
    }
    let nodes = state.servers().filter(|node| node.condition != NodeCondition::Down);
    let reports = nodes.map(|node| wait_for_node(api, membership, node, state.index()));
    // A node that does not answer will soon count as down.
    let _ = tokio::time::timeout(REPORT_TIMEOUT, join_all(reports)).await;
}

/// Waits until the state contains the ports that a node could not open after it had applied the state of this index.
async fn wait_for_node(api: &Api, membership: &Membership, node: &Node, index: u64) {
    while !has_applied(api, membership, node, index).await {}
    let Ok(served) = serving::of_node(api, membership, node, None).await else { return };
    let closed = served.listeners.into_iter().filter_map(|l| Some((l.name, l.closed?)));
    let closed: ClosedListeners = closed.collect();
    let is_reported = |state: &State| match state.closed_listeners_of(node.id) {
        Some(known) => *known == closed,
        None => closed.is_empty(),
    };
    // It fails only when this node stops.
    let _ = membership.state.subscribe().wait_until(is_reported).await;
}

/// Returns whether a node serves the state of this index or a newer one. Waits for it for a moment. A node that cannot tell is
/// not waited for.
async fn has_applied(api: &Api, membership: &Membership, node: &Node, index: u64) -> bool {
    if node.id == membership.id {
        return is_drained(&*api.serving, &[], index).await;
    }
    ask_if_drained(&*api.peers, node, &[], index).await.unwrap_or(true)
}
