//! Tests the loss of one of a hundred nodes that run five thousand replicas.
//!
//! Each node applies all changes of all replicas, so a debug build only has two thousand replicas unless
//! `JACO_LONG` is set.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant as WallClock},
};

use jaco_engine::testing::{Cluster, cluster::EPOCH};
use jaco_model::model::{Intent, NodeCondition};
use jaco_sim::{
    run::scratch,
    runner::lower_priority,
    scenario::{Deployment, Recipe},
    world::manifest::manifest,
};
use jaco_state::scheduler;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

const NODES: usize = 100;
const DEPLOYMENTS: usize = 50;

/// Returns the number of replicas of each deployment.
fn replicas() -> u32 {
    let short = cfg!(debug_assertions) && std::env::var_os("JACO_LONG").is_none();
    if short { 40 } else { 100 }
}

/// Returns the memory usage of this process in KiB.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|l| l.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").trim().parse().unwrap()
}

/// Returns the processor time that this thread has used. Other tests run at the same time.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

async fn until(what: &str, bound: Duration, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < bound, "{what} did not happen within {bound:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_one_of_a_hundred_nodes_is_replanned_within_a_second() {
    lower_priority();
    let dir = scratch();
    let empty = resident();
    let began = WallClock::now();
    let mut cluster = Cluster::of(dir.path(), NODES).await;
    until("every node to be ready", Duration::from_secs(120), || {
        let state = cluster.host(0).state().unwrap();
        let ready = state.nodes().filter(|n| n.condition == NodeCondition::Ready).count();
        ready == NODES && cluster.host(0).status().unwrap().voters().count() == 7
    })
    .await;
    println!("{NODES} nodes formed in {:.1?}", began.elapsed());
    cluster.client(0).set_setting("node_down_grace", "0s").await.unwrap();
    // Each deployment needs a block of addresses on each node.
    cluster.client(0).set_setting("address_pools", "10.128.0.0/11:24").await.unwrap();
    for n in 0..DEPLOYMENTS {
        let mut apply = manifest(Deployment::Web, &Recipe::good(1, replicas()), 1);
        apply.jaco = format!("deployment: web-{n}\n");
        cluster.client(n % NODES).apply(apply).await.unwrap();
    }
    let all = DEPLOYMENTS * replicas() as usize;
    let running = |cluster: &Cluster| {
        let state = cluster.host(0).state().unwrap();
        state.replicas().filter(|r| r.is_running()).count()
    };
    until("every replica to run", Duration::from_secs(120), || running(&cluster) == all).await;
    println!("{all} replicas running after {:.1?}", began.elapsed());
    let per_node = (resident() - empty) / NODES as u64;
    println!("memory: {per_node} KiB per node, with its fake engine and disk");

    let lost = cluster.host(NODES - 1).member().unwrap();
    cluster.crash(NODES - 1).await;
    let state = || cluster.host(0).state().unwrap();
    until("it to be down", Duration::from_secs(10), || {
        state().node(lost).is_none_or(|n| n.condition == NodeCondition::Down)
    })
    .await;
    let before = state();
    let known = Instant::now();
    let wall = WallClock::now();
    until("all its replicas to be placed elsewhere", Duration::from_secs(10), || {
        let elsewhere = |r: &&std::sync::Arc<jaco_model::model::Replica>| {
            r.intent == Intent::Run && r.node != lost
        };
        state().replicas().filter(elsewhere).count() >= all
    })
    .await;
    let simulated = known.elapsed();
    let on_this_machine = wall.elapsed();
    println!("re-planned and committed after {simulated:?}; {on_this_machine:?} for all nodes");
    assert!(simulated < Duration::from_secs(1), "{simulated:?}");

    // Measures the planning alone, which only the leader does.
    let touched: BTreeSet<_> = before.deployments().map(|d| d.name.clone()).collect();
    let began = processor_time();
    let plan = scheduler::plan(&before, &touched, EPOCH.after(Duration::from_secs(3_600)));
    let planning = processor_time() - began;
    println!("{} batches planned in {planning:.0?}", plan.batches.len());
    assert!(planning < Duration::from_secs(1), "{planning:?}");
    until("them to run", Duration::from_secs(20), || running(&cluster) >= all).await;
}
