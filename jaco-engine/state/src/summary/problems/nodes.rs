//! Finds the problems of nodes: outages, faults of disks, and drains that wait for an operator.

use std::time::Duration;

use jaco_model::model::{
    DiskFault, DiskFaultKind, Node, NodeCondition, NodeDisk, OperatorAction, ProblemKind,
    ProblemSubject, Remedy, Timestamp, VolumeCopy,
};

use super::Symptom;
use crate::{scheduler::drain, state::State};

/// The time for which a drain may be blocked, for example by a task that is about to end.
const DRAIN_GRACE: Duration = Duration::from_mins(10);

/// Returns the subject of a node's problem if the node cannot run replicas.
pub(super) fn identify_outage(node: &Node) -> Option<ProblemSubject> {
    match node.condition {
        NodeCondition::Ready | NodeCondition::Joining => None,
        _ => Some(ProblemSubject::Node(node.name.clone())),
    }
}

/// Returns the subject of a node's problem if one of its disks is full or has failed.
pub(super) fn identify_full_disk(node: &Node) -> Option<ProblemSubject> {
    node.is_ready_without_space().then(|| ProblemSubject::Disk(node.name.clone()))
}

/// Returns the deployment whose service an action gets going without the node that has its data.
pub(crate) fn find_recovered_deployment(action: &OperatorAction) -> Option<&str> {
    match action {
        OperatorAction::Promote { volume } => Some(volume.as_str().split_once('/')?.0),
        OperatorAction::RestoreLost { deployment } => Some(deployment.as_str()),
        _ => None,
    }
}

/// Lists the problems of all nodes. `others` are the symptoms that may follow from them.
pub(super) fn check_nodes(state: &State, others: &[Symptom], now: Timestamp) -> Vec<Symptom> {
    let mut found = Vec::new();
    for node in state.nodes() {
        found.extend(check_outage(state, node));
        found.extend(check_disk(state, node, now));
        found.extend(check_drain(state, node, others, now));
    }
    found
}

fn check_outage(state: &State, node: &Node) -> Option<Symptom> {
    const NO_RESPONSE: &str = "it does not respond; check the host, its network and jacod";

    let subject = identify_outage(node)?;

    // An empty, drained node is down for maintenance.
    if node.is_being_emptied() && state.load(node.id) == 0 {
        return None;
    }

    let name = &node.name;
    let reason = node.reason.as_deref().unwrap_or(NO_RESPONSE);
    let describe = |title| {
        Symptom::new(ProblemKind::NodeDown, subject, title, node.condition_since).critical_if(true)
    };
    if node.condition != NodeCondition::Down {
        let doctor = OperatorAction::Diagnose { node: Some(name.clone()) };
        return Some(describe(format!("{name} cannot run containers")).with_advice(reason, doctor));
    }

    let cause = if state.is_former_member(node.id) { reason } else { NO_RESPONSE };
    let symptom = describe(format!("{name} is down"))
        .with_advice(cause, OperatorAction::InspectNode { node: name.clone() });

    // As long as the node has data that is in use, its effects know better remedies.
    if state.local_volumes_on(node.id).next().is_some() {
        return Some(symptom);
    }
    let effect = "removes a host that is gone for good, with any copies and backups on it";
    Some(
        symptom.with_remedies([Remedy::new(
            OperatorAction::AbandonNode { node: name.clone() },
            effect,
        )]),
    )
}

/// Reports a disk that is filling as a warning, and a full or failed disk as critical.
fn check_disk(state: &State, node: &Node, now: Timestamp) -> Option<Symptom> {
    let filling = state.monitoring().filling_disks.get(&node.id);
    let why_full = node.reason.as_ref().filter(|_| node.is_ready_without_space());

    let cause = why_full.or(filling.map(|(_, cause)| cause))?;
    // The row of a node does not say when its reason has changed.
    let since = filling.map_or(now, |(since, _)| *since);
    let filling_disk = NodeDisk::from_filling_report(cause);
    let fault = filling_disk.map(|disk| DiskFault { disk, kind: DiskFaultKind::Full });
    let fault = fault.or_else(|| node.disk_fault());

    let name = &node.name;
    let first_remedy = if fault.is_none_or(DiskFault::may_yield_to_pruning) {
        let prune = OperatorAction::PruneImages { node: name.clone() };
        Remedy::new(prune, "removes the images that nothing needs")
    } else {
        let inspect = OperatorAction::InspectNode { node: name.clone() };
        Remedy::new(inspect, "shows the address of the host")
    };

    let subject = ProblemSubject::Disk(name.clone());
    let describe = |title| {
        Symptom::new(ProblemKind::DiskFilling, subject, title, since)
            .with_advice(cause, first_remedy)
            .critical_if(why_full.is_some())
    };
    if fault.is_some_and(|fault| fault.kind == DiskFaultKind::Failed) {
        let symptom = describe(format!("A disk of {name} has failed"));
        return Some(symptom.with_remedies(list_ways_to_leave(state, node)));
    }
    let symptom = describe(format!("{name} is running out of disk space"));
    Some(symptom.with_remedies(list_ways_to_free_data(state, node)))
}

/// Lists the standing copies on which a node's services could start. A move must write to its disk.
fn list_ways_to_leave(state: &State, node: &Node) -> Vec<Remedy> {
    let advise = |copy: &VolumeCopy| {
        let volume = state.choose_main_volume(&copy.volumes)?.id.clone();
        let time = copy.taken_at?;
        let effect =
            format!("starts its services on {}, and loses the writes since {time}", copy.node);
        Some(Remedy::new(OperatorAction::RestoreCopy { volume, copy: copy.id.clone() }, effect))
    };

    let elsewhere = state.standing_copies_from(node.id).filter(|copy| copy.node != node.name);
    elsewhere.filter_map(advise).collect()
}

fn list_ways_to_free_data(state: &State, node: &Node) -> Vec<Remedy> {
    let mut remedies = Vec::new();
    if state.copies().any(|copy| copy.node == node.name) {
        remedies.push(Remedy::new(OperatorAction::ListCopies, "lists the copies that take space"));
    }

    let volumes: Vec<_> =
        state.local_volumes_on(node.id).map(|record| state.volume_ref(record)).collect();
    if let Some(main) = state.choose_main_volume(&volumes) {
        let effect = "needs a little free space, stops its services briefly, and frees more once \
                      the previous copy is removed";
        remedies.push(Remedy::new(OperatorAction::Move { volume: main.id.clone() }, effect));
    }
    remedies
}

fn check_drain(state: &State, node: &Node, others: &[Symptom], now: Timestamp) -> Option<Symptom> {
    if !node.is_being_emptied() {
        return None;
    }

    let name = &node.name;
    let subject = ProblemSubject::Drain(name.clone());
    let uncordon = OperatorAction::Uncordon { node: name.clone() };

    let effects = others.iter().filter(|other| other.origin.as_ref() == Some(&subject));
    if let Some(since) = effects.map(|effect| effect.problem.since).min() {
        let title = format!("{name} is drained, and services wait for it");
        let symptom = Symptom::new(ProblemKind::Drain, subject, title, since);
        let remedy = Remedy::new(uncordon, "lets them start there again");
        return Some(symptom.with_advice("no other node can take them", remedy));
    }

    let is_moving_data =
        state.transfers().any(|transfer| transfer.from == *name && transfer.is_undecided());
    if state.load(node.id) == 0 || !node.condition.holds_replicas() || is_moving_data {
        return None;
    }
    drain::obstacles(state, node.id).first()?;

    let inspect = OperatorAction::InspectNode { node: name.clone() };
    let title = format!("The drain of {name} does not finish");
    let symptom = Symptom::new(ProblemKind::Drain, subject, title, now)
        .with_advice(
            "some replicas cannot leave it",
            Remedy::new(inspect, "lists them, with the reasons"),
        )
        .with_remedies([Remedy::new(uncordon, "cancels the drain")])
        .with_grace(DRAIN_GRACE);
    Some(symptom)
}
