//! Finds the volumes and copies that a node should have deleted long ago.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::{Node, OperatorAction, ProblemKind, ProblemSubject, Remedy, Timestamp};

use super::{Symptom, nodes::identify_outage};
use crate::{
    assignment::{trash_to_fill, volumes_to_remove},
    state::{State, VolumeRecord},
};

/// The time that a deletion may take. A volume can have millions of files.
const DELETION_GRACE: Duration = Duration::from_mins(5);

pub(super) fn check_deletions(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found: Vec<Symptom> = Vec::new();
    for node in state.nodes() {
        for record in list_due_volumes(state, node) {
            // A global service has a volume with the same id on every node.
            let symptom = describe_volume(state, node, record, now);
            if found.iter().all(|other| other.subject != symptom.subject) {
                found.push(symptom);
            }
        }
        found.extend(check_copies(state, node, now));
    }
    found
}

/// Lists the volumes for whose deletion only the node is left to act.
fn list_due_volumes<'a>(state: &'a State, node: &Node) -> Vec<&'a VolumeRecord> {
    let is_deleted =
        |record: &VolumeRecord| record.volume.node == node.id && record.volume.removing;
    let records = state.volume_records().map(|record| &**record);
    let mut deleted: Vec<_> = records.filter(|record| is_deleted(record)).collect();
    if deleted.is_empty() {
        return deleted;
    }

    let mut due: BTreeSet<_> = volumes_to_remove(state, node.id, false).collect();
    due.extend(volumes_to_remove(state, node.id, true));
    let due_trash = trash_to_fill(state, node.id);

    deleted.retain(|record| match &record.disposal.trash {
        Some(id) => due_trash.contains(id),
        None => due.contains(&record.volume.name),
    });
    deleted
}

fn describe_volume(state: &State, node: &Node, record: &VolumeRecord, now: Timestamp) -> Symptom {
    let volume = state.volume_ref(record);
    let name = &node.name;

    let outage = identify_outage(node);
    let cause = if outage.is_some() {
        format!("the deletion waits until {name} works again")
    } else {
        format!(
            "a container outside JACO may use it, or Docker refuses; `journalctl -u jaco` on \
             {name} shows the reason"
        )
    };

    let subject = ProblemSubject::Deletion(volume.id.clone());
    let title = format!("{name} has not deleted {}", volume.id);
    Symptom::new(ProblemKind::DeletionStuck, subject, title, now)
        .with_advice(cause, inspect_host(node))
        .affecting([&volume.deployment])
        .with_origin(outage)
        .with_grace(DELETION_GRACE)
}

fn check_copies(state: &State, node: &Node, now: Timestamp) -> Option<Symptom> {
    // Nothing waits for these deletions, so they only matter on a node that is in use.
    if identify_outage(node).is_some() {
        return None;
    }
    state.tombstones_on(&node.name).next()?;

    let name = &node.name;
    let subject = ProblemSubject::DeletedCopies(name.clone());
    let title = format!("{name} has not deleted copies that were removed");
    let cause = format!("they still take disk space; `journalctl -u jaco` on {name} shows why");
    let symptom = Symptom::new(ProblemKind::DeletionStuck, subject, title, now);
    Some(symptom.with_advice(cause, inspect_host(node)).with_grace(DELETION_GRACE))
}

fn inspect_host(node: &Node) -> Remedy {
    let inspect = OperatorAction::InspectNode { node: node.name.clone() };
    Remedy::new(inspect, "shows the address of the host")
}
