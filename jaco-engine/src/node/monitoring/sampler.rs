//! Turns the counters of the host, the containers and the routes into rates.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_ingress::proxy::{Ingress, RouteKey};
use jaco_model::model::{NodeId, Timestamp, UsagePoint};
use jaco_runtime::{ContainerRuntime, container::Stats, pressure::NodeSampler};
use jaco_state::state::State;
use tokio::time::{Instant, timeout};

const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
/// The position of 5xx among a route's counters, which begin with 1xx.
const SERVER_ERRORS: usize = 4;

/// The usage by `deployment/service`.
type ServiceUsage = BTreeMap<String, UsagePoint>;

/// The usage since the previous sample.
pub(super) struct UsageSample {
    pub(super) node: UsagePoint,
    pub(super) services: ServiceUsage,
    /// The requests by `deployment/domain`.
    pub(super) sites: ServiceUsage,
}

/// Remembers the counters of the previous sample.
pub(super) struct UsageSampler {
    node: NodeId,
    runtime: Arc<dyn ContainerRuntime>,
    ingress: Ingress,
    /// Absent if the host's counters cannot be read.
    host: Option<NodeSampler>,
    sampled_at: Instant,
    containers: BTreeMap<String, Stats>,
    routes: BTreeMap<RouteKey, RouteCounters>,
}

#[derive(Debug, Clone, Copy, Default)]
struct RouteCounters {
    requests: u64,
    errors: u64,
    duration_micros: u64,
}

impl UsageSampler {
    pub(super) fn new(node: NodeId, runtime: Arc<dyn ContainerRuntime>, ingress: Ingress) -> Self {
        let host = NodeSampler::new().inspect_err(|error| {
            tracing::debug!(%error, "the node's usage will be the sum of its containers");
        });
        Self {
            node,
            runtime,
            ingress,
            host: host.ok(),
            sampled_at: Instant::now(),
            containers: BTreeMap::new(),
            routes: BTreeMap::new(),
        }
    }

    pub(super) async fn sample(&mut self, state: &State, now: Timestamp) -> UsageSample {
        let seconds = self.sampled_at.elapsed().as_secs_f32();
        self.sampled_at = Instant::now();

        let mut services = ServiceUsage::new();
        let mut sites = ServiceUsage::new();
        self.sample_routes(seconds, &mut services, &mut sites);
        let containers = self.sample_containers(state, now, seconds, &mut services);
        if timeout(ENGINE_TIMEOUT, containers).await.is_err() {
            tracing::debug!("the container engine did not report the usage of all containers");
        }

        let node = self.sample_node(state, &services);
        UsageSample { node, services, sites }
    }

    /// Returns the sum of the services, but with the CPU and memory of the whole host.
    fn sample_node(&mut self, state: &State, services: &ServiceUsage) -> UsagePoint {
        let mut total = UsagePoint::default();
        for point in services.values() {
            total += *point;
        }

        if let Some(host) = &mut self.host
            && let Ok(usage) = host.sample()
            && let Some(node) = state.node(self.node)
        {
            // Both factors are in thousandths.
            total.cpu = usage.cpu_permille as f32 * node.facts.cpu_millis as f32 / 1e6;
            total.memory = usage.memory_used_bytes as f32;
        }
        total
    }

    fn sample_routes(
        &mut self,
        seconds: f32,
        services: &mut ServiceUsage,
        sites: &mut ServiceUsage,
    ) {
        let previous = std::mem::take(&mut self.routes);
        for (route, stats) in self.ingress.stats() {
            let before = previous.get(&route).copied().unwrap_or_default();
            let after = RouteCounters {
                requests: stats.answers.iter().sum(),
                errors: stats.answers[SERVER_ERRORS],
                duration_micros: stats.duration_sum.as_micros() as u64,
            };

            // Every node has every route, but keeps no series for an idle one.
            let requests = measure_growth(before.requests, after.requests);
            if requests > 0.0 {
                let micros = measure_growth(before.duration_micros, after.duration_micros);
                let mut point = UsagePoint::default();
                point.requests = requests / seconds;
                point.errors = measure_growth(before.errors, after.errors) / seconds;
                point.request_time = micros / seconds / 1e6;

                let RouteKey { deployment, service, domain, .. } = &route;
                *services.entry(format!("{deployment}/{service}")).or_default() += point;
                *sites.entry(format!("{deployment}/{domain}")).or_default() += point;
            }
            self.routes.insert(route, after);
        }
    }

    async fn sample_containers(
        &mut self,
        state: &State,
        now: Timestamp,
        seconds: f32,
        services: &mut ServiceUsage,
    ) {
        let mut previous = std::mem::take(&mut self.containers);
        for replica in state.replicas_on(self.node).filter(|replica| !replica.has_ended()) {
            let Some(id) = &replica.observed.container else { continue };
            let Ok(after) = self.runtime.stats(id).await else { continue };

            let started_at = replica.observed.started_at;
            let is_new = started_at.is_some_and(|at| now.since(at).as_secs_f32() <= seconds);
            let before = match previous.remove(id) {
                Some(before) => before,
                None if is_new => Stats::default(),
                // Its counters cover its whole life, which would look like a peak.
                None => after.clone(),
            };

            let name = format!("{}/{}", replica.id.deployment, replica.id.service);
            let point = services.entry(name).or_default();
            point.cpu += measure_growth(before.cpu_ns, after.cpu_ns) / 1e9 / seconds;
            point.memory += after.memory_bytes as f32;
            point.received += measure_growth(before.received_bytes, after.received_bytes) / seconds;
            point.sent += measure_growth(before.sent_bytes, after.sent_bytes) / seconds;
            self.containers.insert(id.clone(), after);
        }
    }
}

/// Returns the growth of a counter, which may have started again.
fn measure_growth(before: u64, after: u64) -> f32 {
    after.checked_sub(before).unwrap_or(after) as f32
}
