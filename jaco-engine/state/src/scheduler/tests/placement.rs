use jaco_model::model::{
    Availability, DiskFault, DiskFaultKind, Mode, NodeDisk, Placement, ServiceDefinition,
    UpdateConfig,
};

use crate::{
    scheduler::touched,
    testing::world::{World, name, service, stateful},
};

fn hosts(replicas: u32, hosts: &[&str]) -> ServiceDefinition {
    let hosts = hosts.iter().map(|h| name(h)).collect();
    ServiceDefinition { placement: Some(Placement::Hosts(hosts)), ..service(replicas) }
}
fn global() -> ServiceDefinition {
    ServiceDefinition { placement: Some(Placement::Global), ..service(0) }
}
fn constrained(replicas: u32, constraint: &str) -> ServiceDefinition {
    ServiceDefinition { constraints: vec![constraint.to_owned()], ..service(replicas) }
}

/// Returns the number of replicas on each of these nodes.
fn spread(world: &World, nodes: &[&str]) -> Vec<usize> {
    let on = |n: &&str| {
        world.state().replicas_on(world.state().node_named(&name(n)).unwrap().id).count()
    };
    nodes.iter().map(on).collect()
}

#[test]
fn a_first_deploy_spreads_and_runs() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("web", service(4), "web:1"), ("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn spread_never_puts_two_on_a_node_while_another_has_none() {
    let nodes = ["a", "b", "c", "d", "e"];
    for replicas in 0..23 {
        let mut world = World::new(&nodes);
        world.deploy("busy", &[("x", hosts(3, &["a", "b"]), "x")]);
        world.settle(&[]);
        world.deploy("shop", &[("web", service(replicas), "web:1")]);
        let before = spread(&world, &nodes);
        world.settle(&[]);
        let counts: Vec<_> =
            spread(&world, &nodes).iter().zip(before).map(|(now, then)| now - then).collect();
        let low = counts.iter().min().unwrap();
        let high = counts.iter().max().unwrap();
        assert!(high - low <= 1, "{replicas}: {counts:?}");
    }
}

#[test]
fn scaling_up_and_down_restarts_nothing() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.settle(&[]);
    world.say("scale to 5");
    world.deploy("shop", &[("web", service(5), "web:1")]);
    world.settle(&[]);
    world.say("scale to 2, the first one does not run");
    world.enter("shop.web.1", jaco_model::model::ReplicaState::Degraded, "exited");
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.step();
    world.agents(&["web:1"]);
    world.show();
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn pack_fills_a_node_until_requests_no_longer_fit() {
    let mut world = World::new(&["a", "b", "c"]);
    let pack = ServiceDefinition {
        placement: Some(Placement::Pack),
        reserved_memory_bytes: 3 << 30,
        ..service(5)
    };
    world.deploy("shop", &[("web", pack, "web:1")]);
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
    let mut counts = spread(&world, &["a", "b", "c"]);
    counts.sort_unstable();
    assert_eq!(counts, [1, 2, 2], "8 GiB hold two of 3 GiB");
}

#[test]
fn requests_that_fit_nowhere_say_so() {
    let mut world = World::new(&["a", "b"]);
    let greedy = ServiceDefinition { reserved_memory_bytes: 5 << 30, ..service(3) };
    let thirsty = ServiceDefinition { reserved_cpu_millis: 5_000, ..service(1) };
    world.deploy("shop", &[("greedy", greedy, "g:1"), ("thirsty", thirsty, "t:1")]);
    world.settle(&[]);
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn hosts_keeps_to_its_list() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("web", hosts(3, &["c", "b"]), "web:1")]);
    world.settle(&[]);
    assert_eq!(spread(&world, &["a"]), [0]);
    world.say("only on a from now on");
    world.deploy("shop", &[("web", hosts(3, &["a"]), "web:1")]);
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
    assert_eq!(spread(&world, &["a", "b", "c"]), [3, 0, 0]);
}

#[test]
fn global_follows_nodes_and_never_renumbers() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("mon", &[("agent", global(), "agent:1")]);
    world.settle(&[]);
    world.say("c joins, b is cordoned");
    world.add_node("c");
    world.set_node("b", |n| n.availability = Availability::Cordoned);
    world.settle(&[]);
    world.say("b is drained");
    world.set_node("b", |n| n.availability = Availability::Draining);
    world.settle(&[]);
    world.say("b is back");
    world.set_node("b", |_| {});
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn what_cannot_be_placed_says_why_once_and_recovers_by_itself() {
    let mut world = World::new(&["a", "b", "c"]);
    world.set_node("a", |n| n.availability = Availability::Cordoned);
    world.deploy("shop", &[("web", constrained(2, "node.labels.disk == ssd"), "web:1")]);
    world.settle(&[]);
    assert!(!world.step(), "the reason is written once");
    world.say("b gets a label");
    world.set_node("b", |n| {
        n.labels.insert("disk".into(), "ssd".into());
    });
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn a_node_with_a_full_disk_keeps_its_replicas_and_gets_no_new_ones() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.settle(&[]);
    let fill = |world: &mut World, node| {
        world.set_node(node, |n| n.reason = Some("its disk is full".to_owned()));
    };
    fill(&mut world, "a");
    world.deploy("shop", &[("web", service(4), "web:1")]);
    world.settle(&[]);
    assert_eq!(spread(&world, &["a", "b"]), [1, 3], "{}", world.transcript());

    fill(&mut world, "b");
    world.deploy("blog", &[("web", service(1), "web:1")]);
    world.settle(&[]);
    let deployment = world.state().deployment(&name("blog")).unwrap();
    let why = "2 nodes: 2 do not satisfy the minimum of 5 % free disk space";
    assert_eq!(deployment.unplaced.values().collect::<Vec<_>>(), [why]);
    let before = world.state().clone();
    world.set_node("a", |n| n.reason = None);
    assert!(touched(&before, world.state()).contains("blog"), "it is planned again");
    world.settle(&[]);
    assert_eq!(spread(&world, &["a", "b"]), [2, 3]);
}

#[test]
fn a_nearly_full_engine_disk_is_the_last_choice() {
    let mut world = World::new(&["a", "b"]);
    for (full, replicas, expected) in [("a", 2, [0, 2]), ("b", 3, [1, 2])] {
        let fault = DiskFault { disk: NodeDisk::Images, kind: DiskFaultKind::Full };
        world.set_node(full, |node| node.reason = Some(fault.to_reason()));
        world.deploy("shop", &[("web", service(replicas), "web:1")]);
        world.settle(&[]);
        assert_eq!(spread(&world, &["a", "b"]), expected);
    }
}

#[test]
fn max_replicas_per_node_holds() {
    let mut world = World::with_health_checks(&["a", "b"]);
    let schedule = ServiceDefinition { max_replicas_per_node: 1, ..service(3) };
    world.deploy("shop", &[("web", schedule.clone(), "web:1")]);
    world.settle(&[]);
    world.say("a new image");
    world.deploy("shop", &[("web", ServiceDefinition { replicas: 2, ..schedule }, "web:2")]);
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
    assert_eq!(spread(&world, &["a", "b"]), [1, 1]);
}

#[test]
fn data_stays_where_it_is() {
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    let home = world.state().replicas().next().unwrap().node;
    let on = world.state().node(home).unwrap().name.clone();
    world.say("stopped, then started while its node is cordoned");
    world.deploy(
        "shop",
        &[("db", ServiceDefinition { replicas: 0, ..stateful(1, "shop_data") }, "db:1")],
    );
    world.settle(&[]);
    world.set_node(on.as_str(), |n| n.availability = Availability::Cordoned);
    world.deploy("shop", &[("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    assert_eq!(world.state().replicas().count(), 0);
    world.set_node(on.as_str(), |_| {});
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
    assert_eq!(world.state().replicas().next().unwrap().node, home);
}

#[test]
fn a_drained_node_is_left_by_what_can_move() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", service(2), "web:1"), ("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    for node in ["a", "b"] {
        world.set_node(node, |n| n.availability = Availability::Draining);
    }
    world.settle(&[]);
    world.add_node("c");
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
}

#[test]
fn a_stopped_or_deleted_deployment_removes_everything() {
    use crate::command::{Command, DeleteDeployment, SetStopped};
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("web", service(2), "web:1"), ("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    for stopped in [true, false] {
        world.say(if stopped { "stop" } else { "start" });
        world.command(Command::HoldDeployment(SetStopped { deployment: name("shop"), stopped }));
        world.settle(&[]);
    }
    world.say("delete");
    let delete = DeleteDeployment { deployment: name("shop"), volumes: false };
    world.command(Command::DeleteDeployment(delete));
    world.settle(&[]);
    world.show();
    insta::assert_snapshot!(world.transcript());
    assert!(world.state().deployments().next().is_none());
}

#[test]
fn a_job_runs_on_until_a_node_has_room_for_its_next_version() {
    let job = |nodes: &[&str]| ServiceDefinition {
        mode: Mode::Job,
        max_replicas_per_node: 1,
        update: UpdateConfig { parallelism: 0, ..UpdateConfig::default_for(false) },
        ..hosts(2, nodes)
    };
    let mut world = World::new(&["a", "b", "c"]);
    world.deploy("shop", &[("job", job(&["a", "b"]), "job:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("job", job(&["c"]), "job:2")]);
    world.step();
    // The room on `c` is for the successor of the replica that this step has stopped.
    assert!(world.plan().batches.is_empty(), "{}", world.transcript());
    world.settle(&[]);
    let running = world.state().replicas().filter(|r| r.is_running()).count();
    assert_eq!(running, 2, "{}", world.transcript());
}

#[test]
fn a_node_at_its_limit_takes_only_small_deployments_and_replacements() {
    let mut world = World::with_health_checks(&["a", "b"]);
    let set_limit = |world: &mut World, limit: &str| {
        let key = "node_replica_limit".to_owned();
        let value = limit.to_owned();
        world.command(crate::command::Command::SetSetting(crate::command::SetSetting {
            key,
            value,
        }));
    };
    set_limit(&mut world, "20");
    world.deploy("many", &[("web", service(10_000), "web:1")]);
    world.settle(&[]);
    assert_eq!(spread(&world, &["a", "b"]), [20, 20]);
    let reason = &world.state().deployment(&name("many")).unwrap().unplaced["web"];
    assert!(reason.contains("node_replica_limit 20"), "{reason}");

    for image in ["web:1", "web:2"] {
        world.deploy("shop", &[("agent", global(), "agent:1"), ("web", service(2), image)]);
        world.settle(&[]);
        assert_eq!(spread(&world, &["a", "b"]), [22, 22]);
        assert!(
            world.state().replicas_of(&name("shop")).all(|r| world.state().is_current(r)),
            "{image}"
        );
    }
    world.deploy("shop", &[("agent", global(), "agent:1"), ("web", service(100), "web:3")]);
    world.settle(&[]);
    assert_eq!(spread(&world, &["a", "b"]), [22, 22], "an update is no way around the limit");
    set_limit(&mut world, "30");
    world.settle(&[]);
    assert!(spread(&world, &["a", "b"]).iter().all(|count| (30..=33).contains(count)));
}

#[test]
fn a_service_says_that_its_host_was_removed() {
    let mut world = World::new(&["a", "b"]);
    let mut db = service(1);
    db.placement = Some(Placement::Hosts(vec![name("gone")]));
    world.deploy("shop", &[("db", db, "db:1")]);
    world.settle(&[]);
    let unplaced = &world.state().deployment(&name("shop")).unwrap().unplaced;
    assert!(
        unplaced.values().any(|why| why.ends_with("no longer in the cluster: gone")),
        "{unplaced:?}"
    );
}
