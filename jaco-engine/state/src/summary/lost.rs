//! Explains why a replica is lost and what happens to it, and why a running one is going to leave its node.

use jaco_model::model::{
    Deployment, DeploymentPhase, Intent, Mode, Node, Replica, ReplicaState, ServiceDefinition,
};

use crate::{
    scheduler::{
        Readings, describe_loss, find_misplacement,
        lost::{Fate, Tie, decide_fate, delay_before_move},
        may_replace_outdated, stays_on_node,
    },
    state::State,
};

/// Returns the reason why a replica counts as lost, or `None` if it does not.
pub(super) fn why_lost(state: &State, replica: &Replica) -> Option<String> {
    let Some(node) = state.node(replica.node) else {
        let done = replica.is_completed() || (replica.tick.is_some() && replica.has_ended());
        let over = done && replica.intent == Intent::Run;
        return (!over).then(|| "its node has left the cluster".to_owned());
    };
    if node.condition.holds_replicas() {
        let silent = replica.observed.state == ReplicaState::Lost && replica.intent == Intent::Run;
        return silent.then(|| format!("{} is back but has not reported it yet", node.name));
    }
    let loss = describe_absence(state, node);
    if replica.intent == Intent::Remove {
        return Some(format!("{loss}; it is stopped when {} is back", node.name));
    }
    if state.has_ended_for_good(replica) {
        return None;
    }
    Some(match describe_fate(state, replica, node) {
        Some(what) => format!("{loss}; {what}"),
        None => loss,
    })
}

fn describe_absence(state: &State, node: &Node) -> String {
    if state.is_former_member(node.id) {
        format!("{} has not joined since the cluster was restored", node.name)
    } else {
        describe_loss(node)
    }
}

/// Describes what happens to a replica on a lost node.
fn describe_fate(state: &State, replica: &Replica, node: &Node) -> Option<String> {
    if let Some(main) = state.main_replica_of(replica) {
        return describe_fate(state, main, node);
    }
    let deployment = state.deployment(&replica.id.deployment)?;
    if deployment.phase != DeploymentPhase::Running {
        return None;
    }
    let service = &replica.id.service;
    let schedule = &state.active_service(&deployment.name, service)?.schedule;
    let settings = state.settings();
    let placement = schedule.placement.as_ref().unwrap_or(&settings.default_placement);
    let name = &node.name;
    let fate = decide_fate(replica, schedule, placement, node, settings, &Readings::default())?;
    Some(match fate {
        Fate::Waits(Tie::Data) => {
            let way_out = super::protection::suggest_recovery(state, replica, node)
                .map(|text| format!("; {text}"));
            format!("its data is there, so it waits for {name}{}", way_out.unwrap_or_default())
        }
        Fate::Waits(Tie::Hosts) => format!("it is pinned to its hosts, so it waits for {name}"),
        Fate::Waits(Tie::Global) => format!("it belongs to {name}, so it waits for it"),
        Fate::Waits(Tie::Once) => {
            format!("a run that is not started again, so it waits for {name}")
        }
        Fate::Waits(Tie::Unfenced) => {
            "it may still run there, so it is not started elsewhere".to_owned()
        }
        Fate::Moves(_) if is_left_over(state, deployment, schedule, replica) => {
            format!("it waits for {name}: {}", left_over(replica))
        }
        Fate::Moves(_) => match deployment.unplaced.get(service) {
            Some(why) => format!("no node can take its successor: {why}"),
            None if state.is_former_member(node.id) => {
                "placed elsewhere if it stays away".to_owned()
            }
            None => {
                format!(
                    "placed elsewhere {} after it was lost",
                    delay_before_move(schedule, settings)
                )
            }
        },
    })
}

/// Returns whether a replica has old content and the rollout that should replace it was given up.
fn is_left_over(
    state: &State,
    deployment: &Deployment,
    schedule: &ServiceDefinition,
    replica: &Replica,
) -> bool {
    !state.is_current(replica) && !may_replace_outdated(deployment, schedule)
}

fn left_over(replica: &Replica) -> String {
    format!("it is of revision {}, and the rollout that replaces it was given up", replica.revision)
}

/// Describes what a running replica waits for on a node where it cannot stay.
pub(super) fn why_it_leaves(state: &State, replica: &Replica) -> Option<String> {
    if let Some(main) = state.main_replica_of(replica) {
        return why_it_leaves(state, main);
    }
    let node = state.node(replica.node)?;
    let deployment = state.deployment(&replica.id.deployment)?;
    let schedule = &state.active_service(&deployment.name, &replica.id.service)?.schedule;
    if !node.is_being_emptied() {
        return why_it_is_misplaced(state, deployment, schedule, replica);
    }
    let name = &node.name;
    Some(if schedule.is_global() {
        format!("about to stop: {name} is being drained")
    } else if schedule.is_tied() {
        format!("still running: its data is on {name}, which is being drained")
    } else if schedule.mode == Mode::Job {
        format!("runs to its end on {name}, which is being drained")
    } else if is_left_over(state, deployment, schedule, replica) {
        format!("still running while {name} is being drained: {}", left_over(replica))
    } else if let Some(why) = deployment.unplaced.get(&replica.id.service) {
        format!(
            "still running while {name} is being drained: no node can take its successor: {why}"
        )
    } else {
        format!("runs until its successor does: {name} is being drained")
    })
}

/// Describes what a running replica waits for on a node that its placement excludes.
fn why_it_is_misplaced(
    state: &State,
    deployment: &Deployment,
    schedule: &ServiceDefinition,
    replica: &Replica,
) -> Option<String> {
    if deployment.phase != DeploymentPhase::Running || replica.tick.is_some() {
        return None;
    }
    let cause = find_misplacement(state, schedule, replica)?;
    Some(if schedule.is_global() {
        format!("about to stop: {cause}")
    } else if stays_on_node(schedule, replica) {
        let why = if schedule.mode == Mode::Job { "it is a job" } else { "its data is there" };
        format!("{cause}, but {why}, so it stays")
    } else if let Some(why) = deployment.unplaced.get(&replica.id.service) {
        format!("{cause}, but no node can take its successor: {why}")
    } else {
        format!("{cause}, so it runs only until its successor does")
    })
}
