//! Tests that a cluster takes the backups of its schedule.

use std::fs::{self, File};

use jaco_backup::{BackupArchive, RecoveryKey, RecoverySecret};
use jaco_client::ScheduledBackup;
use jaco_model::model::Timestamp;

use super::{cluster::cluster, *};

/// Waits until a node reports a backup that is newer than this time, and no failure.
async fn next_backup(client: &Client, after: Timestamp) -> ScheduledBackup {
    eventually(client, "the next backup", |client| async move {
        let status = client.backup_schedule().await.ok()?;
        status.last.filter(|last| last.taken_at > after && status.failure.is_none())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_takes_backups_and_every_node_tells_of_them() {
    let hosts = cluster(&["a", "b"]).await;
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("backups");
    let key = RecoveryKey::generate();
    let set = async |name: &str, value: &str| {
        hosts[0].client().set_setting(name, value).await.unwrap();
    };
    set("recovery_key", &key.recipient().to_string()).await;
    set("backup_target", &target.display().to_string()).await;
    set("backup_keep", "1").await;
    set("backup_schedule", "* * * * * *").await;
    let first = next_backup(&hosts[0].client(), Timestamp(0)).await;
    let second = next_backup(&hosts[1].client(), first.taken_at).await;
    assert!(second.index > first.index);

    // An operator who mends the target need not wait for the next attempt.
    fs::write(dir.path().join("file"), "").unwrap();
    set("backup_target", &dir.path().join("file/below").display().to_string()).await;
    for host in &hosts {
        eventually(&host.client(), "the failure", |client| async move {
            let status = client.backup_schedule().await.ok()?;
            status.failure.filter(|failure| failure.contains("file/below"))
        })
        .await;
    }
    set("backup_target", &target.display().to_string()).await;
    next_backup(&hosts[1].client(), second.taken_at).await;

    set("backup_schedule", "").await;
    let files = || {
        let entries = fs::read_dir(&target).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()
    };
    let kept = eventually(&hosts[0].client(), "one file", |_| {
        let files = files();
        async move { (files.len() == 1).then_some(files) }
    })
    .await;
    let archive = BackupArchive::open(File::open(&kept[0]).unwrap()).unwrap();
    assert!(archive.open_keys(&RecoverySecret::Key(key)).is_ok());
    for host in hosts {
        host.node.shutdown().await.unwrap();
    }
}
