//! Tests what the agent removes, and what it leaves to others.

use std::{sync::Arc, time::Duration};

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    ContainerRuntime as _,
    container::{ContainerStatus, Labels, NetworkRequest, VolumeRequest, label},
    testing::{FakeRuntime, Op, sample},
};

use super::{NAME, Node, WEB, container, one, running};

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
    foreign.name = NAME.to_owned();
    foreign.labels = Labels::new();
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
