//! Checks that whatever has been down for a minute has a problem, and that no healthy node has one.
//!
//! It reads the symptoms from the leader's state. Requests would change the timing of the run.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Availability, DeploymentName, DeploymentPhase, Mode, NodeName, ProblemKind, ProblemSubject,
    ServiceName,
};
use jaco_runtime::container::label;
use jaco_state::{
    state::State,
    summary::problems::{Symptom, find_symptoms},
};

use super::{Broken, Invariant};
use crate::world::World;

/// The time for which something must last until the cluster has to know it.
const DETECTION_TIME: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Something that the simulator knows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    NodeDown(NodeName),
    NodeUp(NodeName),
    ServiceDown(DeploymentName, ServiceName),
}

#[derive(Default)]
pub(super) struct Reports {
    /// The time since which each truth has held, and the cluster has been able to record it.
    since: BTreeMap<Truth, Duration>,
    next_look_at: Duration,
}

impl Invariant for Reports {
    fn name(&self) -> &'static str {
        "the problems tell the truth"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn fault_injected(&mut self, _: &World) {
        // A fault may keep the leader from writing.
        self.since.clear();
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        let now = world.now();
        if now < self.next_look_at {
            return Ok(());
        }
        self.next_look_at = now + LOOK_INTERVAL;

        let leader = world.leader().filter(|at| world.site.is_reachable(*at));
        let Some(state) = leader.and_then(|at| world.site.cluster.host(at).state()) else {
            self.since.clear();
            return Ok(());
        };
        let truths = list_truths(world, &state).into_iter();
        let date = |truth| (self.since.get(&truth).copied().unwrap_or(now), truth);
        self.since = truths.map(date).map(|(since, truth)| (truth, since)).collect();

        let due = self.since.extract_if(.., |_, since| now - *since >= DETECTION_TIME);
        let due = Vec::from_iter(due.map(|(truth, _)| truth));
        if due.is_empty() {
            return Ok(());
        }
        let symptoms = find_symptoms(&state, world.site.now());
        match due.iter().find(|truth| !is_told(truth, &symptoms)) {
            Some(truth) => {
                let titles = Vec::from_iter(symptoms.iter().map(|symptom| &symptom.problem.title));
                Err(format!("{truth:?} for a minute, but the problems are {titles:?}"))
            }
            None => Ok(()),
        }
    }
}

fn list_truths(world: &World, state: &State) -> Vec<Truth> {
    let mut truths = Vec::new();
    for node in state.nodes().filter(|node| node.availability == Availability::Active) {
        let at = world.site.find_host(&node.name);
        let is_member = world.site.cluster.host(at).member() == Some(node.id)
            && !world.is_in_former_cluster(at);
        if !is_member || !world.site.is_reachable(at) {
            truths.push(Truth::NodeDown(node.name.clone()));
        } else if !world.has_fault() {
            truths.push(Truth::NodeUp(node.name.clone()));
        }
    }

    for (deployment, service, planned) in state.services_in_force() {
        let schedule = &planned.schedule;
        let is_wanted =
            state.deployment(deployment).is_some_and(|row| row.phase == DeploymentPhase::Running)
                && !state.is_drill(deployment)
                && schedule.mode != Mode::Job
                && !schedule.is_global()
                && schedule.replicas > 0
                && schedule.cron.is_none();
        let has_completed =
            state.replicas_of_service(deployment, service).any(|row| row.is_completed());
        if is_wanted && !has_completed && !runs(world, deployment, service) {
            truths.push(Truth::ServiceDown(deployment.clone(), service.clone()));
        }
    }
    truths
}

fn runs(world: &World, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let mut containers = world.hosts_with_containers().flat_map(|(_, containers)| containers);
    containers.any(|container| {
        let has = |key, value: &str| container.labels.get(key).is_some_and(|label| label == value);
        container.status.is_alive()
            && has(label::DEPLOYMENT, deployment.as_str())
            && has(label::SERVICE, service.as_str())
    })
}

fn is_told(truth: &Truth, symptoms: &[Symptom]) -> bool {
    let problems = || symptoms.iter().map(|symptom| &symptom.problem);
    let is_down = |node: &NodeName| {
        let id = ProblemSubject::Node(node.clone()).to_string();
        problems().any(|problem| problem.kind == ProblemKind::NodeDown && problem.id == id)
    };
    match truth {
        Truth::NodeDown(node) => is_down(node),
        Truth::NodeUp(node) => !is_down(node),
        Truth::ServiceDown(deployment, _) => {
            problems().any(|problem| problem.deployments.contains(deployment))
        }
    }
}
