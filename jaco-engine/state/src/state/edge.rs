//! The floating address, the DNS records and the witnesses, and what nodes report about them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use jaco_model::{
    convert::InvalidMessage,
    model::{Digest, EdgeSettings, Node, NodeId, NodeName},
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};
use crate::scheduler::standby::Departure;

/// The part of the state that leads clients to the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeState {
    /// The settings that are active.
    pub settings: EdgeSettings,
    /// The settings that a restore has cleared, until an operator sets them again.
    pub suspended: BTreeMap<String, String>,
    /// The witnesses. A node keeps its name when its cluster is restored.
    pub witnesses: BTreeSet<NodeName>,
    /// The hashes of the join tokens that admit a witness.
    pub witness_tokens: BTreeSet<Digest>,
    /// The last report of each node.
    pub reports: BTreeMap<NodeId, EdgeReport>,
    /// The node that must hold the floating address.
    pub assignment: Option<AddressAssignment>,
    /// The addresses that the DNS provider has last returned for `dns_name`.
    pub records: BTreeSet<IpAddr>,
}

/// The leader's choice of a holder for the floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressAssignment {
    /// The holder.
    pub node: NodeId,
    /// A number that grows with every assignment.
    pub epoch: u64,
    /// The previous holder, if it is alive and can finish its requests first.
    pub predecessor: Option<NodeId>,
    /// True once the holder has reported that it has taken the address.
    pub is_confirmed: bool,
}

/// The facts about the edge that only a node itself knows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeReport {
    /// True if it is configured to serve routes and published ports.
    pub has_ingress: bool,
    /// Present from the moment at which its daemon begins to stop until the next daemon reports.
    pub departure: Option<Departure>,
    /// The addresses at which clients from the internet reach it.
    pub public_addresses: BTreeSet<IpAddr>,
    /// True while a load balancer or a cached DNS record may send clients to it.
    pub expects_clients: bool,
    /// The nodes that its clients need, but that it cannot reach over the mesh.
    pub missed_nodes: BTreeSet<NodeId>,
    /// True if it can change DNS records.
    pub has_dns_provider: bool,
    /// The reason why its last attempt to do so has failed.
    pub dns_failure: Option<String>,
    /// True if it has to undo somebody else's changes of the records again and again.
    pub has_dns_rival: bool,
    /// Absent if it knows no floating address.
    pub floating: Option<FloatingReport>,
}

/// A node's relation to a floating address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingReport {
    /// The address.
    pub address: IpAddr,
    /// The node's hold on it.
    pub tenure: AddressTenure,
    /// The reason why the node cannot hold it.
    pub obstacle: Option<String>,
    /// The MAC address of another machine that keeps answering for it, although the node holds it.
    pub rival: Option<String>,
}

/// A node's hold on the floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressTenure {
    /// It does not have the address.
    Absent,
    /// It has the address without an assignment, or is still bringing the clients over.
    Interim,
    /// It has carried out the assignment with this epoch.
    Assigned(u64),
    /// It has finished its requests, and keeps the address until its successor has it.
    Yielding,
}

impl EdgeState {
    /// Clears the settings with which a restored cluster would take the clients of the original
    /// one, which may still run.
    pub(crate) fn suspend(&mut self) {
        if let Some(address) = self.settings.floating_address.take() {
            self.suspended.insert(EdgeSettings::FLOATING_ADDRESS.to_owned(), address.to_string());
        }
        if let Some(name) = self.settings.dns_name.take() {
            self.suspended.insert(EdgeSettings::DNS_NAME.to_owned(), name);
        }
        self.assignment = None;
        self.records.clear();
        self.reports.clear();
    }

    /// Returns a node's report about the current floating address.
    #[must_use]
    pub fn floating_report(&self, node: NodeId) -> Option<&FloatingReport> {
        let report = self.reports.get(&node)?.floating.as_ref();
        report.filter(|report| Some(report.address) == self.settings.floating_address)
    }

    /// Returns a node's hold on the current floating address.
    #[must_use]
    pub fn tenure(&self, node: NodeId) -> AddressTenure {
        self.floating_report(node).map_or(AddressTenure::Absent, |report| report.tenure)
    }
}

impl State {
    /// Returns the floating address, the DNS records and the witnesses.
    #[must_use]
    pub fn edge(&self) -> &EdgeState {
        &self.edge
    }

    /// Returns whether a node only votes.
    #[must_use]
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| self.edge.witnesses.contains(&node.name))
    }

    /// Lists the nodes that are not witnesses.
    pub fn servers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| !self.edge.witnesses.contains(&node.name))
    }
}

impl Row for EdgeState {
    type Message = Vec<u8>;
    fn write(&self) -> Vec<u8> {
        // Earlier releases cannot read the field.
        if *self == Self::default() { Vec::new() } else { json(self) }
    }
    fn read(m: Vec<u8>) -> Result<Self, InvalidMessage> {
        if m.is_empty() { Ok(Self::default()) } else { from_json("edge", &m) }
    }
}
