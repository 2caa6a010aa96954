//! Tests that the nodes notice when one of them has another state.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{Actor, ProblemKind};
use jaco_raft::raft::{RaftStorage as _, RaftTiming};
use jaco_sim::scenario::Deployment;
use jaco_state::state::snapshot;
use tokio::time::sleep;

use crate::cluster::support::{Sim, audit_command, write};

/// The simulated time in which the nodes compare their states.
const COMPARISON_TIME: Duration = Duration::from_secs(45);
/// The log of a test has a snapshot after this many entries.
const SNAPSHOT_ENTRIES: u64 = 50;

/// Starts a cluster in which the first node has the label `rack=north`, and every node a snapshot
/// with it.
async fn start_cluster(size: usize) -> Sim {
    let timing = RaftTiming { snapshot_every: SNAPSHOT_ENTRIES, keep: 10, ..RaftTiming::default() };
    let sim = Sim::with(size, |cluster| cluster.timing(timing)).await;
    sim.deploy(Deployment::Web, 3).await;

    let label = [("rack".to_owned(), "north".to_owned())].into();
    sim.client(0).label_node(sim.host(0).name(), label, Vec::new()).await.unwrap();
    for _ in 0..SNAPSHOT_ENTRIES * 2 {
        write(&sim, 0).await.unwrap();
    }
    sim.wait_same_state(&Vec::from_iter(0..size)).await;
    sim
}

/// Changes the label in the snapshot of a node, as faulty memory would before the checksum is taken.
async fn plant_difference(sim: &mut Sim, at: usize) {
    sim.stop(at).await;

    let storage = sim.host(at).disk().open(&sim.host(at).data_dir().join("raft")).unwrap();
    let mut stored = storage.snapshot().unwrap().unwrap();
    let mut bytes = stored.data.to_vec();
    let label = bytes.windows(5).position(|window| window == b"north").unwrap();
    bytes[label..label + 5].copy_from_slice(b"south");
    snapshot::read(&bytes).expect("the damage must go unnoticed here");
    stored.data = bytes.into();
    storage.save_snapshot(stored).unwrap();
    storage.close();

    sim.start(at).await.unwrap();
}

/// Lists the ids of the problems about states, as a node shows them.
async fn list_differences(sim: &Sim, at: usize) -> Vec<String> {
    let mut problems = sim.client(at).problems().await.unwrap();
    problems.retain(|problem| problem.kind == ProblemKind::StateDiffers);
    problems.into_iter().map(|problem| problem.id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_planted_difference_is_reported_everywhere_until_the_node_has_joined_again() {
    let mut sim = start_cluster(3).await;
    sleep(COMPARISON_TIME).await;
    assert_eq!(list_differences(&sim, 0).await, Vec::<String>::new());

    plant_difference(&mut sim, 2).await;
    sleep(COMPARISON_TIME).await;
    for at in 0..3 {
        assert_eq!(list_differences(&sim, at).await, ["state/c"]);
    }

    // The record must not lead to another comparison, and that to another record.
    let index = sim.state(0).index();
    sleep(COMPARISON_TIME * 4).await;
    assert_eq!(sim.state(0).index(), index);

    // The problem's advice.
    let name = sim.host(2).name().clone();
    sim.client(0).remove_node(&name, false).await.unwrap();
    sim.until("the removal", |sim| sim.state(0).node_named(&name).is_none().then_some(())).await;
    sim.stop(2).await;
    sim.wipe(2);
    sim.start(2).await.unwrap();
    sim.join(2, 0).await.unwrap();
    sleep(COMPARISON_TIME * 2).await;
    assert_eq!(sim.client(2).problems().await.unwrap(), []);
    sim.wait_same_state(&[0, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_differs_blames_itself() {
    let mut sim = start_cluster(3).await;
    plant_difference(&mut sim, 2).await;
    sim.until("it to catch up", |sim| sim.host(2).status()?.caught_up.then_some(())).await;
    sim.client(0).transfer_leader(Some(sim.host(2).name())).await.unwrap();

    sleep(COMPARISON_TIME).await;
    assert_eq!(sim.leader(), Some(2));
    assert_eq!(list_differences(&sim, 1).await, ["state/c"]);
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_differ_are_both_reported() {
    let mut sim = start_cluster(2).await;
    plant_difference(&mut sim, 1).await;

    sleep(COMPARISON_TIME).await;
    assert_eq!(list_differences(&sim, 0).await, ["state/a", "state/b"]);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_never_rests_is_compared_too() {
    let mut sim = start_cluster(3).await;
    plant_difference(&mut sim, 2).await;
    sim.until("it to catch up", |sim| sim.host(2).status()?.caught_up.then_some(())).await;

    let membership = Arc::clone(&sim.host(0).membership().unwrap());
    for _ in 0..1_500 {
        membership.submitter.submit(Actor::system(None), None, audit_command()).await.unwrap();
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(list_differences(&sim, 0).await, ["state/c"]);
}
