//! Decides which addresses the DNS records have, and which node writes them.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use jaco_model::model::{Node, NodeCondition, NodeId, TrafficExclusion};

use super::{SteadyTimes, find_exclusion, serves_clients};
use crate::state::State;

/// The time for which a node must have been fit before it is added.
const RETURN_DELAY: Duration = Duration::from_secs(30);
/// The time for which a node must have been unfit before it is removed, unless that was planned.
const REMOVAL_DELAY: Duration = Duration::from_secs(10);
/// The number of nodes that try when the provider fails. More could exceed its rate limit.
const MAX_PUBLISHERS: usize = 3;

/// Returns the addresses that stand for a node in the records. Private addresses serve only in a
/// cluster without public ones, because clients from the internet would try them, too.
#[must_use]
pub fn list_addresses(state: &State, node: &Node) -> BTreeSet<IpAddr> {
    let public =
        |node: &Node| state.edge().reports.get(&node.id).map(|report| &report.public_addresses);
    if state.servers().filter_map(|server| public(server)).all(BTreeSet::is_empty) {
        return BTreeSet::from([node.facts.api_addr.ip()]);
    }
    public(node).cloned().unwrap_or_default()
}

/// Returns whether the records lead to a node.
#[must_use]
pub fn is_listed(state: &State, node: &Node) -> bool {
    let records = &state.edge().records;
    !records.is_empty() && !list_addresses(state, node).is_disjoint(records)
}

/// Returns whether a node belongs in the records. A restart is over before a TTL, and its clients
/// wait meanwhile.
#[must_use]
pub fn is_fit(state: &State, node: &Node) -> bool {
    matches!(find_exclusion(state, node), None | Some(TrafficExclusion::Restarting))
}

/// Returns the addresses that the records must have, or `None` if no node serves and they must stay.
#[must_use]
pub fn plan_records(state: &State, steady: &SteadyTimes) -> Option<BTreeSet<IpAddr>> {
    let mut settled = BTreeSet::new();
    let mut returning = BTreeSet::new();
    let mut failing = BTreeSet::new();
    for node in state.nodes() {
        let time = steady.get(&node.id).copied().unwrap_or_default();
        let addresses = list_addresses(state, node);
        let is_planned = matches!(
            find_exclusion(state, node),
            Some(TrafficExclusion::Draining | TrafficExclusion::Stopping)
        );

        if !is_fit(state, node) {
            if is_listed(state, node) && !is_planned && time < REMOVAL_DELAY {
                failing.extend(addresses);
            }
        } else if is_listed(state, node) || time >= RETURN_DELAY {
            settled.extend(addresses);
        } else {
            returning.extend(addresses);
        }
    }

    if settled.is_empty() || state.edge().records.is_empty() {
        settled.append(&mut returning);
    }
    if settled.is_empty() {
        let drained = state.servers().filter(|node| serves_clients(state, node));
        settled.extend(drained.flat_map(|node| list_addresses(state, node)));
    }
    if settled.is_empty() { None } else { Some(&settled | &failing) }
}

/// Lists the nodes that have a DNS provider, even if they are down.
pub fn list_equipped(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    let reports = &state.edge().reports;
    state.nodes().filter(|node| reports.get(&node.id).is_some_and(|report| report.has_dns_provider))
}

/// Lists the nodes that keep the records up to date: the oldest that can, and the next for each one
/// that fails.
#[must_use]
pub fn list_publishers(state: &State) -> Vec<NodeId> {
    let mut publishers = Vec::new();
    for node in list_equipped(state).filter(|node| node.condition != NodeCondition::Down) {
        let report = &state.edge().reports[&node.id];
        if report.departure.is_some() {
            continue;
        }
        publishers.push(node.id);
        if report.dns_failure.is_none() || publishers.len() == MAX_PUBLISHERS {
            break;
        }
    }
    publishers
}
