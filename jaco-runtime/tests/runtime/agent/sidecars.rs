//! Tests sidecars and their main containers.

use std::time::Duration;

use jaco_model::model::*;
use jaco_runtime::{
    container::label,
    testing::{FakeRuntime, Op, sample},
};

use super::{NAME, Node, WEB, container};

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
async fn a_sidecar_that_ends_just_before_its_main_container_starts_again() {
    for is_removed in [false, true] {
        let engine = FakeRuntime::new();
        let mut node = running_pair(&engine, |s| s.network = true).await;
        node.change_replica(WEB, |r| r.restart.condition = RestartCondition::OnFailure);
        engine.exit(NAME, 0);
        node.pass(Duration::from_secs(1)).await;

        if is_removed {
            engine.remove_behind("jaco.shop.vpn.1");
        } else {
            engine.exit("jaco.shop.vpn.1", 137);
        }
        node.until("it is beside it", is_attached).await;
        node.pass(Duration::from_secs(10)).await;

        assert!(container(&node, NAME).unwrap().status.is_alive());
        assert!(!node.states(WEB).contains(&ReplicaState::Completed));
    }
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
    let own = id(NAME);
    let main = id("jaco.shop.vpn.1");
    node.change(|a| a.replicas.values_mut().for_each(|r| r.intent = Intent::Remove));
    node.until("both are gone", |n| n.assignment().replicas.is_empty()).await;
    assert!(engine.containers().is_empty());
    let calls = engine.calls();
    let at = |op, subject: &str| calls.iter().position(|c| c.op == op && c.subject == subject);
    assert!(at(Op::Remove, &own) < at(Op::Stop, &main), "{calls:?}");
}
