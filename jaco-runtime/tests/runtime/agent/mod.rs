//! Tests of the agent on the engine in memory, with tokio's paused clock. Time passes only when nothing else can
//! happen, so every wait is exact and takes no real time.

mod failures;
mod images;
mod leftovers;
mod networks;
use crate::node;
mod outages;
mod pauses;
use crate::sent;
mod sent_directories;
mod sent_files;
mod sidecars;
mod start_checks;
mod volume_waits;

use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    time::Duration,
};

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    RuntimeAgent,
    container::{Container, label},
    testing::{FakeRuntime, Op, sample},
};

use node::Node;

const WEB: &str = "shop.web.1";
const NAME: &str = "jaco.shop.web.1";

fn one(spec: ContainerSpec) -> Assignment {
    sample::assignment([sample::replica_of(WEB, 1, spec)])
}

fn container(node: &Node<FakeRuntime>, name: &str) -> Option<Container> {
    node.engine.containers().into_iter().find(|c| c.name == name)
}

async fn running(engine: &FakeRuntime) -> Node<FakeRuntime> {
    let mut node = Node::start(engine, one(sample::spec("app:1")));
    node.until_state(WEB, ReplicaState::Running).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_fetched_started_and_running_after_two_seconds() {
    let engine = FakeRuntime::new();
    engine.next_pull("app:1", Duration::from_secs(5), Ok(()));
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let began = tokio::time::Instant::now();
    let seen = node.until_state(WEB, ReplicaState::Running).await;
    let took = began.elapsed();
    assert!(took >= Duration::from_secs(7) && took < Duration::from_secs(8), "{took:?}");
    assert_eq!(
        node.states(WEB),
        [ReplicaState::Pulling, ReplicaState::Starting, ReplicaState::Running]
    );
    let container = container(&node, NAME).unwrap();
    assert_eq!(seen.container.as_ref(), Some(&container.id));
    assert_eq!(container.labels[label::GENERATION], "1");
    assert_eq!(engine.network_names(), ["jaco_shop_default"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_agent_adopts_what_runs_and_says_nothing() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    node.pass(Duration::from_secs(60)).await;
    let before = engine.containers();
    let logged = node.log.len();
    node.restart().await;
    node.pass(Duration::from_secs(120)).await;
    assert_eq!(engine.containers(), before);
    let news: Vec<_> = node.log[logged..].iter().flat_map(|r| &r.replicas).collect();
    assert!(news.is_empty(), "{news:?}");
    assert_eq!((engine.count(Op::Create), engine.count(Op::Stop)), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_says_nothing_and_asks_little() {
    let engine = FakeRuntime::new();
    let ids: Vec<String> = (1..=50).map(|n| format!("shop.web.{n}")).collect();
    let replicas = ids.iter().map(|id| sample::replica(id, 1));
    let mut node = Node::start(&engine, sample::assignment(replicas));
    for id in &ids {
        node.until_state(id, ReplicaState::Running).await;
    }
    node.pass(Duration::from_secs(40)).await;
    let logged = node.log.len();
    let asked = engine.calls().len();
    node.pass(Duration::from_secs(600)).await;
    assert_eq!(node.log.len(), logged);
    let asked = engine.calls().len() - asked;
    assert!(asked <= 2 * 21, "{asked} requests in ten idle minutes");
}

#[tokio::test(start_paused = true)]
async fn a_replica_waits_for_its_dependencies_and_says_so() {
    let engine = FakeRuntime::new();
    let mut assignment = one(sample::spec("app:1"));
    for replica in assignment.replicas.values_mut() {
        replica.waiting_on = vec!["db to be healthy".into()];
    }
    let mut node = Node::start(&engine, assignment);
    node.until("it says so", |n| n.seen(WEB).unwrap().reason.is_some()).await;
    let seen = node.seen(WEB).unwrap();
    assert_eq!(seen.state, ReplicaState::Pending);
    assert_eq!(seen.reason.unwrap().message, "waiting for db to be healthy");
    node.pass(Duration::from_secs(60)).await;
    assert!(engine.containers().is_empty());
    node.change_replica(WEB, |r| r.waiting_on.clear());
    node.until_state(WEB, ReplicaState::Running).await;
    node.change_replica(WEB, |r| r.waiting_on = vec!["db to be healthy".into()]);
    node.pass(Duration::from_secs(60)).await;
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Running, "what runs is left alone");
}

#[tokio::test(start_paused = true)]
async fn jobs_complete_and_are_not_run_again() {
    let engine = FakeRuntime::new();
    engine.image_runs("ok:1", "sleep 5; exit 0").image_runs("bad:1", "sleep 1; exit 4");
    let job = |id: &str, image: &str, condition| {
        let mut job = sample::replica_of(id, 1, sample::spec(image));
        job.mode = Mode::Job;
        job.restart.condition = condition;
        job
    };
    let mut node = Node::start(
        &engine,
        sample::assignment([
            job("shop.ok.1", "ok:1", RestartCondition::OnFailure),
            job("shop.once.1", "bad:1", RestartCondition::None),
            job("shop.thrice.1", "bad:1", RestartCondition::OnFailure),
        ]),
    );
    let seen = node.until_state("shop.ok.1", ReplicaState::Completed).await;
    assert_eq!(seen.exit_code, Some(0));
    let seen = node.until_state("shop.once.1", ReplicaState::Failed).await;
    assert_eq!(seen.reason.unwrap().code, Some(ErrorCode::ContainerExited));
    let seen = node.until_state("shop.thrice.1", ReplicaState::Failed).await;
    assert_eq!((seen.reason.unwrap().code, seen.restarts), (Some(ErrorCode::RestartExhausted), 2));
    engine.remove_behind("jaco.shop.ok.1");
    let starts = engine.count(Op::Start);
    node.restart().await;
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(engine.count(Op::Start), starts, "what is over stays over");
}

#[tokio::test(start_paused = true)]
async fn a_container_removed_behind_our_back_is_made_again() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let old = container(&node, NAME).unwrap();
    engine.remove_behind(NAME);
    node.until("another one runs", |n| {
        let seen = n.seen(WEB).unwrap();
        seen.state == ReplicaState::Running && seen.container.is_some_and(|c| c != old.id)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_difference_is_told_again_until_state_has_it() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let mut reported = 0;
    let end = tokio::time::Instant::now() + Duration::from_secs(60);
    while let Ok(Some(report)) = tokio::time::timeout_at(end, node.reports.recv()).await {
        reported += report
            .replicas
            .iter()
            .filter(|r| r.observation.as_ref().unwrap().state == ReplicaState::Running)
            .count();
    }
    // A new leader must hear of it within ten seconds.
    assert!((12..=15).contains(&reported), "{reported} times in a minute");
}

#[tokio::test(start_paused = true)]
async fn ten_replicas_start_side_by_side() {
    let engine = FakeRuntime::new();
    engine.delay(Op::Create, Duration::from_secs(1)).delay(Op::Start, Duration::from_secs(1));
    let ids: Vec<String> = (1..=10).map(|n| format!("shop.web.{n}")).collect();
    let replicas = ids.iter().map(|id| sample::replica(id, 1));
    let mut node = Node::start(&engine, sample::assignment(replicas));
    let began = tokio::time::Instant::now();
    for id in &ids {
        node.until_state(id, ReplicaState::Running).await;
    }
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    assert_eq!(engine.count(Op::Pull), 1, "one fetch serves all");
    assert_eq!(engine.count(Op::CreateNetwork), 1);
}

#[test]
fn an_agent_can_be_used_after_a_panic_was_caught() {
    fn check<T: UnwindSafe + RefUnwindSafe>() {}
    check::<RuntimeAgent>();
}
