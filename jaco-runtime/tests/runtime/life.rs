//! A replica behaves like a container under Docker Compose: it is retried, completes and keeps its data.

use crate::node;

use std::time::Duration;

use jaco_model::model::{
    Assignment, ContainerSpec, Health, Intent, Mount, ReplicaState, RestartCondition, RestartPolicy,
};
use jaco_runtime::{
    ContainerRuntime as _,
    container::ContainerStatus,
    testing::{FakeRuntime, Op, sample},
};
use node::Node;

const WEB: &str = "shop.web.1";
const NAME: &str = "jaco.shop.web.1";

fn one(spec: ContainerSpec, condition: RestartCondition) -> Assignment {
    let mut replica = sample::replica_of(WEB, 1, spec);
    replica.restart = RestartPolicy { condition, max_attempts: 0, ..RestartPolicy::default() };
    sample::assignment([replica])
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_fails_is_tried_for_as_long_as_it_takes() {
    let engine = FakeRuntime::new();
    engine.image_runs("app:1", "echo no database; exit 1");
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::Any));
    let reason = node.until_state(WEB, ReplicaState::Failed).await.reason.unwrap();
    assert!(reason.message.contains("failed 3 times in a row"), "{}", reason.message);
    assert!(reason.message.contains("next try at "), "{}", reason.message);
    let last = node.log.iter().flat_map(|r| &r.replicas).next_back().unwrap();
    assert_eq!(last.log_tail.last().unwrap(), "no database");

    node.pass(Duration::from_secs(3600)).await;
    node.restart().await;
    let starts = engine.count(Op::Start);
    node.pass(Duration::from_secs(600)).await;
    let tries = engine.count(Op::Start) - starts;
    assert!((9..=14).contains(&tries), "{tries} tries in ten minutes, one a minute");

    engine.image_runs("app:1", "sleep 100000");
    node.advance(WEB, sample::spec("app:1"));
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn what_ends_well_has_completed_unless_it_is_to_run_always() {
    for (condition, expected) in [
        (RestartCondition::OnFailure, ReplicaState::Completed),
        (RestartCondition::None, ReplicaState::Completed),
        (RestartCondition::Any, ReplicaState::Failed),
    ] {
        let engine = FakeRuntime::new();
        engine.image_runs("app:1", "echo seeded; exit 0");
        let mut node = Node::start(&engine, one(sample::spec("app:1"), condition));
        node.until_state(WEB, expected).await;
        if expected == ReplicaState::Completed {
            node.pass(Duration::from_secs(600)).await;
            node.restart().await;
            node.pass(Duration::from_secs(600)).await;
            assert_eq!(engine.count(Op::Start), 1, "{condition:?}: it runs once");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_ends_well_because_the_host_goes_down_is_started_again() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::OnFailure));
    node.until_state(WEB, ReplicaState::Running).await;
    // The program handles the signal of the host and ends successfully. The daemon stops a moment
    // later.
    engine.exit(NAME, 0);
    node.pass(Duration::from_millis(500)).await;
    node.restart().await;
    node.until("it runs again", |n| n.engine.count(Op::Start) == 2).await;
    assert!(!node.states(WEB).contains(&ReplicaState::Completed));
}

/// A daemon that restarts while its node is cut off stops what must not run twice, before it knows the present state.
#[tokio::test(start_paused = true)]
async fn what_is_killed_before_its_node_has_caught_up_runs_again_even_if_it_must_not_restart() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::None));
    node.until_state(WEB, ReplicaState::Running).await;
    let cut_off = |node: &Node<FakeRuntime>, is_cut_off: bool| {
        node.change(|assignment| {
            assignment.caught_up = !is_cut_off;
            assignment.replicas.values_mut().for_each(|replica| replica.fenced = is_cut_off);
        });
    };
    node.restart_with(|node| cut_off(node, true)).await;
    node.pass(Duration::from_secs(5)).await;
    assert!(engine.containers().is_empty(), "it may run elsewhere");
    cut_off(&node, false);
    node.until("it runs again", |n| n.engine.count(Op::Start) == 2).await;
    assert!(!node.states(WEB).contains(&ReplicaState::Failed), "{:?}", node.states(WEB));
}

/// A node that was down counts as down until it has no container of a replica that runs elsewhere by now.
#[tokio::test(start_paused = true)]
async fn what_has_ended_is_removed_from_a_fenced_node_only_if_it_runs_elsewhere() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::None));
    node.until_state(WEB, ReplicaState::Running).await;
    engine.exit(NAME, 1);
    node.until_state(WEB, ReplicaState::Failed).await;
    node.change_replica(WEB, |replica| replica.fenced = true);
    node.pass(Duration::from_secs(5)).await;
    assert_eq!(engine.containers().len(), 1, "it shows how it ended");
    node.change_replica(WEB, |replica| replica.intent = Intent::Remove);
    node.until("it is gone", |n| n.engine.containers().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_fenced_replica_says_so_and_starts_again_afterwards() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::Any));
    node.until_state(WEB, ReplicaState::Running).await;

    node.change_replica(WEB, |replica| replica.fenced = true);
    node.pass(Duration::from_secs(5)).await;
    let seen = format!("{:?}", node.seen(WEB));
    assert!(seen.contains("it is fenced"), "{seen}");

    node.change_replica(WEB, |replica| replica.fenced = false);
    assert_eq!(node.until_state(WEB, ReplicaState::Running).await.reason, None);
}

#[tokio::test(start_paused = true)]
async fn what_ends_well_when_it_is_told_to_stop_is_gone() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::OnFailure));
    node.until_state(WEB, ReplicaState::Running).await;
    node.change_replica(WEB, |replica| replica.intent = Intent::Remove);
    engine.exit(NAME, 0);
    node.until("it is gone", |n| n.seen(WEB).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn an_unhealthy_container_runs_on() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, one(sample::spec("app:1"), RestartCondition::Any));
    node.until_state(WEB, ReplicaState::Running).await;
    engine.set_health(NAME, Health::Unhealthy);
    node.until_state(WEB, ReplicaState::Degraded).await;
    node.pass(Duration::from_secs(600)).await;
    assert_eq!((engine.count(Op::Start), engine.count(Op::Stop)), (1, 0));
    engine.set_health(NAME, Health::Healthy);
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn volumes_without_a_name_are_handed_to_the_next_container() {
    let engine = FakeRuntime::new();
    engine.image_declares("app:1", "/var/lib/db").image_declares("app:2", "/var/lib/db");
    let with_data = |image: &str| {
        let mut spec = sample::spec(image);
        spec.mounts.push(Mount::volume("", "/data"));
        spec
    };
    let mut node = Node::start(&engine, one(with_data("app:1"), RestartCondition::Any));
    node.until_state(WEB, ReplicaState::Running).await;
    let first = engine.mounted_volumes(NAME).await.unwrap();
    assert_eq!(first.keys().collect::<Vec<_>>(), ["/data", "/var/lib/db"]);
    node.advance(WEB, with_data("app:2"));
    node.until("the new one runs", |n| n.engine.count(Op::Start) == 2).await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.mounted_volumes(NAME).await.unwrap(), first);

    node.change_replica(WEB, |r| r.intent = Intent::Remove);
    node.until("it is gone", |n| n.engine.containers().is_empty()).await;
    assert_eq!(engine.volume_names(), first.into_values().collect::<Vec<_>>(), "the data stays");
}

#[tokio::test(start_paused = true)]
async fn volumes_that_an_engine_has_named_itself_are_handed_on_too() {
    let engine = FakeRuntime::new();
    let mut spec = sample::spec("app:1");
    spec.mounts.push(Mount::volume("", "/data"));
    // As an earlier version of the daemon made it.
    let replica = sample::replica_of(WEB, 1, spec.clone());
    let request = jaco_runtime::spec::container(
        sample::cluster(),
        &replica,
        &std::sync::Arc::new(spec.clone()),
    );
    engine.add_image("app:1");
    let networks = sample::assignment([replica.clone()]).networks;
    for (name, network) in &networks {
        let request = jaco_runtime::spec::network(sample::cluster(), name, network, None);
        engine.create_network(&request).await.unwrap();
    }
    let id = engine.create(&request).await.unwrap();
    engine.start(&id).await.unwrap();
    let first = engine.mounted_volumes(&id).await.unwrap();
    let mut node = Node::start(&engine, one(spec.clone(), RestartCondition::Any));
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.containers()[0].id, id, "what runs is left alone");
    node.advance(WEB, spec);
    node.until("the new one runs", |n| {
        let all = n.engine.containers();
        all.iter().any(|c| c.id != id && c.status == ContainerStatus::Running)
    })
    .await;
    assert_eq!(engine.mounted_volumes(NAME).await.unwrap(), first);
}
