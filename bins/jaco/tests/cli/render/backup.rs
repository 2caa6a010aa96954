//! Tests `jaco backup` with an in-memory cluster: there is a complete file, or none.

use std::{collections::BTreeMap, fs, path::Path};

use jaco_backup::{BackupMeta, BackupPart, BackupWriter, RecoveryKey, SealedKeys};
use jaco_client::testing::FakeCluster;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, Timestamp},
};

use super::jaco;

/// Returns a backup that lacks a file of a manifest.
fn backup() -> Vec<u8> {
    let state = vec![7; 50_000];
    let meta = BackupMeta {
        cluster_id: "6f0c1f4e-4d1c-4a52-9b5c-0d2d1f3f5a6b".parse().unwrap(),
        snapshot_index: 4711,
        snapshot_term: 3,
        version: "0.1.1".to_owned(),
        taken_at: Timestamp(1_780_000_000_000),
        leader: None,
        schema_version: 1,
        snapshot: BackupPart::of(&state),
        contents: Vec::new(),
        missing_contents: vec![Digest::of(b"lost")],
        stale: true,
    };
    let data_keys = BTreeMap::from([(1, [7_u8; 32].into())]);
    let recipients = [RecoveryKey::generate().recipient()];
    let keys = SealedKeys::seal(&data_keys, &recipients, &meta.snapshot.sha256).unwrap();
    BackupWriter::begin(Vec::new(), &meta, &keys, &state).unwrap().finish().unwrap().0
}

fn entries(directory: &Path) -> usize {
    fs::read_dir(directory).unwrap().count()
}

#[tokio::test]
async fn a_complete_backup_gets_its_name() {
    let fake = FakeCluster::default();
    let archive = backup();
    fake.edit(|t| t.backup = archive.clone());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cluster.tar.gz");
    let file = path.to_str().unwrap();
    let bytes = archive.len();
    let written = format!("Wrote {bytes} bytes to {file}\n");
    let hint = "The data of volumes is not in this file; `jaco volume backup` saves it.";
    assert_eq!(
        jaco(&fake, &["backup", "--output", file]).await,
        format!("{written}[stderr]\n{hint}\n")
    );
    assert_eq!(fs::read(&path).unwrap(), archive);
    // `--output` of the command is the file; the global option is `-o` after it, and either one before it.
    let json = format!("{{\n  \"bytes\": {bytes},\n  \"file\": \"{file}\"\n}}\n");
    for args in [
        ["backup", "--output", file, "-o", "json"],
        ["-o", "json", "backup", "--output", file],
        ["--output", "json", "backup", "--output", file],
    ] {
        assert_eq!(jaco(&fake, &args).await, json, "{args:?}");
    }
    let shown = jaco(&fake, &["backup", "--stale", "--output", file]).await;
    assert!(shown.starts_with(&format!("{written}[stderr]\nwarning: ")), "{shown}");
    assert!(shown.contains("is missing 1 of the files"), "{shown}");
    assert_eq!(entries(dir.path()), 1);
}

#[tokio::test]
async fn what_is_incomplete_or_refused_leaves_the_older_backup() {
    let fake = FakeCluster::default();
    let mut archive = backup();
    archive.pop();
    fake.edit(|t| t.backup = archive);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cluster.tar.gz");
    let args = ["backup", "--output", path.to_str().unwrap()];
    let shown = jaco(&fake, &args).await;
    let expected = "[exit 1]\n[stderr]\nError: backup_failed: the node stopped";
    assert!(shown.starts_with(expected), "{shown}");
    assert_eq!(entries(dir.path()), 0);

    fs::write(&path, "older").unwrap();
    fake.refuse(ApiError::new(ErrorCode::RecoveryKeyMissing, "there is no recovery key"));
    let shown = jaco(&fake, &args).await;
    assert!(shown.starts_with("[exit 1]\n[stderr]\nError: recovery_key_missing: "), "{shown}");
    assert!(shown.contains("hint: run `jaco cluster set recovery-key`"), "{shown}");
    assert_eq!(fs::read(&path).unwrap(), b"older");
    assert_eq!(entries(dir.path()), 1);
}
