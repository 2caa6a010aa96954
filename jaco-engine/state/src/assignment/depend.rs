//! Finds the unmet dependencies of a replica, across the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    DependencyCondition, DependencyStatus, DeploymentName, Health, HealthyRun, Intent, NodeId,
    Replica, ReplicaId, ReplicaState, Rollout, RolloutPhase, ServiceName,
};

use super::{restored_job, volumes::writers::waits_for_handover};
use crate::state::{State, StoredRevision, StoredService};

/// Lists the unmet dependencies of a replica, as defined by the services of `revision`, such as `db to be healthy`.
///
/// Only replicas with the current content of a dependency count. After a rollout that was given up, old ones are enough for a
/// service that it does not change. Ignored are dependencies that have no replicas or are not in the revision, and jobs that
/// a rollback does not run again.
///
/// Only a new version needs a healthy dependency. Otherwise, the replica follows one that ran with the dependency, so a
/// broken health check must not keep it down.
#[must_use]
pub fn list_unmet(state: &State, revision: &StoredRevision, replica: &ReplicaId) -> Vec<String> {
    let Some(service) = revision.services.get(&replica.service) else { return Vec::new() };
    let rollout = state.deployment(&replica.deployment).and_then(|row| row.rollout.as_ref());
    let is_new = rollout.is_some_and(|rollout| rollout.phase == RolloutPhase::Rolling);
    let may_be_old =
        rollout.is_some_and(|r| runs_with_old_dependencies(state, r, replica, service));
    let mut unmet = Vec::new();
    for (name, condition) in &service.schedule.depends_on {
        if service.schedule.beside.as_ref() == Some(name) {
            unmet.extend(unmet_of_sidecar(state, replica, *condition));
            continue;
        }
        let Some(on) = revision.services.get(name).filter(|s| has_replicas(revision, s)) else {
            continue;
        };
        let may_be_unhealthy = !is_new && *condition == DependencyCondition::Healthy;
        let is_job = *condition == DependencyCondition::Completed;
        let holds = |r: &Arc<Replica>| {
            if r.container == on.container && r.epoch == on.epoch {
                satisfies(r, *condition) || (may_be_unhealthy && runs_unhealthy(r))
            } else {
                may_be_old && !is_job && (r.is_running() || runs_unhealthy(r))
            }
        };
        let mut replicas = state.replicas_of_service(&replica.deployment, name);
        let is_met = replicas.any(|r| r.intent == Intent::Run && holds(r))
            || (is_job && restored_job::has_run(state, &replica.deployment, name, revision));
        if !is_met && !waits_for_handover(state, &replica.deployment, &replica.service, name) {
            unmet.push(format!("{name} {}", describe(*condition)));
        }
    }
    unmet
}

/// Returns whether a rollout was given up that does not change this service. Its replicas ran with the old ones of their
/// dependencies, which nothing replaces.
fn runs_with_old_dependencies(
    state: &State,
    rollout: &Rollout,
    replica: &ReplicaId,
    service: &StoredService,
) -> bool {
    let before = state.stored_revision(&replica.deployment, rollout.from);
    let before = before.and_then(|revision| revision.services.get(&replica.service));
    matches!(rollout.phase, RolloutPhase::Paused | RolloutPhase::Failed)
        && before.is_some_and(|s| (s.container, s.epoch) == (service.container, service.epoch))
}

/// Lists the replicas that must stop before this one: those that depend on it and are being removed as well. Only
/// the revision in force defines the dependencies, so they cannot form a cycle. Replicas on lost nodes are ignored.
#[must_use]
pub fn dependants(state: &State, replica: &Replica) -> Vec<String> {
    let ReplicaId { deployment, service, .. } = &replica.id;
    let revision = state.active_revision(deployment);
    let services = revision.into_iter().flat_map(|revision| &revision.services);
    let depending = services.filter(|(_, s)| s.schedule.depends_on.contains_key(service));
    let replicas = depending.flat_map(|(name, _)| state.replicas_of_service(deployment, name));
    let going = replicas.filter(|r| {
        let node = state.node(r.node);
        r.intent == Intent::Remove && node.is_some_and(|n| n.condition.holds_replicas())
    });
    going.map(|r| format!("{} to stop", r.id)).collect()
}

/// Derives what the replicas of a node must know of the services that they depend on.
///
/// `outdated` is the state with which the node started, while other nodes may not have reported since: observations
/// from it do not count.
#[must_use]
pub fn dependency_status(
    state: &State,
    node: NodeId,
    outdated: Option<&State>,
) -> DependencyStatus {
    let own = || state.replicas_on(node).filter(|r| r.intent == Intent::Run);
    let unmet = own().map(|r| (r.id.clone(), unmet_after_outage(state, r, outdated)));
    // A replica only needs to know the other services of its deployment. So a node that runs one service of a deployment
    // with thousands of replicas has nothing to collect.
    let mut own_services: BTreeMap<&DeploymentName, BTreeSet<&ServiceName>> = BTreeMap::new();
    for replica in own() {
        own_services.entry(&replica.id.deployment).or_default().insert(&replica.id.service);
    }
    let replicas = own_services.iter().flat_map(|(deployment, services)| {
        let is_needed =
            move |r: &&Arc<Replica>| services.iter().any(|service| **service != r.id.service);
        state.replicas_of(deployment).filter(is_needed)
    });
    let healthy = replicas.filter(|r| r.is_running() && state.task(&r.id).is_none()).map(|r| {
        let since = r.running_since.unwrap_or(r.observed_at);
        (r.id.clone(), HealthyRun { since, restarted: r.observed.restarts > 0 })
    });
    DependencyStatus {
        unmet: unmet.filter(|(_, unmet)| !unmet.is_empty()).collect(),
        healthy: healthy.collect(),
    }
}

/// Returns whether the cluster has noticed that a node was away. If not, all nodes may have been away at the same time.
#[must_use]
pub fn is_known_as_lost(state: &State, node: NodeId) -> bool {
    state.node(node).is_none_or(|n| !n.condition.holds_replicas())
        || state.replicas_on(node).any(|r| r.observed.state == ReplicaState::Lost)
}

/// Lists the dependencies that a replica waits for when it starts again after its host or container engine was down.
///
/// It ran with any content of them, and after its jobs. So, unlike at its first start, both do not matter.
fn unmet_after_outage(state: &State, replica: &Replica, outdated: Option<&State>) -> Vec<String> {
    let ReplicaId { deployment, service, .. } = &replica.id;
    let planned =
        state.active_service(deployment, service).or_else(|| state.service_of_replica(replica));
    let Some(schedule) = planned.map(|planned| &planned.schedule) else { return Vec::new() };
    let is_outdated = |r: &Arc<Replica>| outdated.is_some_and(|s| s.replica(&r.id) == Some(r));
    let holds = |r: &Arc<Replica>, condition: DependencyCondition| {
        let has_ended = state.service_of_replica(r).is_some_and(|s| s.schedule.has_ended(r));
        let is_up = match condition {
            DependencyCondition::Started => is_started(r) && r.observed.state != ReplicaState::Lost,
            DependencyCondition::Healthy => r.is_running(),
            DependencyCondition::Completed => true,
        };
        has_ended || (is_up && !is_outdated(r))
    };
    let awaited = schedule.depends_on.iter().filter(|(name, condition)| {
        **condition != DependencyCondition::Completed && schedule.beside.as_ref() != Some(*name)
    });
    let is_unmet = |name, condition| {
        let replicas = state.replicas_of_service(deployment, name);
        let mut replicas = replicas.filter(|r| r.intent == Intent::Run).peekable();
        replicas.peek().is_some() && !replicas.any(|r| holds(r, condition))
    };
    awaited
        .filter(|(name, condition)| is_unmet(*name, **condition))
        .map(|(name, condition)| format!("{name} {}", describe(*condition)))
        .collect()
}

/// Returns the unmet dependency of a sidecar: it waits only for the container that it is attached to.
fn unmet_of_sidecar(
    state: &State,
    replica: &ReplicaId,
    condition: DependencyCondition,
) -> Option<String> {
    let row = state.replica(replica)?;
    let attached_to = row.beside.as_ref()?;
    let main = state.main_replica_of(row).filter(|l| l.generation == attached_to.generation);
    let holds = main.is_some_and(|main| satisfies(main, condition));
    (!holds).then(|| format!("{} {}", attached_to.replica, describe(condition)))
}

fn describe(condition: DependencyCondition) -> &'static str {
    match condition {
        DependencyCondition::Started => "to start",
        DependencyCondition::Healthy => "to be healthy",
        DependencyCondition::Completed => "to complete",
    }
}

/// Returns whether the container of the replica's current generation was started at least once.
#[must_use]
pub fn has_started(replica: &Replica) -> bool {
    replica.starting_at.is_some()
        || (replica.observed.generation == replica.generation
            && matches!(
                replica.observed.state,
                ReplicaState::Starting
                    | ReplicaState::Running
                    | ReplicaState::Degraded
                    | ReplicaState::Completed
            ))
}

/// Returns whether the container of the replica's current generation runs, or has ended by itself. After its host or
/// container engine was down, it must be started again first.
#[must_use]
pub fn is_started(replica: &Replica) -> bool {
    let waits = matches!(replica.observed.state, ReplicaState::Pending | ReplicaState::Pulling);
    has_started(replica) && !waits
}

/// Returns whether the container of a replica was healthy before and runs on although its health check fails.
fn runs_unhealthy(replica: &Replica) -> bool {
    replica.observed.state == ReplicaState::Degraded
        && replica.observed.health == Health::Unhealthy
        && replica.running_since.is_some()
}

fn has_replicas(revision: &StoredRevision, service: &StoredService) -> bool {
    let main = service.schedule.beside.as_ref().and_then(|main| revision.services.get(main));
    let counted = &main.unwrap_or(service).schedule;
    counted.is_global() || counted.replicas > 0
}

fn satisfies(replica: &Replica, condition: DependencyCondition) -> bool {
    match condition {
        DependencyCondition::Started => is_started(replica),
        DependencyCondition::Healthy => replica.is_running(),
        DependencyCondition::Completed => {
            replica.observed.generation == replica.generation
                && replica.observed.state == ReplicaState::Completed
        }
    }
}
