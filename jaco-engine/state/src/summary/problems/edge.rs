//! Finds the problems of the floating address, of the DNS records, and of nodes that are cut off.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_model::model::{
    EdgeSettings, NodeCondition, NodeId, OperatorAction, ProblemKind, ProblemSubject, Remedy,
    Timestamp, units,
};

use super::Symptom;
use crate::{
    state::State,
    summary::edge::{EdgeFault, find_address_fault, find_records_fault},
};

/// The time that a move of the address, or a second attempt at the provider, may take.
const FAULT_GRACE: Duration = Duration::from_secs(20);

pub(super) fn check_edge(state: &State, now: Timestamp) -> Vec<Symptom> {
    let check = |key: &str, kind, subject, fault: Option<EdgeFault>| {
        if let Some(value) = state.edge().suspended.get(key) {
            let title = format!("{value} does not lead to the restored cluster");
            return Some(advise_resuming(Symptom::new(kind, subject, title, now), key, value));
        }

        let fault = fault?;
        let symptom = Symptom::new(kind, subject, fault.title, now)
            .with_advice(fault.cause, OperatorAction::Diagnose { node: None });
        Some(symptom.critical_if(fault.is_critical).with_grace(FAULT_GRACE))
    };

    let of_address = check(
        EdgeSettings::FLOATING_ADDRESS,
        ProblemKind::FloatingAddress,
        ProblemSubject::FloatingAddress,
        find_address_fault(state),
    );
    let of_records = check(
        EdgeSettings::DNS_NAME,
        ProblemKind::DnsRecords,
        ProblemSubject::DnsRecords,
        find_records_fault(state),
    );
    of_address.into_iter().chain(of_records).chain(check_mesh(state, now)).collect()
}

/// Reports only the node with the most broken paths, because its peers all notice the same fault.
fn check_mesh(state: &State, now: Timestamp) -> Option<Symptom> {
    let is_ready = |id| state.node(id).is_some_and(|node| node.condition == NodeCondition::Ready);
    let mut broken = BTreeMap::<NodeId, BTreeSet<NodeId>>::new();
    for node in state.servers().filter(|node| is_ready(node.id)) {
        let Some(report) = state.edge().reports.get(&node.id) else { continue };
        for &peer in report.missed_nodes.iter().filter(|peer| is_ready(**peer)) {
            broken.entry(node.id).or_default().insert(peer);
            broken.entry(peer).or_default().insert(node.id);
        }
    }

    let (id, peers) = broken.iter().max_by_key(|(_, peers)| peers.len())?;
    let name = &state.node(*id)?.name;
    let peers = units::join(peers.iter().map(|peer| state.node_name(*peer)));
    let title = format!("The mesh between {name} and {peers} is broken");
    let cause = "the nodes are up, but requests to the services on the other side fail";
    let symptom =
        Symptom::new(ProblemKind::RouteDown, ProblemSubject::Node(name.clone()), title, now)
            .with_advice(cause, OperatorAction::Diagnose { node: None });
    Some(symptom.critical_if(true).with_grace(FAULT_GRACE))
}

fn advise_resuming(symptom: Symptom, key: &str, value: &str) -> Symptom {
    let set = |value: &str| OperatorAction::ChangeSetting { key: key.into(), value: value.into() };
    let cause = format!("a restore clears `{key}`, because the original cluster may still run");
    symptom
        .with_advice(cause, Remedy::new(set(value), "brings the clients to this cluster"))
        .with_remedies([Remedy::new(set(""), "leaves them where they are")])
        .critical_if(true)
}
