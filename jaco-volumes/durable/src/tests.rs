//! Tests drafts and directories in temporary directories.

use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::*;

fn read_mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn count_entries(directory: &Path) -> usize {
    fs::read_dir(directory).unwrap().count()
}

#[test]
fn a_file_is_replaced_and_nothing_is_left_beside_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.key");
    write_file(&path, 0o600, b"one").unwrap();
    write_file(&path, 0o600, b"two").unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"two");
    assert_eq!(read_mode(&path), 0o600);
    assert_eq!(count_entries(dir.path()), 1);
}

#[test]
fn no_link_is_followed() {
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("other");
    let path = dir.path().join("x.key");
    fs::write(&other, "unrelated").unwrap();
    symlink(&other, &path).unwrap();
    symlink(&other, dir.path().join("x.key.tmp")).unwrap();

    assert!(create_file(&path, 0o600, |file| file.write_all(b"secret")).is_err());
    write_file(&path, 0o600, b"secret").unwrap();

    assert_eq!(fs::read(&other).unwrap(), b"unrelated");
    assert_eq!(fs::read(&path).unwrap(), b"secret");
    assert_eq!(read_mode(&path), 0o600);
}

#[test]
fn a_draft_that_is_dropped_or_cannot_be_published_disappears() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("occupied");
    fs::create_dir(&path).unwrap();

    drop(Draft::create(&path, 0o600).unwrap());
    assert!(write_file(&path, 0o600, b"one").is_err());

    assert_eq!(count_entries(dir.path()), 1);
}

#[test]
fn unique_drafts_avoid_each_other_and_those_of_earlier_processes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("shared");
    let leftover = dir.path().join(format!(".jaco-{}-0.tmp", std::process::id()));
    fs::write(&leftover, "left").unwrap();

    let mut first = Draft::create_unique(dir.path(), &path, 0o600).unwrap();
    let mut second = Draft::create_unique(dir.path(), &path, 0o600).unwrap();
    first.write_all(b"first").unwrap();
    second.write_all(b"second").unwrap();
    second.publish().unwrap();
    first.publish().unwrap();

    assert_eq!(fs::read(&path).unwrap(), b"first");
    assert_eq!(fs::read(&leftover).unwrap(), b"left");
}

#[test]
fn only_new_directories_become_private() {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    create_private_directory(&dir.path().join("a/b")).unwrap();
    create_private_directory(dir.path()).unwrap();

    let modes = ["", "a", "a/b"].map(|level| read_mode(&dir.path().join(level)));
    assert_eq!(modes, [0o755, 0o700, 0o700]);
}

#[test]
fn a_removal_reports_whether_the_file_existed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x");
    fs::write(&path, "").unwrap();
    assert!(remove_file(&path).unwrap());
    assert!(!remove_file(&path).unwrap());
}
