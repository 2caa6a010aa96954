//! Tests that a cluster continues from a backup.

use std::{
    fs::{self, File},
    path::PathBuf,
    time::SystemTime,
};

use jaco_backup::{BackupArchive, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{Goal, Trust};
use jaco_control::contents::ContentStore;
use jaco_engine::backup::BackupSource;
use jaco_model::model::{AuditKind, Timestamp};

use super::{
    deploying::{reach, shop, stack},
    *,
};

pub(super) fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}

/// Writes a backup of the node's cluster for this key.
pub(super) fn back_up(node: &Node, key: &RecoveryKey, dir: &Path) -> PathBuf {
    let membership = node.membership().unwrap();
    let source = BackupSource {
        cluster: membership.cluster,
        state: membership.state.newest(),
        keyring: membership.keyring.clone(),
        contents: Arc::new(ContentStore::new(dir.join("data/contents"))),
        recipients: vec![key.recipient()],
        term: 1,
        leader: Some(node.name().clone()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        taken_at: now(),
        stale: false,
    };
    let path = dir.join("cluster.tar.gz");
    source.write(File::create(&path).unwrap()).unwrap();
    path
}

/// Puts a backup into a new data directory, as `jaco restore` does.
pub(super) fn stage(dir: &Path, backup: &Path, key: RecoveryKey) {
    let archive = BackupArchive::open(File::open(backup).unwrap()).unwrap();
    let keys = archive.open_keys(&RecoverySecret::Key(key)).unwrap();
    let data = dir.join("data");
    fs::rename(&data, dir.join("former")).unwrap();
    let order = RestoreOrder { name: "node-a".parse().unwrap(), at: now() };
    StagedRestore::create(&data, backup, &keys, &order).unwrap();
}

#[tokio::test]
async fn a_restored_cluster_has_everything_and_touches_no_container() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    let initialized = node.init(&"admin".parse().unwrap()).await.unwrap();
    node.client().apply(stack("hello", 2)).await.unwrap();
    reach(&node.client(), Goal::Running, Some(1)).await;
    let ids = || runtime.containers().into_iter().map(|c| (c.id, c.started_at)).collect::<Vec<_>>();
    let before = node.status().await.unwrap();
    let containers = ids();
    let key = RecoveryKey::generate();
    let backup = back_up(&node, &key, dir.path());
    node.shutdown().await.unwrap();

    stage(dir.path(), &backup, key);
    // The files of an interrupted start.
    for left in ["data/raft", "data/keys"] {
        fs::create_dir_all(dir.path().join(left)).unwrap();
    }
    fs::write(dir.path().join("data/keys/data-0000000001.key"), "half").unwrap();
    for _ in 0..2 {
        let node = start(dir.path(), &runtime).await;
        let client = node.client();
        reach(&client, Goal::Running, Some(1)).await;
        let after = node.status().await.unwrap();
        assert_eq!(
            (after.cluster_id, after.ca_fingerprint),
            (before.cluster_id, before.ca_fingerprint.clone())
        );
        assert_eq!(ids(), containers);
        let fetched = client.deployment(&shop(), None, true).await.unwrap();
        assert!(format!("{:?}", fetched.document).contains("hello"), "it can be decrypted");
        let state = node.membership().unwrap().state.newest();
        let events = state.audit_after(0).filter(|event| event.kind == AuditKind::RestoreCompleted);
        assert_eq!(events.count(), 1);
        let remote = Client::builder()
            .server(node.api_addr().to_string())
            .token(initialized.token.clone())
            .trust(Trust::Fingerprint(initialized.ca_fingerprint.clone()));
        assert_eq!(remote.connect().await.unwrap().nodes().await.unwrap().len(), 1);
        node.shutdown().await.unwrap();
    }
    let node = start(dir.path(), &runtime).await;
    let revision = eventually(&node.client(), "a new revision", |client| async move {
        client.apply(stack("later", 2)).await.ok().map(|applied| applied.revision)
    })
    .await;
    assert!(revision > 1_700_000_000, "it follows the restoration: {revision}");
    node.shutdown().await.unwrap();
}
