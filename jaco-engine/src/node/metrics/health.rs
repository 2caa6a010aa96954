//! The gauges for problems, nodes, services and usage.

use std::{collections::BTreeMap, fmt};

use jaco_api::{
    model::{NodeCondition, ServiceStatus, UsagePoint},
    sync::LockExt as _,
};
use prometheus_client::metrics::MetricType;

use super::{NodeObserver, text::MetricsEncoder};
use crate::{
    node::monitoring::LatestUsage,
    rpc::list_symptoms,
    state::State,
    summary::{
        self,
        problems::{Symptom, fold_symptoms},
    },
};

type GaugeValues = BTreeMap<Vec<(&'static str, String)>, f64>;

/// A name, a description, and the values by their labels.
pub(super) type GaugeFamily = (&'static str, &'static str, GaugeValues);

pub(super) fn list_gauges(
    state: &State,
    symptoms: Vec<Symptom>,
    usage: &LatestUsage,
) -> Vec<GaugeFamily> {
    let mut problems = GaugeValues::new();
    let deployments = summary::deployments(state);
    for Symptom { problem, .. } in fold_symptoms(symptoms, |_| true) {
        let owner = problem
            .deployments
            .first()
            .filter(|_| problem.deployments.len() == 1)
            .map(ToString::to_string);
        *problems
            .entry(vec![
                ("kind", problem.kind.to_string()),
                ("deployment", owner.unwrap_or_default()),
            ])
            .or_default() += 1.0;
    }
    let label = |deployment: &str, service: &str| {
        vec![("deployment", deployment.to_owned()), ("service", service.to_owned())]
    };
    let count = |value: fn(&ServiceStatus) -> u32| {
        deployments
            .iter()
            .flat_map(|d| {
                d.services
                    .iter()
                    .map(|s| (label(d.name.as_str(), s.name.as_str()), value(s).into()))
            })
            .collect()
    };
    let measure = |value: fn(&UsagePoint) -> f32| {
        usage
            .points
            .iter()
            .filter_map(|(name, point)| {
                name.split_once('/').map(|(d, s)| (label(d, s), value(point).into()))
            })
            .collect()
    };
    let members = state.nodes().map(|node| {
        (vec![("node", node.name.to_string())], (node.condition == NodeCondition::Ready).into())
    });
    vec![
        ("problems", "Current problems of the cluster", problems),
        ("member_up", "1 if a member of the cluster can run containers", members.collect()),
        (
            "service_desired_replicas",
            "Replicas that a service should have in the cluster",
            count(|service| service.desired),
        ),
        (
            "service_running_replicas",
            "Healthy or completed replicas of a service in the cluster",
            count(|service| service.running),
        ),
        ("service_cpu_cores", "CPU usage of a service on this node", measure(|point| point.cpu)),
        (
            "service_memory_bytes",
            "Memory usage of a service on this node",
            measure(|point| point.memory),
        ),
        (
            "disk_used_ratio",
            "Used share of a disk of this node",
            usage
                .disks
                .iter()
                .map(|(disk, share)| (vec![("disk", (*disk).to_owned())], (*share).into()))
                .collect(),
        ),
    ]
}

impl NodeObserver {
    pub(super) fn read_health(&self) -> Vec<GaugeFamily> {
        let Some(membership) = self.membership.borrow().clone() else { return Vec::new() };
        let state = membership.state.newest();
        let usage = self.monitoring.latest.lock_anyway().clone();
        list_gauges(&state, list_symptoms(&membership, &state, self.clock.now()), &usage)
    }
}

impl MetricsEncoder<'_> {
    pub(super) fn health(&mut self, families: &[GaugeFamily]) -> fmt::Result {
        families.iter().try_for_each(|(name, help, values)| {
            let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
            values
                .iter()
                .try_for_each(|(labels, value)| family.encode_family(labels)?.encode_gauge(value))
        })
    }
}
