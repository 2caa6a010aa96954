use jaco_model::model::TransferKind;
use jaco_state::command::{DeleteDeployment, Outcome, RecordVolumes, RemoveCopy, StartTransfer};
use tempfile::TempDir;

use super::*;
use crate::{
    node::transfers::test_rows,
    testing::world::{World, name, stateful},
};

const VOLUME: &str = "jaco_shop_data";

/// The store of the node `a`.
struct Store {
    directory: TempDir,
    world: World,
}

impl Store {
    fn new(world: World) -> Self {
        Self { directory: tempfile::tempdir().unwrap(), world }
    }

    fn current() -> Self {
        Self::new(World::new(&["a", "b"]))
    }

    /// Creates a copy with one file, or with an empty volume.
    fn add_directory(&self, id: &str, has_file: bool) -> PathBuf {
        let copy = self.directory.path().join(id);
        drop(Mirror::open(&copy).unwrap());

        let volume = copy.join("data").join(VOLUME);
        fs::create_dir_all(&volume).unwrap();
        if has_file {
            fs::write(volume.join("rows"), "1").unwrap();
        }
        copy
    }

    fn add_row(&mut self, id: &str, node: &str) {
        let volume = guess_volume(self.world.state(), VOLUME);
        let found = vec![VolumeCopy::new(id, CopyRole::Previous, &name(node), &[volume])];
        let report = ReportStore { found, ..ReportStore::new(name(node)) };
        assert_eq!(self.world.command(Command::ReportStore(report)), Outcome::Done);
    }

    fn remove_row(&mut self, id: &str) {
        let removal = RemoveCopy::new(id.into(), DeletionCause::Temporary);
        assert_eq!(self.world.command(Command::RemoveCopy(removal)), Outcome::Done);
    }

    /// Returns the copies that a sweep reports.
    fn sweep(&self) -> Vec<VolumeCopy> {
        let now = self.world.now();
        let inherited = &InheritedInstants::default();
        let sweep = Sweep {
            state: self.world.state(),
            now,
            inherited,
            report: ReportStore::new(name("a")),
        };
        let (report, failures) = sweep.run(&list_directories(self.directory.path()).unwrap());
        assert!(failures.is_empty(), "{failures:?}");
        report.found
    }
}

#[test]
fn only_a_tombstone_on_this_node_deletes_a_directory_with_data() {
    let mut store = Store::current();
    let rows = [("kept", "a"), ("removed", "a"), ("removed-elsewhere", "b")];
    for (id, node) in rows {
        store.add_row(id, node);
    }
    store.remove_row("removed");
    store.remove_row("removed-elsewhere");
    let directories = rows.map(|(id, _)| store.add_directory(id, true));

    let found = store.sweep();
    assert_eq!(directories.map(|directory| directory.exists()), [true, false, true]);
    assert_eq!(Vec::from_iter(found.iter().map(|copy| &copy.id)), ["removed-elsewhere"]);
}

#[test]
fn an_unknown_directory_is_reported_if_it_has_a_file_and_deleted_if_not() {
    let store = Store::current();
    let directories = [store.add_directory("full", true), store.add_directory("empty", false)];

    let [copy] = store.sweep().try_into().unwrap();
    assert_eq!(directories.map(|directory| directory.exists()), [true, false]);
    assert_eq!((copy.id.as_str(), copy.role, copy.expires_at), ("full", CopyRole::Previous, None));
    assert_eq!(VolumeRef::join(&copy.volumes), "shop/data");
}

#[test]
fn a_found_copy_keeps_its_volumes_and_stays_diverged_but_loses_any_other_role() {
    let volume = VolumeRef { id: "blog/db".into(), name: VOLUME.into(), deployment: name("blog") };
    for (described, reported) in
        [(CopyRole::Diverged, CopyRole::Diverged), (CopyRole::Trash, CopyRole::Previous)]
    {
        let store = Store::current();
        let mut old = VolumeCopy::new("old", described, &name("a"), std::slice::from_ref(&volume));
        old.expires_at = Some(Timestamp(1));
        write_description(&store.add_directory("old", true), &old).unwrap();

        let [copy] = store.sweep().try_into().unwrap();
        assert_eq!((copy.role, copy.expires_at, copy.volumes), (reported, None, old.volumes));
    }
}

#[test]
fn a_directory_with_the_id_of_another_nodes_copy_gets_an_id_of_its_own() {
    let mut store = Store::current();
    store.add_row("transfer", "b");
    store.add_directory("transfer", true);

    let [copy] = store.sweep().try_into().unwrap();
    assert_ne!(copy.id, "transfer");
    assert!(
        store
            .directory
            .path()
            .join(copy.id.as_str())
            .join("data")
            .join(VOLUME)
            .join("rows")
            .exists()
    );
}

#[test]
fn a_found_copy_that_was_never_completed_has_no_time() {
    let store = Store::current();
    store.add_directory("interrupted", true);
    assert_eq!(store.sweep()[0].taken_at, None);
}

/// Runs `shop/db` on the node `a`.
fn run_database() -> Store {
    let mut store = Store::current();
    store.world.deploy("shop", &[("db", stateful(1, VOLUME), "v1")]);
    store.world.settle(&[]);

    let node = store.world.node_id("a");
    let confirmed = [(VOLUME.into(), false)].into();
    let records = RecordVolumes { node, found: Vec::new(), confirmed, is_inventory: false };
    store.world.command(Command::RecordVolumes(records));
    store
}

#[test]
fn found_data_is_not_taken_for_another_volume() {
    assert_eq!(guess_volume(run_database().world.state(), "pgdata").id, "unknown/pgdata");
}

#[test]
fn the_directory_for_data_that_is_being_set_aside_is_left_alone() {
    let mut moving = run_database();
    let transfer = test_rows::row(TransferKind::Move);
    let previous = moving.add_directory(&transfer.id, false);
    let start = Command::StartTransfer(Box::new(StartTransfer(transfer)));
    assert_eq!(moving.world.command(start), Outcome::Done);
    moving.sweep();
    assert!(previous.exists());

    let mut deleting = run_database();
    let deletion = DeleteDeployment { deployment: name("shop"), volumes: true };
    deleting.world.command(Command::DeleteDeployment(deletion));
    deleting.world.settle(&[]);
    let record = deleting.world.state().volume_records().next().unwrap();
    let trash = deleting.add_directory(record.disposal.trash.as_ref().unwrap(), false);
    deleting.sweep();
    assert!(trash.exists());
}
