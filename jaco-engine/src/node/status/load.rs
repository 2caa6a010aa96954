//! Measures the load of this node and its replicas for the next heartbeat.
//!
//! The node's load comes from the kernel's counters. Containers are only measured while the node is busy:
//! replicas are only moved away from busy nodes, and an idle container engine should stay idle.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::StreamExt as _;
use jaco_control::rpc::Membership;
use jaco_model::{
    model::{NodeUsage, ReplicaId},
    pb,
};
use jaco_runtime::{
    ContainerRuntime,
    container::Stats,
    pressure::{NodeSampler, replica_usage},
};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

/// Interval between two measurements.
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(10);
/// Load from which a node counts as busy, in thousandths.
const BUSY_PERMILLE: u32 = 500;
/// Number of containers that are measured in parallel.
const MAX_PARALLEL_MEASUREMENTS: usize = 8;

/// Resource counters of containers with the time of the measurement.
type ReplicaStats = BTreeMap<ReplicaId, (Instant, Stats)>;

/// Measures until the node stops.
pub(crate) async fn measure_load(
    membership: Arc<Membership>,
    runtime: Arc<dyn ContainerRuntime>,
    load: watch::Sender<pb::NodeLoad>,
) {
    let mut sampler = match NodeSampler::new() {
        Ok(sampler) => sampler,
        Err(error) => return tracing::warn!(%error, "cannot measure the load of this node"),
    };
    let mut interval = tokio::time::interval(MEASUREMENT_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = ReplicaStats::new();
    loop {
        interval.tick().await;
        let usage = match sampler.sample() {
            Ok(usage) => usage,
            Err(error) => {
                tracing::debug!(%error, "cannot measure the load of this node this time");
                continue;
            }
        };
        let busy = usage.cpu_permille.max(usage.memory_permille()) >= BUSY_PERMILLE;
        let now = if busy { read_stats(&membership, &*runtime).await } else { ReplicaStats::new() };
        let capacity =
            membership.state.newest().node(membership.id).map_or(0, |n| n.facts.cpu_millis);
        load.send_replace(build_report(&usage, capacity, &before, &now));
        before = now;
    }
}

/// Reads the counters of all replicas that run on this node.
async fn read_stats(membership: &Membership, runtime: &dyn ContainerRuntime) -> ReplicaStats {
    let state = membership.state.newest();
    let running = state.replicas_on(membership.id).filter_map(|replica| {
        let container = replica.observed.container.clone().filter(|_| replica.is_running())?;
        Some((replica.id.clone(), container))
    });
    let running: Vec<_> = running.collect();
    let count = |(replica, container): (ReplicaId, String)| async move {
        let stats = runtime.stats(&container).await.ok()?;
        Some((replica, (Instant::now(), stats)))
    };
    let counted = futures::stream::iter(running.into_iter().map(count))
        .buffer_unordered(MAX_PARALLEL_MEASUREMENTS);
    counted.filter_map(std::future::ready).collect().await
}

/// Returns the load as shares of this node. Contains only replicas that were measured twice.
fn build_report(
    usage: &NodeUsage,
    cpu_millis: u64,
    before: &ReplicaStats,
    now: &ReplicaStats,
) -> pb::NodeLoad {
    let replicas = now.iter().filter_map(|(replica, (at, stats))| {
        let (then, earlier) = before.get(replica)?;
        let used = replica_usage(earlier, stats, at.duration_since(*then));
        Some(pb::ReplicaLoad {
            replica: replica.to_string(),
            cpu: permille(used.cpu_millis, cpu_millis),
            memory: permille(used.memory_bytes, usage.memory_total_bytes),
        })
    });
    let stalled = usage.pressure.map(|p| {
        [p.cpu, p.memory, p.io].into_iter().map(|stall| stall.some_permille).max().unwrap_or(0)
    });
    pb::NodeLoad {
        served: None,
        cpu: usage.cpu_permille,
        memory: usage.memory_permille(),
        stalled,
        replicas: replicas.collect(),
        networks: None,
    }
}

fn permille(used: u64, of: u64) -> u32 {
    let share = u128::from(used) * 1000 / u128::from(of.max(1));
    u32::try_from(share).unwrap_or(1000).min(1000)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{Pressure, Stall};

    use super::*;

    #[test]
    fn replicas_that_were_measured_twice_are_told_as_shares_of_the_node() {
        let start = Instant::now();
        let later = start + Duration::from_secs(10);
        let id = |text: &str| text.parse::<ReplicaId>().unwrap();
        let at = |cpu_ns, memory_bytes| Stats { cpu_ns, memory_bytes, ..Stats::default() };
        let before = ReplicaStats::from([(id("shop.web.1"), (start, at(0, 0)))]);
        let now = ReplicaStats::from([
            (id("shop.web.1"), (later, at(10_000_000_000, 1 << 20))),
            (id("shop.web.2"), (later, at(1, 1))),
        ]);
        let waited = Stall { some_permille: 70, full_permille: 10 };
        let usage = NodeUsage {
            cpu_permille: 600,
            memory_used_bytes: 1 << 30,
            memory_total_bytes: 4 << 30,
            pressure: Some(Pressure { io: waited, ..Pressure::default() }),
        };
        let load = build_report(&usage, 4000, &before, &now);
        assert_eq!((load.cpu, load.memory, load.stalled), (600, 250, Some(70)));
        let reported: Vec<_> = load.replicas.iter().map(|r| (r.replica.as_str(), r.cpu)).collect();
        assert_eq!(reported, [("shop.web.1", 250)], "one processor of four");
    }
}
