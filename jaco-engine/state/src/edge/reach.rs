//! Decides what the silence of other nodes on the mesh means for this node's clients.

use std::collections::BTreeSet;

use jaco_model::model::{DeploymentName, NodeCondition, NodeId, ServiceName};

use crate::state::State;

/// Returns the nodes on which a service runs.
fn list_hosts(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> BTreeSet<NodeId> {
    let replicas = state.replicas_of_service(deployment, service);
    replicas.filter(|replica| replica.is_running()).map(|replica| replica.node).collect()
}

/// Returns the silent nodes that work, and without which an application lacks a whole service.
#[must_use]
pub fn list_missed_nodes(state: &State, silent: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let mut missed = BTreeSet::new();
    if silent.is_empty() {
        return missed;
    }

    let entrances = state.list_served_entrances();
    let public: BTreeSet<_> = entrances.values().map(|entrance| entrance.deployment).collect();
    for deployment in public {
        let Some(revision) = state.active_revision(deployment) else { continue };
        for service in revision.services.keys() {
            let hosts = list_hosts(state, deployment, service);
            if hosts.is_subset(silent) {
                missed.extend(hosts);
            }
        }
    }

    // No node reaches one that is down or restarts, so other nodes would serve no better.
    missed.retain(|id| {
        state.node(*id).is_some_and(|node| node.condition == NodeCondition::Ready)
            && state.edge().reports.get(id).is_none_or(|report| report.departure.is_none())
    });
    missed
}

/// Returns whether every route and published port leads only to silent nodes.
pub(super) fn reaches_nothing(state: &State, silent: &BTreeSet<NodeId>) -> bool {
    if silent.is_empty() {
        return false;
    }
    let entrances = state.list_served_entrances();
    let hosts: BTreeSet<_> = entrances
        .values()
        .flat_map(|entrance| list_hosts(state, entrance.deployment, entrance.service))
        .collect();
    !hosts.is_empty() && hosts.is_subset(silent)
}
