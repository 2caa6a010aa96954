//! Tests that replicas which start only when others have stopped find their room.

use std::sync::Arc;

use jaco_model::model::{
    Mode, NodeCondition, Placement, ReplicaId, ReplicaReport, ReplicaState, ServiceDefinition,
};

use crate::{
    command::{Command, SetStopped},
    scheduler::touched,
    testing::world::{World, name, service},
};

/// Returns a service whose replicas need most of the memory of a node.
fn large(replicas: u32) -> ServiceDefinition {
    ServiceDefinition { reserved_memory_bytes: 6 << 30, ..service(replicas) }
}

fn on_host(host: &str, schedule: ServiceDefinition) -> ServiceDefinition {
    ServiceDefinition { placement: Some(Placement::Hosts(vec![name(host)])), ..schedule }
}

fn job(schedule: ServiceDefinition) -> ServiceDefinition {
    ServiceDefinition { mode: Mode::Job, ..schedule }
}

fn set_stopped(world: &mut World, stopped: bool) {
    world.command(Command::HoldDeployment(SetStopped { deployment: name("shop"), stopped }));
}

fn running(world: &World) -> Vec<String> {
    let running = world.state().replicas().filter(|replica| replica.is_running());
    running.map(|replica| replica.id.to_string()).collect()
}

#[test]
fn no_other_service_takes_the_room_of_a_job_whose_former_version_stops() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("job", on_host("a", job(large(1))), "job:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("job", on_host("b", job(large(1))), "job:2")]);
    world.end_outdated_jobs(ReplicaState::Degraded);
    assert!(world.step(), "it stops the former version");
    world.deploy("blog", &[("web", on_host("b", large(1)), "web:1")]);
    world.settle(&[]);
    assert_eq!(running(&world), ["shop.job.2"], "{}", world.transcript());
    let blog = world.state().deployment(&name("blog")).unwrap();
    assert!(blog.unplaced.contains_key("web"), "{}", world.transcript());
}

#[test]
fn a_successor_that_waits_for_a_lost_node_takes_no_room_from_one_that_can_start() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("job", job(large(2)), "job:1")]);
    world.settle(&[]);
    set_stopped(&mut world, true);
    world.step();
    // Its container may still run.
    world.node_condition("a", NodeCondition::Degraded);
    world.agents(&[]);
    set_stopped(&mut world, false);
    world.settle(&[]);
    assert_eq!(running(&world).len(), 1, "{}", world.transcript());
}

#[test]
fn a_successor_that_waits_makes_way_for_one_that_can_start() {
    let mut world = World::new(&["a", "b", "c"]);
    world.set_node("a", |node| node.facts.memory_bytes = 16 << 30);
    world.set_node("c", |node| node.facts.memory_bytes = 4 << 30);
    // So `b` has the lowest load, and the small job prefers it. Only the large one needs it.
    world.deploy("other", &[("web", on_host("c", service(1)), "web:1")]);
    for (hosts, version) in [(vec!["a"], "job:1"), (vec!["b", "c"], "job:2")] {
        world.settle(&[]);
        for (deployment, gibibytes) in [("large", 6), ("small", 3)] {
            let placement = Some(Placement::Hosts(hosts.iter().map(|host| name(host)).collect()));
            let reserved_memory_bytes = gibibytes << 30;
            let schedule = ServiceDefinition { placement, reserved_memory_bytes, ..service(1) };
            world.deploy(deployment, &[("job", job(schedule), version)]);
        }
    }
    world.end_outdated_jobs(ReplicaState::Degraded);
    assert!(world.step(), "it stops the former versions");
    let stopped: ReplicaId = name("large.job.1");
    let id = stopped.clone();
    let report = ReplicaReport { id, observation: None, prepared: None, log_tail: None };
    world.report(&stopped, report);
    world.step();
    assert!(world.state().replica(&name("large.job.2")).is_some(), "{}", world.transcript());
    world.settle(&[]);
    let expected = ["large.job.2", "other.web.1", "small.job.2"];
    assert_eq!(running(&world), expected, "{}", world.transcript());
}

#[test]
fn the_room_of_a_successor_that_is_not_needed_any_more_goes_to_others() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("job", on_host("a", job(large(1))), "job:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("job", on_host("b", job(large(1))), "job:2")]);
    world.end_outdated_jobs(ReplicaState::Degraded);
    assert!(world.step(), "it stops the former version");
    // This may take long, because the container engine does not answer.
    world.node_condition("a", NodeCondition::Degraded);
    world.deploy("blog", &[("web", on_host("b", large(1)), "web:1")]);
    world.settle(&[]);
    assert_eq!(running(&world), [""; 0], "{}", world.transcript());

    let before = Arc::clone(world.state());
    set_stopped(&mut world, true);
    assert!(touched(&before, world.state()).contains("blog"));
    world.settle(&[]);
    assert_eq!(running(&world), ["blog.web.1"], "{}", world.transcript());
}
