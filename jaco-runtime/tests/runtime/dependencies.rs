//! Tests how outages, and the services that a replica depends on, affect its restarts.

use crate::node;

use std::{sync::Arc, time::Duration};

use jaco_model::model::*;
use jaco_runtime::testing::{FakeRuntime, Op, sample};
use node::Node;

const WEB: &str = "shop.web.1";
const NAME: &str = "jaco.shop.web.1";

fn one(change: impl FnOnce(&mut AssignedReplica)) -> Assignment {
    let mut replica = sample::replica(WEB, 1);
    change(&mut replica);
    sample::assignment([replica])
}

async fn running(
    engine: &FakeRuntime,
    change: impl FnOnce(&mut AssignedReplica),
) -> Node<FakeRuntime> {
    let mut node = Node::start(engine, one(change));
    node.until_state(WEB, ReplicaState::Running).await;
    node
}

async fn until_restarted(node: &mut Node<FakeRuntime>, times: u32) {
    let runs = |o: Observation| o.restarts == times && o.state == ReplicaState::Running;
    node.until("it runs again", |n| n.seen(WEB).is_some_and(runs)).await;
}

/// Ends the container while no agent runs.
fn end(node: &Node<FakeRuntime>, code: i64) {
    node.engine.exit(NAME, code);
}

fn awaits(conditions: &[&str]) -> Option<Arc<DependencyStatus>> {
    let mut status = DependencyStatus::default();
    status.unmet.insert(WEB.parse().unwrap(), conditions.iter().map(|c| (*c).to_owned()).collect());
    Some(Arc::new(status))
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_fails_is_tried_at_once_when_another_service_has_become_healthy() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo no database; exit 1");
    let mut node = Node::start(&engine, one(|replica| replica.restart.max_attempts = 0));
    node.until_state(WEB, ReplicaState::Failed).await;
    node.pass(Duration::from_secs(600)).await;
    let starts = engine.count(Op::Start);
    let mut status = DependencyStatus::default();
    let run = HealthyRun { since: Timestamp(1), restarted: false };
    status.healthy.insert("shop.db.1".parse().unwrap(), run);
    node.dependencies.send_replace(Some(Arc::new(status)));
    node.pass(Duration::from_secs(4)).await;
    let tries = engine.count(Op::Start) - starts;
    assert!(tries >= 3, "{tries} tries: the delay begins at a second again");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_fails_is_tried_at_once_when_another_service_has_become_healthy_meanwhile() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "sleep 5; exit 1");
    let mut node = Node::start(&engine, one(|replica| replica.restart.max_attempts = 0));
    node.pass(Duration::from_secs(600)).await;
    // The next attempt begins without the other service.
    node.until_state(WEB, ReplicaState::Failed).await;
    node.until_state(WEB, ReplicaState::Running).await;
    let starts = engine.count(Op::Start);
    let mut status = DependencyStatus::default();
    let run = HealthyRun { since: Timestamp(1), restarted: false };
    status.healthy.insert("shop.db.1".parse().unwrap(), run);
    node.dependencies.send_replace(Some(Arc::new(status)));
    node.pass(Duration::from_secs(4)).await;
    assert_eq!(engine.count(Op::Start), starts + 1, "it does not wait for a minute");
}

#[tokio::test(start_paused = true)]
async fn outages_are_no_failures_of_a_replica() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine, |_| {}).await;
    for times in 1..=5 {
        node.restart_with(|n| end(n, 143)).await;
        until_restarted(&mut node, times).await;
    }
    // Its first own failure is not the third one in a row.
    engine.exit(NAME, 1);
    until_restarted(&mut node, 6).await;
    // Each time, the daemon is replaced while the replica waits for its next attempt.
    for times in 7..=9 {
        engine.exit(NAME, 1);
        node.until("it has ended", |n| n.seen(WEB).unwrap().state == ReplicaState::Degraded).await;
        node.restart().await;
        until_restarted(&mut node, times).await;
    }
    assert!(!node.states(WEB).contains(&ReplicaState::Failed), "{:?}", node.states(WEB));
}

#[tokio::test(start_paused = true)]
async fn a_replica_of_a_lost_node_has_neither_failed_nor_completed() {
    for code in [0, 1] {
        let engine = FakeRuntime::new();
        let on_failure =
            |r: &mut AssignedReplica| r.restart.condition = RestartCondition::OnFailure;
        let mut node = running(&engine, on_failure).await;
        node.restart_with(|n| {
            n.change_replica(WEB, |r| r.observed.state = ReplicaState::Lost);
            end(n, code);
        })
        .await;
        until_restarted(&mut node, 1).await;
        let bad = [ReplicaState::Failed, ReplicaState::Completed, ReplicaState::Degraded];
        assert!(bad.iter().all(|state| !node.states(WEB).contains(state)), "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_a_replica_waits_for_its_dependencies_and_says_so() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine, |_| {}).await;
    node.restart_with(|n| {
        end(n, 137);
        n.dependencies.send_replace(awaits(&["db to be healthy"]));
    })
    .await;
    let reason = node.until_state(WEB, ReplicaState::Pending).await.reason.unwrap();
    assert_eq!(reason.message, "waiting for db to be healthy");
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(engine.count(Op::Start), 1);
    node.dependencies.send_replace(Some(Arc::default()));
    until_restarted(&mut node, 1).await;

    // A dependency that never becomes healthy does not keep it down for ever.
    node.dependencies.send_replace(awaits(&["db to be healthy"]));
    node.restart_with(|n| end(n, 137)).await;
    let began = tokio::time::Instant::now();
    until_restarted(&mut node, 2).await;
    let took = began.elapsed().as_secs();
    assert!((300..310).contains(&took), "{took}");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_failed_itself_waits_for_no_dependency() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine, |_| {}).await;
    node.dependencies.send_replace(awaits(&["db to be healthy"]));
    engine.exit(NAME, 1);
    let began = tokio::time::Instant::now();
    until_restarted(&mut node, 1).await;
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_job_that_was_cut_off_runs_again_and_one_that_failed_does_not() {
    for (code, starts) in [(255, 2), (1, 1)] {
        let engine = FakeRuntime::new();
        let once = |r: &mut AssignedReplica| {
            r.mode = Mode::Job;
            r.restart.condition = RestartCondition::None;
        };
        let mut node = running(&engine, once).await;
        node.restart_with(|n| end(n, code)).await;
        node.pass(Duration::from_secs(100)).await;
        assert_eq!(engine.count(Op::Start), starts, "exit code {code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_fails_with_its_own_limit_however_long_it_runs() {
    for script in ["exit 1", "sleep 60; exit 1"] {
        // Without a limit, it is reported as failed after three attempts, so that a rollout can end.
        for (max_attempts, starts) in [(5, 5), (0, 3)] {
            let engine = FakeRuntime::new();
            engine.image_runs("app:1", script);
            let job = |r: &mut AssignedReplica| {
                r.mode = Mode::Job;
                r.restart.condition = RestartCondition::OnFailure;
                r.restart.max_attempts = max_attempts;
            };
            let mut node = Node::start(&engine, one(job));
            node.until_state(WEB, ReplicaState::Failed).await;
            assert_eq!(engine.count(Op::Start), starts, "{script}, limit {max_attempts}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_fails_with_its_own_limit_whatever_happens_to_its_engine() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "sleep 60; exit 1");
    let job = |r: &mut AssignedReplica| {
        r.mode = Mode::Job;
        r.restart.condition = RestartCondition::OnFailure;
        r.restart.max_attempts = 3;
    };
    let mut node = Node::start(&engine, one(job));
    node.until("it runs for the third time", |n| n.engine.count(Op::Start) == 3).await;
    node.pass(Duration::from_secs(30)).await;
    engine.stop_engine();
    node.pass(Duration::from_secs(1)).await;
    engine.reconnect();
    node.until_state(WEB, ReplicaState::Failed).await;
    assert_eq!(engine.count(Op::Start), 4, "only the outage is no failure");
}

/// A service manager keeps the socket of an engine open while it restarts the engine. The next engine answers the requests
/// that were made in the meantime.
#[tokio::test(start_paused = true)]
async fn what_a_restarted_engine_answers_late_shows_no_failure() {
    for mode in [Mode::Service, Mode::Job] {
        let engine = FakeRuntime::new();
        let once = |r: &mut AssignedReplica| {
            r.mode = mode;
            r.restart.condition = RestartCondition::None;
        };
        let mut node = running(&engine, once).await;
        engine.delay(Op::List, Duration::from_secs(5));
        engine.exit(NAME, 143);
        node.pass(Duration::from_millis(100)).await;
        engine.disconnect();
        node.pass(Duration::from_secs(1)).await;
        engine.reconnect();
        until_restarted(&mut node, 1).await;
        assert!(!node.states(WEB).contains(&ReplicaState::Failed), "{:?}", node.states(WEB));
    }
}

/// The agent checks all containers every 30 s. Here it waits for the answer while the engine restarts.
#[tokio::test(start_paused = true)]
async fn a_check_of_all_containers_hides_no_restart_of_the_engine() {
    let engine = FakeRuntime::new();
    let began = tokio::time::Instant::now();
    let mut node = running(&engine, |r| r.restart.condition = RestartCondition::None).await;
    node.pass(Duration::from_millis(29_900).saturating_sub(began.elapsed())).await;
    let checks = engine.count(Op::List);
    engine.delay(Op::List, Duration::from_secs(5));
    engine.exit(NAME, 143);
    node.pass(Duration::from_millis(200)).await;
    assert_eq!(engine.count(Op::List), checks + 2, "the worker and the agent ask");
    engine.disconnect();
    node.pass(Duration::from_secs(1)).await;
    engine.reconnect();
    until_restarted(&mut node, 1).await;
    assert!(!node.states(WEB).contains(&ReplicaState::Failed), "{:?}", node.states(WEB));
}

#[tokio::test(start_paused = true)]
async fn a_job_that_a_rollback_has_ended_is_reported_without_a_container() {
    let engine = FakeRuntime::new();
    // The version that is rolled back still runs.
    let mut node = running(&engine, |r| r.mode = Mode::Job).await;
    node.change_replica(WEB, |r| {
        let reason = Some(Reason { code: None, message: "it ran in revision 1".to_owned() });
        let state = ReplicaState::Completed;
        r.generation = 2;
        r.observed = Observation { generation: 2, state, reason, ..Observation::default() };
    });
    node.until("its completion is reported", |n| n.seen(WEB).unwrap().reason.is_none()).await;
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Completed);
    node.pass(Duration::from_secs(60)).await;
    assert!(engine.containers().is_empty());
    assert_eq!(engine.count(Op::Create), 1);
}
