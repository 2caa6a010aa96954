//! Explains the steps of a second plan by what the first one has changed.
//!
//! In: two plans without an event in between, and the states that they are based on. Out: for each step of the second
//! plan, the change that the first one could not foresee. A step without one is needless: the scheduler takes two plans
//! for something that fits into one.
//!
//! The list of these changes is closed. `changes` checks each of them for the service, node, volume or address of the
//! step, and `examples` has a test for each.

mod changes;
mod examples;

use jaco_model::model::{Intent, ServiceDefinition, Timestamp, UpdateConfig};

use crate::{
    command::{Action, Reconcile},
    scheduler::Plan,
    state::{AddressCount, State},
    testing::world::World,
};

/// A change by the first plan that makes a step of the second one possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EnablingChange {
    /// A rollout was given up. Nothing else is planned with that, because it may put another revision in force.
    RolloutGivenUp,
    /// A rollout has ended. Until then, it needed this replica of a global service, which must leave its node.
    RolloutEnded,
    /// A rollout has ended, and with it the watch over a replica. Until then, that one could not stand in for another.
    WatchEnded,
    /// A rollback has ended. From then on, jobs that the failed rollout left on lost nodes wait there.
    RollbackEnded,
    /// A resumed restart has created a replica of the service. From then on, it counts the failures of all its
    /// replicas.
    RestartReachedService,
    /// Virtual addresses were released or assigned, and the service lacked some.
    AddressesChanged,
    /// A volume of the service was created. It belongs to one node.
    VolumeCreated,
    /// A replica was replaced by one that reserves less memory, and the service had no node.
    MemoryReleased,
    /// A replica of another service was stopped, and its successor waits for that. The node on which a plan keeps memory for
    /// the successor depends on the load, which the first plan has changed, and the service had no node.
    SuccessorWaits,
    /// A replica was replaced or removed that counts in the reason why the service has no node.
    CountsChanged,
    /// Another service had kept an old replica for a client that was then updated in place, or found no node.
    OldClientReleased,
}

/// Two plans without an event in between.
pub(super) struct PlanPair<'a> {
    /// The state before the first plan.
    pub(super) before: &'a State,
    pub(super) first: &'a Plan,
    /// The state between the plans.
    pub(super) between: &'a State,
    pub(super) second: &'a Plan,
    /// The time of both plans.
    pub(super) now: Timestamp,
}

impl PlanPair<'_> {
    /// Lists the steps of the second plan with the changes that made them possible.
    fn explain(&self) -> Vec<(&Reconcile, &Action, Option<EnablingChange>)> {
        steps(self.second)
            .map(|(batch, action)| (batch, action, self.enabled_by_first(batch, action)))
            .collect()
    }

    /// Describes both plans and the state before them if the second plan has a needless step. `world` must be in the
    /// state between them.
    pub(super) fn describe_needless(&self, world: &World) -> Option<String> {
        let explained = self.explain();
        let (batch, needless, _) = explained.iter().find(|(_, _, change)| change.is_none())?;
        let mut lines = vec![
            format!("needless step in a second plan: {}", world.describe(batch, needless)),
            "before:".to_owned(),
        ];
        lines.extend(describe(self.before));
        lines.push("first plan:".to_owned());
        lines.extend(steps(self.first).map(|(b, step)| format!("  {}", world.describe(b, step))));
        lines.push("second plan:".to_owned());
        lines.extend(explained.iter().map(|(batch, step, change)| {
            let change = change.map_or_else(|| "NEEDLESS".to_owned(), |c| format!("{c:?}"));
            format!("  {} ({change})", world.describe(batch, step))
        }));
        Some(lines.join("\n"))
    }
}

/// Lists the steps of a plan with their batches.
fn steps(plan: &Plan) -> impl Iterator<Item = (&Reconcile, &Action)> {
    plan.batches.iter().flat_map(|batch| batch.actions.iter().map(move |action| (batch, action)))
}

/// Describes the nodes, services and replicas of a state, one line each.
fn describe(state: &State) -> Vec<String> {
    let nodes: Vec<_> = state.nodes().map(|n| format!("{} {}", n.name, n.status)).collect();
    let volumes = state.volumes().map(|v| format!("{} on {}", v.name, state.node_name(v.node)));
    let AddressCount { capacity, used } = state.virtual_address_count();
    let mut lines = vec![
        format!("  nodes: {}", nodes.join(", ")),
        format!("  volumes: {}", volumes.collect::<Vec<_>>().join(", ")),
        format!("  virtual addresses: {used} of {capacity} in use"),
    ];
    for deployment in state.deployments() {
        let rollout = deployment.rollout.as_ref().map(|r| (&r.phase, r.from, r.to));
        lines.push(format!("  {} {:?}, rollout {rollout:?}", deployment.name, deployment.phase));
        let revision = state.active_revision(&deployment.name);
        for (name, planned) in revision.into_iter().flat_map(|revision| &revision.services) {
            let unplaced = deployment.unplaced.get(name);
            lines.push(format!("  {name} {}, unplaced {unplaced:?}", summarize(&planned.schedule)));
        }
    }
    lines.extend(state.replicas().map(|replica| {
        let id = &replica.id;
        let node = state.node_name(replica.node);
        let seen = &replica.observed;
        let old = if state.is_current(replica) { "" } else { ", old content" };
        let goes = if replica.intent == Intent::Remove { ", is being removed" } else { "" };
        let fetched = replica.preparation.as_ref().map(|p| p.result.as_ref().map(Result::is_ok));
        format!("  {id} on {node}: {}{old}{goes}, image fetched: {fetched:?}", seen.state)
    }));
    lines
}

/// Describes the part of a schedule that the random histories vary.
fn summarize(schedule: &ServiceDefinition) -> String {
    let ServiceDefinition { replicas, mode, volumes, update, max_replicas_per_node, .. } = schedule;
    let placement = schedule.placement.as_ref().map(ToString::to_string).unwrap_or_default();
    let UpdateConfig { order, parallelism, delay, .. } = update;
    let memory = schedule.reserved_memory_bytes >> 30;
    let networks = schedule.networks.len();
    format!("x{replicas} {mode:?} {placement}, {order:?} by {parallelism}, delay {delay}")
        + &format!(", at most {max_replicas_per_node} on a node, {memory} GiB each")
        + &format!(", {networks} networks, volumes {volumes:?}")
}
