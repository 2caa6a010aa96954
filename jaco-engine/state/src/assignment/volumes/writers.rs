//! Decides which writers must not run at the same time.
//!
//! Two replicas of a deployment may write to the same data if the manifest of either lists both services as its writers.
//! Otherwise they are *rivals*: one of them is outdated, and whichever runs first keeps the data until it is gone.

use std::collections::BTreeSet;

use jaco_model::model::{
    DeploymentName, DeploymentPhase, Intent, NodeId, Replica, ReplicaId, ServiceDefinition,
    ServiceName, StorageName, shares_data,
};

use crate::{
    assignment::depend::has_started,
    state::{State, StoredRevision},
};

/// The replicas of one node that are tasks, or are changing. All others never wait for each other,
/// so that a node at rest need not compare every pair.
pub(in crate::assignment) struct UnsettledReplicas<'a>(Vec<&'a Replica>);

impl<'a> UnsettledReplicas<'a> {
    pub(in crate::assignment) fn find(state: &'a State, node: NodeId) -> Self {
        let replicas = state.replicas_on(node).map(|replica| &**replica);
        let unsettled = replicas.filter(|replica| {
            may_have_rivals(state, replica)
                || is_leaving(state, replica)
                || is_being_replaced(state, replica)
        });
        Self(unsettled.collect())
    }

    /// Lists the replicas of the same node that a replica may have to wait for, each with its first
    /// generation that may keep running. The node compares their mounts.
    pub(super) fn list_predecessors(
        &self,
        state: &State,
        replica: &Replica,
    ) -> Vec<(ReplicaId, u64)> {
        // A service that has crashed does not wait for the updates of the services with which it shares data.
        let awaits_updates = !has_started(replica) || !state.is_current(replica);
        let describe = |other: &Replica| {
            if other.id == replica.id {
                return None;
            }
            if is_predecessor(state, other, replica) {
                return Some((other.id.clone(), u64::MAX));
            }
            let is_awaited = awaits_updates && is_being_replaced(state, other);
            is_awaited.then(|| (other.id.clone(), other.generation))
        };

        if may_have_rivals(state, replica) {
            state.replicas_on(replica.node).filter_map(|other| describe(other)).collect()
        } else {
            self.0.iter().copied().filter_map(describe).collect()
        }
    }
}

/// Returns whether a replica can conflict with one that runs its service's current container.
fn may_have_rivals(state: &State, replica: &Replica) -> bool {
    state.task(&replica.id).is_some() || !state.is_current(replica)
}

/// Lists the predecessors on other nodes that write to a network volume of a replica.
pub(in crate::assignment) fn remote_predecessors(state: &State, replica: &Replica) -> Vec<String> {
    let own = state
        .service_of_replica(replica)
        .map(|service| written_exports(&service.schedule))
        .unwrap_or_default();
    // Only a node can tell whether a failed writer is being restarted, so tasks do not wait for other nodes.
    if own.is_empty() || state.task(&replica.id).is_some() {
        return Vec::new();
    }
    let writes = |other: &Replica| {
        let (Some(service), Some(node)) = (state.service_of_replica(other), state.node(other.node))
        else {
            return false;
        };
        // A task keeps running on a node that is cut off.
        let may_still_write = service.schedule.needs_fencing()
            || state.task(&other.id).is_some_and(|task| !task.exclusive_data.is_empty());
        let is_awaited =
            node.condition.holds_replicas() || (may_still_write && !node.gives_up_replicas());
        let has_ended = other.is_completed() || (other.tick.is_some() && other.has_ended());
        is_awaited && !has_ended && !written_exports(&service.schedule).is_disjoint(&own)
    };
    let others = state.replicas().filter(|other| other.node != replica.node && writes(other));
    let predecessors = others.filter(|other| is_predecessor(state, other, replica));
    predecessors.map(|other| format!("{} to stop writing", other.id)).collect()
}

/// Returns whether a replica may still have a container of an earlier generation that writes to data.
pub(in crate::assignment) fn may_hold_data(state: &State, replica: &Replica) -> bool {
    let ReplicaId { deployment, service, .. } = &replica.id;
    is_being_replaced(state, replica)
        && state
            .stored_revisions(deployment)
            .any(|revision| !written_by(revision, service).is_empty())
}

/// Returns whether `dependency`, or a service that it depends on, waits for data that an outdated replica of `service`
/// still has. The update of `service` must then not wait for it in turn.
pub(in crate::assignment) fn waits_for_handover(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    dependency: &ServiceName,
) -> bool {
    let Some(active) = state.active_revision(deployment) else { return false };
    let replicas = state.replicas_of_service(deployment, service);
    let outdated = replicas.filter(|r| r.intent == Intent::Run && !state.is_current(r));
    let outdated: Vec<_> = outdated.filter_map(|replica| revision_of(state, replica)).collect();
    let mut open = vec![dependency];
    let mut seen = BTreeSet::new();
    while let Some(next) = open.pop()
        && !outdated.is_empty()
    {
        if outdated.iter().any(|old| are_rivals((old, service), (active, next))) {
            return true;
        }
        let planned = active.services.get(next).into_iter();
        let dependencies = planned.flat_map(|planned| planned.schedule.depends_on.keys());
        open.extend(dependencies.filter(|name| seen.insert(*name)));
    }
    false
}

/// Returns whether the container of `other` must be gone before `replica` writes to the same data.
fn is_predecessor(state: &State, other: &Replica, replica: &Replica) -> bool {
    let is_new = !has_started(replica);
    if is_new && is_leaving(state, other) {
        return true;
    }
    // A database that keeps crashing must not start while a task repairs its files, and vice versa.
    match (state.task(&other.id), state.task(&replica.id)) {
        (Some(task), None) => return writes_any(state, replica, &task.exclusive_data),
        (None, Some(task)) => return writes_any(state, other, &task.exclusive_data),
        (Some(_), Some(_)) => return false,
        (None, None) => {}
    }
    if state.is_current(other) && state.is_current(replica) {
        return false;
    }
    let (Some(theirs), Some(own)) = (revision_of(state, other), revision_of(state, replica)) else {
        return false;
    };
    let deployment = &other.id.deployment;
    let service = &other.id.service;
    if *deployment == replica.id.deployment {
        return are_rivals((theirs, service), (own, &replica.id.service));
    }
    // Admission has accepted the sharing between deployments, so only the data that the other one gives up is handed over.
    let kept = state.active_revision(deployment).map(|active| written_by(active, service));
    let kept = kept.unwrap_or_default();
    let needed = written_by(own, &replica.id.service);
    is_new && written_by(theirs, service).iter().any(|d| needed.contains(d) && !kept.contains(d))
}

fn writes_any(state: &State, replica: &Replica, data: &[String]) -> bool {
    state
        .data_written_by(replica)
        .any(|written| data.iter().any(|other| shares_data(written, other)))
}

/// Returns whether two services of a deployment, each in a revision, write to data that neither revision lets them share.
fn are_rivals(a: (&StoredRevision, &ServiceName), b: (&StoredRevision, &ServiceName)) -> bool {
    let writes = |revision, service, data| written_by(revision, service).contains(&data);
    let mut shared = written_by(a.0, a.1).into_iter().filter(|data| writes(b.0, b.1, data));
    shared.any(|data| !writes(a.0, b.1, data) && !writes(b.0, a.1, data))
}

/// Returns whether a replica is about to stop for good.
fn is_leaving(state: &State, replica: &Replica) -> bool {
    let ReplicaId { deployment, service, .. } = &replica.id;
    // A removed service without data keeps serving until the rollout has ended.
    let has_data =
        || state.service_of_replica(replica).is_none_or(|planned| planned.schedule.has_data());
    let is_unwanted =
        state.deployment(deployment).is_none_or(|d| d.phase != DeploymentPhase::Running)
            || (state.active_service(deployment, service).is_none() && has_data());
    replica.intent == Intent::Remove || (is_unwanted && state.task(&replica.id).is_none())
}

fn is_being_replaced(state: &State, replica: &Replica) -> bool {
    !state.is_first_generation(replica.generation) && !has_started(replica)
}

/// Returns the newest revision that has the container of a replica.
fn revision_of<'a>(state: &'a State, replica: &Replica) -> Option<&'a StoredRevision> {
    let ReplicaId { deployment, service, .. } = &replica.id;
    state.stored_revisions(deployment).rev().map(|revision| &**revision).find(|revision| {
        revision.services.get(service).is_some_and(|s| s.container == replica.container)
    })
}

fn written_by<'a>(revision: &'a StoredRevision, service: &ServiceName) -> Vec<&'a StorageName> {
    revision.services.get(service).map(|s| s.schedule.written_data()).unwrap_or_default()
}

fn written_exports(schedule: &ServiceDefinition) -> BTreeSet<&str> {
    let written = schedule.written_data().into_iter();
    written.filter_map(|volume| schedule.network_address(volume)).collect()
}
