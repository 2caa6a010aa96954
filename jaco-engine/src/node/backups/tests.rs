//! Tests both kinds of targets. The store is a server on the loopback interface.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use jaco_backup::{RecoveryKey, check_archive};
use jaco_control::contents::ContentStore;
use jaco_model::{error::ErrorCode, model::ClusterId};
use jaco_s3::testing::{FakeStore, Fault};
use jaco_state::seal::Keyring;

use super::{bucket::BucketTarget, *};
use crate::{backup::BackupSource, testing::world::World};

fn cluster() -> ClusterId {
    ClusterId(uuid::Uuid::from_u128(7))
}

fn source(directory: &Path) -> BackupSource {
    BackupSource {
        cluster: cluster(),
        state: World::new(&["a"]).state().clone(),
        keyring: Keyring::ephemeral(),
        contents: Arc::new(ContentStore::new(directory.join("contents"))),
        recipients: vec![RecoveryKey::generate().recipient()],
        term: 1,
        leader: None,
        version: "0.1.1".to_owned(),
        taken_at: Timestamp(1_000_000),
        stale: false,
    }
}

#[tokio::test]
async fn a_store_keeps_lists_and_deletes_backups() {
    let dir = tempfile::tempdir().unwrap();
    let (store, client) = FakeStore::start("right").await;
    let target = BucketTarget { client, scratch: dir.path().to_owned() };
    let names: Vec<String> =
        (1..=5).map(|hour| file_name(cluster(), Timestamp(hour * 3_600_000))).collect();
    for name in &names {
        let bytes = target.write(source(dir.path()), name).await.unwrap();
        let stored = store.files.lock().unwrap()[&format!("jaco/{name}")].clone();
        assert_eq!(check_archive(&stored[..]).unwrap(), bytes);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "no copy is left");
    }
    assert!(target.location("a", "x").ends_with("/backups/jaco/x"));
    store.files.lock().unwrap().insert("jaco/other".to_owned(), Vec::new());
    assert_eq!(target.list(&cluster().to_string()).await.unwrap(), names);
    target.delete(&names[0]).await.unwrap();
    assert_eq!(target.list(&cluster().to_string()).await.unwrap(), names[1..]);
}

#[tokio::test]
async fn a_backup_that_a_store_damages_or_refuses_does_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let (store, client) = FakeStore::start("right").await;
    let target = BucketTarget { client, scratch: dir.path().to_owned() };
    for (fault, reason) in [
        (Fault::Damage, "returns another file than it has received"),
        (Fault::Redirect, "refuses to store a backup: 307 Temporary Redirect"),
    ] {
        *store.fault.lock().unwrap() = fault;
        let error = target.write(source(dir.path()), "x").await.unwrap_err();
        assert_eq!(error.code, ErrorCode::BackupFailed);
        assert!(error.message.contains(reason), "{}", error.message);
    }
    assert_eq!(store.names(), [""; 0]);
    assert_eq!(*store.requests.lock().unwrap(), 4, "it follows no redirect");

    let (_, client) = FakeStore::start("wrong").await;
    let target = BucketTarget { client, scratch: dir.path().to_owned() };
    let error = target.write(source(dir.path()), "x").await.unwrap_err();
    let reason = "403 Forbidden SignatureDoesNotMatch: Check it";
    assert!(error.message.contains(reason), "{}", error.message);
    assert!(!error.message.contains("wrong"), "{}", error.message);
}

#[tokio::test]
async fn a_backup_outlasts_a_busy_store_unless_it_is_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    let (store, client) = FakeStore::start("right").await;
    let refuse = |requests| *store.fault.lock().unwrap() = Fault::Refuse { status: 503, requests };
    let target = Box::new(BucketTarget { client, scratch: dir.path().to_owned() });

    refuse(1);
    target.write(source(dir.path()), "cluster").await.unwrap();
    refuse(1);
    assert_eq!(target.list("").await.unwrap(), ["cluster"]);

    let cancellation = jaco_volumes::Cancellation::default();
    let repository = target.into_store(StoreUser::Transfer(cancellation.clone()));
    let write = || {
        let repository = Arc::clone(&repository);
        tokio::task::spawn_blocking(move || repository.write("volume", b"rows"))
    };
    refuse(1);
    write().await.unwrap().unwrap();

    refuse(usize::MAX);
    cancellation.cancel();
    assert!(write().await.unwrap().unwrap_err().to_string().contains("503"));
}

#[tokio::test]
async fn a_directory_is_created_for_the_daemon_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backups/jaco");
    let target = DirectoryTarget { path: path.clone(), is_on_network: false };
    let backup = file_name(cluster(), Timestamp(1_000_000));
    let bytes = target.write(source(dir.path()), &backup).await.unwrap();
    assert_eq!(fs::metadata(path.join(&backup)).unwrap().len(), bytes);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    assert_eq!(target.location("a", &backup), format!("a:{}", path.join(&backup).display()));
    assert_eq!(target.list("").await.unwrap(), std::slice::from_ref(&backup));
    target.delete(&backup).await.unwrap();
    assert_eq!(target.list("").await.unwrap(), [""; 0]);

    let blocked = DirectoryTarget { path: path.join("file/below"), is_on_network: false };
    fs::write(path.join("file"), "").unwrap();
    let error = blocked.write(source(dir.path()), &backup).await.unwrap_err();
    assert!(error.message.contains("file/below"), "{}", error.message);
}
