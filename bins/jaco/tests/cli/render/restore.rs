//! Tests `jaco restore` with backups on disk, and the commands that create recovery keys.

use std::{
    fs::{self, File},
    future::poll_fn,
    path::Path,
    process::{Command, Output as ProcessOutput, Stdio},
    task::Poll,
    time::Instant,
};

use clap::Parser as _;
use jaco_backup::{
    BackupMeta, BackupPart, BackupWriter, DataKeys, RecoveryKey, RestoreOrder, SealedKeys,
    StagedRestore, testing::frame_tar,
};
use jaco_cli::{cli::Cli, dial::Environment, output::Output};
use jaco_client::testing::{FakeCluster, pb};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Timestamp,
};
use prost::Message as _;

use super::{Buffer, NOW, jaco, printed};

const CLUSTER: &str = "6f0c1f4e-4d1c-4a52-9b5c-0d2d1f3f5a6b";
const TAKEN_AT: Timestamp = Timestamp(1_780_000_000_000);

/// A directory with a backup, and the key that opens it.
struct Backup {
    dir: tempfile::TempDir,
    key: RecoveryKey,
}

/// Returns the state of a cluster with two nodes and a deployment.
fn state() -> pb::Snapshot {
    let node = |name: &str| pb::Node { name: name.into(), ..pb::Node::default() };
    let replica = |id: &str, intent: pb::ReplicaIntent| pb::ReplicaRow {
        id: id.into(),
        intent: intent.into(),
        ..pb::ReplicaRow::default()
    };
    let token = |revoked_at| pb::TokenRow {
        token: Some(pb::OperatorToken { revoked_at, ..pb::OperatorToken::default() }),
        hash: None,
    };
    let file = |id: &str| pb::FileRow { id: id.into(), ..pb::FileRow::default() };
    let shop = pb::DeploymentRow { name: "shop".into(), revision: 3, ..Default::default() };
    pb::Snapshot {
        cluster: Some(pb::ClusterRow { id: CLUSTER.into(), ..pb::ClusterRow::default() }),
        nodes: vec![node("one"), node("two")],
        tokens: vec![token(None), token(Some(1))],
        deployments: vec![shop],
        replicas: vec![
            replica("shop.web.1", pb::ReplicaIntent::Run),
            replica("shop.web.2", pb::ReplicaIntent::Run),
            replica("shop.web.3", pb::ReplicaIntent::Remove),
        ],
        files: vec![file("secret/db"), file("secret/tls"), file("config/motd")],
        ..pb::Snapshot::default()
    }
}

impl Backup {
    /// Writes a backup of [`state`].
    fn new() -> Self {
        Self::of(env!("CARGO_PKG_VERSION"), &state().encode_to_vec())
    }

    fn of(version: &str, snapshot: &[u8]) -> Self {
        let meta = BackupMeta {
            cluster_id: CLUSTER.parse().unwrap(),
            snapshot_index: 4711,
            snapshot_term: 3,
            version: version.to_owned(),
            taken_at: TAKEN_AT,
            leader: Some("one".parse().unwrap()),
            schema_version: 1,
            snapshot: BackupPart::of(snapshot),
            contents: Vec::new(),
            missing_contents: Vec::new(),
            stale: false,
        };
        let key = RecoveryKey::generate();
        let recipients = [key.recipient()];
        let keys = SealedKeys::seal(&data_keys(), &recipients, &meta.snapshot.sha256).unwrap();
        let writer = BackupWriter::begin(Vec::new(), &meta, &keys, snapshot).unwrap();
        let backup = Self { dir: tempfile::tempdir().unwrap(), key };
        backup.replace(&writer.finish().unwrap().0);
        backup
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn replace(&self, archive: &[u8]) {
        fs::write(self.path("cluster.tar.gz"), archive).unwrap();
    }

    /// Runs `jaco restore` for this file with a recovery key, and returns everything that it printed.
    async fn restore_with(&self, key: &str, args: &[&str]) -> String {
        self.run(key, &[&["--input", &self.path("cluster.tar.gz")], args].concat()).await
    }

    async fn run(&self, key: &str, args: &[&str]) -> String {
        let args = [&["jaco", "restore"], args].concat();
        let cli = Cli::try_parse_from(args).unwrap();
        let variables =
            [("JACO_DATA_DIR", self.path("data")), ("JACO_RECOVERY_KEY", key.to_owned())];
        let environment = Environment::new(variables, "/nonexistent");
        let stdout = Buffer::default();
        let stderr = Buffer::default();
        let out = Box::new(stdout.clone());
        let err = Box::new(stderr.clone());
        let mut out = Output::to_writers(out, err, cli.global.output, || NOW);
        let result = Box::pin(jaco_cli::run(cli, &environment, &mut out)).await;
        printed(result, &mut out, &stdout, &stderr)
    }

    async fn restore(&self, args: &[&str]) -> String {
        self.restore_with(&self.key.to_text(), args).await
    }

    /// Starts the program itself.
    fn command(&self, data_dir: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        command.args(["restore", "--name", "one", "--input", &self.path("cluster.tar.gz")]);
        command.env("JACO_DATA_DIR", data_dir).env("JACO_RECOVERY_KEY", &*self.key.to_text());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command
    }
}

fn data_keys() -> DataKeys {
    DataKeys::from([(1, [7_u8; 32].into())])
}

#[tokio::test]
async fn the_content_of_a_backup_is_shown_without_a_key() {
    let backup = Backup::new();
    let shown = backup.restore_with("", &["--check"]).await;
    let expected = format!(
        "Cluster:        {CLUSTER}\nTaken at:       2026-05-28T20:26:40.000Z\nIndex:          4711\n\
         Version:        {}\nLeader:         one\nNodes:          one, two\nSecrets:        2\n\
         Configs:        1\nCertificates:   0\nTokens:         1\nFiles:          0\n\
         Opens with:     {}\n\nDEPLOYMENT  REVISION  REPLICAS\nshop        3         2\n",
        env!("CARGO_PKG_VERSION"),
        backup.key.recipient()
    );
    assert_eq!(shown, expected);
    let shown = backup.restore(&["--check", "-o", "json"]).await;
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!((&shown["key_opens"], &shown["nodes"][1]), (&true.into(), &"two".into()));
    let other = RecoveryKey::generate().to_text();
    let shown = backup.restore_with(&other, &["--check"]).await;
    assert!(shown.contains("Given key:      does not open it\n"), "{shown}");
    assert!(shown.contains("[exit 1]") && shown.contains("recovery_key_wrong"), "{shown}");
    assert!(!Path::new(&backup.path("data")).exists());
}

#[tokio::test]
async fn a_backup_is_handed_over_to_the_next_daemon() {
    let backup = Backup::new();
    let shown = backup.restore(&["--name", "one"]).await;
    let data = backup.path("data");
    let expected = format!(
        "Restored cluster {CLUSTER} of 2026-05-28T20:26:40.000Z to {data}\n[stderr]\n\
         The cluster is created when the daemon starts:\n  sudo systemctl enable --now jaco\n  \
         sudo jaco cluster status\nThen add hosts: new ones, or those that are left of two.\n  \
         sudo jaco node add USER@HOST...\nFinally, bring back the data of the hosts that are lost:\n  \
         sudo jaco volume restore --lost --wait\n"
    );
    assert_eq!(shown, expected);
    let staged = StagedRestore::find(Path::new(&data)).unwrap().unwrap();
    assert_eq!(staged.keys().unwrap(), data_keys());
    // The clock of this host is behind that of the cluster.
    let order = RestoreOrder { name: "one".parse().unwrap(), at: TAKEN_AT };
    assert_eq!(staged.order().unwrap(), order);
    let again = backup.restore(&["--name", "one"]).await;
    assert!(again.contains("data_directory_not_empty"), "{again}");
}

/// Runs a restoration that must be refused with this code and change nothing.
async fn refused(backup: &Backup, key: &str, code: ErrorCode) {
    let data = backup.path("data");
    let list = || {
        let entries = fs::read_dir(&data).into_iter().flatten();
        entries.map(|entry| entry.unwrap().file_name()).collect::<Vec<_>>()
    };
    let before = list();
    let shown = backup.restore_with(key, &["--name", "one"]).await;
    let expected = format!("[exit 1]\n[stderr]\nError: {}: ", code.as_str());
    assert!(shown.starts_with(&expected), "expected {expected}, got {shown}");
    assert_eq!(list(), before, "{shown}");
}

/// Returns a tar file with an entry outside of its directory.
fn escaping_tar() -> Vec<u8> {
    let name = b"../../etc/passwd";
    let mut header = tar::Header::new_gnu();
    // The builder refuses such names.
    header.as_old_mut().name[..name.len()].copy_from_slice(name);
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(1);
    header.set_cksum();
    let mut tar = tar::Builder::new(Vec::new());
    tar.append(&header, &b"x"[..]).unwrap();
    tar.into_inner().unwrap()
}

#[tokio::test]
async fn what_cannot_be_restored_is_refused_with_a_code_of_its_own() {
    let backup = Backup::new();
    let key = backup.key.to_text();
    let good = fs::read(backup.path("cluster.tar.gz")).unwrap();
    let mut damaged = good.clone();
    damaged[good.len() / 2] ^= 1;
    for (archive, code) in [
        (good[..good.len() - 1].to_vec(), ErrorCode::BackupTruncated),
        (damaged, ErrorCode::BackupDamaged),
        (b"#!/bin/sh\n".to_vec(), ErrorCode::RestoreInvalid),
        (frame_tar(&escaping_tar()).unwrap(), ErrorCode::RestoreInvalid),
    ] {
        backup.replace(&archive);
        refused(&backup, &key, code).await;
    }
    for (other, code) in [
        (Backup::of("99.0.0", &state().encode_to_vec()), ErrorCode::VersionMismatch),
        (Backup::of("0.1.1", b"no state"), ErrorCode::RestoreInvalid),
        (Backup::of("0.1.1", b""), ErrorCode::RestoreInvalid),
    ] {
        refused(&other, &other.key.to_text(), code).await;
    }
    backup.replace(&good);
    let other = RecoveryKey::generate().to_text();
    for wrong in [other.as_str(), &backup.key.recipient().to_string()] {
        refused(&backup, wrong, ErrorCode::RecoveryKeyWrong).await;
    }
    let data = backup.path("data");
    fs::create_dir(&data).unwrap();
    let daemon = File::create(Path::new(&data).join("lock")).unwrap();
    daemon.lock().unwrap();
    refused(&backup, &key, ErrorCode::DaemonRunning).await;
    drop(daemon);
    fs::create_dir(Path::new(&data).join("keys")).unwrap();
    refused(&backup, &key, ErrorCode::DataDirectoryNotEmpty).await;
}

#[test]
fn a_killed_restoration_has_done_everything_or_nothing() {
    const KILLS: u32 = 20;
    let backup = Backup::new();
    let started = Instant::now();
    assert!(backup.command(&backup.path("whole")).status().unwrap().success());
    let whole = started.elapsed();
    for n in 0..KILLS {
        let data = backup.path(&format!("killed-{n}"));
        let started = Instant::now();
        let mut child = backup.command(&data).spawn().unwrap();
        while started.elapsed() < whole * n / KILLS {
            std::hint::spin_loop();
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let ProcessOutput { status, stderr, .. } = backup.command(&data).output().unwrap();
        let stderr = String::from_utf8_lossy(&stderr);
        assert!(status.success() || stderr.contains("data_directory_not_empty"), "{n}: {stderr}");
        let staged = StagedRestore::find(Path::new(&data)).unwrap().unwrap();
        assert_eq!(staged.archive().unwrap().meta().taken_at, TAKEN_AT);
        assert_eq!(staged.keys().unwrap(), data_keys());
        assert_eq!(staged.order().unwrap().name.as_str(), "one");
    }
}

#[tokio::test]
async fn a_recovery_key_is_printed_once_and_never_sent() {
    let fake = FakeCluster::default();
    let created = jaco(&fake, &["cluster", "set", "recovery-key"]).await;
    let secret = created.lines().next().unwrap();
    let public = secret.parse::<RecoveryKey>().unwrap().recipient();
    let get = ["cluster", "get", "recovery-key"];
    assert_eq!(jaco(&fake, &get).await, format!("{public}\n"));
    fake.edit(|tables| tables.settings.clear());
    let set = jaco(&fake, &["cluster", "set", "recovery_key", secret]).await;
    assert_eq!(set, format!("recovery_key = {public}\n"));
    assert!(fake.calls().iter().all(|call| !call.contains("secret")), "{:?}", fake.calls());
    fake.refuse(ApiError::new(ErrorCode::VersionMismatch, "some nodes are too old"));
    let refused = jaco(&fake, &["cluster", "set", "recovery-key"]).await;
    assert!(refused.starts_with("[exit 1]\n") && !refused.contains("secret"), "{refused}");
}

#[tokio::test]
async fn a_recovery_key_that_the_cluster_may_use_is_printed() {
    let fake = FakeCluster::default();
    fake.refuse(ApiError::new(ErrorCode::QuorumLost, "too few voters answer"));
    let shown = jaco(&fake, &["cluster", "set", "recovery-key"]).await;
    assert!(shown.lines().next().unwrap().parse::<RecoveryKey>().is_ok(), "{shown}");
    assert!(shown.contains("[exit 1]") && shown.contains("Error: quorum_lost: "), "{shown}");
    assert!(shown.contains("warning: the cluster has not confirmed the recovery key"), "{shown}");
}

#[tokio::test]
async fn a_cluster_without_a_recovery_key_still_shows_its_operator_token() {
    let fake = FakeCluster::default();
    let old = fake.clone();
    // Refuses the call after the first one. It runs after each other task, so it is in time.
    tokio::spawn(poll_fn(move |context| {
        if old.calls().is_empty() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        old.refuse(ApiError::new(ErrorCode::ValidationFailed, "unknown setting"));
        Poll::Ready(())
    }));
    let created = jaco(&fake, &["cluster", "init", "--no-systemd-enable"]).await;
    assert!(created.contains("Operator token: abab"), "{created}");
    assert!(!created.contains("Recovery key:") && !created.contains("[exit"), "{created}");
    assert!(created.contains("`jaco cluster set recovery-key` creates one"), "{created}");
}

#[tokio::test]
async fn the_newest_backup_of_a_target_is_taken_unless_it_has_several_clusters() {
    let backup = Backup::new();
    let target = backup.path("");
    let check = async || backup.run("", &["--from", &target, "--check"]).await;
    assert!(check().await.contains("has no backup of a cluster"));

    let name = |cluster: &str, day| backup.path(&format!("{cluster}-2026052{day}T033000Z.tar.gz"));
    fs::write(name(CLUSTER, 4), "older").unwrap();
    fs::rename(backup.path("cluster.tar.gz"), name(CLUSTER, 5)).unwrap();
    assert!(check().await.contains("Index:          4711"));

    fs::write(name(&CLUSTER.replace('6', "7"), 6), "of another cluster").unwrap();
    assert!(check().await.contains("has backups of several clusters"));
}
