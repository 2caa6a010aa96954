//! Tests of the agent on the engine in memory, with tokio's paused clock. Time passes only when nothing else can
//! happen, so every wait is exact and takes no real time.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
    time::Duration,
};

use jaco_api::{error::ErrorCode, model::*};
use jaco_runtime::{
    AgentOptions, ContainerRuntime, EngineStatus, RuntimeAgent, RuntimeError,
    container::{Container, ContainerStatus, Labels, NetworkRequest, VolumeRequest, label},
    reconcile::NetworkReadiness,
    testing::{FakeRuntime, Op, sample},
};
use tokio::sync::{mpsc, watch};

mod node;

use node::Node;

const WEB: &str = "shop.web.1";
const NAME: &str = "jaco.shop.web.1";

fn one(spec: ContainerSpec) -> Assignment {
    sample::assignment([sample::replica_of(WEB, 1, spec)])
}

fn container(node: &Node<FakeRuntime>, name: &str) -> Option<Container> {
    node.engine.containers().into_iter().find(|c| c.name == name)
}

fn restarted_when_unhealthy(mut spec: ContainerSpec) -> ContainerSpec {
    spec.labels.insert("jaco.io/restart-unhealthy".into(), "true".into());
    spec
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
    let (logged, asked) = (node.log.len(), engine.calls().len());
    node.pass(Duration::from_secs(600)).await;
    assert_eq!(node.log.len(), logged);
    let asked = engine.calls().len() - asked;
    assert!(asked <= 2 * 21, "{asked} requests in ten idle minutes");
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
    let (image, message) = ("app:2".to_owned(), "no space left on device".to_owned());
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
async fn a_removed_replica_goes_with_its_network_and_the_volumes_that_were_to_go() {
    let engine = FakeRuntime::new();
    let mut spec = sample::spec("app:1");
    spec.mounts.push(Mount {
        source: MountSource::Volume {
            name: "jaco_shop_db".into(),
            external: false,
            driver: String::new(),
            driver_opts: Default::default(),
            nocopy: false,
            subpath: None,
            labels: Default::default(),
        },
        target: "/data".into(),
        read_only: false,
    });
    let mut node = Node::start(&engine, one(spec));
    node.until_state(WEB, ReplicaState::Running).await;
    let foreign = VolumeRequest { name: "theirs".into(), ..Default::default() };
    engine.create_volume(&foreign).await.unwrap();
    engine.delay(Op::Stop, Duration::from_secs(1));
    node.change(|a| {
        a.replicas.values_mut().for_each(|r| (r.intent, r.spec) = (Intent::Remove, None));
        a.networks.clear();
        a.remove_volumes = ["jaco_shop_db".to_owned(), "theirs".to_owned()].into();
    });
    node.until("all rows are gone", |n| {
        let a = n.assignment();
        a.replicas.is_empty() && a.remove_volumes.is_empty()
    })
    .await;
    node.pass(Duration::from_secs(1)).await;
    assert!(engine.containers().is_empty() && engine.network_names().is_empty());
    assert_eq!(engine.volume_names(), ["theirs"]);
    assert_eq!(node.states(WEB).last(), Some(&ReplicaState::Stopping));
    assert_eq!(engine.count(Op::Stop), 1, "stopped, not killed");
}

/// Returns a request for a container of `cluster` and `replica`.
fn request(cluster: &str, replica: &str) -> jaco_runtime::container::ContainerRequest {
    let labels = [(label::CLUSTER, cluster), (label::REPLICA, replica), (label::GENERATION, "1")];
    jaco_runtime::container::ContainerRequest {
        name: format!("{cluster}-{replica}"),
        labels: labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        spec: Arc::new(ContainerSpec { image: "app:1".into(), ..Default::default() }),
        networks: Vec::new(),
        files: Vec::new(),
        lead: None,
    }
}

#[tokio::test(start_paused = true)]
async fn orphans_go_only_when_caught_up_and_others_are_never_touched() {
    let engine = FakeRuntime::new();
    let ours = sample::cluster().to_string();
    for mut desired in [
        request(&ours, "old.web.1"),
        request("another", "old.web.1"),
        request(&ours, "no replica"),
        request("unlabelled", "x.y.1"),
    ] {
        if desired.name.starts_with("unlabelled") {
            desired.labels.clear();
        }
        let id = engine.foreign(desired).await.unwrap();
        engine.start(&id).await.unwrap();
    }
    let mut assignment = one(sample::spec("app:1"));
    assignment.caught_up = false;
    let mut node = Node::start(&engine, assignment);
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(engine.containers().len(), 4, "nothing is done before it has caught up");
    node.change(|a| a.caught_up = true);
    node.until_state(WEB, ReplicaState::Running).await;
    node.pass(Duration::from_secs(60)).await;
    let left: Vec<_> = engine.containers().into_iter().map(|c| c.name).collect();
    let ours = format!("{ours}-no replica");
    assert_eq!(left, [ours.as_str(), "another-old.web.1", NAME, "unlabelled-x.y.1"]);
    assert!(engine.containers().iter().all(|c| c.status == ContainerStatus::Running));
}

#[tokio::test(start_paused = true)]
async fn of_two_containers_of_one_replica_one_is_kept() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let kept = container(&node, NAME).unwrap();
    let id = engine.foreign(request(&sample::cluster().to_string(), WEB)).await.unwrap();
    engine.start(&id).await.unwrap();
    node.pass(Duration::from_secs(60)).await;
    assert_eq!(engine.containers().iter().map(|c| &c.id).collect::<Vec<_>>(), [&kept.id]);
}

#[tokio::test(start_paused = true)]
async fn a_container_with_our_name_that_is_not_ours_is_an_error_and_stays() {
    let engine = FakeRuntime::new();
    let mut foreign = request("x", "y");
    (foreign.name, foreign.labels) = (NAME.to_owned(), Labels::new());
    engine.foreign(foreign).await.unwrap();
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    let reason = seen.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::EngineError));
    assert!(reason.message.contains("already in use"), "{}", reason.message);
    node.until_state(WEB, ReplicaState::Failed).await;
    assert_eq!(engine.containers().len(), 1);
    assert_eq!(engine.count(Op::Remove), 0);
}

#[tokio::test(start_paused = true)]
async fn a_foreign_network_is_an_error_and_stays_and_another_clusters_is_replaced() {
    let engine = FakeRuntime::new();
    let name = "jaco_shop_default".to_owned();
    let request = NetworkRequest { name, ..NetworkRequest::default() };
    engine.create_network(&request).await.unwrap();
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    let seen = node.until_state(WEB, ReplicaState::Degraded).await;
    assert_eq!(seen.reason.unwrap().code, Some(ErrorCode::EngineError));
    assert_eq!(engine.count(Op::RemoveNetwork), 0);

    let engine = FakeRuntime::new();
    let labels = Labels::from([(label::CLUSTER.to_owned(), "earlier".to_owned())]);
    engine.create_network(&NetworkRequest { labels, ..request }).await.unwrap();
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    node.until_state(WEB, ReplicaState::Running).await;
    let networks = engine.networks(&Labels::new()).await.unwrap();
    assert_eq!(networks[0].labels[label::CLUSTER], sample::cluster().to_string());
}

/// Returns an assignment of one replica whose network has these addresses.
fn addressed(prefix: &str) -> Assignment {
    let mut assignment = one(sample::spec("app:1"));
    set_addresses(&mut assignment, prefix);
    assignment
}

fn set_addresses(assignment: &mut Assignment, prefix: &str) {
    for network in assignment.networks.values_mut() {
        network.subnet = Some(sample::subnet(prefix));
    }
}

#[tokio::test(start_paused = true)]
async fn a_container_with_name_servers_of_its_own_still_asks_its_node() {
    let engine = FakeRuntime::new();
    let dns = vec!["192.0.2.53".parse().unwrap()];
    let mut assignment = one(ContainerSpec { dns, ..sample::spec("app:1") });
    set_addresses(&mut assignment, "10.244.7.0/24");
    let ready = ["10.244.7.1".parse().unwrap()].into();
    let readiness = NetworkReadiness { ready, names: true, ..NetworkReadiness::default() };
    let (_network, readiness) = watch::channel(Some(Arc::new(readiness)));
    let (_state, assignments) = watch::channel(Some(Arc::new(assignment)));
    let (sender, mut reports) = mpsc::channel(16);
    let options = AgentOptions::new(Arc::new(engine.clone()), assignments, sender);
    let _agent = RuntimeAgent::start(options.with_network_readiness(readiness));
    while engine.count(Op::Start) == 0 {
        tokio::time::timeout(Duration::from_secs(60), reports.recv()).await.unwrap();
    }
    let file = engine.file(&engine.containers()[0].id, "/etc/resolv.conf");
    let text = String::from_utf8(file.expect("the node writes the file")).unwrap();
    assert!(text.starts_with("nameserver 10.244.7.1\n") && !text.contains("192.0.2.53"), "{text}");
}

/// Returns the addresses in the labels of every network.
async fn addresses(engine: &FakeRuntime) -> Vec<Option<String>> {
    let networks = engine.networks(&Labels::new()).await.unwrap();
    networks.into_iter().map(|n| n.labels.get(label::SUBNET).cloned()).collect()
}

/// Returns the index of the newest assignment whose networks are clean.
fn tidied(node: &Node<FakeRuntime>) -> Option<u64> {
    node.agent.as_ref().and_then(|agent| agent.tidied().borrow().as_ref().map(|a| a.index))
}

#[tokio::test(start_paused = true)]
async fn a_network_has_the_addresses_it_is_assigned_and_its_end_is_told() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, addressed("10.244.7.0/24"));
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(addresses(&engine).await, [Some("10.244.7.0/24".to_owned())]);
    let address = container(&node, NAME).unwrap().addresses["jaco_shop_default"];
    assert_eq!(address.to_string(), "10.244.7.2", "the first one is the bridge's");
    node.pass(Duration::from_secs(60)).await;
    assert_eq!(tidied(&node), Some(node.assignment().index));

    // A container that is not JACO's uses the network.
    let guest = sample::replica_of("guest.app.1", 1, sample::spec("app:1"));
    let mut request =
        jaco_runtime::spec::container(sample::cluster(), &guest, &Arc::new(sample::spec("app:1")));
    (request.labels, request.name) = (Labels::new(), "guest".to_owned());
    request.networks[0].network = "jaco_shop_default".to_owned();
    let guest = engine.foreign(request).await.unwrap();
    engine.start(&guest).await.unwrap();
    node.change(|a| {
        a.networks.clear();
        a.replicas.values_mut().for_each(|r| r.intent = Intent::Remove);
    });
    let without = node.assignment().index;
    node.until("it is gone", |n| n.seen(WEB).is_none()).await;
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(engine.network_names().len(), 1);
    assert!(tidied(&node) < Some(without), "its addresses are not free yet");
    engine.remove_behind(&guest);
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(engine.network_names().len(), 0);
    assert_eq!(tidied(&node), Some(node.assignment().index));
}

#[tokio::test(start_paused = true)]
async fn a_network_from_before_stays_while_its_deployment_has_containers() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    assert_eq!(addresses(&engine).await, [None]);
    let first = container(&node, NAME).unwrap().id;
    let second = "shop.api.1";
    node.change(|a| {
        set_addresses(a, "10.244.7.0/24");
        let replica = sample::replica(second, 1);
        a.replicas.insert(replica.id.clone(), replica);
    });
    node.until_state(second, ReplicaState::Running).await;
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(container(&node, NAME).unwrap().id, first, "what runs runs on");
    assert_eq!(addresses(&engine).await, [None], "the new one has joined it");
    assert_eq!(tidied(&node), Some(node.assignment().index), "it holds no addresses of ours");

    for id in [WEB, second] {
        node.change_replica(id, |r| r.intent = Intent::Remove);
        node.until("it is gone", |n| n.seen(id).is_none()).await;
    }
    node.change(|a| {
        let replica = sample::replica("shop.web.2", 1);
        a.replicas.insert(replica.id.clone(), replica);
    });
    node.until_state("shop.web.2", ReplicaState::Running).await;
    assert_eq!(addresses(&engine).await, [Some("10.244.7.0/24".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn addresses_that_another_network_of_the_host_has_are_told_with_a_hint() {
    let engine = FakeRuntime::new();
    let prefix: ipnet::IpNet = "10.244.0.0/16".parse().unwrap();
    let other = NetworkRequest {
        name: "somebody".to_owned(),
        addresses: Some((prefix, prefix.hosts().next().unwrap())),
        ..NetworkRequest::default()
    };
    engine.create_network(&other).await.unwrap();
    let mut node = Node::start(&engine, addressed("10.244.7.0/24"));
    let reason = node.until_state(WEB, ReplicaState::Degraded).await.reason.unwrap();
    assert_eq!(reason.code, Some(ErrorCode::EngineError));
    for part in ["10.244.7.0/24", "overlaps", "address_pools"] {
        assert!(reason.message.contains(part), "{}", reason.message);
    }
    assert_eq!(engine.network_names(), ["somebody"]);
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
async fn an_engine_that_goes_away_is_said_once_and_everything_resumes() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    node.pass(Duration::from_secs(20)).await;
    let logged = node.log.len();
    engine.stop_engine();
    node.pass(Duration::from_secs(100)).await;
    let engine_news: Vec<_> = node.log[logged..].iter().map(|r| &r.engine).collect();
    assert!(matches!(engine_news.as_slice(), [EngineStatus::Down { .. }]), "{engine_news:?}");
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Running, "nothing is known of it");
    engine.reconnect();
    node.until("it is up", |n| matches!(n.log.last().unwrap().engine, EngineStatus::Up(_))).await;
    node.until("it runs again", |n| {
        container(n, NAME).unwrap().status == ContainerStatus::Running
            && n.seen(WEB).unwrap().restarts == 1
            && n.seen(WEB).unwrap().state == ReplicaState::Running
    })
    .await;
    assert!(!node.states(WEB).contains(&ReplicaState::Failed));
}

/// An engine with live restore forgets the results of health checks when it is restarted.
#[tokio::test(start_paused = true)]
async fn a_healthy_run_stays_so_after_a_live_restore_until_its_check_fails() {
    let engine = FakeRuntime::new();
    let check = Healthcheck::Check {
        test: vec!["CMD".into(), "true".into()],
        interval: Some(Span::secs(30)),
        timeout: None,
        start_period: None,
        start_interval: None,
        retries: None,
    };
    engine.image_checks("app:1", check);
    let mut node = running(&engine).await;
    engine.exit(NAME, 1);
    node.until_state(WEB, ReplicaState::Starting).await;
    node.until_state(WEB, ReplicaState::Running).await;
    let logged = node.log.len();
    for also_the_daemon in [false, true] {
        engine.disconnect();
        node.pass(Duration::from_secs(10)).await;
        engine.set_health(NAME, Health::Starting);
        engine.reconnect();
        if also_the_daemon {
            node.restart().await;
        }
        node.pass(Duration::from_secs(60)).await;
    }
    let news: Vec<_> = node.log[logged..].iter().flat_map(|r| &r.replicas).collect();
    assert!(news.is_empty(), "{news:?}");
    engine.set_health(NAME, Health::Unhealthy);
    node.until_state(WEB, ReplicaState::Degraded).await;
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_hangs_is_down_even_if_it_keeps_its_containers() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let status = node.agent.as_ref().unwrap().engine();
    // It still answers other requests.
    engine.keep_containers(true).delay(Op::List, Duration::from_secs(100_000));
    node.pass(Duration::from_secs(150)).await;
    let seen = status.borrow().clone();
    assert!(matches!(seen, EngineStatus::Down { .. }), "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_keeps_its_containers_is_down_only_if_it_stays_away() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let status = node.agent.as_ref().unwrap().engine();
    for (keeps, seconds, is_down) in
        [(false, 1, true), (true, 29, false), (true, 29, false), (true, 31, true)]
    {
        engine.keep_containers(keeps).disconnect();
        node.pass(Duration::from_secs(seconds)).await;
        let seen = status.borrow().clone();
        let case = format!("keeps containers: {keeps}, away for {seconds} s: {seen:?}");
        assert_eq!(matches!(seen, EngineStatus::Down { .. }), is_down, "{case}");
        engine.reconnect();
        node.pass(Duration::from_secs(10)).await;
        assert!(matches!(*status.borrow(), EngineStatus::Up(_)), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_replica_is_reported_as_soon_as_its_engine_is_back_and_not_before() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    for seconds in [1, 3, 20, 100] {
        engine.disconnect();
        node.until("the engine is down", |n| {
            matches!(n.log.last().unwrap().engine, EngineStatus::Down { .. })
        })
        .await;
        node.change_replica(WEB, |r| r.observed.state = ReplicaState::Lost);
        node.pass(Duration::from_secs(seconds)).await;
        assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Lost, "nothing is known of it");
        engine.reconnect();
        let back = tokio::time::Instant::now();
        node.until_state(WEB, ReplicaState::Running).await;
        let took = back.elapsed();
        assert!(took <= Duration::from_millis(600), "{took:?} after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_is_away_at_the_start_is_waited_for() {
    let engine = FakeRuntime::new();
    engine.disconnect();
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    node.until("it says so", |n| {
        n.log.iter().any(|r| matches!(r.engine, EngineStatus::Down { .. }))
    })
    .await;
    engine.reconnect();
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn jobs_complete_and_are_not_run_again() {
    let engine = FakeRuntime::new();
    engine.image_runs("ok:1", "sleep 5; exit 0").image_runs("bad:1", "sleep 1; exit 4");
    let job = |id: &str, image: &str, condition| {
        let mut job = sample::replica_of(id, 1, sample::spec(image));
        (job.mode, job.restart.condition) = (Mode::Job, condition);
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
async fn a_container_whose_network_was_removed_before_its_start_is_made_again() {
    let engine = FakeRuntime::new();
    engine.delay(Op::Start, Duration::from_secs(5));
    let mut node = Node::start(&engine, one(sample::spec("app:1")));
    node.pass(Duration::from_secs(2)).await;
    assert_eq!(container(&node, NAME).unwrap().status, ContainerStatus::Created);
    // As `docker system prune` does, because no running container uses it.
    for network in engine.networks(&Labels::new()).await.unwrap() {
        engine.remove_network(&network.id).await.unwrap();
    }
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.count(Op::Create), 2);

    // A container that ran before needs the network with the former id. After a minute, earlier failures do not count.
    node.pass(Duration::from_secs(60)).await;
    let message = "network 1f3a52c0 not found".to_owned();
    engine.fail_next(Op::Start, RuntimeError::NotFound { message });
    engine.exit(NAME, 1);
    node.until("another one is made", |n| n.engine.count(Op::Create) == 3).await;
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_network_that_is_gone_after_an_outage_is_no_failure_of_a_replica() {
    let engine = FakeRuntime::new();
    let mut assignment = one(sample::spec("app:1"));
    assignment.replicas.values_mut().for_each(|replica| replica.restart.max_attempts = 1);
    let mut node = Node::start(&engine, assignment);
    node.until_state(WEB, ReplicaState::Running).await;
    engine.stop_engine();
    node.pass(Duration::from_secs(1)).await;
    let message = "network 1f3a52c0 not found".to_owned();
    engine.fail_next(Op::Start, RuntimeError::NotFound { message });
    engine.reconnect();
    node.until("another one is made", |n| n.engine.count(Op::Create) == 2).await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert!(!node.states(WEB).contains(&ReplicaState::Failed), "{:?}", node.states(WEB));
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
    assert!((4..=8).contains(&reported), "{reported} times in a minute");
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
async fn an_engine_that_hangs_counts_as_away_and_is_found_again() {
    let engine = FakeRuntime::new();
    let mut node = running(&engine).await;
    let hang = Duration::from_secs(100_000);
    engine.delay(Op::List, hang);
    node.until("it is said", |n| matches!(n.log.last().unwrap().engine, EngineStatus::Down { .. }))
        .await;
    engine.delay(Op::List, Duration::ZERO);
    node.until("it is up", |n| matches!(n.log.last().unwrap().engine, EngineStatus::Up(_))).await;
    node.pass(Duration::from_secs(100)).await;
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Running);
    assert_eq!((engine.count(Op::Create), engine.count(Op::Stop)), (1, 0));
}

const VPN: &str = "shop.vpn.1";

/// Returns an assignment of a main service and a sidecar that shares this with it.
fn main_and_sidecar(share: impl FnOnce(&mut Sharing)) -> Assignment {
    let mut sharing = Sharing::with("vpn".parse().unwrap());
    share(&mut sharing);
    let spec =
        ContainerSpec { networks: Vec::new(), beside: Some(sharing), ..sample::spec("app:1") };
    let replica = VPN.parse().unwrap();
    let beside = Some(MainContainerRef { replica, generation: 1 });
    let web = AssignedReplica { beside, ..sample::replica_of(WEB, 1, spec) };
    sample::assignment([sample::replica_of(VPN, 1, sample::spec("vpn:1")), web])
}

async fn running_pair(engine: &FakeRuntime, share: impl FnOnce(&mut Sharing)) -> Node<FakeRuntime> {
    let mut node = Node::start(engine, main_and_sidecar(share));
    node.until_state(VPN, ReplicaState::Running).await;
    node.until_state(WEB, ReplicaState::Running).await;
    node
}

/// Returns true when the sidecar's container shares the present main container.
fn is_attached(node: &Node<FakeRuntime>) -> bool {
    let (Some(main), Some(own)) = (container(node, "jaco.shop.vpn.1"), container(node, NAME))
    else {
        return false;
    };
    own.labels[label::MAIN_CONTAINER] == main.id && own.started_at >= main.started_at
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_is_attached_to_its_main_container() {
    let engine = FakeRuntime::new();
    engine.next_pull("vpn:1", Duration::from_secs(20), Ok(()));
    let node = running_pair(&engine, |s| s.network = true).await;
    assert!(is_attached(&node));
    assert_eq!(engine.count(Op::Create), 2);
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_restarts_when_its_main_container_restarts() {
    for pid in [false, true] {
        let engine = FakeRuntime::new();
        let mut node = running_pair(&engine, |s| (s.network, s.pid) = (true, pid)).await;
        for round in 1..=5 {
            engine.exit("jaco.shop.vpn.1", 137);
            node.until_state(WEB, ReplicaState::Degraded).await;
            node.until_state(VPN, ReplicaState::Running).await;
            node.until_state(WEB, ReplicaState::Running).await;
            assert!(is_attached(&node), "round {round}");
            // Long enough to reset the failures of the main service.
            node.pass(Duration::from_secs(15)).await;
        }
        let seen = node.seen(WEB).unwrap();
        assert_eq!(seen.restarts, 0, "no failure of its own");
        assert_eq!(node.seen(VPN).unwrap().restarts, 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_that_ends_with_its_main_container_has_not_completed() {
    let engine = FakeRuntime::new();
    let mut node = running_pair(&engine, |s| s.network = true).await;
    node.change_replica(WEB, |r| r.restart.condition = RestartCondition::OnFailure);
    engine.exit("jaco.shop.vpn.1", 137);
    engine.exit(NAME, 0);
    node.until_state(WEB, ReplicaState::Degraded).await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert!(is_attached(&node) && !node.states(WEB).contains(&ReplicaState::Completed));
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_is_recreated_when_its_main_container_is_replaced() {
    let engine = FakeRuntime::new();
    let mut node = running_pair(&engine, |s| s.network = true).await;
    let before = container(&node, NAME).unwrap().id;
    engine.remove_behind("jaco.shop.vpn.1");
    node.until("the lead runs again", |n| container(n, "jaco.shop.vpn.1").is_some()).await;
    node.until("it is beside it", is_attached).await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert_ne!(container(&node, NAME).unwrap().id, before);
    assert_eq!(node.seen(WEB).unwrap().restarts, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_agent_finds_a_pair_as_it_is() {
    let engine = FakeRuntime::new();
    let mut node = running_pair(&engine, |s| s.network = true).await;
    node.pass(Duration::from_secs(60)).await;
    let before = engine.containers();
    node.restart().await;
    node.pass(Duration::from_secs(120)).await;
    assert_eq!(engine.containers(), before);
    // Containers that ended with the host start in order.
    node.restart().await;
    engine.exit(NAME, 137);
    engine.exit("jaco.shop.vpn.1", 137);
    node.until_state(WEB, ReplicaState::Running).await;
    node.until("it is beside it", is_attached).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_generations_of_main_container_and_sidecar_belong_together() {
    let engine = FakeRuntime::new();
    let mut node = running_pair(&engine, |s| s.network = true).await;
    let own = node.assignment().replicas[&WEB.parse().unwrap()].spec.clone().unwrap();
    node.change(|a| {
        let main = a.replicas.get_mut(&VPN.parse().unwrap()).unwrap();
        main.generation = 2;
        main.observed = Observation { generation: 2, ..Observation::default() };
        let replica = a.replicas.get_mut(&WEB.parse().unwrap()).unwrap();
        replica.generation = 2;
        replica.observed = Observation { generation: 2, ..Observation::default() };
        replica.beside.as_mut().unwrap().generation = 2;
        replica.spec = Some(own);
        replica.waiting_on = vec!["shop.vpn.1 to start".to_owned()];
    });
    node.until_state(VPN, ReplicaState::Running).await;
    node.change_replica(WEB, |r| r.waiting_on.clear());
    node.until_state(WEB, ReplicaState::Running).await;
    assert!(is_attached(&node));
    let generation = |name: &str| container(&node, name).unwrap().labels[label::GENERATION].clone();
    assert_eq!((generation(NAME), generation("jaco.shop.vpn.1")), ("2".into(), "2".into()));
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_is_stopped_before_its_main_container() {
    let engine = FakeRuntime::new();
    // The sidecar takes its whole grace period.
    engine.image_runs("app:1", "trap '' TERM; sleep 100000");
    let mut node = running_pair(&engine, |s| s.network = true).await;
    let id = |name: &str| container(&node, name).unwrap().id;
    let (own, main) = (id(NAME), id("jaco.shop.vpn.1"));
    node.change(|a| a.replicas.values_mut().for_each(|r| r.intent = Intent::Remove));
    node.until("both are gone", |n| n.assignment().replicas.is_empty()).await;
    assert!(engine.containers().is_empty());
    let calls = engine.calls();
    let at = |op, subject: &str| calls.iter().position(|c| c.op == op && c.subject == subject);
    assert!(at(Op::Remove, &own) < at(Op::Stop, &main), "{calls:?}");
}

#[test]
fn an_agent_can_be_used_after_a_panic_was_caught() {
    fn check<T: UnwindSafe + RefUnwindSafe>() {}
    check::<RuntimeAgent>();
}
