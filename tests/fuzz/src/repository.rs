//! Repositories of volume backups, behind their encryption.

use std::{
    collections::BTreeMap, fs, io, os::unix::fs::MetadataExt as _, path::Path, sync::Arc,
    time::SystemTime,
};

use jaco_volumes::{
    CopyError, Mirror,
    backup::{DirectoryStore, Repository, RepositoryWriter, fuzzing::write_repository},
};

/// Each snapshot is restored, which takes time and finds nothing new after the first few.
const MAX_SNAPSHOTS: usize = 3;
const DUMP: &[u8] = b"the content of a backup that no input has";

/// Whatever a repository contains, a restore changes nothing outside its mirror, and a new backup
/// can be read back.
pub(crate) fn read(data: &[u8]) {
    let scratch = tempfile::tempdir_in("/dev/shm").unwrap();
    let host = scratch.path().join("host");
    fs::create_dir(&host).unwrap();
    fs::write(host.join("f"), "secret").unwrap();
    let before = describe_host(&host);

    let store = DirectoryStore(scratch.path().join("repository"));
    let repository = Repository::new(Arc::new(store), &[7; 32], scratch.path());
    write_repository(&repository, data).unwrap();

    let snapshots = repository.snapshots().expect("a damaged snapshot hides no other");
    let roots = BTreeMap::from([("v".to_owned(), "v".to_owned())]);
    for snapshot in snapshots.into_iter().flatten().take(MAX_SNAPSHOTS) {
        let mut mirror = Mirror::open(&scratch.path().join("copy")).unwrap();
        let _ = repository.restore(&snapshot, &roots, &mut mirror, |_| ());
        let _ = repository.read_stream(&snapshot, &mut io::sink());
    }
    repository.add_passwords(BTreeMap::new()).expect("a damaged key is set aside");
    back_up(&repository);

    assert_eq!(describe_host(&host), before);
    let entries = fs::read_dir(scratch.path()).unwrap();
    let mut names = entries.map(|entry| entry.unwrap().file_name());
    assert!(names.all(|name| name == "host" || name == "repository" || name == "copy"));
}

fn back_up(repository: &Repository) {
    let mut writer = match RepositoryWriter::lock(repository.clone(), "fuzzer", 0) {
        Err(CopyError::Locked(_)) => return,
        locked => locked.expect("damage does not prevent a backup"),
    };
    writer.store_stream("dump", DUMP, |_| ()).unwrap();
    let snapshot = writer.commit(SystemTime::UNIX_EPOCH, serde_json::Value::Null).unwrap();

    // Pruning refuses if it cannot read another snapshot.
    let _ = writer.prune(&[]);
    drop(writer);

    let mut dump = Vec::new();
    repository.read_stream(&snapshot, &mut dump).unwrap();
    assert_eq!(dump, DUMP);
}

/// Describes the directory beside the mirror and its file, so that any change shows.
fn describe_host(host: &Path) -> [String; 2] {
    [host.to_owned(), host.join("f")].map(|path| {
        let status = fs::metadata(path).unwrap();
        format!("{:?}", (status.mode(), status.nlink(), status.len(), status.ctime_nsec()))
    })
}
