//! Chooses the node that holds the floating address.

use std::net::IpAddr;

use jaco_model::model::{Node, NodeCondition, NodeId};
use serde::{Deserialize, Serialize};

use super::{find_exclusion, serves_clients};
use crate::state::{AddressTenure, State};

/// A new holder of the floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderChoice {
    /// The address.
    pub address: IpAddr,
    /// The new holder.
    pub node: NodeId,
    /// The node that has the address now, and can hand it over in good order.
    pub predecessor: Option<NodeId>,
}

/// The drawbacks of a node as the holder, the most serious first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HolderRank {
    may_fail_clients: bool,
    /// A node that is cut off from one service still serves the others.
    is_not_ready: bool,
    is_excluded: bool,
    missed_nodes: usize,
    /// A move cuts connections, so the address stays where it is or where it is going.
    is_not_incumbent: bool,
    lacks_address: bool,
    is_unassigned: bool,
    closed_ports: usize,
}

/// Returns whether a node is able to hold the address, even if another node would be better.
pub(crate) fn can_hold(state: &State, node: &Node) -> bool {
    let edge = state.edge();
    node.condition != NodeCondition::Down
        && !state.is_witness(node.id)
        && edge.reports.get(&node.id).is_some_and(|report| report.departure.is_none())
        && edge.floating_report(node.id).is_some_and(|report| report.obstacle.is_none())
}

/// Returns the node to which the address must move, if it must.
pub fn choose_holder(state: &State, responds: impl Fn(NodeId) -> bool) -> Option<HolderChoice> {
    let edge = state.edge();
    let address = edge.settings.floating_address?;
    let has_address = |node| edge.tenure(node) != AddressTenure::Absent;

    let rank = |node: &Node| {
        let assignment = edge.assignment.filter(|assigned| assigned.node == node.id);
        HolderRank {
            may_fail_clients: !serves_clients(state, node),
            is_not_ready: node.condition != NodeCondition::Ready,
            is_excluded: find_exclusion(state, node).is_some(),
            missed_nodes: edge.reports.get(&node.id).map_or(0, |report| report.missed_nodes.len()),
            is_not_incumbent: assignment
                .is_none_or(|assigned| assigned.is_confirmed && !has_address(assigned.node)),
            lacks_address: !has_address(node.id),
            is_unassigned: assignment.is_none(),
            closed_ports: state.closed_listeners_of(node.id).map_or(0, |closed| closed.len()),
        }
    };
    let alive = || state.nodes().filter(|node| responds(node.id));
    let node = alive().filter(|node| can_hold(state, node)).min_by_key(|node| rank(node))?.id;
    if edge.assignment.is_some_and(|assigned| assigned.node == node) {
        return None;
    }

    let predecessor = alive().map(|other| other.id).find(|id| *id != node && has_address(*id));
    Some(HolderChoice { address, node, predecessor })
}

/// Returns the node that has the address, as far as the cluster has observed.
#[must_use]
pub fn find_holder(state: &State) -> Option<&Node> {
    let edge = state.edge();
    let assignment = edge.assignment?;
    let id = if assignment.is_confirmed { assignment.node } else { assignment.predecessor? };
    let node = state.node(id)?;
    let has_address =
        node.condition != NodeCondition::Down && edge.tenure(id) != AddressTenure::Absent;
    has_address.then_some(node)
}

/// Returns whether a node has the address or is about to get it, and another node could take it.
#[must_use]
pub fn awaits_successor(state: &State, node: NodeId) -> bool {
    let edge = state.edge();
    let is_assigned = edge.assignment.is_some_and(|assigned| assigned.node == node);
    (is_assigned || edge.tenure(node) != AddressTenure::Absent)
        && state.nodes().any(|other| other.id != node && can_hold(state, other))
}
