//! Tests that one-off tasks outlast updates, and never start twice.

use jaco_model::model::{
    Availability, Intent, Mode, NodeCondition, Placement, ReplicaState, ServiceDefinition, Span,
};

use crate::{
    assignment::waiting_on,
    command::{Command, CreateTask, StopTask},
    scheduler::drain,
    state::TaskDefinition,
    testing::{
        builders::{sealed, task},
        world::{World, name, service, stateful},
    },
};

const TASK: &str = "shop.web.run.1";

/// Builds a cluster with a detached task on the node `b`.
fn running() -> World {
    running_with(service(1), false)
}

/// The task's exclusive data is the volume `data`.
fn running_with(schedule: ServiceDefinition, is_manual_run: bool) -> World {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", schedule, "app:1")]);
    world.settle(&[]);
    let mut planned = world.planned("shop", "web").unwrap().clone();
    planned.schedule.mode = Mode::Job;
    world.command(Command::CreateTask(Box::new(CreateTask {
        deployment: name("shop"),
        task: TaskDefinition {
            is_attached: false,
            is_manual_run,
            exclusive_data: vec!["data".to_owned()],
            ..task(planned)
        },
        node: world.node_id("b"),
        document: sealed(b"task"),
        main: None,
        volumes: Vec::new(),
        facts: [].into(),
        privileges: Vec::new(),
    })));
    world.settle(&[]);
    world
}

fn list_wanted_after(world: &mut World, seconds: u64) -> Vec<String> {
    world.pass_time(Span::secs(seconds));
    world.settle(&[]);
    let tasks = world.state().tasks_of(&name("shop")).map(|(replica, _)| replica);
    tasks.filter(|task| task.intent == Intent::Run).map(|task| task.id.to_string()).collect()
}

#[test]
fn a_task_outlasts_its_service_blocks_a_drain_and_goes_after_its_end() {
    let mut world = running();
    world.deploy("shop", &[("front", service(1), "app:2")]);
    world.settle(&[]);
    assert_eq!(list_wanted_after(&mut world, 60), [TASK]);
    assert_eq!(drain::obstacles(world.state(), world.node_id("b"))[0].0, name(TASK));
    world.enter(TASK, ReplicaState::Completed, "");
    assert_eq!(list_wanted_after(&mut world, 9), [TASK]);
    assert!(
        list_wanted_after(&mut world, 1).is_empty() && world.state().task(&name(TASK)).is_none()
    );
}

#[test]
fn a_task_starts_again_neither_after_the_loss_of_its_node_nor_after_a_restore() {
    let mut world = running();
    world.node_condition("b", NodeCondition::Down);
    assert_eq!(list_wanted_after(&mut world, 3600), [TASK]);
    world.node_availability("b", Availability::Leaving, true);
    world.remove_node("b");
    assert!(list_wanted_after(&mut world, 0).is_empty());

    let mut world = running();
    world.restore_on("b");
    assert!(list_wanted_after(&mut world, 0).is_empty());
}

#[test]
fn a_stopped_run_on_a_lost_node_blocks_no_other_run() {
    let mut world = running_with(service(0), true);
    let web = name("web");
    world.node_condition("b", NodeCondition::Down);
    assert_eq!(world.state().open_manual_runs(&name("shop"), &web).count(), 1);
    world.command(Command::StopTask(StopTask { replica: name(TASK) }));
    assert_eq!(world.state().open_manual_runs(&name("shop"), &web).count(), 0);
}

/// Returns a service on one node that writes to the network volume `data`.
fn writer_on(node: &str, replicas: u32) -> ServiceDefinition {
    let placement = Some(Placement::Hosts([name(node)].into()));
    let mut schedule = ServiceDefinition { placement, ..stateful(replicas, "data") };
    schedule.describe_mount(&"data".into(), true);
    schedule.describe_network_volume(&"data".into(), "nas:/data");
    schedule
}

#[test]
fn a_writer_of_a_network_volume_waits_for_a_cut_off_task() {
    let mut world = running_with(writer_on("a", 0), false);
    world.node_condition("b", NodeCondition::Down);
    world.deploy("shop", &[("web", writer_on("a", 1), "app:1")]);
    world.step();
    let writer = world.state().replica(&name("shop.web.1")).unwrap();
    assert_eq!(waiting_on(world.state(), writer), [format!("{TASK} to stop writing")]);
}

#[test]
fn a_task_notices_that_its_service_has_overtaken_it() {
    for replicas in [0, 1] {
        let world = running_with(writer_on("b", replicas), false);
        let task = world.state().replica(&name(TASK)).unwrap();
        assert_eq!(world.state().find_writer_ahead_of(task).is_some(), replicas == 1);
    }
}
