//! Tests backups of a mirror, which skip what an earlier one has stored.

use std::time::SystemTime;

use jaco_volumes::backup::{DownloadBudget, RepositoryWriter};

use super::*;

const MIB: u64 = 1 << 20;

pub(super) fn count_read_bytes() -> u64 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

/// Copies the volume, backs the copy up, and restores that. Returns the bytes that were read.
fn back_up_copy(fixture: &CopyFixture) -> u64 {
    fixture.copy();
    let_files_age(Duration::from_millis(30));
    fixture.copy();

    let budget = DownloadBudget::new(0, SystemTime::now());
    let repository = fixture.repository().with_download_budget(budget);
    let mut writer = RepositoryWriter::lock(repository.clone(), "node1", 0).unwrap();
    let mirror = fixture.open_mirror();
    let selection = mirror.select([("data".to_owned(), "v".to_owned())].into()).unwrap();
    let before = count_read_bytes();
    writer.store_mirror(selection, drop).unwrap();
    let read_bytes = count_read_bytes() - before;

    let snapshot = writer.commit(SystemTime::now(), "test".into()).unwrap();
    let mut restored = retry_busy(|| Mirror::open(&fixture.path("restored")));
    let roots = [("data".to_owned(), "v".to_owned())].into();
    assert_eq!(repository.restore(&snapshot, &roots, &mut restored, drop).unwrap().count, 0);
    fixture.assert_same("restored/data/v");
    read_bytes
}

#[test]
fn only_the_surroundings_of_changes_are_read() {
    let fixture = CopyFixture::in_memory();
    fixture.run("head -c 12M /dev/urandom > table; head -c 3000001 /dev/urandom > other");
    assert!(back_up_copy(&fixture) > 14 * MIB);
    assert!(back_up_copy(&fixture) < MIB);

    fixture.run("echo page | dd of=table bs=1M seek=3 conv=notrunc; echo more >> table");
    assert!(back_up_copy(&fixture) < 4 * MIB);
}

#[test]
fn every_change_reaches_the_backup() {
    let fixture = CopyFixture::in_memory();
    fixture.fill_with_every_kind();
    fixture.run("rm sparse; head -c 3M /dev/urandom > table; truncate -s 4M table");
    for script in [
        "",
        "truncate -s 4000001 table",
        "truncate -s 5M table; echo x > a/new",
        "dd if=/dev/zero of=table bs=8K seek=40 count=30 conv=notrunc",
        "echo x | dd of=table bs=1K seek=4100 conv=notrunc",
        "touch -r table time; echo x | dd of=table conv=notrunc; touch -r time table",
        "mv table moved; mv a.b table; echo more >> hard",
        "truncate -s 1000 moved; rm -r a",
    ] {
        fixture.run(script);
        back_up_copy(&fixture);
    }
}

#[test]
fn a_damaged_catalog_or_repository_only_costs_time() {
    let fixture = CopyFixture::in_memory();
    fixture.run("head -c 3M /dev/urandom > table");
    back_up_copy(&fixture);

    for script in [
        "printf damage | dd of=../mirror/chunks/v bs=1 seek=100 conv=notrunc",
        "truncate -s 77 ../mirror/chunks/v",
        "rm -r ../repository/data",
        "rm -r ../repository",
    ] {
        fixture.run(script);
        assert!(back_up_copy(&fixture) > MIB, "{script}");
    }
}
