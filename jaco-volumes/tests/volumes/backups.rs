//! Tests backups and their failures. `restic` judges the repositories where it is installed.

use std::{
    io::{self, Read as _},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering::Relaxed},
    },
    time::SystemTime,
};

use jaco_test_machine::SmallDisk;
use jaco_volumes::backup::{
    BackupSnapshot, BackupStore, DamagedFiles, DirectoryStore, DownloadBudget, Repository,
    RepositoryWriter, SnapshotMark,
};

use super::*;

const RESTIC: &str = "RESTIC_PASSWORD=secret restic -r ../repository --no-cache --no-lock";

/// A store that stops after a number of changes, as if its writer had been killed, or that then only pretends to write.
#[derive(Debug)]
struct FailingStore {
    inner: DirectoryStore,
    changes_left: AtomicI32,
    pretends: bool,
}

impl FailingStore {
    fn change(&self, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        match self.changes_left.fetch_sub(1, Relaxed) {
            1.. => change(),
            _ if self.pretends => Ok(()),
            _ => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

impl BackupStore for FailingStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        self.inner.list(directory)
    }
    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.inner.read(path, range)
    }
    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        self.change(|| self.inner.write(path, bytes))
    }
    fn remove(&self, path: &str) -> io::Result<()> {
        self.change(|| self.inner.remove(path))
    }
}

impl CopyFixture {
    fn failing_repository(&self, changes: i32, pretends: bool) -> Repository {
        let store = FailingStore {
            inner: DirectoryStore(self.path("repository")),
            changes_left: changes.into(),
            pretends,
        };
        Repository::new(Arc::new(store), &[7; 32], self.0.path())
    }

    pub(super) fn repository(&self) -> Repository {
        self.failing_repository(i32::MAX, false)
    }

    pub(super) fn try_backup(
        &self,
        repository: Repository,
    ) -> Result<(RepositoryWriter, BackupSnapshot), CopyError> {
        repository.add_passwords([("test".to_owned(), "secret".to_owned())].into())?;
        let mut writer = RepositoryWriter::lock(repository, "node1", 0)?;
        writer.store_trees([("data".to_owned(), self.path("volume"))].into(), drop)?;
        writer.commit(SystemTime::now(), "test".into()).map(|snapshot| (writer, snapshot))
    }

    fn back_up(&self) -> BackupSnapshot {
        self.try_backup(self.repository()).unwrap().1
    }

    fn restore(&self, snapshot: &BackupSnapshot) -> DamagedFiles {
        let roots = [("data".to_owned(), "v".to_owned())].into();
        self.repository().restore(snapshot, &roots, &mut self.open_mirror(), drop).unwrap()
    }

    /// Runs restic, and then a script, if restic is installed.
    fn run_restic(&self, script: &str) {
        self.run(&format!("command -v restic || exit 0; {RESTIC} {script}"));
    }

    pub(super) fn assert_whole(&self, snapshot: &BackupSnapshot) {
        assert_eq!(self.restore(snapshot).count, 0);
        self.assert_same("mirror/data/v");
        self.run_restic("check --read-data");
        self.run_restic(&format!("restore {} -t ../restic; rsync -anHAXci --delete ./ ../restic/data/ --exclude '*2' | grep . >&2 && exit 1; rm -r ../restic", snapshot.id));
    }
}

#[test]
fn every_kind_of_file_is_restored_with_and_without_restic() {
    let fixture = CopyFixture::new();
    fixture.assert_whole(&fixture.back_up());
    fixture.fill_with_every_kind();
    fixture.run(r#"mkdir many; cd many; seq 3000 | xargs touch 'a"b\x41' é; touch -d '1960-01-01 00:00:00.5' 1"#);
    fixture.assert_whole(&fixture.back_up());
    assert!(fs::metadata(fixture.path("mirror/data/v/sparse")).unwrap().blocks() < 100);
    fixture.run("! grep -rq sticky ../repository");
}

#[test]
fn the_size_of_a_restore_counts_no_holes_and_each_hard_linked_file_once() {
    let fixture = CopyFixture::in_memory();
    fixture.run("mkdir base; head -c 1M /dev/urandom > base/table; cp base/table equal");
    fixture.run("ln base/table linked; truncate -s 10M sparse; yes | head -c 1M > compressible");
    let snapshot = fixture.back_up();

    let measure = |root: &str| fixture.repository().measure_restore(&snapshot, &[root.to_owned()]);
    assert_eq!(measure("data").unwrap(), 3 << 20);
    assert_eq!(measure("other").unwrap(), 0);
}

#[test]
fn a_second_backup_stores_what_has_changed_whatever_the_times_say() {
    let fixture = CopyFixture::new();
    fixture.run("head -c 20M /dev/urandom > table; touch -d 2020-01-01 table; echo old > log");
    fixture.restore(&fixture.back_up());
    fixture.run("echo new | dd of=table bs=1M seek=9 conv=notrunc; touch -d 2020-01-01 table; rm log; (echo; cat table) > shifted");
    let (writer, snapshot) = fixture.try_backup(fixture.repository()).unwrap();
    assert!(writer.added_bytes() < 2 << 20, "{}", writer.added_bytes());
    fixture.assert_whole(&snapshot);
}

#[test]
fn an_interruption_at_any_step_leaves_every_snapshot_whole() {
    for changes in 0.. {
        let fixture = CopyFixture::in_memory();
        fixture.run("head -c 300K /dev/urandom > old; head -c 100K /dev/urandom > kept");
        let forgotten = [fixture.back_up().id];
        fixture.run("rm old; echo new > new");
        let result = fixture
            .try_backup(fixture.failing_repository(changes, false))
            .and_then(|(mut writer, _)| writer.prune(&forgotten));
        let snapshots = fixture.repository().snapshots().unwrap();
        assert!(
            snapshots.into_iter().map(|s| fixture.restore(&s.unwrap()).count).max() == Some(0),
            "{changes}"
        );
        let (mut writer, next) = fixture.try_backup(fixture.repository()).unwrap();
        writer.prune(&forgotten).unwrap();
        fixture.assert_whole(&next);
        fixture.run("[ $(cat ../repository/data/*/* | wc -c) -lt 120000 ]");
        match result {
            Ok(()) => return assert!(changes > 10),
            Err(error) => assert!(error.is_disk_full(), "{error}"),
        }
    }
}

#[test]
fn a_restore_leaves_inodes_to_the_applications() {
    let fixture = CopyFixture::new();
    fixture.run("seq 500 | split -l 1; mkdir -p ../mirror");
    let snapshot = fixture.back_up();
    let Some(_disk) = SmallDisk::mount_with_inodes(&fixture.path("mirror"), 400) else { return };

    let roots = [("data".to_owned(), "v".to_owned())].into();
    let result = fixture.repository().restore(&snapshot, &roots, &mut fixture.open_mirror(), drop);

    let error = result.unwrap_err();
    assert!(error.is_disk_full() && error.to_string().contains("inodes"), "{error}");
    fixture.run("cd ../mirror; seq 10 | xargs touch");
}

#[test]
fn backups_can_be_deleted_from_a_disk_that_they_have_filled() {
    let fixture = CopyFixture::new();
    fs::create_dir(fixture.path("repository")).unwrap();
    let Some(_disk) = SmallDisk::mount(&fixture.path("repository"), 32 << 10) else { return };

    // The first backup shares a pack with the later ones, so deleting it rewrites that pack.
    fixture.run("head -c 3M /dev/urandom > kept; seq 200 | split -l 1");
    let mut snapshots = Vec::new();
    for _ in 0..3 {
        fixture.run("head -c 6M /dev/urandom > table");
        snapshots.push(fixture.back_up());
    }
    let usable = jaco_volumes::usable_bytes(&fixture.path("repository")).unwrap();
    fixture.run(&format!("head -c {usable} /dev/zero > ../repository/ballast"));

    let newest = snapshots.pop().unwrap();
    let older: Vec<_> = snapshots.into_iter().map(|snapshot| snapshot.id).collect();
    RepositoryWriter::lock(fixture.repository(), "node1", 0).unwrap().prune(&older).unwrap();
    assert!(jaco_volumes::usable_bytes(&fixture.path("repository")).unwrap() > 11 << 20);
    fixture.assert_whole(&newest);
}

#[test]
fn a_store_that_loses_what_it_accepts_fails_the_backup() {
    for changes in 0..6 {
        for budget in [None, Some(DownloadBudget::new(1, SystemTime::now()))] {
            let fixture = CopyFixture::in_memory();
            let mut repository = fixture.failing_repository(changes, true);
            if let Some(budget) = budget {
                repository = repository.with_download_budget(budget);
            }
            let error = fixture.try_backup(repository).unwrap_err();
            assert!(matches!(error, CopyError::NotStored(_)), "{error}");
        }
    }
}

#[test]
fn damage_is_named_and_the_next_backup_does_not_rely_on_it() {
    for damage in [
        "echo flipped | dd of=$pack bs=1K seek=50 conv=notrunc",
        "truncate -s 60K $pack",
        "rm $pack",
    ] {
        let fixture = CopyFixture::in_memory();
        fixture.run("head -c 200K /dev/urandom > table; ln table twin");
        fixture.back_up();
        fixture.run("echo whole > other");
        let snapshot = fixture.back_up();
        fixture.run(&format!("pack=$(ls -S ../repository/data/*/* | head -1); {damage}"));
        assert_eq!(fixture.restore(&snapshot).to_string(), "./table, ./twin");
        assert_eq!(fixture.run("cat ../mirror/data/v/*"), b"whole\n");
        let (writer, _) = fixture.try_backup(fixture.repository()).unwrap();
        assert_eq!(writer.damaged_packs().len(), 1);
        fixture.assert_whole(&snapshot);
    }
}

#[test]
fn a_snapshot_that_has_lost_data_is_marked_until_the_data_is_stored_again() {
    let fixture = CopyFixture::in_memory();
    let back_up_and_list_incomplete = || {
        let (mut writer, _) = fixture.try_backup(fixture.repository()).unwrap();
        Vec::from_iter(writer.mark_incomplete().unwrap().into_iter().map(|snapshot| snapshot.id))
    };
    fixture.run("echo whole > other");
    fixture.back_up();
    fixture.run("mkdir base; head -c 200K /dev/urandom > base/table");
    let damaged = fixture.back_up();
    fixture.run("mv base ..; rm $(ls -S ../repository/data/*/* | head -1)");

    for _ in 0..2 {
        assert_eq!(back_up_and_list_incomplete(), std::slice::from_ref(&damaged.id));
    }

    fixture.run("mv ../base .");
    assert_eq!(back_up_and_list_incomplete(), [""; 0]);
    assert_eq!(fixture.repository().list_marked(SnapshotMark::Incomplete).unwrap(), [""; 0]);
}

#[test]
fn a_snapshot_keeps_its_description_and_its_first_id_when_restic_tags_it() {
    let fixture = CopyFixture::in_memory();
    fixture.run("echo rows > table");
    let first = fixture.back_up();
    for tag in ["monday", "tuesday"] {
        fixture.run_restic(&format!("--no-lock=false tag --add {tag}"));
    }

    let tagged = fixture.repository().snapshots().unwrap().remove(0).unwrap();
    assert_eq!(tagged.description, first.description);
    assert_eq!(tagged.first_id(), first.id);

    let (mut writer, second) = fixture.try_backup(fixture.repository()).unwrap();
    writer.prune(&[tagged.id]).unwrap();
    assert_eq!(fixture.run("ls ../repository/originals"), format!("{}\n", second.id).as_bytes());
}

#[test]
fn damaged_indexes_and_keys_are_rebuilt_and_a_damaged_snapshot_prevents_pruning() {
    let fixture = CopyFixture::in_memory();
    fixture.run("echo rows > table");
    let first = fixture.back_up();
    fixture.run("truncate -s 50 ../repository/index/* ../repository/keys/*");
    assert_eq!(fixture.restore(&first).count, 0);
    let (mut writer, second) = fixture.try_backup(fixture.repository()).unwrap();
    fixture.assert_whole(&first);
    fixture.run(&format!("echo >> ../repository/snapshots/{}", second.id));
    assert!(
        writer.prune(std::slice::from_ref(&first.id)).unwrap_err().to_string().contains(&second.id)
    );
    assert_eq!(fixture.restore(&fixture.repository().snapshot(&first.id).unwrap()).count, 0);
}

#[test]
fn a_repository_has_one_writer_and_one_key() {
    let fixture = CopyFixture::in_memory();
    let (writer, _) = fixture.try_backup(fixture.repository()).unwrap();
    let lock = || RepositoryWriter::lock(fixture.repository(), "node2", 0);
    assert!(matches!(lock(), Err(CopyError::Locked(holder)) if holder == "node1"));
    fixture.run_restic("--no-lock=false prune 2>&1 | grep 'already locked'");
    drop(writer);
    lock().unwrap();
    let other = Repository::new(
        Arc::new(DirectoryStore(fixture.path("repository"))),
        &[8; 32],
        fixture.0.path(),
    );
    assert!(matches!(RepositoryWriter::lock(other, "node1", 0), Err(CopyError::Damaged(_))));
}

#[test]
fn an_unreadable_file_or_stream_leaves_no_snapshot() {
    let fixture = CopyFixture::in_memory();
    fixture.run("mkdir -p $(yes d | head -300 | tr '\\n' /)");
    assert!(matches!(fixture.try_backup(fixture.repository()), Err(CopyError::File { .. })));
    let mut writer = RepositoryWriter::lock(fixture.repository(), "node1", 0).unwrap();
    writer.store_stream("dump", b"half".chain(fs::File::open("/").unwrap()), drop).unwrap_err();
    assert!(matches!(writer.commit(SystemTime::now(), "".into()), Err(CopyError::Incomplete)));
    assert!(fixture.repository().snapshots().unwrap().is_empty());
}

#[test]
fn a_stream_is_returned_as_it_was_stored() {
    let fixture = CopyFixture::in_memory();
    let (mut writer, _) = fixture.try_backup(fixture.repository()).unwrap();
    let dump = fixture.run("seq 1000000 | tee ../dump");
    assert_eq!(writer.store_stream("dump", &dump[..], drop).unwrap(), dump.len() as u64);
    let snapshot = writer.commit(SystemTime::now(), "".into()).unwrap();
    let mut read = Vec::new();
    fixture.repository().read_stream(&snapshot, &mut read).unwrap();
    assert!(read == dump);
    fixture.run_restic("dump latest /dump | cmp - ../dump");
}

#[test]
fn a_pack_is_rewritten_only_if_much_of_it_is_unused() {
    for (unused, is_rewritten) in [("20K", false), ("60K", true)] {
        let fixture = CopyFixture::in_memory();
        fixture
            .run(&format!("head -c {unused} /dev/urandom > old; head -c 80K /dev/urandom > kept"));
        let forgotten = [fixture.back_up().id];
        let find_largest = || fixture.run("ls -S ../repository/data/*/* | head -1");
        let before = find_largest();

        fixture.run("rm old");
        fixture.try_backup(fixture.repository()).unwrap().0.prune(&forgotten).unwrap();
        assert_eq!(find_largest() != before, is_rewritten, "{unused}");
    }
}
