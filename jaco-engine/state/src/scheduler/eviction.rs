//! Explains why a replica cannot stay on its node.
//!
//! In: the state, a replica and the schedule that applies to it. Out: a reason for people. This module must not decide
//! which replicas are removed: `replace` does.

use jaco_model::model::{Mode, Node, NodeCondition, Replica, ReplicaId, ServiceDefinition, Slot};

use super::filter::{PlacementRequirements, Refusal, find_expulsion};
use crate::{
    command::Action,
    state::{State, StoredRevision},
};

/// Returns the reason why the placement of a service no longer allows a replica on its node: `a lacks label disk=ssd`.
/// Drained nodes do not count.
#[must_use]
pub fn find_misplacement(
    state: &State,
    schedule: &ServiceDefinition,
    replica: &Replica,
) -> Option<String> {
    let node = state.node(replica.node)?;
    let refusal = refusal(state, schedule, node)?;
    (!matches!(refusal, Refusal::Status(_))).then(|| describe_refusal(node, &refusal))
}

/// Returns whether a replica stays on its node even if its placement no longer allows that: its data is there, or it is a job.
#[must_use]
pub fn stays_on_node(schedule: &ServiceDefinition, replica: &Replica) -> bool {
    let numbered = matches!(replica.id.slot, Slot::Index(_));
    numbered && !schedule.is_global() && (schedule.is_tied() || schedule.mode == Mode::Job)
}

/// Describes why a node counts as lost.
#[must_use]
pub fn describe_loss(node: &Node) -> String {
    match node.condition {
        NodeCondition::Degraded => {
            format!("the container engine of {} does not answer", node.name)
        }
        _ => format!("{} is down", node.name),
    }
}

/// Adds the reason to each removal of a replica that cannot stay on its node.
pub(super) fn explain_removals(state: &State, revision: &StoredRevision, actions: &mut [Action]) {
    for action in actions {
        let Action::Remove { replica } = action else { continue };
        let Some(reason) = why_it_leaves(state, revision, replica) else { continue };
        *action = Action::Evict { replica: replica.clone(), reason };
    }
}

/// Returns the reason why a replica with the current content leaves its node. Sidecars follow their main replica.
fn why_it_leaves(state: &State, revision: &StoredRevision, id: &ReplicaId) -> Option<String> {
    let replica = state.replica(id).filter(|r| r.tick.is_none() && state.is_current(r))?;
    let schedule = &revision.services.get(&id.service)?.schedule;
    let node = state.node(replica.node)?;
    if schedule.beside.is_some() {
        return None;
    }
    if !node.condition.holds_replicas() {
        return Some(describe_loss(node));
    }
    if let Some(refusal) = refusal(state, schedule, node) {
        return Some(describe_refusal(node, &refusal));
    }
    let mut others = state.replicas_of_service(&id.deployment, &id.service);
    let successor = others.find(|other| other.replaces.as_ref() == Some(id))?;
    Some(format!("{} was started on a node with a lower load", successor.id))
}

fn refusal(state: &State, schedule: &ServiceDefinition, node: &Node) -> Option<Refusal> {
    let placement = schedule.placement.as_ref().unwrap_or(&state.settings().default_placement);
    find_expulsion(&PlacementRequirements { schedule, placement, pins: &[] }, node)
}

fn describe_refusal(node: &Node, refusal: &Refusal) -> String {
    let what = refusal.explain(1);
    match refusal {
        Refusal::LacksLabel(_)
        | Refusal::HasLabel(_)
        | Refusal::Constraint(_)
        | Refusal::Volume { .. } => format!("{} {what}", node.name),
        _ => format!("{} is {what}", node.name),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jaco_model::model::{Availability, ReplicaEvent, ReplicaState, Span};

    use super::*;
    use crate::testing::world::{World, name, service};

    /// Returns a cluster in which `shop.web.1` runs on `a`, and `b` can take it.
    fn running() -> World {
        let mut world = World::new(&["a", "b"]);
        world.set_node("b", |node| node.availability = Availability::Cordoned);
        deploy(&mut world, &[]);
        world.settle(&[]);
        world.set_node("b", |node| node.availability = Availability::Active);
        world
    }

    fn deploy(world: &mut World, constraints: &[&str]) {
        let constraints = constraints.iter().map(|c| (*c).to_owned()).collect();
        world.deploy("shop", &[("web", ServiceDefinition { constraints, ..service(1) }, "web:1")]);
    }

    /// Returns the reasons in the events of `shop.web.1` after it was to leave.
    fn reasons(world: &World) -> Vec<String> {
        let id = name("shop.web.1");
        let leaves = |event: &&Arc<ReplicaEvent>| event.state == ReplicaState::Stopping;
        let events = world.state().events_of(&id).filter(leaves);
        events.filter_map(|event| Some(event.reason.as_ref()?.message.clone())).collect()
    }

    #[test]
    fn every_move_has_its_reason_in_the_events() {
        let mut world = running();
        world.node_availability("a", Availability::Draining, false);
        world.settle(&[]);
        assert_eq!(reasons(&world), ["leaves its node: a is draining"], "{}", world.transcript());

        let mut world = running();
        world.node_condition("a", NodeCondition::Down);
        world.pass_time(Span::secs(60));
        world.settle(&[]);
        assert_eq!(reasons(&world), ["leaves its node: a is down"], "{}", world.transcript());

        let mut world = running();
        deploy(&mut world, &["node.hostname == b"]);
        world.settle(&[]);
        let expected = "leaves its node: a does not satisfy node.hostname == b";
        assert_eq!(reasons(&world), [expected], "{}", world.transcript());
    }
}
