//! Tests that one-off tasks outlast updates, and never start twice.

use jaco_model::model::{Availability, Intent, NodeCondition, ReplicaState, Span};

use crate::{
    command::{Command, CreateTask},
    scheduler::drain,
    state::TaskDefinition,
    testing::{
        builders::{sealed, task},
        world::{World, name, service},
    },
};

const TASK: &str = "shop.web.run.1";

/// Builds a cluster with a detached task on the node `b`.
fn running() -> World {
    let mut world = World::with_current_version(&["a", "b"]);
    world.deploy("shop", &[("web", service(1), "app:1")]);
    world.settle(&[]);
    let planned = world.planned("shop", "web").unwrap().clone();
    world.command(Command::CreateTask(Box::new(CreateTask {
        deployment: name("shop"),
        task: TaskDefinition { is_attached: false, is_manual_run: false, ..task(planned) },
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
