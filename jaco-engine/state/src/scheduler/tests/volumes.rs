//! Tests the volumes of replicas, and the replicas that follow them.

use jaco_model::model::{
    Availability, NodeCondition, NodeId, Placement, ReplicaState, Report, ServiceDefinition,
    UpdateConfig, UpdateOrder,
};

use crate::{
    command::{
        Command, DeleteDeployment, NoteVolumes, Outcome, RollbackDeployment, SetStopped,
        VolumeRemoval, bind_to_volumes,
    },
    scheduler::drain,
    testing::{
        CURRENT_VERSION,
        world::{World, name, service, stateful},
    },
};

/// Builds three nodes and a service whose image declares a volume, which its node has recorded.
fn noted() -> World {
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    world.deploy("shop", &[("db", service(1), "db:1")]);
    world.settle(&[]);
    note(&mut world, "shop.db.1", "first");
    world
}

fn note(world: &mut World, replica: &str, volume: &str) {
    let node = world.state().replica(&name(replica)).unwrap().node;
    let volumes = [("/data".to_owned(), volume.into())].into();
    let replicas = [(name(replica), volumes)].into();
    let outcome =
        world.command(Command::NoteVolumes(NoteVolumes { node, replicas, removal: None }));
    assert_eq!(outcome, Outcome::Done);
}

fn set_stopped(world: &mut World, stopped: bool) {
    world.command(Command::HoldDeployment(SetStopped { deployment: name("shop"), stopped }));
    world.settle(&[]);
}

/// Lists the replicas with their nodes and volumes.
fn found(world: &World) -> Vec<String> {
    let state = world.state();
    let line = |r: &std::sync::Arc<jaco_model::model::Replica>| {
        let volumes = state.volumes_of_replica(&r.id).map(|volume| volume.name.as_str());
        format!("{} on {}: {}", r.id, r.node, volumes.collect::<Vec<_>>().join(" "))
    };
    state.replicas().map(line).collect()
}

#[test]
fn an_update_stays_with_the_data() {
    let mut world = noted();
    let before = found(&world);
    let db = name("db");
    let mut schedule = service(1);
    bind_to_volumes(world.state(), &name("shop"), [(&db, &mut schedule)].into_iter());
    assert!(schedule.stateful && schedule.update.order == UpdateOrder::StopFirst);
    world.deploy("shop", &[("db", schedule, "db:2")]);
    world.settle(&[]);
    assert_eq!(found(&world), before, "the same replica, on the same node");
    assert_eq!(world.state().replica(&name("shop.db.1")).unwrap().generation, 2);
}

#[test]
fn what_is_started_again_finds_the_data_that_was_left() {
    let mut world = noted();
    let node = world.state().replica(&name("shop.db.1")).unwrap().node;
    set_stopped(&mut world, true);
    assert_eq!(found(&world), [""; 0]);
    set_stopped(&mut world, false);
    assert_eq!(found(&world), [format!("shop.db.2 on {node}: first")]);

    // A new replica starts with an empty volume and takes none of another replica.
    let scaled =
        ServiceDefinition { replicas: 2, ..world.planned("shop", "db").unwrap().schedule.clone() };
    world.deploy("shop", &[("db", scaled, "db:1")]);
    world.settle(&[]);
    assert!(found(&world)[1].ends_with(": "), "{:?}", found(&world));
    note(&mut world, "shop.db.3", "second");
    set_stopped(&mut world, true);
    set_stopped(&mut world, false);
    let volumes: Vec<String> =
        found(&world).iter().map(|line| line.rsplit(' ').next().unwrap().to_owned()).collect();
    assert_eq!(volumes, ["first", "second"], "each is taken once");
}

#[test]
fn data_waits_for_its_node() {
    let mut world = noted();
    let node = world.state().replica(&name("shop.db.1")).unwrap().node;
    let named = world.state().node(node).unwrap().name.to_string();
    set_stopped(&mut world, true);
    world.node_availability(&named, Availability::Cordoned, false);
    set_stopped(&mut world, false);
    assert_eq!(found(&world), [""; 0], "nowhere else is its data");
    assert!(world.transcript().contains("first"), "{}", world.transcript());
    world.node_availability(&named, Availability::Active, false);
    world.settle(&[]);
    assert_eq!(found(&world), [format!("shop.db.2 on {node}: first")]);
}

#[test]
fn data_outlives_the_deployment_until_it_is_to_go() {
    for volumes in [false, true] {
        let mut world = noted();
        let delete = DeleteDeployment { deployment: name("shop"), volumes };
        world.command(Command::DeleteDeployment(delete));
        world.settle(&[]);
        let left = world.state().volumes().filter(|volume| !volume.removing).count();
        assert_eq!(left, usize::from(!volumes));
        assert_eq!(world.state().abandoned_volumes(&name("shop"), &name("db")).len(), 1);
    }
}

#[test]
fn a_service_waits_until_its_former_volume_is_removed() {
    for placement in [None, Some(Placement::Global)] {
        let mut world = World::with_health_checks(&["a"]);
        let web = ("web", service(1), "web:1");
        let db = ("db", ServiceDefinition { placement, ..stateful(1, "shop_data") }, "db:1");
        world.deploy("shop", &[web.clone(), db.clone()]);
        world.settle(&[]);
        world.deploy("shop", std::slice::from_ref(&web));
        world.settle(&[]);
        let node = world.node_id("a");
        let removal = Some(VolumeRemoval { volume: "shop_data".into(), force: true });
        let note = NoteVolumes { node, replicas: Default::default(), removal };
        assert_eq!(world.command(Command::NoteVolumes(note)), Outcome::Done);
        // The first release has accepted this.
        world.set_version("0.1.0");
        world.deploy("shop", &[web, db]);
        world.set_version(CURRENT_VERSION);
        world.settle(&[]);
        let unplaced = world.state().deployment(&name("shop")).unwrap().unplaced.clone();
        let reasons: Vec<_> = unplaced.values().collect();
        assert_eq!(reasons, ["volume shop_data is being removed"]);

        let removed_volumes = vec!["shop_data".to_owned()];
        let report = Report { node, replicas: Vec::new(), removed_volumes };
        assert_eq!(world.command(Command::Report(report)), Outcome::Done);
        world.settle(&[]);
        assert_eq!(world.state().replicas().count(), 2);
    }
}

#[test]
fn data_of_a_volume_that_an_update_has_added_is_found_after_a_stop() {
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    world.deploy("shop", &[("db", service(1), "db:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("db", stateful(1, "shop_data"), "db:2")]);
    world.settle(&[]);
    let node = world.state().replica(&name("shop.db.1")).unwrap().node;
    let named = world.state().node(node).unwrap().name.to_string();
    set_stopped(&mut world, true);
    world.node_availability(&named, Availability::Cordoned, false);
    set_stopped(&mut world, false);
    assert_eq!(found(&world), [""; 0], "nowhere else is its data");
    world.node_availability(&named, Availability::Active, false);
    world.settle(&[]);
    assert_eq!(found(&world), [format!("shop.db.2 on {node}: ")]);
}

/// Builds three nodes and a service whose second revision has no volume any more. Returns the node with the volume,
/// which all replicas have left.
fn without_volume(replicas: u32) -> (World, NodeId) {
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    world.deploy("shop", &[("db", stateful(replicas, "shop_data"), "db:1")]);
    world.settle(&[]);
    let home = world.state().volume(&"shop_data".into()).unwrap().node;
    world.deploy("shop", &[("db", service(replicas), "db:2")]);
    world.settle(&[]);
    assert!(world.state().replicas().all(|r| r.node != home), "{}", world.transcript());
    (world, home)
}

fn roll_back(world: &mut World) {
    let rollback = RollbackDeployment { deployment: name("shop"), to: None };
    let outcome = world.command(Command::RollbackDeployment(rollback));
    assert!(matches!(outcome, Outcome::RolledBack { restored: 1, .. }), "{outcome:?}");
}

fn node_name(world: &World, node: NodeId) -> String {
    world.state().node(node).unwrap().name.to_string()
}

/// Checks that the service has this number of replicas with the current content, all of them on this node.
fn assert_all_on(world: &World, node: NodeId, replicas: u32) {
    let state = world.state();
    let there =
        state.replicas().filter(|r| r.node == node && r.is_running() && state.is_current(r));
    let counts = (there.count(), state.replicas().count());
    assert_eq!(counts, (replicas as usize, replicas as usize), "{}", world.transcript());
}

#[test]
fn a_service_that_gets_its_volume_back_runs_where_the_data_is() {
    for (replicas, by_rollback) in [(1, true), (1, false), (2, true), (2, false)] {
        let (mut world, home) = without_volume(replicas);
        if by_rollback {
            roll_back(&mut world);
        } else {
            world.deploy("shop", &[("db", stateful(replicas, "shop_data"), "db:3")]);
        }
        world.step();
        assert!(world.plan().batches.is_empty(), "{}", world.transcript());
        world.settle(&[]);
        assert_all_on(&world, home, replicas);
    }
}

#[test]
fn a_failed_replica_is_not_restarted_without_its_data() {
    let (mut world, home) = without_volume(1);
    world.enter("shop.db.2", ReplicaState::Failed, "exited with code 1");
    roll_back(&mut world);
    world.settle(&[]);
    assert_all_on(&world, home, 1);
}

#[test]
fn a_volume_with_a_name_counts_more_than_an_anonymous_one() {
    let (mut world, home) = without_volume(1);
    // The image declares a volume at the same path.
    note(&mut world, "shop.db.2", "anonymous");
    roll_back(&mut world);
    world.settle(&[]);
    assert_all_on(&world, home, 1);
}

#[test]
fn a_service_runs_on_until_the_node_with_its_volume_can_take_it() {
    let (mut world, home) = without_volume(1);
    let before = found(&world);
    let named = node_name(&world, home);
    world.node_availability(&named, Availability::Cordoned, false);
    roll_back(&mut world);
    world.settle(&[]);
    assert_eq!(found(&world), before, "{}", world.transcript());
    let unplaced = world.state().deployment(&name("shop")).unwrap().unplaced.clone();
    assert!(unplaced.values().any(|why| why.contains("volume shop_data")), "{unplaced:?}");
    let present = world.state().replicas().next().unwrap().node;
    let (_, why) = drain::obstacles(world.state(), present).remove(0);
    assert!(why.starts_with("no other node can take it"), "{why}");

    world.node_availability(&named, Availability::Active, false);
    world.settle(&[]);
    assert_all_on(&world, home, 1);
}

#[test]
fn a_replica_does_not_exchange_its_data_for_a_directory_of_a_removed_node() {
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    let constraints = vec!["node.hostname == gone".to_owned()];
    let pinned = ServiceDefinition { constraints, ..stateful(1, "gone:/srv/shop/data") };
    world.deploy("shop", &[("db", pinned, "db:1")]);
    world.deploy("shop", &[("db", stateful(1, "shop_data"), "db:2")]);
    world.settle(&[]);
    roll_back(&mut world);
    world.settle(&[]);
    let state = world.state();
    let kept =
        state.replicas().filter(|r| r.is_running() && state.mounts_volume(r, &"shop_data".into()));
    assert_eq!(kept.count(), 1, "{}", world.transcript());
    let unplaced = &state.deployment(&name("shop")).unwrap().unplaced;
    assert!(unplaced.values().any(|why| why.contains("gone")), "{unplaced:?}");
}

#[test]
fn data_does_not_wait_for_a_lost_node_that_never_had_it() {
    let (mut world, home) = without_volume(1);
    let present = world.state().replicas().next().unwrap().node;
    roll_back(&mut world);
    world.node_condition(&node_name(&world, present), NodeCondition::Down);
    world.settle(&[]);
    let runs = world.state().replicas().any(|r| r.node == home && r.is_running());
    assert!(runs, "{}", world.transcript());
}

#[test]
fn all_replicas_follow_the_first_one_that_gets_a_new_volume() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let mut world = World::with_health_checks(&["a", "b", "c"]);
        world.deploy("shop", &[("db", service(3), "db:1")]);
        world.settle(&[]);
        let update = UpdateConfig { parallelism: 0, order, ..UpdateConfig::default_for(true) };
        let all_at_once = ServiceDefinition { update, ..stateful(3, "shop_data") };
        world.deploy("shop", &[("db", all_at_once, "db:2")]);
        world.step();
        assert!(world.plan().batches.is_empty(), "{order:?}\n{}", world.transcript());
        world.settle(&[]);
        let nodes: Vec<NodeId> = world.state().volumes().map(|volume| volume.node).collect();
        assert_eq!(nodes.len(), 1, "{order:?}\n{}", world.transcript());
        assert_all_on(&world, nodes[0], 3);
    }
}

#[test]
fn failed_replicas_follow_the_first_one_that_gets_a_new_volume() {
    let mut world = World::with_health_checks(&["a", "b", "c"]);
    world.deploy("shop", &[("db", service(2), "db:1")]);
    world.settle(&[]);
    for replica in ["shop.db.1", "shop.db.2"] {
        world.enter(replica, ReplicaState::Failed, "exited with code 1");
    }
    world.deploy("shop", &[("db", stateful(2, "shop_data"), "db:2")]);
    world.settle(&[]);
    let node = world.state().volume(&"shop_data".into()).unwrap().node;
    assert_all_on(&world, node, 2);
}

#[test]
fn a_new_replica_gets_the_anonymous_volume_that_was_used_last() {
    let mut world = World::with_health_checks(&["a", "b"]);
    world.deploy("shop", &[("db", service(2), "db:1")]);
    world.settle(&[]);
    note(&mut world, "shop.db.1", "first");
    note(&mut world, "shop.db.2", "second");
    world.deploy("shop", &[("db", ServiceDefinition { stateful: true, ..service(1) }, "db:1")]);
    world.settle(&[]);
    let read_volume = |world: &World| found(world)[0].split_once(" on ").unwrap().1.to_owned();
    let used = read_volume(&world);
    for _ in 0..3 {
        set_stopped(&mut world, true);
        set_stopped(&mut world, false);
        assert_eq!(read_volume(&world), used);
    }
}
