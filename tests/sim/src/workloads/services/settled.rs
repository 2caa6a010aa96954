//! Lists the differences between the actual and the desired state of a scenario's deployments.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    Availability, DeploymentState, Intent, Mode, NodeName, Replica, ReplicaState, RolloutPhase,
};
use jaco_raft::raft::voters::voters_of;
use jaco_runtime::container::{Container, label};
use jaco_state::{state::State, summary};

use crate::{scenario::Deployment, site::is_ready, upgrade::list_outdated, world::World};

impl World {
    /// Returns all differences. The list is empty when the cluster has converged.
    pub(super) fn unsettled(&self) -> Vec<String> {
        let mut left = Vec::new();
        self.unsettled_members(&mut left);
        if let Some(state) =
            self.site.cluster.leader().and_then(|at| self.site.cluster.host(at).state())
        {
            unsettled_nodes(&state, &mut left);
            left.extend(list_outdated(&state));
            unsettled_deployments(&state, &mut left);
            self.unsettled_containers(&state, &mut left);
        } else {
            left.push("there is no leader".to_owned());
        }
        left
    }

    fn unsettled_members(&self, left: &mut Vec<String>) {
        let mut states: Vec<(&NodeName, Arc<State>)> = Vec::new();
        for host in self.site.cluster.hosts() {
            let name = host.name();
            let (Some(status), Some(state)) = (host.status(), host.state()) else {
                left.push(format!("{name} is not a member"));
                continue;
            };
            if !status.caught_up {
                left.push(format!("{name} has not caught up"));
            }
            if let Some(fault) = &status.fault {
                left.push(format!("{name} has a fault: {fault}"));
            }
            let voters = status.voters().count();
            let all = status.members.len();
            if voters != voters_of(self.site.plan.hosts) || all != self.site.plan.hosts {
                left.push(format!("{name} sees {voters} voters of {all} members"));
            }
            states.push((name, state));
        }
        let Some(((first, state), others)) = states.split_first() else { return };
        // Until a restore, an invariant compares the states of the same index.
        let differs = |other: &State| {
            other.index() != state.index()
                || (self.is_restored() && !other.has_same_snapshot(state))
        };
        for (name, other) in others.iter().filter(|(_, other)| differs(other)) {
            let index = state.index();
            let other = other.index();
            left.push(format!("{first} at {index} and {name} at {other} differ"));
        }
    }

    /// Compares the containers of the cluster with the replicas in the state.
    fn unsettled_containers(&self, state: &State, left: &mut Vec<String>) {
        let Some(cluster) = state.cluster().map(|c| c.id.to_string()) else { return };
        for host in self.site.cluster.hosts() {
            let Some(node) = host.member() else { continue };
            let ours = |c: &Container| {
                c.labels.get(label::CLUSTER) == Some(&cluster)
                    && c.labels.get(label::DEPLOYMENT).is_none_or(|name| Deployment::exists(name))
            };
            // Ignores scheduled runs because they come and go, and stay after their end.
            let there: BTreeMap<(String, String), bool> = host
                .engine()
                .containers()
                .iter()
                .filter(|c| ours(c) && !c.labels.contains_key(label::SCHEDULED_RUN))
                .map(|c| (labels(c), c.status.is_alive()))
                .collect();
            let expected: BTreeMap<(String, String), bool> = state
                .replicas_on(node)
                .filter(|r| r.intent == Intent::Run && r.tick.is_none())
                .filter(|r| Deployment::exists(r.id.deployment.as_str()))
                .map(|r| {
                    let runs = r.observed.state != ReplicaState::Completed;
                    ((r.id.to_string(), r.generation.to_string()), runs)
                })
                .collect();
            if there != expected {
                left.push(format!("{} has {there:?} instead of {expected:?}", host.name()));
            }
            let used: BTreeSet<String> =
                state.replicas_on(node).map(|r| r.id.deployment.to_string()).collect();
            let stale = host.engine().network_names();
            let stale = stale.iter().filter(|n| {
                let deployment = n.strip_prefix("jaco_").and_then(|n| n.strip_suffix("_default"));
                deployment.is_none_or(|d| Deployment::exists(d) && !used.contains(d))
            });
            left.extend(stale.map(|n| format!("{} still has network {n}", host.name())));
        }
    }
}

fn labels(container: &Container) -> (String, String) {
    let label = |key: &str| container.labels.get(key).cloned().unwrap_or_default();
    (label(label::REPLICA), label(label::GENERATION))
}

fn unsettled_nodes(state: &State, left: &mut Vec<String>) {
    for node in state.nodes() {
        let is_active = node.availability == Availability::Active || state.is_witness(node.id);
        if !is_ready(state, node) || !is_active {
            let reason = node.reason.clone().unwrap_or_default();
            left.push(format!("{} is {} {reason}", node.name, node.status));
        }
    }
    if state.cluster().is_some_and(|c| c.key_due) {
        left.push("a data key is due".to_owned());
    }
}

fn unsettled_deployments(state: &State, left: &mut Vec<String>) {
    for status in
        summary::deployments(state).into_iter().filter(|d| Deployment::exists(d.name.as_str()))
    {
        let rolls = status
            .rollout
            .as_ref()
            .is_some_and(|r| matches!(r.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack));
        let settled = matches!(status.state, DeploymentState::Active | DeploymentState::Stopped);
        if !settled || rolls {
            let reason = status.reason.unwrap_or_default();
            left.push(format!("{} is {:?}: {reason}", status.name, status.state));
        }
    }
    for replica in state
        .replicas()
        .filter(|r| r.tick.is_none() && Deployment::exists(r.id.deployment.as_str()))
    {
        let id = &replica.id;
        if replica.intent == Intent::Remove {
            left.push(format!("{id} is still being removed"));
        } else if replica.observed.state != end_of(state, replica) {
            left.push(format!("{id} is {}", replica.observed.state));
        } else if !state.is_current(replica) {
            left.push(format!("{id} is of an old revision"));
        }
    }
}

/// Returns the final state of a replica.
fn end_of(state: &State, replica: &Replica) -> ReplicaState {
    let is_job =
        state.service_of_replica(replica).is_some_and(|service| service.schedule.mode == Mode::Job);
    // The state does not show whether a service ends by itself.
    let ends = is_job || replica.id.deployment.as_str() == Deployment::Batch.name();
    if ends { ReplicaState::Completed } else { ReplicaState::Running }
}
