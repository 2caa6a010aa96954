//! Tests which copies and volumes a command may delete.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    Availability, ClusterProblem, CopyRole, DeletionCause, NodeId, ProblemSubject, Span, Timestamp,
    TransferPhase, VolumeCopy, VolumeRef,
};

use crate::{
    assignment::{trash_to_fill, volumes_to_remove},
    command::{
        Command, DeleteDeployment, Outcome, ProblemChange, RecordTrash, RecordVolumes, RemoveCopy,
        ReportStore, UpdateMonitoring, delete::has_left_volumes,
    },
    scheduler::transfers::{find_oldest_trash, plan_upkeep},
    state::{OpenProblem, RestoreOperation, TransferOperation, VolumeRecord},
    testing::{
        rows::{SOURCE, VolumeRows},
        world::{World, name, stateful},
    },
};

const VOLUME: &str = "jaco_shop_data";

/// Records that the disk of `a` has been a problem for a minute.
fn report_full_disk(world: &mut World) {
    let mut problem = ClusterProblem::default();
    problem.id = ProblemSubject::Disk(name("a")).to_string();
    problem.since = world.now();
    let record = ProblemChange::Record(OpenProblem { problem, origin: None });
    world.command(UpdateMonitoring::Track(vec![record]).into());
    world.pass_time(Span::secs(60));
}

fn add_copy(world: &mut World, id: &str, role: CopyRole, node: &str, expiry: Option<Timestamp>) {
    let volume =
        VolumeRef { id: "shop/data".into(), name: VOLUME.into(), deployment: name("shop") };
    let mut copy = VolumeCopy::new(id, role, &name(node), &[volume]);
    copy.expires_at = expiry;

    let report = ReportStore { found: vec![copy], ..ReportStore::new(name(node)) };
    assert_eq!(world.command(Command::ReportStore(report)), Outcome::Done);
}

/// Lets the node `a` report a volume of `shop`.
fn find_volume(world: &mut World, volume: &str, change: impl FnOnce(&mut VolumeRecord)) {
    let node = world.node_id("a");
    let mut record = VolumeRecord::new(&volume.into(), node, &name("shop"), volume == "external");
    change(&mut record);

    let records = RecordVolumes {
        node,
        found: vec![record],
        confirmed: BTreeMap::new(),
        is_inventory: false,
    };
    assert_eq!(world.command(Command::RecordVolumes(records)), Outcome::Done);
}

/// Runs the database `shop` on the node `a`.
fn run_database() -> World {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", stateful(1, VOLUME), "v1")]);
    world.settle(&[]);
    world
}

fn delete_with_volumes(world: &mut World) {
    world.command(Command::DeleteDeployment(DeleteDeployment {
        deployment: name("shop"),
        volumes: true,
    }));
}

#[test]
fn a_node_that_has_decided_on_an_older_state_cannot_delete_a_last_copy() {
    use CopyRole::{Previous, Trash};
    use DeletionCause::{Expired, OutOfSpace, Requested, Unwanted};

    let past = Some(Timestamp(1));
    for (role, expiry, cause, role_afterwards) in [
        (Previous, None, Expired, Some(Previous)),
        (Previous, None, Unwanted, Some(Previous)),
        (Previous, None, Requested, Some(Trash)),
        (Previous, past, OutOfSpace, Some(Previous)),
        (Previous, past, Expired, None),
        (Previous, past, Requested, None),
        (Trash, past, OutOfSpace, None),
    ] {
        let mut world = World::new(&["a"]);
        report_full_disk(&mut world);
        add_copy(&mut world, "old", role, "a", expiry);
        world.command(Command::RemoveCopy(RemoveCopy::new("old".into(), cause)));

        let left = world.state().copy(&"old".into()).map(|copy| copy.role);
        assert_eq!(left, role_afterwards, "{role} with the expiry {expiry:?}, {cause}");
    }
}

#[test]
fn a_full_disk_costs_only_its_own_oldest_trash_and_one_at_a_time() {
    let mut world = World::new(&["a", "b"]);
    add_copy(&mut world, "previous", CopyRole::Previous, "a", Some(Timestamp(1)));
    add_copy(&mut world, "elsewhere", CopyRole::Trash, "b", Some(Timestamp(2)));
    add_copy(&mut world, "older", CopyRole::Trash, "a", Some(Timestamp(3)));
    add_copy(&mut world, "newer", CopyRole::Trash, "a", Some(Timestamp(4)));
    let find = |world: &World| {
        find_oldest_trash(world.state(), &name("a"), world.now()).map(|c| c.id.clone())
    };
    assert_eq!(find(&world), None, "nobody has been told");
    report_full_disk(&mut world);
    assert_eq!(find(&world).unwrap(), "older");

    let removal = RemoveCopy::new("older".into(), DeletionCause::OutOfSpace);
    world.command(Command::RemoveCopy(removal));
    assert_eq!(find(&world), None, "the first deletion may free enough");
}

#[test]
fn trash_is_deleted_by_its_own_node_once_it_has_expired() {
    let mut world = World::new(&["a", "b"]);
    add_copy(&mut world, "trash", CopyRole::Trash, "a", Some(Timestamp(5)));
    let plan = |node, now| {
        let node = world.state().node(world.node_id(node)).unwrap();
        plan_upkeep(world.state(), node, Timestamp(now)).removal.map(|removal| removal.cause)
    };

    assert_eq!(plan("a", 5), Some(DeletionCause::Expired));
    assert_eq!((plan("a", 4), plan("b", 5)), (None, None));
}

#[test]
fn a_deleted_volume_goes_to_the_trash_after_its_replica_and_is_removed_after_that() {
    let mut world = run_database();
    let node = world.node_id("a");
    let count_removable = |world: &World| volumes_to_remove(world.state(), node, false).count();

    delete_with_volumes(&mut world);
    assert!(trash_to_fill(world.state(), node).is_empty(), "the database still runs");

    world.settle(&[]);
    let id =
        world.state().volume_record(&VOLUME.into(), node).unwrap().disposal.trash.clone().unwrap();
    assert_eq!(Vec::from_iter(trash_to_fill(world.state(), node)), [&id]);
    assert_eq!(count_removable(&world), 0);

    world.command(Command::RecordTrash(RecordTrash { node, id, moved: vec![VOLUME.into()] }));
    assert!(trash_to_fill(world.state(), node).is_empty());
    assert_eq!(count_removable(&world), 1);
}

#[test]
fn a_volume_that_is_found_after_the_command_is_not_deleted_with_the_others() {
    let mut world = run_database();
    delete_with_volumes(&mut world);
    find_volume(&mut world, "jaco_shop_late", |_| {});
    world.settle(&[]);

    let is_removing = |volume| world.state().volume(volume).unwrap().removing;
    assert_eq!((is_removing(&VOLUME.into()), is_removing(&"jaco_shop_late".into())), (true, false));
}

#[test]
fn adopted_and_external_volumes_are_not_left_for_jaco_to_remove() {
    let mut world = World::new(&["a"]);
    find_volume(&mut world, "adopted", |record| record.adopted = true);
    find_volume(&mut world, "external", |_| {});
    assert!(!has_left_volumes(world.state(), &name("shop")));

    find_volume(&mut world, VOLUME, |_| {});
    assert!(has_left_volumes(world.state(), &name("shop")));
    assert!(!has_left_volumes(run_database().state(), &name("shop")), "it is not deleted");
}

#[test]
fn a_node_removes_only_its_own_deleted_volumes_that_nothing_uses() {
    let mut rows = VolumeRows::with_failover();
    rows.put_volume("live", |_| {});
    rows.put_deleted("data", |_| {});
    rows.put_deleted("unused", |_| {});
    rows.put_deleted("adopted", |record| record.adopted = true);
    rows.put_deleted("external", |record| Arc::make_mut(&mut record.volume).external = true);
    rows.put_deleted("elsewhere", |record| Arc::make_mut(&mut record.volume).node = NodeId(2));

    let list = |adopted| Vec::from_iter(volumes_to_remove(&rows.state, SOURCE, adopted));
    assert_eq!([list(false), list(true)], [["jaco_shop_unused"], ["jaco_shop_adopted"]]);
}

#[test]
fn the_trash_waits_for_a_volume_that_is_being_installed() {
    let mut rows = VolumeRows::new();
    for key in ["data", "wal"] {
        rows.put_deleted(key, |record| record.disposal.trash = Some(key.into()));
    }
    let restore = TransferOperation::Restore(RestoreOperation::default());
    rows.put_transfer(restore, "new", |transfer| transfer.phase = TransferPhase::Installing);
    assert_eq!(Vec::from_iter(trash_to_fill(&rows.state, SOURCE)), ["wal"]);
}

#[test]
fn a_tombstone_lasts_until_its_node_has_reported_or_left() {
    let mut world = World::new(&["a", "b", "c"]);
    for node in ["b", "c"] {
        add_copy(&mut world, node, CopyRole::Trash, node, None);
        world.command(Command::RemoveCopy(RemoveCopy::new(node.into(), DeletionCause::Purged)));
    }
    assert_eq!(world.state().tombstones.len(), 2);

    let report = ReportStore { deleted: vec!["b".into()], ..ReportStore::new(name("b")) };
    world.command(Command::ReportStore(report));
    world.node_availability("c", Availability::Leaving, true);
    world.remove_node("c");

    // A host that joins again under this name must keep its data.
    let mut rows = VolumeRows::from_world(&world);
    rows.change(|tx| tx.put_tombstone(&name("c"), &"late".into(), DeletionCause::Purged));
    assert_eq!(rows.state.tombstones.len(), 0);
}
