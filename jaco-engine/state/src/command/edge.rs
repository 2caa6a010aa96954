//! Assigns the floating address, and records the DNS records and what nodes report about both.

use std::{collections::BTreeSet, net::IpAddr};

use jaco_model::{
    convert::InvalidMessage,
    model::{AuditType, Digest, EdgeSettings, NodeId, units},
    pb,
};
use serde::{Deserialize, Serialize};

use super::{Command, Outcome, rejection::Rejection};
use crate::{
    edge::holder::HolderChoice,
    state::{
        AddressAssignment, AddressTenure, EdgeReport, Transaction, payload,
        row::{Row, from_json, json},
    },
};

/// A change of the edge. It has no effect if its node, address or name is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateEdge {
    /// Replaces a node's report.
    Report(NodeId, EdgeReport),
    /// Assigns the floating address.
    Assign(HolderChoice),
    /// Records the addresses that the DNS provider has returned for a name.
    RecordAddresses(String, BTreeSet<IpAddr>),
    /// Lets the join token with this hash admit its node as a witness.
    InviteWitness(Digest),
}

impl From<UpdateEdge> for Command {
    fn from(change: UpdateEdge) -> Self {
        Self::UpdateEdge(Box::new(change))
    }
}

impl UpdateEdge {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        match self {
            Self::Report(node, report) => record_report(tx, *node, report),
            Self::Assign(choice) => assign(tx, choice),
            Self::RecordAddresses(name, addresses) => record_addresses(tx, name, addresses),
            Self::InviteWitness(token) => {
                let mut tokens = tx.view().edge().witness_tokens.clone();
                tokens.insert(*token);
                tokens.retain(|hash| tx.view().join_token(hash).is_some());
                tx.edit_edge().witness_tokens = tokens;
            }
        }
        Ok(Outcome::Done)
    }
}

/// Replaces the settings after an operator has set one of them.
pub(super) fn change_settings(tx: &mut Transaction<'_>, key: &str, new: EdgeSettings) {
    let edge = tx.edit_edge();
    if new.floating_address != edge.settings.floating_address {
        edge.assignment = None;
    }
    if new.dns_name != edge.settings.dns_name {
        edge.records.clear();
    }
    edge.suspended.remove(key);
    edge.settings = new;
}

fn record_report(tx: &mut Transaction<'_>, node: NodeId, report: &EdgeReport) {
    if tx.view().node(node).is_none() {
        return;
    }
    let edge = tx.edit_edge();
    edge.reports.insert(node, report.clone());

    let tenure = edge.tenure(node);
    if let Some(assignment) = &mut edge.assignment {
        assignment.is_confirmed |= tenure == AddressTenure::Assigned(assignment.epoch);
    }
}

fn assign(tx: &mut Transaction<'_>, choice: &HolderChoice) {
    let HolderChoice { address, node, predecessor } = *choice;
    let state = tx.view();
    let previous = state.edge().assignment.map(|assigned| assigned.node);
    let Some(holder) = state.node(node) else { return };
    if state.edge().settings.floating_address != Some(address) || previous == Some(node) {
        return;
    }

    let mut facts = payload([("address", address.to_string()), ("node", holder.name.to_string())]);
    if let Some(previous) = previous.and_then(|id| state.node(id)) {
        facts.insert("from".to_owned(), previous.name.to_string());
    }
    let epoch = state.index();
    tx.edit_edge().assignment =
        Some(AddressAssignment { node, epoch, predecessor, is_confirmed: false });
    tx.audit(AuditType::FloatingAddressMove, facts);
}

fn record_addresses(tx: &mut Transaction<'_>, name: &str, addresses: &BTreeSet<IpAddr>) {
    let edge = tx.view().edge();
    if edge.settings.dns_name.as_deref() != Some(name) || edge.records == *addresses {
        return;
    }

    let old = units::join(&edge.records);
    let facts = payload([("name", name.to_owned()), ("old", old), ("new", units::join(addresses))]);
    tx.edit_edge().records.clone_from(addresses);
    tx.audit(AuditType::DnsRecordsChange, facts);
}

impl Row for UpdateEdge {
    type Message = pb::UpdateEdge;
    fn write(&self) -> pb::UpdateEdge {
        pb::UpdateEdge { change: json(self) }
    }
    fn read(m: pb::UpdateEdge) -> Result<Self, InvalidMessage> {
        from_json("change", &m.change)
    }
}
