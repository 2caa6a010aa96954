//! Keeps replicas running after the state removes them, until clients are drained from them.
//!
//! In: the assignment in force, the next one, and the replicas that are draining already. Out: the next assignment,
//! with the draining replicas put back into it. This module must not delay the removal of any other replica, and
//! must not delay one forever: the caller reports when clients have been drained.

#[cfg(test)]
pub(super) mod tests;

use std::{collections::BTreeMap, net::IpAddr};

use jaco_model::model::{
    AssignedNetwork, AssignedReplica, Assignment, DeploymentPhase, Intent, Mode, NetworkSpec,
    ReplicaId, Span,
};

use crate::state::State;

/// A replica that served clients and that the state removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainRequest {
    /// Its ID.
    pub id: ReplicaId,
    /// Its generation until now.
    pub(crate) generation: u64,
    /// Index of the last state that wanted it to run.
    pub(crate) asked: u64,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Maximum time to wait until its clients are drained.
    pub grace: Span,
}

/// The replicas that keep running until their clients are drained.
#[derive(Debug, Default)]
pub struct DrainingReplicas(BTreeMap<ReplicaId, DrainingReplica>);

#[derive(Debug)]
struct DrainingReplica {
    replica: AssignedReplica,
    networks: BTreeMap<String, AssignedNetwork>,
    /// Index of the last state that wanted it to run.
    asked: u64,
    /// True if its clients are drained.
    is_drained: bool,
}

impl DrainingReplica {
    /// Returns what the agent gets in place of the `newest` version of the replica.
    fn assign(&self, newest: Option<&AssignedReplica>) -> AssignedReplica {
        let mut replica = self.replica.clone();
        // A wait lets the container run, but keeps it from starting again: the old version knows
        // nothing of the writer that may have taken over its data by then.
        replica.waiting_on = vec!["its connections to drain".to_owned()];
        if let Some(newest) = newest {
            replica.observed = newest.observed.clone();
            replica.fenced = newest.fenced;
        }
        replica
    }
}

impl DrainingReplicas {
    /// Puts all draining replicas back into `next`, including those that `next` is the first to
    /// remove. Returns the latter. `asked` is the index of the last state that wanted the
    /// assignment in force. If a replica is put back, `next` gets the index of an earlier state, so
    /// that newer networks are not expected from it.
    pub fn put_back(
        &mut self,
        present: Option<&Assignment>,
        next: &mut Assignment,
        asked: u64,
        is_published: impl Fn(&AssignedReplica) -> bool,
    ) -> Vec<DrainRequest> {
        self.0.retain(|id, draining| is_removed(&draining.replica, next.replicas.get(id)));
        let mut requests = Vec::new();
        for (id, replica) in present.filter(|_| next.caught_up).iter().flat_map(|p| &p.replicas) {
            let new = !self.0.contains_key(id) && serves(replica);
            if new && is_removed(replica, next.replicas.get(id)) && is_published(replica) {
                let networks = present.map(|p| networks(replica, p)).unwrap_or_default();
                let replica = replica.clone();
                requests.push(drain_request(&replica, asked));
                let draining = DrainingReplica { replica, networks, asked, is_drained: false };
                self.0.insert(id.clone(), draining);
            }
        }
        self.0.retain(|_, draining| !draining.is_drained);
        for (id, draining) in &self.0 {
            let replica = draining.assign(next.replicas.get(id));
            next.replicas.insert(id.clone(), replica);
            for (name, network) in &draining.networks {
                next.networks.entry(name.clone()).or_insert_with(|| network.clone());
            }
            next.index = next.index.min(draining.asked);
        }
        requests
    }

    /// Records that the clients of a replica are drained: it is not put back any more.
    pub fn end(&mut self, request: &DrainRequest) {
        let known = self.0.get_mut(&request.id);
        let same = |known: &&mut DrainingReplica| {
            (known.replica.generation, known.asked) == (request.generation, request.asked)
        };
        if let Some(draining) = known.filter(same) {
            draining.is_drained = true;
        }
    }

    /// Stops keeping any replica.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// Returns whether clients may have used the replica. While no replica is healthy, they use any that runs.
fn serves(replica: &AssignedReplica) -> bool {
    let observed = &replica.observed;
    let runs = observed.generation == replica.generation && !observed.addresses.is_empty();
    replica.intent == Intent::Run && !replica.fenced && runs
}

/// Returns whether the next assignment no longer wants this container to run.
fn is_removed(replica: &AssignedReplica, next: Option<&AssignedReplica>) -> bool {
    next.is_none_or(|next| next.intent != Intent::Run || next.generation != replica.generation)
}

fn drain_request(replica: &AssignedReplica, asked: u64) -> DrainRequest {
    DrainRequest {
        id: replica.id.clone(),
        generation: replica.generation,
        asked,
        addresses: replica.observed.addresses.values().copied().collect(),
        grace: replica.spec.as_ref().map_or(Span::secs(0), |spec| spec.grace()),
    }
}

fn networks(replica: &AssignedReplica, of: &Assignment) -> BTreeMap<String, AssignedNetwork> {
    let attachments = replica.spec.iter().flat_map(|spec| &spec.networks);
    let names = attachments
        .map(|attached| NetworkSpec::engine_name(&replica.id.deployment, &attached.network));
    names.filter_map(|name| Some((name.clone(), of.networks.get(&name)?.clone()))).collect()
}

/// Returns whether clients may reach a replica: by a route, a published port or, while its deployment runs, its service's name.
pub fn has_clients(state: &State, replica: &AssignedReplica) -> bool {
    let runs = state
        .deployment(&replica.id.deployment)
        .is_some_and(|d| d.phase == DeploymentPhase::Running);
    (runs && replica.mode == Mode::Service) || is_published(state, replica)
}

/// Returns whether a route or published port of the replica's own revision leads clients to its service.
pub fn is_published(state: &State, replica: &AssignedReplica) -> bool {
    let deployment = &replica.id.deployment;
    let service = &replica.id.service;
    let kept = state.stored_revision(deployment, replica.revision);
    // A revision that no longer exists may have had a route.
    kept.or_else(|| state.active_revision(deployment)).is_none_or(|revision| {
        let ports = revision.services.get(service).map(|planned| &planned.schedule.ports);
        revision.routes.iter().any(|route| route.service == *service)
            || ports.is_some_and(|ports| ports.iter().any(|port| port.published.is_some()))
    })
}
