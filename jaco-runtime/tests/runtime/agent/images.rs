//! Tests how images are fetched, and containers replaced.

use std::{sync::Arc, time::Duration};

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    RuntimeError,
    container::{ContainerStatus, label},
    testing::{FakeRuntime, Op, sample},
};

use super::{NAME, Node, WEB, container, one, running};

#[tokio::test(start_paused = true)]
async fn an_image_that_does_not_exist_is_given_up_at_once_and_the_old_one_serves_on() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    engine.no_such_image("app:typo");
    node.advance(WEB, sample::spec("app:typo"));
    node.until("three failures", |n| n.seen(WEB).unwrap().pull_failures == 3).await;
    let seen = node.seen(WEB).unwrap();
    assert_eq!(seen.state, ReplicaState::Pulling);
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::ImagePullFailed));
    assert!(reason.message.contains("manifest unknown"), "{}", reason.message);
    let old = container(&node, NAME).unwrap();
    assert_eq!(
        (old.status, old.labels[label::GENERATION].as_str()),
        (ContainerStatus::Running, "1")
    );
    let logged = node.log.len();
    node.pass(Duration::from_secs(3000)).await;
    assert_eq!(node.log.len(), logged, "further attempts are no news");
}

#[tokio::test(start_paused = true)]
async fn a_weak_registry_is_asked_again_with_growing_pauses() {
    let engine = FakeRuntime::new();
    for _ in 0..4 {
        let message = "received unexpected HTTP status: 503".to_owned();
        let error = RuntimeError::PullFailed { image: "app:1".into(), message };
        engine.next_pull("app:1", Duration::from_millis(100), Err(error));
    }
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let began = tokio::time::Instant::now();
    node.until("two failures", |n| n.seen(WEB).unwrap().pull_failures == 2).await;
    let seen = node.until_state(WEB, ReplicaState::Running).await;
    assert!(began.elapsed() >= Duration::from_secs(1 + 2 + 4 + 8));
    assert_eq!((seen.pull_failures, seen.reason), (0, None));
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_that_must_not_be_fetched_is_given_up_at_once() {
    let engine = FakeRuntime::new();
    let mut spec = sample::spec("local:1");
    spec.pull_policy = PullPolicy::Never;
    let mut node = Node::start(&engine, one(spec));
    node.until("three failures", |n| n.seen(WEB).unwrap().pull_failures == 3).await;
    assert_eq!(engine.count(Op::Pull), 0);
}

#[tokio::test(start_paused = true)]
async fn a_replacement_stops_the_old_container_with_its_own_grace_before_the_new_one_is_made() {
    let engine = FakeRuntime::new();
    let mut spec = sample::spec("app:1");
    spec.command = Some(vec!["sleep".into(), "1000000".into()]);
    spec.stop_grace_period = Some(Span::secs(40));
    let mut node = Node::start(&engine, one(spec));
    node.until_state(WEB, ReplicaState::Running).await;
    let old = container(&node, NAME).unwrap();
    engine.next_pull("app:2", Duration::from_secs(9), Ok(()));
    let began = tokio::time::Instant::now();
    node.advance(WEB, sample::spec("app:2"));
    let seen = node.until_state(WEB, ReplicaState::Running).await;
    assert!(began.elapsed() >= Duration::from_secs(9 + 40 + 2), "{:?}", began.elapsed());
    assert_ne!(seen.container, Some(old.id));
    assert_eq!(engine.containers().len(), 1);
    let order: Vec<_> = engine
        .calls()
        .into_iter()
        .map(|c| c.op)
        .filter(|op| matches!(op, Op::Pull | Op::Stop | Op::Remove | Op::Create))
        .skip(2)
        .collect();
    assert_eq!(order, [Op::Pull, Op::Stop, Op::Remove, Op::Create]);
}

#[tokio::test(start_paused = true)]
async fn a_newer_generation_supersedes_a_stuck_pull_and_delays_nobody_else() {
    let engine = FakeRuntime::new();
    engine.next_pull("stuck:1", Duration::from_secs(1_000_000), Ok(()));
    let stuck = sample::replica_of(WEB, 1, sample::spec("stuck:1"));
    let other = sample::replica("shop.api.1", 1);
    let mut node = Node::start(&engine, sample::assignment([stuck, other]));
    node.until_state("shop.api.1", ReplicaState::Running).await;
    node.until_state(WEB, ReplicaState::Pulling).await;
    node.advance(WEB, sample::spec("app:2"));
    let began = tokio::time::Instant::now();
    node.until_state(WEB, ReplicaState::Running).await;
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn the_next_image_is_fetched_while_the_present_one_serves() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let before = container(&node, NAME).unwrap();
    engine.next_pull("app:2", Duration::from_secs(30), Ok(()));
    engine.no_such_image("app:3");
    let prepare = |image: &str| Some(Arc::new(sample::spec(image)));
    let prepared = |n: &Node<FakeRuntime>| {
        n.assignment().replicas[&WEB.parse::<ReplicaId>().unwrap()].prepared.clone()
    };
    node.change_replica(WEB, |r| r.prepare = prepare("app:2"));
    node.until("it is there", |n| prepared(n) == Some(Ok(()))).await;
    node.change_replica(WEB, |r| (r.prepare, r.prepared) = (prepare("app:3"), None));
    node.until("it is not", |n| matches!(prepared(n), Some(Err(_)))).await;
    assert_eq!(container(&node, NAME), Some(before));
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Running);
    let pulls = engine.count(Op::Pull);
    node.advance(WEB, sample::spec("app:2"));
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.count(Op::Pull), pulls, "it was there already");
}

#[tokio::test(start_paused = true)]
async fn the_next_image_is_fetched_again_when_the_state_has_forgotten_the_result() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let image = "app:2".to_owned();
    let message = "no space left on device".to_owned();
    engine.next_pull("app:2", Duration::ZERO, Err(RuntimeError::ImageNotFound { image, message }));
    let prepared = |n: &Node<FakeRuntime>| {
        n.assignment().replicas[&WEB.parse::<ReplicaId>().unwrap()].prepared.clone()
    };
    node.change_replica(WEB, |r| r.prepare = Some(Arc::new(sample::spec("app:2"))));
    node.until("it is not there", |n| matches!(prepared(n), Some(Err(_)))).await;
    node.pass(Duration::from_secs(1)).await;
    let reports = node.log.len();
    node.change_replica(WEB, |r| r.prepared = None);
    node.until("it is there", |n| prepared(n) == Some(Ok(()))).await;
    assert_eq!(node.log.len(), reports + 1, "the former result is not reported again");
}

#[tokio::test(start_paused = true)]
async fn an_error_that_keeps_repeating_is_the_reason_until_it_ends() {
    let engine = FakeRuntime::new();
    for _ in 0..4 {
        engine.fail_next(
            Op::ImagePresent,
            RuntimeError::Refused { status: 500, message: "broken store".to_owned() },
        );
    }
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let reason = |n: &Node<FakeRuntime>| n.seen(WEB)?.reason.clone();
    node.until("the reason", |n| reason(n).is_some_and(|r| r.message.contains("broken store")))
        .await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(reason(&node), None);
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_cannot_inspect_the_container_is_the_reason() {
    let engine = FakeRuntime::new();
    for _ in 0..4 {
        engine.fail_next(
            Op::Inspect,
            RuntimeError::Refused { status: 500, message: "no layer".to_owned() },
        );
    }
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let reason = |n: &Node<FakeRuntime>| n.seen(WEB)?.reason.clone();
    node.until("the reason", |n| reason(n).is_some_and(|r| r.message.contains("no layer"))).await;
    assert_eq!(node.until_state(WEB, ReplicaState::Running).await.reason, None);
}
