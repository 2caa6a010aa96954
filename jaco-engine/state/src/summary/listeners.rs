//! Finds the ports of a deployment that clients cannot reach on some nodes.

use std::collections::BTreeSet;

use jaco_model::model::{Deployment, NodeCondition};

use crate::state::{State, port_name};

/// Maximum number of closed ports in a reason.
const MAX_SHOWN: usize = 3;

/// Returns the ports that the deployment needs and nodes cannot open, with the reasons. Returns `None` if there are
/// none.
pub(super) fn why_closed(state: &State, row: &Deployment) -> Option<String> {
    describe_closed(state, &needed_listeners(state, row))
}

/// Describes the closed ports that a deployment binds to one address. They do not degrade it, because the loopback address of
/// some nodes may have other users.
pub(super) fn why_unbound(state: &State, row: &Deployment) -> Option<String> {
    let services = state.active_revision(&row.name)?.services.values();
    describe_closed(
        state,
        &services.flat_map(|s| &s.schedule.bound_ports).map(|port| port.to_string()).collect(),
    )
}

fn describe_closed(state: &State, needed: &BTreeSet<String>) -> Option<String> {
    let mut closed = Vec::new();
    for node in state.servers().filter(|node| node.condition != NodeCondition::Down) {
        let listeners = state.closed_listeners_of(node.id).into_iter().flatten();
        for (name, why) in listeners.filter(|(name, _)| needed.contains(*name)) {
            let port = if name.contains('/') { format!("port {name}") } else { name.clone() };
            closed.push(format!("{} cannot listen on {port}: {why}", node.name));
        }
    }
    let hidden = closed.len().saturating_sub(MAX_SHOWN);
    closed.truncate(MAX_SHOWN);
    if hidden > 0 {
        closed.push(format!("{hidden} more ports are closed"));
    }
    (!closed.is_empty()).then(|| closed.join("; "))
}

/// Returns the names of the listeners for the published ports and the routes of a deployment.
pub(super) fn needed_listeners(state: &State, row: &Deployment) -> BTreeSet<String> {
    let Some(revision) = state.stored_revision(&row.name, row.revision) else {
        return BTreeSet::new();
    };
    let ports = revision.services.values().flat_map(|service| &service.schedule.ports);
    let mut names: BTreeSet<String> =
        ports.filter_map(|port| Some(port_name((port.published?, port.protocol)))).collect();
    if !revision.routes.is_empty() {
        names.insert("http".to_owned());
    }
    if revision.routes.iter().any(|route| route.has_https()) {
        names.insert("https".to_owned());
    }
    names
}
