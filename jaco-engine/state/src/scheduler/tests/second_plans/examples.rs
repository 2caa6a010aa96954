//! Has an example of each change that makes a second plan possible.

use std::sync::Arc;

use jaco_model::model::{
    Availability, Health, Mode, NodeCondition, Observation, Placement, ReplicaState,
    ServiceDefinition, Span, UpdateConfig, UpdateOrder,
};

use super::{EnablingChange, PlanPair};
use crate::{
    command::{Command, Outcome, RestartDeployment, SetSetting},
    testing::world::{World, name, seen, service, stateful},
};

/// Plans twice, and checks that this change makes every step of the second plan possible.
fn assert_enabled_by(world: &mut World, change: EnablingChange) {
    let before = Arc::clone(world.state());
    let first = world.plan();
    world.step();
    let between = Arc::clone(world.state());
    let second = world.plan();
    let now = world.now();
    let pair = PlanPair { before: &before, first: &first, between: &between, second: &second, now };
    let mut found: Vec<_> = pair.explain().into_iter().map(|(.., change)| change).collect();
    found.dedup();
    assert_eq!(found, [Some(change)], "{second:?}\n{}", world.transcript());
}

fn in_place(replicas: u32) -> ServiceDefinition {
    ServiceDefinition { update: UpdateConfig::default_for(true), ..service(replicas) }
}

fn on_host(host: &str, replicas: u32) -> ServiceDefinition {
    ServiceDefinition { placement: Some(Placement::Hosts(vec![name(host)])), ..service(replicas) }
}

/// Makes the node of a replica unavailable for longer than services tolerate.
fn lose_node_of(world: &mut World, replica: &str) {
    let node = world.state().replica(&name(replica)).unwrap().node;
    let node = world.state().node(node).unwrap().name.to_string();
    world.node_condition(&node, NodeCondition::Down);
    world.pass_time(Span::secs(3));
}

#[test]
fn nothing_else_is_planned_with_a_rollback() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("web", service(2), "web:2")]);
    world.step();
    world.enter("shop.web.3", ReplicaState::Failed, "exited with code 1");
    assert_enabled_by(&mut world, EnablingChange::RolloutGivenUp);
}

#[test]
fn a_watched_replica_stands_in_for_another_when_the_rollout_has_ended() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("web", service(3), "web:1")]);
    world.settle(&[]);
    world.node_availability("a", Availability::Cordoned, false);
    world.deploy("shop", &[("web", service(3), "web:2")]);
    world.step();
    world.enter("shop.web.1", ReplicaState::Starting, "restarted");
    world.agents(&[]);
    world.deploy("shop", &[("web", on_host("a", 1), "web:1")]);
    assert_enabled_by(&mut world, EnablingChange::WatchEnded);
}

#[test]
fn a_global_service_leaves_a_node_when_the_rollout_has_ended() {
    let global = ServiceDefinition { placement: Some(Placement::Global), ..service(0) };
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    let db = ("db", on_host("b", 1), "db:1");
    world.deploy("shop", &[db, ("web", global.clone(), "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("db", on_host("b", 1), "db:2"), ("web", global, "web:1")]);
    world.step();
    world.agents(&[]);
    for replica in ["shop.web.b", "shop.web.c"] {
        world.enter(replica, ReplicaState::Degraded, "its health check fails");
    }
    world.node_availability("a", Availability::Draining, false);
    assert_enabled_by(&mut world, EnablingChange::RolloutEnded);
}

#[test]
fn after_a_rollback_an_old_job_on_a_lost_node_needs_no_other_node() {
    let constraints = vec!["node.hostname == b".to_owned()];
    let job = ServiceDefinition { mode: Mode::Job, constraints, ..service(1) };
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("job", job.clone(), "job:1"), ("web", on_host("a", 1), "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("job", job, "job:2"), ("web", on_host("a", 1), "web:2")]);
    world.end_outdated_jobs(ReplicaState::Completed);
    world.settle(&["web:2"]);
    world.enter("shop.web.2", ReplicaState::Failed, "exited with code 1");
    world.node_condition("b", NodeCondition::Down);
    world.pass_time(Span::secs(600));
    assert!(world.step(), "it rolls back");
    assert_enabled_by(&mut world, EnablingChange::RollbackEnded);
}

#[test]
fn a_resumed_restart_counts_failures_of_the_services_that_it_reaches() {
    let services = [("db", service(2), "db:1"), ("web", service(1), "web:1")];
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    world.deploy("shop", &services);
    world.settle(&[]);
    let restart = RestartDeployment { deployment: name("shop"), services: Default::default() };
    world.command(Command::RestartDeployment(restart));
    for _ in 0..6 {
        world.step();
        world.agents(&["web:1"]);
    }
    world.enter("shop.web.2", ReplicaState::Failed, "exited with code 1");
    assert!(world.step(), "it gives the restart up");
    let unhealthy = Observation { health: Health::Unhealthy, ..seen(ReplicaState::Degraded, "") };
    world.observe("shop.db.3", unhealthy);
    lose_node_of(&mut world, "shop.db.4");
    world.deploy("shop", &services);
    assert_enabled_by(&mut world, EnablingChange::RestartReachedService);
}

#[test]
fn a_service_gets_the_addresses_that_an_update_of_another_one_releases() {
    let mut world = World::new(&["a"]);
    let key = "service_pool".to_owned();
    let value = "10.7.0.0/29".to_owned();
    assert_eq!(world.command(Command::SetSetting(SetSetting { key, value })), Outcome::Done);
    let on = |networks: &[&str], schedule: ServiceDefinition| ServiceDefinition {
        networks: networks.iter().map(|network| name(network)).collect(),
        ..schedule
    };
    let all = on(&["a", "b", "c", "d", "e", "f"], in_place(1));
    world.deploy("shop", &[("web", all, "web:1")]);
    world.settle(&[]);
    let db = on(&["a"], service(1));
    world.deploy("shop", &[("db", db, "db:1"), ("web", in_place(1), "web:2")]);
    world.step();
    world.agents(&[]);
    assert_enabled_by(&mut world, EnablingChange::AddressesChanged);
}

#[test]
fn a_new_volume_frees_the_service_from_a_replica_that_never_had_it() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("db", service(2), "db:1")]);
    world.settle(&[]);
    lose_node_of(&mut world, "shop.db.1");
    world.settle(&[]);
    let order = UpdateOrder::StartFirst;
    let update = UpdateConfig { parallelism: 0, order, ..UpdateConfig::default_for(true) };
    let with_volume = ServiceDefinition { update, ..stateful(2, "data") };
    world.deploy("shop", &[("db", with_volume, "db:2")]);
    assert_enabled_by(&mut world, EnablingChange::VolumeCreated);
}

/// Returns the schedule with this memory reserved for each replica. A node has 8 GiB.
fn reserve(gibibytes: u64, schedule: ServiceDefinition) -> ServiceDefinition {
    ServiceDefinition { reserved_memory_bytes: gibibytes << 30, ..schedule }
}

#[test]
fn a_service_gets_the_memory_that_an_update_of_another_one_releases() {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("web", reserve(6, in_place(1)), "web:1")]);
    world.settle(&[]);
    let db = reserve(3, service(1));
    world.deploy("shop", &[("db", db, "db:1"), ("web", in_place(1), "web:2")]);
    world.step();
    world.agents(&[]);
    assert_enabled_by(&mut world, EnablingChange::MemoryReleased);
}

#[test]
fn the_memory_for_a_successor_that_waits_is_kept_where_the_load_is_lowest() {
    let job = |hosts: &[&str]| {
        let hosts = hosts.iter().map(|host| name(host)).collect();
        let placement = Some(Placement::Hosts(hosts));
        ServiceDefinition { mode: Mode::Job, placement, ..reserve(3, service(1)) }
    };
    let small = ("small", on_host("c", 1), "small:1");
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("job", job(&["a"]), "job:1"), small.clone()]);
    world.settle(&[]);
    // The first plan keeps memory on `b`, where it also creates the new replicas. Then `c` has a lower load.
    let new = ("new", on_host("b", 2), "new:1");
    let web = ("web", reserve(6, on_host("b", 1)), "web:1");
    world.deploy("shop", &[("job", job(&["b", "c"]), "job:2"), new, small, web]);
    world.end_outdated_jobs(ReplicaState::Degraded);
    assert_enabled_by(&mut world, EnablingChange::SuccessorWaits);
}

#[test]
fn the_reason_for_a_missing_node_counts_replicas_that_were_just_replaced() {
    let tight = |replicas| {
        let update = UpdateConfig { parallelism: 0, ..UpdateConfig::default_for(true) };
        let limited = ServiceDefinition { update, max_replicas_per_node: 3, ..service(replicas) };
        reserve(3, limited)
    };
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("web", tight(1), "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("web", tight(4), "web:2")]);
    world.step();
    world.agents(&[]);
    assert_enabled_by(&mut world, EnablingChange::CountsChanged);
}

#[test]
fn a_client_without_a_node_does_not_keep_an_old_server() {
    let mut world = World::new(&["a", "b"]);
    let old = ServiceDefinition { networks: [name("old")].into(), ..service(1) };
    world.deploy("shop", &[("proxy", service(1), "proxy:1"), ("web", old, "web:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("proxy", on_host("c", 1), "proxy:2"), ("web", service(0), "web:2")]);
    assert_enabled_by(&mut world, EnablingChange::OldClientReleased);
}
