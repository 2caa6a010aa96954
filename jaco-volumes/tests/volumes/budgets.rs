//! Tests repositories in stores that charge for downloads.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::UNIX_EPOCH,
};

use jaco_volumes::backup::{
    BackupStore, DirectoryStore, DownloadBudget, Repository, RepositoryWriter,
};

use super::*;

const MIB: u64 = 1 << 20;

/// A store that counts the bytes which it returns and receives.
#[derive(Debug)]
struct MeteredStore {
    inner: DirectoryStore,
    downloaded: AtomicU64,
    uploaded: AtomicU64,
    /// It refuses files once it has received this many bytes.
    upload_cap: u64,
}

impl BackupStore for MeteredStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        self.inner.list(directory)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let bytes = self.inner.read(path, range)?;
        self.downloaded.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes)
    }

    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        if self.uploaded.fetch_add(bytes.len() as u64, Relaxed) > self.upload_cap {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.inner.write(path, bytes)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.inner.remove(path)
    }
}

impl CopyFixture {
    /// Opens the repository on a day, with a budget of 1%.
    fn open_metered(&self, day: u64, upload_cap: u64) -> (Repository, Arc<MeteredStore>) {
        let store = Arc::new(MeteredStore {
            inner: DirectoryStore(self.path("repository")),
            downloaded: AtomicU64::default(),
            uploaded: AtomicU64::default(),
            upload_cap,
        });
        let budget = DownloadBudget::new(1, UNIX_EPOCH + Duration::from_hours(24 * day));
        let repository = Repository::new(store.clone(), &[7; 32], self.0.path());
        (repository.with_download_budget(budget), store)
    }

    /// Takes a backup on a day. Returns its writer, its id and its store.
    fn back_up_on(&self, day: u64) -> (RepositoryWriter, String, Arc<MeteredStore>) {
        let (repository, store) = self.open_metered(day, u64::MAX);
        let (writer, snapshot) = self.try_backup(repository).unwrap();
        (writer, snapshot.id, store)
    }

    fn assert_restorable(&self, id: &str) {
        self.assert_whole(&self.repository().snapshot(id).unwrap());
    }

    fn measure_packs(&self) -> u64 {
        DirectoryStore(self.path("repository")).list("data").unwrap().values().sum()
    }
}

#[test]
fn a_backup_downloads_little_besides_the_budget_of_its_day() {
    let fixture = CopyFixture::in_memory();
    fixture.run("head -c 10M /dev/urandom > table");

    for (day, checked) in [(0, 0), (0, MIB), (0, 0), (1, MIB)] {
        let (_, _, store) = fixture.back_up_on(day);
        let downloaded = store.downloaded.load(Relaxed);
        // The check ends with a whole blob.
        let excess = if checked == 0 { MIB / 16 } else { MIB * 3 / 5 };
        assert!((checked..checked + excess).contains(&downloaded), "day {day}: {downloaded}");
    }
}

#[test]
fn an_interrupted_backup_continues_without_downloading_what_it_has_stored() {
    let fixture = CopyFixture::in_memory();
    // The header of the first pack is longer than usual.
    fixture.run("for n in $(seq 400); do echo $n > a$n; done; head -c 10M /dev/urandom > table");
    fixture.try_backup(fixture.open_metered(0, MIB).0).unwrap_err();
    assert!(fixture.measure_packs() > 8 * MIB);

    let (writer, id, store) = fixture.back_up_on(0);
    assert!(store.uploaded.load(Relaxed) < 3 * MIB);
    assert!(store.downloaded.load(Relaxed) < MIB / 4);
    drop(writer);
    fixture.assert_restorable(&id);
}

#[test]
fn the_daily_checks_find_damage_anywhere_in_a_pack() {
    for offset in ["100", "$((size / 2))", "$((size - 100))"] {
        let fixture = CopyFixture::in_memory();
        fixture.run("head -c 2500K /dev/urandom > table");
        fixture.back_up_on(0);
        // The first check has passed the beginning of the pack.
        fixture.back_up_on(1);
        fixture.run(&format!(
            "pack=$(ls -S ../repository/data/*/* | head -1); size=$(stat -c %s $pack)
             echo flipped | dd of=$pack bs=1 seek={offset} conv=notrunc"
        ));

        let mut backups = (2..5).map(|day| fixture.back_up_on(day));
        let found = backups.find(|(writer, ..)| !writer.damaged_packs().is_empty());
        let (writer, id, _) = found.unwrap_or_else(|| panic!("damage at {offset} was not found"));
        drop(writer);
        fixture.assert_restorable(&id);
    }
}

#[test]
fn a_missing_pack_is_noticed_when_the_budget_is_spent() {
    let fixture = CopyFixture::in_memory();
    fixture.run("head -c 300K /dev/urandom > table");
    fixture.back_up_on(0);
    fixture.back_up_on(0);
    fixture.run("rm $(ls -S ../repository/data/*/* | head -1)");

    assert_eq!(fixture.back_up_on(0).0.damaged_packs().len(), 1);
}

#[test]
fn space_is_freed_once_a_day_and_only_what_is_still_needed_is_downloaded() {
    let fixture = CopyFixture::in_memory();
    fixture.run("for name in a b c; do head -c 1500K /dev/urandom > $name; done");
    fixture.run("head -c 200K /dev/urandom > kept");
    let mut previous = fixture.back_up_on(0).1;
    let mut remove_and_expire = |files: &str, day| {
        fixture.run(&format!("rm -f {files}"));
        let (mut writer, id, store) = fixture.back_up_on(day);
        store.downloaded.store(0, Relaxed);
        writer.expire(&[std::mem::replace(&mut previous, id)]).unwrap();
        assert_eq!(fixture.repository().snapshots().unwrap().len(), 1);
        assert!(store.downloaded.load(Relaxed) < MIB / 2);
        fixture.measure_packs() / MIB
    };

    assert_eq!(remove_and_expire("a b", 0), 4, "the rest of the pack exceeds the budget");
    assert_eq!(remove_and_expire("c", 0), 4, "today's sweep is over");
    assert_eq!(remove_and_expire("c", 1), 0);
    fixture.assert_restorable(&previous);
}
