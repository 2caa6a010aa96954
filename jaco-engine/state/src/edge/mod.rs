//! Decides which nodes may take traffic, and how clients are led to them. Pure.
//!
//! [`find_exclusion`] is the one rule. The floating address ([`holder`] on the leader, [`claim`] on
//! each node), the DNS [`records`] and the [`health`] endpoint follow it. If it excludes every node,
//! each of them keeps some node in use: a node that may work is better than none.

pub mod claim;
pub mod health;
pub mod holder;
pub mod reach;
pub mod records;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{Node, NodeCondition, NodeId, TrafficExclusion};

use crate::{scheduler::standby::Departure, state::State, version_gate::has_outdated_member};

/// The time for which each node has been in its current condition, on a monotonic clock.
pub type SteadyTimes = BTreeMap<NodeId, Duration>;

/// Returns the reason why a node may not take traffic. A cordoned node may, because its ingress
/// reaches the replicas on all nodes.
#[must_use]
pub fn find_exclusion(state: &State, node: &Node) -> Option<TrafficExclusion> {
    if state.is_witness(node.id) {
        Some(TrafficExclusion::Witness)
    } else if node.is_being_emptied() {
        Some(TrafficExclusion::Draining)
    } else {
        find_outage(state, node)
    }
}

/// Returns whether a server would serve its clients. A drained one still does.
pub(crate) fn serves_clients(state: &State, node: &Node) -> bool {
    find_outage(state, node).is_none()
}

fn find_outage(state: &State, node: &Node) -> Option<TrafficExclusion> {
    let report = state.edge().reports.get(&node.id);
    let departure = report.and_then(|report| report.departure);
    // Nodes cannot report while a member is outdated, and must keep their clients.
    let has_ingress =
        report.map_or_else(|| has_outdated_member(state), |report| report.has_ingress);
    let has_closed_port = state
        .closed_listeners_of(node.id)
        .is_some_and(|closed| closed.contains_key("http") || closed.contains_key("https"));

    if matches!(departure, Some(Departure::Stop | Departure::Shutdown)) {
        Some(TrafficExclusion::Stopping)
    } else if node.condition != NodeCondition::Ready {
        Some(TrafficExclusion::NotReady)
    } else if !has_ingress || has_closed_port {
        Some(TrafficExclusion::NoIngress)
    } else if report.is_some_and(|report| !report.missed_nodes.is_empty()) {
        Some(TrafficExclusion::CutOff)
    } else if departure.is_some() {
        Some(TrafficExclusion::Restarting)
    } else {
        None
    }
}

/// Lists the other nodes that may take traffic.
pub fn list_alternatives(state: &State, node: NodeId) -> impl Iterator<Item = &Node> {
    let others = state.nodes().map(|other| &**other).filter(move |other| other.id != node);
    others.filter(|other| find_exclusion(state, other).is_none())
}

/// Explains why a node that is being emptied must keep serving clients for now.
#[must_use]
pub fn explain_remaining_traffic(state: &State, node: &Node) -> Option<&'static str> {
    if !node.is_being_emptied() || node.condition == NodeCondition::Down {
        return None;
    }
    list_alternatives(state, node.id).next()?;

    if holder::awaits_successor(state, node.id) {
        Some("it still holds the floating address")
    } else if records::is_listed(state, node) {
        let mut publishers = records::list_publishers(state).into_iter();
        if publishers.any(|id| state.edge().reports[&id].dns_failure.is_none()) {
            Some("its address is still in the DNS records")
        } else {
            Some("its DNS records cannot be removed; `jaco problems` shows why")
        }
    } else if state.edge().reports.get(&node.id)?.expects_clients {
        Some("a load balancer or a cached DNS record may still send clients to it")
    } else {
        None
    }
}
