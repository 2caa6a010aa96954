//! Describes the floating address and the DNS records. The status, the problems and the doctor all
//! report the faults that this module finds.

use std::{collections::BTreeSet, net::IpAddr};

use jaco_model::model::{
    DnsRecordsStatus, EdgeStatus, FloatingAddressStatus, Node, NodeCondition, units,
};

use crate::{
    edge::{
        find_exclusion,
        holder::find_holder,
        records::{is_fit, is_listed, list_addresses, list_equipped, list_publishers},
    },
    state::State,
};

/// The number of nodes whose obstacles a cause quotes.
const MAX_QUOTED_NODES: usize = 3;

/// A fault of the floating address or of the DNS records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EdgeFault {
    /// The fault in a few words.
    pub title: String,
    /// Its reason.
    pub cause: String,
    /// The work that an operator must do outside of JACO.
    pub fix: &'static str,
    /// True if clients fail.
    pub is_critical: bool,
}

/// Returns the status of the edge.
#[must_use]
pub fn describe_edge(state: &State) -> EdgeStatus {
    let edge = state.edge();
    let mut status = EdgeStatus::default();

    if let Some(address) = edge.settings.floating_address {
        let own = status.floating_address.insert(FloatingAddressStatus::new(address));
        own.holder = find_holder(state).map(|node| node.name.clone());
        own.problem = find_address_fault(state).map(|fault| fault.cause);
    }
    if let Some(name) = &edge.settings.dns_name {
        let listed = state.servers().filter(|node| is_listed(state, node));
        let own = status.dns_records.insert(DnsRecordsStatus::default());
        own.name.clone_from(name);
        own.addresses.clone_from(&edge.records);
        own.nodes = listed.map(|node| node.name.clone()).collect();
        own.problem = find_records_fault(state).map(|fault| fault.cause);
    }

    for node in state.nodes() {
        if let Some(exclusion) = find_exclusion(state, node) {
            status.excluded_nodes.insert(node.name.clone(), exclusion);
        }
    }
    status
}

/// Returns the most urgent fault of the floating address.
#[must_use]
pub fn find_address_fault(state: &State) -> Option<EdgeFault> {
    let edge = state.edge();
    let address = edge.settings.floating_address?;
    let holder = find_holder(state);

    // A node that is down has a problem of its own.
    let is_spare = |node: &Node| {
        node.condition != NodeCondition::Down && holder.is_none_or(|holder| holder.id != node.id)
    };
    let spares: Vec<_> = state.servers().filter(|node| is_spare(node)).collect();
    let quote = |node: &Node| {
        Some(format!("{}: {}", node.name, edge.floating_report(node.id)?.obstacle.as_ref()?))
    };
    let obstacles: Vec<_> = spares.iter().filter_map(|node| quote(node)).collect();
    let quoted = obstacles[..obstacles.len().min(MAX_QUOTED_NODES)].join("; ");
    let fix = "connect the nodes to the address's network, or repair their `floating_address_hook`";

    let Some(holder) = holder else {
        let title = format!("No node holds the floating address {address}");
        let cause = if quoted.is_empty() { "no node has taken it yet".to_owned() } else { quoted };
        return Some(EdgeFault { title, cause, fix, is_critical: true });
    };
    if let Some(rival) = &edge.floating_report(holder.id)?.rival {
        return Some(EdgeFault {
            title: format!("Another machine uses the floating address {address}"),
            cause: format!("the machine with the MAC address {rival} also answers for it"),
            fix: "give that machine another address, and exclude this one from the DHCP range",
            is_critical: true,
        });
    }
    if spares.is_empty() || obstacles.len() < spares.len() {
        return None;
    }
    let title = format!("The floating address {address} cannot move from {}", holder.name);
    Some(EdgeFault { title, cause: quoted, fix, is_critical: false })
}

/// Returns the most urgent fault of the DNS records.
#[must_use]
pub fn find_records_fault(state: &State) -> Option<EdgeFault> {
    let edge = state.edge();
    let name = edge.settings.dns_name.as_ref()?;
    let fit = || state.nodes().filter(|node| is_fit(state, node));
    let served: BTreeSet<_> = fit().flat_map(|node| list_addresses(state, node)).collect();
    let is_critical = !edge.records.is_subset(&served);
    let fix = "give every node a working `acme_dns` in jacod.yaml, and restart its daemon";

    let Some(publisher) = list_publishers(state).first().and_then(|id| state.node(*id)) else {
        let title = format!("No node can update the DNS records of {name}");
        let cause = "no running node has `acme_dns` in its jacod.yaml".to_owned();
        return Some(EdgeFault { title, cause, fix, is_critical });
    };
    if let Some(cause) = edge.reports[&publisher.id].dns_failure.clone() {
        let title = format!("{} cannot update the DNS records of {name}", publisher.name);
        return Some(EdgeFault { title, cause, fix, is_critical });
    }
    if edge.reports[&publisher.id].has_dns_rival {
        return Some(EdgeFault {
            title: format!("Something else keeps changing the DNS records of {name}"),
            cause: "another cluster or program writes them, too".to_owned(),
            fix: "clear `dns_name` in the other cluster, or stop the program",
            is_critical: true,
        });
    }
    if state.servers().all(|node| node.condition == NodeCondition::Down) {
        let title = format!("The DNS records of {name} lead to no working node");
        let cause = "no server is running".to_owned();
        return Some(EdgeFault { title, cause, fix: "start or add a server", is_critical: true });
    }
    if list_equipped(state).count() == 1 && state.servers().count() > 1 {
        let title = format!("The DNS records of {name} depend on {}", publisher.name);
        let cause = "no other running node has `acme_dns` in its jacod.yaml".to_owned();
        return Some(EdgeFault { title, cause, fix, is_critical: false });
    }

    // Nodes without a public address are common. They matter if the records have no spare.
    let (private, public): (Vec<_>, Vec<_>) =
        fit().partition(|node| list_addresses(state, node).is_empty());
    if private.is_empty() || public.len() > 1 {
        return None;
    }
    let private = units::join(private.iter().map(|node| &node.name));
    Some(EdgeFault {
        title: format!("The DNS records of {name} have no spare node"),
        cause: format!("no public address is known for {private}"),
        fix: "set `public_addrs` in jacod.yaml on those nodes, and restart their daemons",
        is_critical: public.is_empty(),
    })
}

/// Returns the node on which the clients of a domain with these addresses depend.
#[must_use]
pub fn find_only_node<'a>(state: &'a State, addresses: &BTreeSet<IpAddr>) -> Option<&'a Node> {
    // The records that follow the nodes may have a single one for a while.
    if *addresses == state.edge().records {
        return None;
    }

    let is_addressed = |node: &Node| {
        addresses.contains(&node.facts.api_addr.ip())
            || !list_addresses(state, node).is_disjoint(addresses)
    };
    let mut addressed = state.nodes().filter(|node| is_addressed(node));
    let first = addressed.next()?;
    if addressed.next().is_some() { None } else { Some(first) }
}
