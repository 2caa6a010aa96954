//! The gauges for problems, nodes, services and usage.

use std::{collections::BTreeMap, fmt};

use jaco_control::rpc::list_symptoms;
use jaco_model::{model::NodeCondition, sync::LockExt as _};
use jaco_state::{
    state::State,
    summary::{
        self,
        problems::{Symptom, consult_records, fold_symptoms},
    },
};
use prometheus_client::metrics::MetricType;

use super::{NodeObserver, text::MetricsEncoder};
use crate::node::monitoring::LatestUsage;

type GaugeLabels = Vec<(&'static str, String)>;

/// A metric, with its values by their labels.
#[derive(Debug, Clone)]
pub(super) struct GaugeFamily {
    name: &'static str,
    help: &'static str,
    values: BTreeMap<GaugeLabels, f64>,
}

impl GaugeFamily {
    fn new(name: &'static str, help: &'static str) -> Self {
        Self { name, help, values: BTreeMap::new() }
    }

    fn set(&mut self, labels: GaugeLabels, value: impl Into<f64>) {
        self.values.insert(labels, value.into());
    }
}

fn label_service(deployment: &str, service: &str) -> GaugeLabels {
    vec![("deployment", deployment.to_owned()), ("service", service.to_owned())]
}

fn count_problems(symptoms: Vec<Symptom>) -> GaugeFamily {
    let mut problems = GaugeFamily::new("problems", "Current problems of the cluster");
    for Symptom { problem, .. } in fold_symptoms(symptoms, |_| true) {
        if problem.recovered_at.is_some() {
            continue;
        }
        let owner = match problem.deployments.first() {
            Some(only) if problem.deployments.len() == 1 => only.to_string(),
            _ => String::new(),
        };
        let labels = vec![("kind", problem.kind.to_string()), ("deployment", owner)];
        *problems.values.entry(labels).or_default() += 1.0;
    }
    problems
}

pub(super) fn list_gauges(
    state: &State,
    symptoms: Vec<Symptom>,
    usage: &LatestUsage,
) -> Vec<GaugeFamily> {
    let mut members =
        GaugeFamily::new("member_up", "1 if a member of the cluster can run containers");
    for node in state.nodes() {
        members.set(vec![("node", node.name.to_string())], node.condition == NodeCondition::Ready);
    }

    let mut desired = GaugeFamily::new(
        "service_desired_replicas",
        "Replicas that a service should have in the cluster",
    );
    let mut running = GaugeFamily::new(
        "service_running_replicas",
        "Healthy or completed replicas of a service in the cluster",
    );
    for deployment in summary::deployments(state) {
        for service in &deployment.services {
            let labels = label_service(deployment.name.as_str(), service.name.as_str());
            desired.set(labels.clone(), service.desired);
            running.set(labels, service.running);
        }
    }

    let mut cpu = GaugeFamily::new("service_cpu_cores", "CPU usage of a service on this node");
    let mut memory =
        GaugeFamily::new("service_memory_bytes", "Memory usage of a service on this node");
    for (name, point) in &usage.points {
        let Some((deployment, service)) = name.split_once('/') else { continue };
        cpu.set(label_service(deployment, service), point.cpu);
        memory.set(label_service(deployment, service), point.memory);
    }

    let mut disks = GaugeFamily::new("disk_used_ratio", "Used share of a disk of this node");
    for (disk, share) in &usage.disks {
        disks.set(vec![("disk", (*disk).to_owned())], *share);
    }

    vec![count_problems(symptoms), members, desired, running, cpu, memory, disks]
}

impl NodeObserver {
    pub(super) fn read_health(&self) -> Vec<GaugeFamily> {
        let Some(membership) = self.membership.borrow().clone() else { return Vec::new() };
        let state = membership.state.newest();
        let usage = self.monitoring.latest.lock_anyway().clone();
        let now = self.clock.now();
        let symptoms = consult_records(&state, list_symptoms(&membership, &state, now), now);
        list_gauges(&state, symptoms, &usage)
    }
}

impl MetricsEncoder<'_> {
    pub(super) fn health(&mut self, families: &[GaugeFamily]) -> fmt::Result {
        for GaugeFamily { name, help, values } in families {
            let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (labels, value) in values {
                family.encode_family(labels)?.encode_gauge(value)?;
            }
        }
        Ok(())
    }
}
