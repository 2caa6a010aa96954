//! Explains a node: its condition, what it holds, and what a drain waits for.

use jaco_model::model::{DeploymentName, Explanation, ExplanationSubject, Node, Timestamp, units};

use super::{MAX_LINES, append_reason, begin_explanation, format_recent};
use crate::{scheduler::drain, state::State};

pub(super) fn explain_node(
    state: &State,
    node: &Node,
    now: Timestamp,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Explanation {
    let subject = ExplanationSubject::Node(node.name.clone());
    let status = crate::summary::describe_node(state, node).status;
    let condition = append_reason(status.to_string(), node.reason.as_ref());
    let mut explanation = begin_explanation(&subject, condition);

    let replicas = state.replicas_on(node.id).filter(|replica| replica.takes_room());
    let replicas = replicas.filter(|replica| is_visible(&replica.id.deployment)).count();
    let volumes =
        state.local_volumes_on(node.id).filter(|record| is_visible(&record.volume.deployment));
    explanation.placement.push(format!(
        "it has {} and {}",
        units::count(replicas, "replica"),
        units::count(volumes.count(), "volume")
    ));

    if state.is_witness(node.id) {
        explanation.placement.push("it is a witness, which only votes".to_owned());
    }
    if node.is_being_emptied() {
        let obstacles = drain::obstacles(state, node.id).into_iter();
        let visible = obstacles.filter(|(replica, _)| is_visible(&replica.deployment));
        let lines = visible.map(|(replica, reason)| format!("{replica}: {reason}"));
        explanation.waits_for.extend(lines.take(MAX_LINES));
    }

    let events = state.events_after(0);
    let events =
        events.filter(|event| event.node == node.name && is_visible(&event.replica.deployment));
    let events = events.map(|event| (event.at, format!("{} {}", event.replica, event.state)));
    explanation.happened = format_recent(now, events.collect());
    explanation
}
