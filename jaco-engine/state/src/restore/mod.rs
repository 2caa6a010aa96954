//! Computes the state with which a restored cluster begins. Pure.
//!
//! In: the state of a backup, and the host on which it is restored. Out: the first state of a new incarnation of the
//! cluster. The former cluster may still run, so neither its numbers nor its members may be used.

use std::sync::Arc;

use jaco_model::model::{
    Actor, AuditKind, CopyRole, Node, NodeCondition, NodeFacts, NodeId, NodeName, Timestamp,
};

use crate::{
    command::{
        Command, Envelope, UpdateNode, add_member, interrupt_safety_points, keep_volumes,
        require_checks, stop_tasks,
    },
    state::{Cluster, State, Transaction, first_position, payload},
};

/// Reason for the condition of nodes that have not joined the restored cluster.
const NOT_JOINED: &str =
    "it has not joined since the cluster was restored: run `jaco node join` on it";

/// The host on which a cluster is restored. It is the first member of the new incarnation.
#[derive(Debug, Clone)]
pub struct RestoredHost {
    /// Its name as a node. It gets what the node of this name had.
    pub name: NodeName,
    /// The facts that it reports about itself.
    pub facts: NodeFacts,
}

/// Returns the state with which a restored cluster begins, and the number of its only member. Returns `None` if the
/// backup contains no cluster.
///
/// Everything is as it was in the backup, except that all other nodes are down until they join again, and that unused
/// join tokens are gone: they may have been used since. Volumes that were being removed stay, because they may have been
/// created again since. `at` is the time of the restoration.
pub fn begin_incarnation(
    backup: &State,
    host: &RestoredHost,
    at: Timestamp,
) -> Option<(State, NodeId)> {
    let cluster = backup.cluster()?;
    // Rises even if a clock is wrong.
    let incarnation = (at.0 / 1000).max(cluster.last_node + 1);
    let position = first_position(incarnation);
    let id = NodeId(incarnation + 1);
    let last_key = u32::try_from(incarnation).unwrap_or_default().max(cluster.last_key);
    let actor = Actor::system(Some(host.name.clone()));
    let index = position.max(backup.index()) + 1;
    let mut tx = Transaction::begin(backup, index, at, &actor);
    tx.put_cluster(Cluster {
        incarnation,
        last_node: id.0,
        last_key,
        last_audit: position.max(cluster.last_audit),
        last_event: position.max(cluster.last_event),
        ..Cluster::clone(cluster)
    });
    tx.clear_join_tokens();
    // A task may have run since the backup, and must not run again.
    for deployment in backup.deployments() {
        stop_tasks(&mut tx, &deployment.name);
        interrupt_safety_points(&mut tx, &deployment.name);
    }
    keep_volumes(&mut tx);
    require_checks(&mut tx);
    // Transfers may have gone on since the backup.
    for transfer in backup.transfers() {
        tx.remove_transfer(&transfer.id);
    }
    // A copy may have been completed since, and its node then reports it.
    tx.forget_copies(|copy| copy.role == CopyRole::Temporary || copy.taken_at.is_none());
    tx.forget_tombstones(|_| true);
    tx.edit_edge().suspend();
    // Newer commits may not fit the restored data, and the original cluster may still deploy them.
    tx.edit_repos(|repo| !std::mem::replace(&mut repo.is_suspended, true));
    // The only member must be able to run the applications.
    tx.edit_edge().witnesses.remove(&host.name);
    add_member(&mut tx, id, &host.name, &host.facts);
    tx.audit(
        AuditKind::RestoreCompleted,
        payload([
            ("node", host.name.to_string()),
            ("index", backup.index().to_string()),
            ("incarnation", incarnation.to_string()),
        ]),
    );
    let mut state = tx.commit();
    let others: Vec<Arc<Node>> = state.nodes().filter(|node| node.id != id).cloned().collect();
    for node in others {
        let condition = Some((NodeCondition::Down, Some(NOT_JOINED.to_owned())));
        let update = UpdateNode { node: node.id, facts: None, condition, closed_listeners: None };
        let command = Command::UpdateNode(update);
        let envelope = Envelope { at, actor: actor.clone(), request_id: None, command };
        state = state.apply(state.index() + 1, &envelope).0;
    }
    Some((state, id))
}

#[cfg(test)]
mod tests;
