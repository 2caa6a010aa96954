//! Tests the networks of containers and their addresses.

use std::{sync::Arc, time::Duration};

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    AgentOptions, ContainerRuntime as _, RuntimeAgent, RuntimeError,
    container::{ContainerStatus, Labels, NetworkRequest, label},
    reconcile::NetworkReadiness,
    testing::{FakeRuntime, Op, sample},
};
use tokio::sync::{mpsc, watch};

use super::{NAME, Node, WEB, container, one, running};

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
    request.labels = Labels::new();
    request.name = "guest".to_owned();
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
        name: "foreign".to_owned(),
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
    assert_eq!(engine.network_names(), ["foreign"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_network_of_another_cluster_that_has_the_addresses_is_removed() {
    let engine = FakeRuntime::new();
    for (name, block) in [("jaco_blog_default", "10.244.6.0/23"), ("harmless", "10.244.8.0/24")] {
        let prefix: ipnet::IpNet = block.parse().unwrap();
        let labels = [(label::CLUSTER, "another"), (label::SUBNET, block)];
        let left = NetworkRequest {
            name: name.to_owned(),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            addresses: Some((prefix, prefix.hosts().next().unwrap())),
            ..NetworkRequest::default()
        };
        engine.create_network(&left).await.unwrap();
    }

    let mut node = Node::start(&engine, addressed("10.244.7.0/24"));

    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.network_names(), ["harmless", "jaco_shop_default"]);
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
