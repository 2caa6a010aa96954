//! Derives what people and programs see from the state, on every request. Stores nothing.
//!
//! In: the state. Out: the status of deployments, services, replicas, nodes, routes and certificates. Everything
//! that is not simply running has a reason. This module must not decide what happens next.

mod certificates;
mod cron;
mod deployment;
pub mod edge;
mod explain;
mod former;
mod listeners;
mod lost;
mod network;
mod node;
pub mod problems;
mod protection;
mod replica;
pub mod repos;
mod resource;
mod serving;
#[cfg(test)]
mod serving_tests;
#[cfg(test)]
mod tests;
pub mod updates;

use jaco_model::model::{Deployment, DeploymentName, DeploymentStatus, Replica, ReplicaStatus};

pub use certificates::{certificate, certificates};
pub use cron::last_run_failures;
pub(crate) use deployment::is_rolling_out;
pub use explain::explain;
pub use former::missing_replica;
pub use network::networks;
pub use node::{describe_node, ended_replicas, member, outdated_node, role};
pub use protection::protection_gaps;
pub use resource::volume_details;
pub use resource::{ports, volumes};
pub use serving::{ToServe, compare, not_reached, stored_routes, to_serve};

use crate::state::State;

/// Returns the status of a deployment, as `jaco status` shows it.
#[must_use]
pub fn deployment(state: &State, name: &DeploymentName) -> Option<DeploymentStatus> {
    state.deployment(name).map(|row| deployment::status(state, row))
}

/// Returns the status of every deployment, by name.
#[must_use]
pub fn deployments(state: &State) -> Vec<DeploymentStatus> {
    state.deployments().map(|row| deployment::status(state, row)).collect()
}

/// Returns whether nodes open ports for a deployment: published ones, or those of its routes.
#[must_use]
pub fn needs_ports(state: &State, row: &Deployment) -> bool {
    !listeners::needed_listeners(state, row).is_empty()
}

/// Returns the status of a replica, as `jaco status` and `jaco get replica` show it. Its last output is encrypted
/// and not included.
#[must_use]
pub fn replica(state: &State, replica: &Replica) -> ReplicaStatus {
    replica::status(state, replica)
}

/// Returns the status of every replica, or of those of one deployment, ordered by deployment, service and slot.
#[must_use]
pub fn replicas(state: &State, deployment: Option<&DeploymentName>) -> Vec<ReplicaStatus> {
    match deployment {
        Some(name) => state.replicas_of(name).map(|r| replica(state, r)).collect(),
        None => state.replicas().map(|r| replica(state, r)).collect(),
    }
}
