//! Moves replicas from hot nodes to cold ones, one at a time.
//!
//! In: the state, the newest samples of nodes and replicas, and the time since the last cycle. Out: at most one
//! move with its reason, and the reasons why hot nodes were skipped. The averages and cool-downs belong to the
//! leader and are lost with its term. This module must not move a replica that is tied to its node, that a rollout
//! is changing, or that must not run twice.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Deployment, DeploymentName, DeploymentPhase, Intent, Node, NodeId, NodeStatus, Replica,
    ReplicaId, ServiceName, Timestamp,
};

use super::{
    Readings,
    input::{ServiceInput, active_rollout},
    pass::Pass,
    place::CandidateNodes,
};
use crate::state::{State, StoredRevision};

/// Time between two cycles.
pub const CYCLE: Duration = Duration::from_secs(30);
/// Time in which the averages forget older samples.
const AVERAGING_TIME: Duration = Duration::from_secs(300);
/// Pressure from which a node is hot, in thousandths of its capacity.
const HOT_PRESSURE: f64 = 850.0;
/// Number of consecutive cycles that a node must be hot.
const MIN_HOT_CYCLES: u32 = 2;
/// Minimum difference between the pressures of the hot node and the destination.
const MIN_PRESSURE_GAP: f64 = 250.0;
/// Minimum pressure that a move takes off the hot node.
const MIN_RELIEF: u32 = 100;
/// Limit for the pressure of the destination after the move.
const MAX_DESTINATION_PRESSURE: f64 = 750.0;
/// Time in which a moved replica is not moved again.
const REPLICA_COOLDOWN: Duration = Duration::from_secs(600);
/// Time in which no other replica is moved to the same node.
const NODE_COOLDOWN: Duration = Duration::from_secs(120);

/// Used resources, in thousandths of a node's capacity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// CPU time.
    pub cpu: u32,
    /// Memory.
    pub memory: u32,
}

impl Load {
    /// Returns the higher of both values.
    #[must_use]
    pub fn pressure(self) -> u32 {
        self.cpu.max(self.memory)
    }
}

/// The newest samples of reachable nodes and their replicas. Those of replicas are in thousandths of the capacity
/// of their node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Samples {
    /// By node.
    pub nodes: BTreeMap<NodeId, Load>,
    /// By replica.
    pub replicas: BTreeMap<ReplicaId, Load>,
}

/// A move that the rebalancer has chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relocation {
    /// The replica to move.
    pub replica: ReplicaId,
    /// The version of its deployment that the decision is based on.
    pub version: u64,
    /// Its node.
    pub from: NodeId,
    /// The node for its successor.
    pub to: NodeId,
    /// Its usage of its node, in thousandths.
    pub relief: u32,
    /// The expected usage of its successor's node, in thousandths.
    pub burden: u32,
    /// The reason, for the audit log.
    pub reason: String,
}

/// The result of one cycle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cycle {
    /// The chosen move, if there is one.
    pub relocation: Option<Relocation>,
    /// Hot nodes that were skipped, with the reasons.
    pub skipped: Vec<(NodeId, String)>,
}

/// The averages and cool-downs of one term.
#[derive(Debug, Default)]
pub struct Rebalancer {
    /// Time since the first cycle.
    age: Duration,
    nodes: BTreeMap<NodeId, NodePressure>,
    /// The age at which replicas were moved.
    replicas: BTreeMap<ReplicaId, Duration>,
    /// The age at which a replica was moved to a node.
    destinations: BTreeMap<NodeId, Duration>,
}

/// The recent pressure of a node.
#[derive(Debug, Clone, Copy)]
struct NodePressure {
    average: f64,
    /// Number of consecutive cycles in which it was hot.
    hot: u32,
}

impl Rebalancer {
    /// Runs one cycle, `elapsed` after the last one.
    pub fn cycle(&mut self, state: &State, samples: &Samples, elapsed: Duration) -> Cycle {
        self.age += elapsed;
        self.update_averages(samples, elapsed);
        let age = self.age;
        self.replicas.retain(|_, at| age - *at < REPLICA_COOLDOWN);
        self.destinations.retain(|_, at| age - *at < NODE_COOLDOWN);
        let mut cycle = Cycle::default();
        let mut hot: Vec<_> =
            self.nodes.iter().filter(|(_, h)| h.average >= HOT_PRESSURE).collect();
        hot.sort_by(|(a, x), (b, y)| y.average.total_cmp(&x.average).then(a.cmp(b)));
        for (node, pressure) in hot {
            let found = match state.node(*node) {
                _ if pressure.hot < MIN_HOT_CYCLES => {
                    Err("it has been hot for one cycle only".to_owned())
                }
                Some(node) => Search { state, samples, rebalancer: self, node, pressure }.run(),
                None => continue,
            };
            match found {
                Ok(relocation) => {
                    cycle.relocation = Some(relocation);
                    break;
                }
                Err(why) => cycle.skipped.push((*node, why)),
            }
        }
        cycle
    }

    /// Records a move. The replica and the destination are left alone for a while. The averages
    /// change at once, because samples would show the move only after several more moves.
    pub fn note(&mut self, relocation: &Relocation) {
        self.replicas.insert(relocation.replica.clone(), self.age);
        self.destinations.insert(relocation.to, self.age);
        if let Some(pressure) = self.nodes.get_mut(&relocation.from) {
            pressure.average = (pressure.average - f64::from(relocation.relief)).max(0.0);
        }
        if let Some(pressure) = self.nodes.get_mut(&relocation.to) {
            pressure.average += f64::from(relocation.burden);
        }
    }

    /// Updates the exponentially weighted averages. Forgets nodes without a sample.
    fn update_averages(&mut self, samples: &Samples, elapsed: Duration) {
        let weight = 1.0 - (-elapsed.as_secs_f64() / AVERAGING_TIME.as_secs_f64()).exp();
        let mut nodes = BTreeMap::new();
        for (node, load) in &samples.nodes {
            let sample = f64::from(load.pressure());
            let pressure = match self.nodes.get(node) {
                None => NodePressure { average: sample, hot: 0 },
                Some(pressure) => {
                    let average = pressure.average + weight * (sample - pressure.average);
                    NodePressure { average, ..*pressure }
                }
            };
            let hot = if pressure.average >= HOT_PRESSURE { pressure.hot + 1 } else { 0 };
            nodes.insert(*node, NodePressure { hot, ..pressure });
        }
        self.nodes = nodes;
    }

    /// Returns whether a replica, or the one that it replaced, was moved recently.
    fn is_cooling_down(&self, replica: &Replica) -> bool {
        let moved = |id| self.replicas.contains_key(id);
        moved(&replica.id) || replica.replaces.as_ref().is_some_and(moved)
    }
}

/// Searches for a replica to move away from one hot node.
struct Search<'a> {
    state: &'a State,
    samples: &'a Samples,
    rebalancer: &'a Rebalancer,
    node: &'a Node,
    pressure: &'a NodePressure,
}

impl<'a> Search<'a> {
    fn run(&self) -> Result<Relocation, String> {
        let cold = self.cold_nodes();
        if cold.is_empty() {
            return Err("no ready node is colder by 0.25 and not in its cool-down".to_owned());
        }
        let mut candidates: Vec<_> = self
            .state
            .replicas_on(self.node.id)
            .filter_map(|r| Some((self.relief(r)?, &**r)))
            .filter(|(relief, _)| *relief >= MIN_RELIEF)
            .collect();
        if candidates.is_empty() {
            return Err("no replica uses 0.10 or more of it".to_owned());
        }
        candidates.sort_by_key(|(relief, r)| (std::cmp::Reverse(*relief), r.id.clone()));
        candidates.retain(|(_, r)| self.movable(r).is_some());
        if candidates.is_empty() {
            return Err("no replica that would relieve it can move now".to_owned());
        }
        let found = candidates.iter().find_map(|(relief, r)| self.destination(r, *relief, &cold));
        found.ok_or_else(|| "no colder node can take a replica that would relieve it".to_owned())
    }

    /// Returns the nodes that are cold enough, the coldest first.
    fn cold_nodes(&self) -> Vec<(&'a Node, f64)> {
        let rested = |id: &NodeId| !self.rebalancer.destinations.contains_key(id);
        let mut cold: Vec<_> = self
            .rebalancer
            .nodes
            .iter()
            .filter(|(id, pressure)| {
                self.pressure.average - pressure.average >= MIN_PRESSURE_GAP && rested(id)
            })
            .filter_map(|(id, pressure)| Some((&**self.state.node(*id)?, pressure.average)))
            .filter(|(node, _)| node.status == NodeStatus::Ready)
            .collect();
        cold.sort_by(|(a, x), (b, y)| x.total_cmp(y).then(a.id.cmp(&b.id)));
        cold
    }

    /// Returns the usage of a replica, for the scarcest resource of the hot node.
    fn relief(&self, replica: &Replica) -> Option<u32> {
        let of_node = self.samples.nodes.get(&self.node.id)?;
        let own = self.samples.replicas.get(&replica.id)?;
        Some(if of_node.cpu >= of_node.memory { own.cpu } else { own.memory })
    }

    /// Returns the deployment, revision and service of a replica if it can be moved now.
    fn movable(
        &self,
        replica: &Replica,
    ) -> Option<(&'a Deployment, &'a StoredRevision, &'a DeploymentName, &'a ServiceName)> {
        let state = self.state;
        let deployment = state.deployment(&replica.id.deployment)?;
        let revision = state.active_revision(&deployment.name)?;
        let (name, planned) = revision.services.get_key_value(&replica.id.service)?;
        let quiet = deployment.phase == DeploymentPhase::Running
            && active_rollout(deployment).is_none()
            && replica.intent == Intent::Run
            && replica.is_running()
            && state.is_current(replica);
        let successor = |r: &&std::sync::Arc<Replica>| r.replaces.as_ref() == Some(&replica.id);
        let moves =
            planned.schedule.moves_start_first() && !self.rebalancer.is_cooling_down(replica);
        let mut others = state.replicas_of_service(&deployment.name, name);
        (quiet && moves && others.find(successor).is_none()).then_some((
            &**deployment,
            &**revision,
            &deployment.name,
            name,
        ))
    }

    /// Finds the coldest node that can take a replica and does not become too warm.
    fn destination(
        &self,
        replica: &Replica,
        relief: u32,
        cold: &[(&'a Node, f64)],
    ) -> Option<Relocation> {
        let (deployment, revision, _, name) = self.movable(replica)?;
        let readings = Readings::default();
        let mut pass = Pass::new(self.state, Timestamp(0), &readings);
        let service =
            ServiceInput::new(&pass, deployment, revision, name, &revision.services[name]);
        let mut nodes = CandidateNodes::new(&pass, &service, |_| true);
        let load = self.samples.replicas.get(&replica.id)?;
        let (to, cold) = cold.iter().find(|(to, average)| {
            average + f64::from(self.scaled(load, to)) < MAX_DESTINATION_PRESSURE
                && nodes.may_move(&mut pass, &service, self.node, to.id)
        })?;
        let share = |permille: f64| permille / 1000.0;
        Some(Relocation {
            replica: replica.id.clone(),
            version: deployment.version,
            from: self.node.id,
            to: to.id,
            relief,
            burden: self.scaled(load, to),
            reason: format!(
                "{} is at {:.2}, {} at {:.2}; it uses {:.2}",
                self.node.name,
                share(self.pressure.average),
                to.name,
                share(*cold),
                share(f64::from(relief)),
            ),
        })
    }

    /// Converts a load on the hot node to that on another node, for the resource that is scarcer
    /// there.
    fn scaled(&self, load: &Load, to: &Node) -> u32 {
        let part = |used: u32, here: u64, there: u64| match (here, there) {
            (0, _) | (_, 0) => used,
            (here, there) => {
                let there_used = u128::from(used) * u128::from(here) / u128::from(there);
                u32::try_from(there_used).unwrap_or(u32::MAX)
            }
        };
        let here = &self.node.facts;
        let there = &to.facts;
        let cpu = part(load.cpu, here.cpu_millis, there.cpu_millis);
        cpu.max(part(load.memory, here.memory_bytes, there.memory_bytes))
    }
}
