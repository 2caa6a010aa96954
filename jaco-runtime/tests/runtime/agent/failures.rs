//! Tests containers that crash, hang or are unhealthy.

use std::time::Duration;

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    container::ContainerStatus,
    testing::{FakeRuntime, Op, sample},
};

use super::{NAME, Node, WEB, container, one, running};

fn restarted_when_unhealthy(mut spec: ContainerSpec) -> ContainerSpec {
    spec.labels.insert("jaco.io/restart-unhealthy".into(), "true".into());
    spec
}

#[tokio::test(start_paused = true)]
async fn three_crashes_in_a_row_are_the_end_with_exit_code_and_last_lines() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo one; echo two; exit 3");
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let began = tokio::time::Instant::now();
    let seen = node.until_state(WEB, ReplicaState::Failed).await;
    assert!(began.elapsed() >= Duration::from_secs(3), "pauses of 1 s and 2 s");
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::RestartExhausted));
    assert!(reason.message.contains("exited with code 3: two"), "{}", reason.message);
    assert_eq!((seen.exit_code, seen.restarts), (Some(3), 2));
    let last = node.log.iter().flat_map(|r| &r.replicas).next_back().unwrap();
    assert_eq!(last.log_tail, ["one", "two"], "only the last run is reported");

    let starts = engine.count(Op::Start);
    node.pass(Duration::from_secs(300)).await;
    node.restart().await;
    node.pass(Duration::from_secs(300)).await;
    assert_eq!(engine.count(Op::Start), starts, "failed stays failed");
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Failed);

    engine.image_runs("app:2", "sleep 100000");
    node.advance(WEB, sample::spec("app:2"));
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_exit_is_reported_with_its_last_lines() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo starting; echo no DATABASE_URL >&2; exit 1");
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(seen.reason.unwrap().message, "exited with code 1: no DATABASE_URL");
    let last = node.log.iter().flat_map(|r| &r.replicas).next_back().unwrap();
    assert_eq!(last.log_tail, ["starting", "no DATABASE_URL"]);

    // A run that is ended from outside has not failed by itself.
    engine.image_runs("app:2", "echo ready; sleep 100000");
    node.advance(WEB, sample::spec("app:2"));
    node.until_state(WEB, ReplicaState::Running).await;
    engine.exit(NAME, 143);
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(seen.reason.unwrap().message, "exited with code 143");
    let last = node.log.iter().flat_map(|r| &r.replicas).next_back().unwrap();
    assert!(last.log_tail.is_empty(), "{:?}", last.log_tail);
}

#[tokio::test(start_paused = true)]
async fn the_output_of_a_container_that_hangs_is_reported() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo starting; echo waits for a lock; sleep 100000");
    let mut node = running(&engine).await;
    engine.set_health(NAME, Health::Unhealthy);
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    let message = seen.reason.unwrap().message;
    assert_eq!(message, "health check fails: no output; last output: waits for a lock");
    let last = node.log.iter().flat_map(|r| &r.replicas).next_back().unwrap();
    assert_eq!(last.log_tail, ["starting", "waits for a lock"]);

    engine.set_health(NAME, Health::Healthy);
    node.until_state(WEB, ReplicaState::Running).await;
    engine.write_line(NAME, "waits for a disk");
    engine.set_health(NAME, Health::Unhealthy);
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    let message = seen.reason.unwrap().message;
    assert_eq!(message, "health check fails: no output; last output: waits for a disk");
}

#[tokio::test(start_paused = true)]
async fn output_that_cannot_be_read_delays_a_restart_for_two_seconds_at_most() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo lost; exit 1");
    engine.delay(Op::Logs, Duration::from_secs(1000));
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let began = tokio::time::Instant::now();
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    assert_eq!(seen.reason.unwrap().message, "exited with code 1");
}

#[tokio::test(start_paused = true)]
async fn ten_healthy_seconds_forgive_earlier_crashes() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "sleep 13; exit 1");
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    node.until("ten restarts", |n| n.seen(WEB).unwrap().restarts >= 10).await;
    assert!(!node.states(WEB).contains(&ReplicaState::Failed));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_keeps_failing_is_given_up_though_the_agent_is_replaced() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "sleep 1; exit 1");
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    node.until("two restarts", |n| n.seen(WEB).unwrap().restarts == 2).await;
    node.restart().await;
    let starts = engine.count(Op::Start);
    node.until_state(WEB, ReplicaState::Failed).await;
    assert!(engine.count(Op::Start) <= starts + 2, "a new agent allows three failures again");
}

#[tokio::test(start_paused = true)]
async fn a_lack_of_memory_is_named() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    engine.out_of_memory(NAME);
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert!(seen.oom_killed && seen.exit_code == Some(137));
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::ContainerExited));
    assert!(reason.message.contains("memory"), "{}", reason.message);
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn an_unhealthy_container_is_restarted_where_that_is_asked_for_and_given_up_after_three() {
    let engine = FakeRuntime::new();
    let mut spec = restarted_when_unhealthy(sample::spec("app:1"));
    spec.healthcheck = Some(Healthcheck::Check {
        test: vec!["CMD".into(), "false".into()],
        interval: Some(Span::secs(1)),
        timeout: None,
        start_period: None,
        start_interval: None,
        retries: Some(2),
    });
    let mut node = Node::start(&engine, one(spec));
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(seen.reason.unwrap().code, Some(ErrorCode::HealthcheckFailed));
    let seen = node.until_state(WEB, ReplicaState::Failed).await;
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::RestartExhausted));
    assert!(reason.message.contains("health check fails"), "{}", reason.message);
    assert_eq!(seen.restarts, 2);
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(container(&node, NAME).unwrap().status, ContainerStatus::Exited);
    assert!(!node.states(WEB).contains(&ReplicaState::Running));
}

#[tokio::test(start_paused = true)]
async fn with_a_check_running_means_healthy() {
    let engine = FakeRuntime::new();
    engine.image_checks(
        "app:1",
        Healthcheck::Check {
            test: vec!["CMD".into(), "true".into()],
            interval: Some(Span::secs(20)),
            timeout: None,
            start_period: None,
            start_interval: None,
            retries: None,
        },
    );
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let began = tokio::time::Instant::now();
    let seen = node.until_state(WEB, ReplicaState::Running).await;
    assert!(began.elapsed() >= Duration::from_secs(20));
    assert_eq!(seen.health, Health::Healthy);
    engine.delay(Op::Stop, Duration::from_secs(1));
    engine.set_health(NAME, Health::Unhealthy);
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(seen.health, Health::Unhealthy);
}

#[tokio::test(start_paused = true)]
async fn a_start_that_the_engine_refuses_counts_as_a_failure_in_its_words() {
    let engine = FakeRuntime::new();
    let mut spec = sample::spec("app:1");
    spec.command = Some(vec!["/nonexistent/server".into()]);
    let mut node = Node::start(&engine, one(spec));
    let seen = node.until_state(WEB, ReplicaState::Failed).await;
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::RestartExhausted));
    assert!(reason.message.contains("no such file or directory"), "{}", reason.message);
    assert_eq!(engine.count(Op::Start), 3);
}

#[tokio::test(start_paused = true)]
async fn a_check_that_flaps_is_given_up_after_three_and_one_that_holds_is_not() {
    let check = Healthcheck::Check {
        test: vec!["CMD".into(), "true".into()],
        interval: Some(Span::secs(1)),
        timeout: None,
        start_period: None,
        start_interval: None,
        retries: None,
    };
    for (healthy_for, expected) in [(5, ReplicaState::Failed), (15, ReplicaState::Running)] {
        let engine = FakeRuntime::new();
        engine.image_checks("app:1", check.clone());
        let spec = restarted_when_unhealthy(sample::spec("app:1"));
        let mut node = Node::start(&engine, one(spec));
        for _ in 0..3 {
            node.until_state(WEB, ReplicaState::Running).await;
            node.pass(Duration::from_secs(healthy_for)).await;
            engine.set_health(NAME, Health::Unhealthy);
            node.until("it is out of routing", |n| {
                n.seen(WEB).unwrap().state != ReplicaState::Running
            })
            .await;
        }
        node.pass(Duration::from_secs(30)).await;
        let seen = node.seen(WEB).unwrap();
        assert_eq!(seen.state, expected, "healthy for {healthy_for} s: {seen:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_process_that_runs_out_of_memory_is_reported_while_the_container_keeps_running() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    for expected in
        ["a process was killed: out of memory", "2 processes were killed: out of memory"]
    {
        engine.kill_process_for_memory(NAME);
        node.pass(Duration::from_secs(1)).await;
        let seen = node.seen(WEB).unwrap();
        assert_eq!(
            (seen.state, seen.reason.unwrap().message.as_str()),
            (ReplicaState::Running, expected)
        );
    }
    engine.exit(NAME, 1);
    node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(node.until_state(WEB, ReplicaState::Running).await.reason, None);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_run_that_an_earlier_agent_has_reported_as_failed_never_starts_again() {
    let engine = FakeRuntime::new();
    let mut run = sample::replica_of(WEB, 1, sample::spec("app:1"));
    run.tick = Some(Timestamp(1));
    run.mode = Mode::Job;
    run.restart.condition = RestartCondition::OnFailure;
    let reason =
        Some(Reason { code: Some(ErrorCode::ContainerExited), message: "next try".into() });
    run.observed = Observation {
        generation: 1,
        state: ReplicaState::Failed,
        reason,
        ..Observation::default()
    };
    Node::start(&engine, sample::assignment([run])).pass(Duration::from_secs(300)).await;
    assert_eq!(engine.count(Op::Start), 0);
}
