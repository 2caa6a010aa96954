//! Tests plans of a cluster that was restored from a backup, while hosts of the former cluster are away.

use jaco_model::model::{Availability, Intent, Mode, ServiceDefinition, Span, UpdateConfig};

use crate::{
    scheduler::drain::remaining_replicas,
    testing::world::{World, name, service, stateful},
};

/// Returns a cluster whose replicas all run on `b`, after it was restored on `a`.
fn restored(services: &[(&str, ServiceDefinition, &str)]) -> World {
    let mut world = World::new(&["a", "b"]);
    world.set_node("a", |node| node.availability = Availability::Cordoned);
    world.deploy("shop", services);
    world.settle(&[]);
    world.pass_time(Span::secs(60));
    world.settle(&[]);
    world.restore_on("a");
    world
}

/// Lets the leader measure that `b` counts as lost in `ahead`.
fn count_as_lost(world: &mut World, ahead: Span) {
    let node = world.node_id("b");
    let at = world.now().after(ahead.to_std());
    world.readings().lost_since.insert(node, at);
}

/// Returns the names of the nodes that have replicas of a service, without those that are to go.
fn nodes_of(world: &World, service: &str) -> Vec<String> {
    let shop = name("shop");
    let service = name(service);
    let rows = world.state().replicas_of_service(&shop, &service);
    let rows = rows.filter(|row| row.intent == Intent::Run);
    rows.map(|row| world.state().node(row.node).unwrap().name.to_string()).collect()
}

fn on(node: &str) -> Vec<String> {
    vec![node.to_owned()]
}

#[test]
fn replicas_wait_while_their_host_may_join_again() {
    let eager = ServiceDefinition { reschedule_after: Some(Span(0)), ..service(1) };
    let job = ServiceDefinition { mode: Mode::Job, ..service(1) };
    let singleton = ServiceDefinition {
        singleton: true,
        update: UpdateConfig::default_for(true),
        ..service(1)
    };
    let services = [
        ("db", stateful(1, "data"), "db:1"),
        ("eager", eager, "eager:1"),
        ("job", job, "job:1"),
        ("one", singleton, "one:1"),
        ("web", service(1), "web:1"),
    ];
    let mut world = restored(&services);
    for _ in 0..5 {
        count_as_lost(&mut world, Span::secs(2));
        assert!(!world.step(), "{}", world.transcript());
        world.pass_time(Span::secs(60));
    }
    // The host no longer answers.
    count_as_lost(&mut world, Span(0));
    world.settle(&[]);
    assert_eq!((nodes_of(&world, "eager"), nodes_of(&world, "web")), (on("a"), on("b")));
    world.pass_time(Span::secs(2));
    world.settle(&[]);
    assert_eq!((nodes_of(&world, "web"), nodes_of(&world, "one")), (on("a"), on("b")));
    world.pass_time(Span::secs(60));
    world.settle(&[]);
    for moved in ["eager", "job", "one", "web"] {
        assert_eq!(nodes_of(&world, moved), on("a"), "{moved}: {}", world.transcript());
    }
    assert_eq!(nodes_of(&world, "db"), on("b"), "its data is there");
}

#[test]
fn a_host_of_the_former_cluster_is_given_up_by_force_at_once() {
    let elsewhere = vec!["node.hostname == b".to_owned()];
    let services = [
        ("bound", ServiceDefinition { constraints: elsewhere, ..service(1) }, "bound:1"),
        ("db", stateful(1, "data"), "db:1"),
        ("web", service(1), "web:1"),
    ];
    let mut world = restored(&services);
    world.pass_time(Span::secs(2));
    count_as_lost(&mut world, Span::secs(2));
    world.node_availability("b", Availability::Leaving, true);
    world.settle(&[]);
    let left = remaining_replicas(world.state(), world.node_id("b"), world.now());
    assert!(left.is_empty(), "{left:?}\n{}", world.transcript());
    world.remove_node("b");
    world.settle(&[]);
    assert_eq!((nodes_of(&world, "web"), nodes_of(&world, "db")), (on("a"), on("a")));
}

#[test]
fn a_new_deployment_counts_its_revisions_from_one() {
    let mut world = World::new(&["a"]);
    world.restore_on("a");
    world.pass_time(Span::secs(60));
    for (revision, image) in [(1, "app:1"), (2, "app:2")] {
        world.deploy("blog", &[("web", service(1), image)]);
        assert_eq!(world.state().deployment(&name("blog")).unwrap().revision, revision);
    }
}
