//! Keeps room for replicas that start only when the ones before them have stopped.
//!
//! Jobs, singletons and replicas with the same data never run at the same time. So one plan stops the old replica, and a
//! later one creates its successor. In: the state. Out: memory and processor time that this plan gives to no other
//! service, and the services that are planned first. This module must not create replicas.

use jaco_model::model::{
    Deployment, DeploymentPhase, Intent, NodeId, Replica, ServiceDefinition, ServiceName,
};

use super::{
    filter::find_refusal,
    input::{ServiceInput, is_exclusive},
    pass::Pass,
    place::CandidateNodes,
};
use crate::state::{State, StoredService};

/// Keeps room for the successors that must wait, in all deployments. If other replicas of a service can start now,
/// [`keep_room_after`] does it when they have their nodes.
///
/// Successors that can start now come first: the others get only room that these do not need.
pub(super) fn keep_room(pass: &mut Pass<'_>) {
    let state = pass.state;
    let mut waiting = Vec::new();
    let mut due = Vec::new();
    for deployment in state.deployments().filter(|d| d.phase == DeploymentPhase::Running) {
        let revision = state.stored_revision(&deployment.name, deployment.revision);
        let Some(revision) = revision else { continue };
        for (name, planned) in &revision.services {
            if !lacks_replicas(state, deployment, name, planned) {
                continue;
            }
            let service = ServiceInput::new(pass, deployment, revision, name, planned);
            let can_start = count_missing(&service).saturating_sub(service.blocking);
            if can_start == 0 {
                let count = count_waiting(pass, &service);
                waiting.push((service, count));
            } else if is_due(state, deployment, name, planned) {
                due.push((service, can_start));
            }
        }
    }
    let kept = reserve_all(pass, &waiting);
    let started = reserve_all(pass, &due);
    release_all(pass, &started);
    let all_due: usize = due.iter().map(|(_, count)| *count as usize).sum();
    if started.len() < all_due {
        release_all(pass, &kept);
        let started = reserve_all(pass, &due);
        reserve_all(pass, &waiting);
        release_all(pass, &started);
    }
}

/// Keeps room for the successors of one service that must wait, after the steps that create its other replicas.
pub(super) fn keep_room_after<'a>(pass: &mut Pass<'a>, service: &ServiceInput<'a>) {
    let waits = service.blocking > 0 && count_missing(service) > service.blocking;
    if waits && reserves(&service.planned.schedule) {
        let count = count_waiting(pass, service);
        reserve(pass, service, count);
    }
}

/// Reserves room for replicas of these services. Returns the services and nodes for which there was room.
fn reserve_all<'a>(
    pass: &mut Pass<'a>,
    services: &[(ServiceInput<'a>, u32)],
) -> Vec<(&'a StoredService, NodeId)> {
    let mut reserved = Vec::new();
    for (service, count) in services {
        let nodes = reserve(pass, service, *count);
        reserved.extend(nodes.into_iter().map(|node| (service.planned, node)));
    }
    reserved
}

fn release_all(pass: &mut Pass<'_>, reserved: &[(&StoredService, NodeId)]) {
    for (planned, node) in reserved {
        pass.release(planned, *node);
    }
}

/// Reserves room for up to `count` replicas of a service. Returns their nodes.
fn reserve<'a>(pass: &mut Pass<'a>, service: &ServiceInput<'a>, count: u32) -> Vec<NodeId> {
    if count == 0 {
        return Vec::new();
    }
    let mut nodes = CandidateNodes::new(pass, service, |_| true);
    (0..count).map_while(|_| nodes.keep_room(pass, service)).collect()
}

/// Counts the successors that must wait and need room on another node.
fn count_waiting(pass: &Pass<'_>, service: &ServiceInput<'_>) -> u32 {
    count_missing(service).min(service.blocking).min(count_leaving(pass, service))
}

/// Counts the replicas that a service lacks, including those that must wait.
fn count_missing(service: &ServiceInput<'_>) -> u32 {
    service.planned.schedule.replicas.saturating_sub(count(service.present().count()))
}

/// Counts the replicas that are being removed and whose nodes cannot take their successors. On other nodes, the old replica
/// itself keeps the room until it has stopped.
fn count_leaving(pass: &Pass<'_>, service: &ServiceInput<'_>) -> u32 {
    let pins = pass.pins(service.planned);
    let requirements = service.requirements(&pins);
    let is_left = |replica: &Replica| {
        let node = pass.state.node(replica.node);
        node.is_some_and(|node| find_refusal(&requirements, node).is_some())
    };
    let going = service.leaving.iter().chain(&service.given_up);
    count(going.filter(|replica| is_left(replica)).count())
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

/// Returns whether plans may keep room for successors of a deployment. Any change of it can release that room.
pub(super) fn may_need_room(state: &State, deployment: &Deployment) -> bool {
    let revision = state.stored_revision(&deployment.name, deployment.revision);
    let mut services = revision.into_iter().flat_map(|revision| &revision.services);
    deployment.phase == DeploymentPhase::Running
        && services.any(|(name, planned)| lacks_replicas(state, deployment, name, planned))
}

/// Returns whether a deployment has successors that may start now, because the replicas before them have stopped.
pub(super) fn are_due(state: &State, deployment: &Deployment) -> bool {
    let revision = state.stored_revision(&deployment.name, deployment.revision);
    let mut services = revision.into_iter().flat_map(|revision| &revision.services);
    services.any(|(name, planned)| is_due(state, deployment, name, planned))
}

/// Returns whether a service had replicas and lacks some. It is planned before others, which may want the same room, unless it has
/// already been found that no node can take it.
pub(super) fn is_due(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
) -> bool {
    deployment.last_index.contains_key(name)
        && !deployment.unplaced.contains_key(name)
        && lacks_replicas(state, deployment, name, planned)
}

/// Returns whether a service needs room for replicas that may have to wait for others.
fn lacks_replicas(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
) -> bool {
    let schedule = &planned.schedule;
    let stays = |replica: &Replica| {
        let node = state.node(replica.node);
        replica.intent == Intent::Run && node.is_some_and(|node| !node.gives_up_replicas())
    };
    let is_main = schedule.cron.is_none() && schedule.beside.is_none();
    let replicas = state.replicas_of_service(&deployment.name, name);
    is_main
        && reserves(schedule)
        && is_exclusive(schedule)
        && replicas.filter(|replica| stays(replica)).count() < schedule.replicas as usize
}

/// Returns whether the replicas of a service have memory or processor time of their own.
pub(super) fn reserves(schedule: &ServiceDefinition) -> bool {
    schedule.reserved_cpu_millis > 0 || schedule.reserved_memory_bytes > 0
}
