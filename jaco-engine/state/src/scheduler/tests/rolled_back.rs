//! Tests what happens after a rollback to replicas of the failed revision that are on lost nodes.

use jaco_model::model::{
    DependencyCondition, Intent, Mode, NodeCondition, Placement, ReplicaState, RolloutPhase,
    ServiceDefinition, Span, UpdateConfig,
};

use crate::testing::world::{World, name, service, sidecar_of};

/// Runs `web:1`, replaces its first replica with `web:2`, and fails to fetch this image for `second`.
fn fail_update(world: &mut World, schedule: &ServiceDefinition, second: &str) {
    world.deploy("shop", &[("web", schedule.clone(), "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("web", schedule.clone(), "web:2")]);
    // Fetches the image, starts the first replica and fetches the image for the second one.
    for _ in 0..2 {
        world.step();
        world.agents(&[]);
    }
    world.step();
    world.prepared(second, Err("no such image"));
}

/// Returns a service with one replica on each of two nodes.
fn one_on_each_node() -> ServiceDefinition {
    let update = UpdateConfig::default_for(true);
    ServiceDefinition { max_replicas_per_node: 1, update, ..service(2) }
}

/// Makes the node of a replica unavailable for longer than services tolerate. Returns its name.
fn lose_node_of(world: &mut World, replica: &str) -> String {
    let node = world.state().replica(&name(replica)).unwrap().node;
    let node = world.state().node(node).unwrap().name.to_string();
    world.node_condition(&node, NodeCondition::Down);
    world.pass_time(Span::secs(3));
    node
}

fn phase(world: &World) -> RolloutPhase {
    world.state().deployment(&name("shop")).unwrap().rollout.as_ref().unwrap().phase.clone()
}

/// Returns the number of running replicas with the content in force.
fn restored(world: &World) -> usize {
    let state = world.state();
    state.replicas().filter(|r| r.is_running() && state.is_current(r)).count()
}

#[test]
fn a_lost_replica_of_the_failed_revision_is_replaced_when_another_node_has_room() {
    let mut world = World::with_health_checks(&["a", "b"]);
    fail_update(&mut world, &one_on_each_node(), "shop.web.2");
    lose_node_of(&mut world, "shop.web.1");
    world.settle(&[]);
    assert_eq!((phase(&world), restored(&world)), (RolloutPhase::Failed, 1));
    world.add_node("c");
    world.settle(&[]);
    assert_eq!(restored(&world), 2, "{}", world.transcript());
}

#[test]
fn a_node_that_returns_after_the_rollback_gets_the_restored_revision() {
    let global = ServiceDefinition { placement: Some(Placement::Global), ..service(0) };
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    fail_update(&mut world, &global, "shop.web.b");
    let node = lose_node_of(&mut world, "shop.web.a");
    world.settle(&[]);
    assert_eq!((phase(&world), restored(&world)), (RolloutPhase::Failed, 2));
    world.node_condition(&node, NodeCondition::Ready);
    // Its container ran all the time.
    world.enter("shop.web.a", ReplicaState::Running, "");
    world.settle(&[]);
    assert_eq!(restored(&world), 3, "{}", world.transcript());
}

#[test]
fn a_sidecar_that_is_a_job_does_not_keep_the_failed_revision() {
    let vpn = one_on_each_node();
    let job = ServiceDefinition { mode: Mode::Job, replicas: 2, ..sidecar_of("vpn") };
    let mut world = World::with_health_checks(&["a", "b"]);
    world.deploy("shop", &[("job", job.clone(), "job:1"), ("vpn", vpn.clone(), "vpn:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("job", job, "job:2"), ("vpn", vpn, "vpn:2")]);
    // The first pair is replaced, then the image for the second one is fetched.
    while world.state().replica(&name("shop.vpn.2")).unwrap().preparation.is_none() {
        assert!(world.state().index() < 100, "{}", world.transcript());
        world.agents(&[]);
        world.end_outdated_jobs(ReplicaState::Degraded);
        world.step();
    }
    world.prepared("shop.vpn.2", Err("no such image"));
    let node = lose_node_of(&mut world, "shop.vpn.1");
    world.settle(&[]);
    assert_eq!((phase(&world), restored(&world)), (RolloutPhase::Failed, 2));
    world.node_condition(&node, NodeCondition::Ready);
    for replica in ["shop.job.1", "shop.vpn.1"] {
        world.enter(replica, ReplicaState::Running, "");
    }
    world.settle(&[]);
    assert_eq!(restored(&world), 4, "{}", world.transcript());
}

#[test]
fn a_lost_replica_waits_for_its_node_if_the_rollback_has_failed_too() {
    let mut world = World::with_health_checks(&["a", "b"]);
    fail_update(&mut world, &one_on_each_node(), "shop.web.2");
    world.step();
    assert_eq!(phase(&world), RolloutPhase::RollingBack);
    world.step();
    world.prepared("shop.web.1", Err("no such image"));
    world.step();
    assert_eq!(phase(&world), RolloutPhase::Failed, "{}", world.transcript());
    lose_node_of(&mut world, "shop.web.1");
    world.add_node("c");
    world.settle(&[]);
    let lost = world.state().replica(&name("shop.web.1")).unwrap();
    assert_eq!(lost.intent, Intent::Run, "{}", world.transcript());
}

#[test]
fn the_failed_revision_never_returns_when_the_restored_one_is_applied_again() {
    let mut world = World::with_health_checks(&["a", "b"]);
    fail_update(&mut world, &one_on_each_node(), "shop.web.2");
    world.step();
    assert_eq!(phase(&world), RolloutPhase::RollingBack);
    // The first replica cannot be replaced by the restored revision, neither now nor at the next attempt.
    for expected in [RolloutPhase::RollingBack, RolloutPhase::Rolling] {
        assert_eq!(phase(&world), expected, "{}", world.transcript());
        world.step();
        world.prepared("shop.web.1", Err("no such image"));
        world.step();
        assert_eq!(phase(&world), RolloutPhase::Failed, "{}", world.transcript());
        assert_eq!(world.planned("shop", "web").unwrap().schedule.image, "web:1");
        world.deploy("shop", &[("web", one_on_each_node(), "web:1")]);
    }
}

#[test]
fn a_job_of_the_failed_revision_is_not_replaced_after_the_rollback() {
    let constraints = vec!["node.hostname == a".to_owned()];
    let job = ServiceDefinition { mode: Mode::Job, constraints, ..service(1) };
    let mut world = World::with_health_checks(&["a", "b"]);
    world.deploy("shop", &[("job", job.clone(), "job:1"), ("web", service(1), "web:1")]);
    world.step();
    world.enter("shop.job.1", ReplicaState::Completed, "");
    world.settle(&[]);
    world.deploy("shop", &[("job", job, "job:2"), ("web", service(1), "web:2")]);
    world.step();
    world.enter("shop.job.1", ReplicaState::Completed, "");
    world.enter("shop.web.2", ReplicaState::Failed, "exited with code 1");
    let generation = |world: &World| world.state().replica(&name("shop.job.1")).unwrap().generation;
    let before = generation(&world);
    let node = lose_node_of(&mut world, "shop.job.1");
    world.settle(&["web:2"]);
    assert_eq!(phase(&world), RolloutPhase::Failed, "{}", world.transcript());
    world.node_condition(&node, NodeCondition::Ready);
    world.settle(&[]);
    assert_eq!(generation(&world), before, "it would run again: {}", world.transcript());
}

#[test]
fn nothing_waits_for_a_job_that_the_rollback_has_left_on_a_lost_node() {
    let constraints = vec!["node.hostname == a".to_owned()];
    let job = ServiceDefinition { mode: Mode::Job, constraints, ..service(1) };
    let depends_on = [(name("job"), DependencyCondition::Completed)].into();
    let web = ServiceDefinition { depends_on, ..service(1) };
    let mut world = World::with_health_checks(&["a", "b"]);
    for [job_image, web_image] in [["job:1", "web:1"], ["job:2", "web:2"]] {
        world.deploy("shop", &[("job", job.clone(), job_image), ("web", web.clone(), web_image)]);
        world.step();
        world.enter("shop.job.1", ReplicaState::Completed, "");
        world.settle(&["web:2"]);
    }
    world.enter("shop.web.2", ReplicaState::Failed, "exited with code 1");
    lose_node_of(&mut world, "shop.job.1");
    world.settle(&["web:2"]);
    assert_eq!(phase(&world), RolloutPhase::Failed, "{}", world.transcript());

    // The service has to start on another node, which needs its dependencies.
    world.add_node("c");
    lose_node_of(&mut world, "shop.web.1");
    world.settle(&[]);
    assert_eq!(restored(&world), 1, "{}", world.transcript());
}
