//! Finds the replicas that prevent a drain, and those that are left on a node.
//!
//! In: the state and a node, which may not be draining yet. Out: replicas with reasons. This module must not move
//! replicas: `plan` does.

use std::sync::Arc;

use jaco_model::model::{
    Availability, DeploymentName, DeploymentPhase, Intent, Mode, Node, NodeCondition, NodeId,
    Replica, ReplicaId, ServiceName, Timestamp,
};

use super::{
    Readings,
    disposable::leaves_without_data,
    input::ServiceInput,
    lost,
    pass::Pass,
    place::CandidateNodes,
    rollout::{ReplacementCounters, count_replacements},
};
use crate::state::{State, is_cut_off};

/// Lists the replicas that prevent a drain, with the reasons. The list is empty if all of them can move or have
/// moved. A forced drain is checked as if it were not forced.
#[must_use]
pub fn obstacles(state: &State, node: NodeId) -> Vec<(ReplicaId, String)> {
    let Some(row) = state.node(node) else { return Vec::new() };
    let drained = with_draining_node(state, row);
    let readings = Readings::default();
    // At this time no lost replica is due to be replaced, so it is checked like one that moves.
    let mut pass = Pass::new(&drained, Timestamp(0), &readings);
    pass.ignored_node = Some(node);
    let tasks = state.replicas_on(node).filter(|r| r.takes_room() && state.task(&r.id).is_some());
    let describe =
        |id: &ReplicaId| format!("it is a task that has not ended; `jaco stop {id}` stops it");
    let mut found: Vec<_> = tasks.map(|task| (task.id.clone(), describe(&task.id))).collect();
    let mut services: Vec<(&DeploymentName, &ServiceName)> =
        drained.replicas_on(node).map(|r| (&r.id.deployment, &r.id.service)).collect();
    services.dedup();
    for (deployment, service) in services {
        found.extend(obstacles_of_service(&mut pass, row, deployment, service));
    }
    found.retain(|(id, _)| {
        !state.replica(id).is_some_and(|replica| leaves_without_data(state, replica, row))
    });
    found
}

/// Lists the replicas that must be gone before a node may be removed.
///
/// A replica that is being removed counts while its node can confirm the removal. If the node is removed by force,
/// an engine that does not answer is not waited for. A singleton or a job counts until its node has certainly stopped
/// it.
#[must_use]
pub fn remaining_replicas(state: &State, node: NodeId, now: Timestamp) -> Vec<ReplicaId> {
    let Some(row) = state.node(node) else { return Vec::new() };
    let waits = |replica: &&Arc<Replica>| match replica.intent {
        // A sidecar cannot move without its main replica.
        Intent::Run if state.main_replica_of(replica).is_some_and(|main| main.is_completed()) => {
            false
        }
        Intent::Run => !replica.is_completed() && replica.takes_room(),
        Intent::Remove => can_confirm(row) || may_run_twice(state, row, replica, now),
    };
    state.replicas_on(node).filter(waits).map(|r| r.id.clone()).collect()
}

/// Returns whether a node will confirm the removal of its replicas, and whether the drain must wait for that.
fn can_confirm(node: &Node) -> bool {
    match node.condition {
        NodeCondition::Down => false,
        NodeCondition::Degraded => !node.gives_up_replicas(),
        _ => true,
    }
}

/// Returns whether a singleton or a job on a lost node may still run there.
fn may_run_twice(state: &State, node: &Node, replica: &Replica, now: Timestamp) -> bool {
    let Some(schedule) = state.service_of_replica(replica).map(|service| &service.schedule) else {
        return false;
    };
    if !schedule.never_runs_twice() || schedule.has_ended(replica) {
        return false;
    }
    if !is_cut_off(state, node.id) {
        return schedule.singleton;
    }
    lost::cut_off_until(node, schedule, state.settings(), &Readings::default()) > now
}

/// Returns the state with this node draining, not by force.
fn with_draining_node(state: &State, node: &Node) -> State {
    let mut state = state.clone();
    let availability = Availability::Draining;
    let row = Node { availability, forced: false, ..node.clone() }.settled();
    state.nodes.put(row.id, Arc::new(row));
    state
}

fn obstacles_of_service<'a>(
    pass: &mut Pass<'a>,
    node: &Node,
    deployment: &DeploymentName,
    name: &ServiceName,
) -> Vec<(ReplicaId, String)> {
    let state = pass.state;
    let running = state.deployment(deployment).filter(|d| d.phase == DeploymentPhase::Running);
    let revision = running.and_then(|d| state.stored_revision(deployment, d.revision));
    let planned = revision.and_then(|r| r.services.get_key_value(name));
    let (Some(row), Some(revision), Some((name, planned))) = (running, revision, planned) else {
        // The service is being removed.
        return Vec::new();
    };
    let service = ServiceInput::new(pass, row, revision, name, planned);
    // A sidecar moves with its main service.
    if planned.schedule.is_global() || planned.schedule.beside.is_some() {
        return Vec::new();
    }
    let counters = count_replacements(pass, &service);
    let stays = service.current.iter().copied().filter(|r| !r.is_completed());
    let mut found: Vec<_> = stays
        .filter(|r| r.node == node.id)
        .map(|r| (r.id.clone(), why_it_stays(state, &service, r)))
        .collect();
    let mut missing =
        planned.schedule.replicas.saturating_sub(u32::try_from(service.current.len()).unwrap_or(0));
    let mut nodes = None;
    for outgoing in service.outgoing.iter().filter(|o| o.replica.node == node.id) {
        let replica = outgoing.replica;
        if service.cannot_move(replica) && !outgoing.moves {
            found.push((replica.id.clone(), why_it_stays(state, &service, replica)));
        } else if outgoing.outdated && !service.may_roll() {
            found.push((replica.id.clone(), why_it_is_not_replaced(replica)));
        } else if missing > 0 {
            missing -= 1;
            let nodes = nodes.get_or_insert_with(|| CandidateNodes::new(pass, &service, |_| true));
            if let Err(why) = nodes.take(pass, &service) {
                found.push((replica.id.clone(), format!("no other node can take it: {why}")));
            }
        } else if let Some(why) = why_its_successor_fails(&counters) {
            found.push((replica.id.clone(), why));
        }
    }
    found
}

/// Returns the reason why the scheduler does not move a replica.
fn why_it_stays(state: &State, service: &ServiceInput<'_>, replica: &Replica) -> String {
    let schedule = &service.planned.schedule;
    let node = state.node_name(replica.node);
    match state.volume_ids_of(replica).as_slice() {
        [volume] => format!("its data is on {node}: volume {volume}"),
        volumes @ [_, ..] => format!("its data is on {node}: volumes {}", volumes.join(", ")),
        [] if schedule.stateful => format!("its volumes or directories are on {node}"),
        [] if schedule.cron.is_some() => "it is a run that has not ended".to_owned(),
        [] if schedule.mode == Mode::Job => "it is a job that has not ended".to_owned(),
        [] => format!("it stays on {node}"),
    }
}

fn why_it_is_not_replaced(replica: &Replica) -> String {
    format!("it is of revision {}, and the rollout that replaces it was given up", replica.revision)
}

fn why_its_successor_fails(counters: &ReplacementCounters<'_>) -> Option<String> {
    counters.failures.last().map(|why| format!("its replacement failed: {why}"))
}
