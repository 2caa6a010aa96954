//! Summarizes nodes, as `jaco cluster status` and `jaco node list` show them.

use std::time::Duration;

use jaco_model::model::{
    Availability, Intent, MemberStatus, Node, NodeCondition, NodeId, NodeStatus, RaftRole,
    ReplicaId, Span, Timestamp,
};

use crate::state::State;

/// Returns the replicas of a node that have ended and are kept only for their results: completed jobs and ended
/// scheduled runs. A drain does not wait for them.
pub fn ended_replicas(state: &State, node: NodeId) -> impl Iterator<Item = &ReplicaId> {
    let kept = state.replicas_on(node).filter(|r| r.intent == Intent::Run);
    kept.filter(|r| r.is_completed() || !r.takes_room()).map(|r| &r.id)
}

/// Returns a node as it is shown `now` by a node without contact to a leader. The status in the state is outdated: no
/// node has a lease. `silent_for` is the time since the last contact.
#[must_use]
pub fn outdated_node(node: &Node, silent_for: Duration, now: Timestamp) -> Node {
    let known = match &node.reason {
        Some(reason) => format!("{}: {reason}", node.status),
        None => node.status.to_string(),
    };
    let time = Span::secs(silent_for.as_secs());
    let reason = format!("no contact with a leader for {time}; the last known status is {known}");
    let since = Span::from(silent_for).0;
    Node {
        status: NodeStatus::Down,
        condition: NodeCondition::Down,
        condition_since: Timestamp(now.0.saturating_sub(since)),
        reason: Some(reason),
        ..node.clone()
    }
}

/// Returns a node as it is shown. A witness is cordoned for good, which is its normal state.
#[must_use]
pub fn describe_node(state: &State, node: &Node) -> Node {
    let mut shown = node.clone();
    if state.is_witness(node.id) && node.availability == Availability::Cordoned {
        shown.availability = Availability::Active;
    }
    shown.settled()
}

/// Returns the role of a member as it is shown. Without contact to a leader, no member leads.
#[must_use]
pub const fn role(known: RaftRole, is_outdated: bool) -> RaftRole {
    match known {
        RaftRole::Leader if is_outdated => RaftRole::Voter,
        known => known,
    }
}

/// Returns the status of a node as far as it is in the state. The caller must add its raft role, its lag and the
/// time of its last contact.
#[must_use]
pub fn member(node: &Node) -> MemberStatus {
    MemberStatus {
        id: node.id,
        name: node.name.clone(),
        address: node.facts.api_addr,
        status: node.status,
        reason: node.reason.clone().or_else(|| explain_status(node.status).map(str::to_owned)),
        role: RaftRole::Learner,
        lag: None,
        last_contact_ms: None,
        version: node.facts.version.clone(),
    }
}

/// Returns the reason why a node with this status takes no work, if the node has reported none.
fn explain_status(status: NodeStatus) -> Option<&'static str> {
    Some(match status {
        NodeStatus::Ready => return None,
        NodeStatus::Joining => "it has not caught up yet",
        NodeStatus::Cordoned => "it takes no new work until `jaco node uncordon`",
        NodeStatus::Draining => "its replicas are being moved",
        NodeStatus::Degraded => "its container engine does not answer",
        NodeStatus::IsolationUnavailable => "its firewall cannot isolate deployments",
        NodeStatus::Down => "it does not respond",
        NodeStatus::Leaving => "it is being removed",
    })
}
