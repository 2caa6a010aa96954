//! Tests backups that are taken from running nodes and from the data directory of a stopped one.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Cursor},
    path::PathBuf,
    time::SystemTime,
};

use jaco_backup::{BackupArchive, BackupError, RecoveryKey, RecoverySecret};
use jaco_client::{Apply, BackupOptions, IssueToken};
use jaco_engine::backup::open_stopped;
use jaco_model::model::{AuditKind, Digest, Role, Timestamp};
use jaco_state::state::{State, snapshot};

use super::{
    cluster::{TestNode, archive, three_voters},
    remote::RemoteTestNode,
    *,
};

type Backup = BackupArchive<Cursor<Vec<u8>>>;

async fn back_up(client: &Client, options: &BackupOptions) -> Result<Backup, Error> {
    let mut file = Vec::new();
    let write = |piece: &[u8]| {
        file.extend_from_slice(piece);
        Ok(())
    };
    let bytes = client.backup(options, write).await?;
    assert_eq!(bytes, file.len() as u64);
    Ok(BackupArchive::open(Cursor::new(file)).unwrap())
}

fn state_of(backup: &Backup) -> State {
    snapshot::read(backup.snapshot()).unwrap()
}

/// Creates a recovery key for the cluster.
async fn set_recovery_key(client: &Client) -> RecoveryKey {
    let key = RecoveryKey::generate();
    client.set_setting("recovery_key", &key.recipient().to_string()).await.unwrap();
    key
}

/// Applies a manifest that mounts a file, which only a majority of the voters stores.
async fn mount_a_file(hosts: &[TestNode]) {
    for host in hosts {
        host.runtime.add_image("web:1");
    }
    let (content, file) = archive("listen 80");
    let client = hosts[0].client();
    client.put_content(content, file).await.unwrap();
    let apply = Apply {
        jaco: "deployment: shop\nservices: [{name: web, placement: hosts, hosts: [a]}]\n".into(),
        compose: format!(
            "services: {{web: {{image: web:1, volumes: [{{type: bind, source: 'content:{content}', target: /etc/web.conf, read_only: true}}]}}}}\n"
        ),
        ..Apply::default()
    };
    client.apply(apply).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_takes_a_complete_backup_and_records_it() {
    let hosts = three_voters().await;
    let refused = back_up(&hosts[1].client(), &BackupOptions::default()).await;
    assert_eq!(code(refused), ErrorCode::RecoveryKeyMissing);
    let key = set_recovery_key(&hosts[0].client()).await;
    mount_a_file(&hosts).await;
    let mut indexes = Vec::new();
    for (n, host) in hosts.iter().enumerate() {
        // A write through another node is in the backup as soon as it is acknowledged.
        let writer = hosts[(n + 1) % 3].client();
        writer.set_setting("revision_retention", &(n + 5).to_string()).await.unwrap();
        let mut backup = back_up(&host.client(), &BackupOptions::default()).await.unwrap();
        let keys = backup.open_keys(&RecoverySecret::Key(key.clone())).unwrap();
        let state = state_of(&backup);
        assert_eq!(state.settings().entries()["revision_retention"], (n + 5).to_string());
        let meta = backup.meta().clone();
        assert_eq!((meta.snapshot_index, meta.stale), (state.index(), false));
        assert_eq!((meta.contents.len(), meta.missing_contents.len()), (1, 0));
        assert!(meta.leader.is_some() && meta.snapshot_term > 0, "{meta:?}");
        let mut files = 0;
        let count = |_: &Digest, _: &[u8]| {
            files += 1;
            Ok::<_, BackupError>(())
        };
        backup.read_contents(count).unwrap();
        assert_eq!((files, keys.len()), (1, 1));
        indexes.push(state.index().to_string());
    }
    let state = hosts[0].node.membership().unwrap().raft.present().await.unwrap();
    let events = state.audit_after(0).filter(|event| event.kind == AuditKind::BackupTaken);
    let recorded: Vec<_> = events.map(|event| event.payload["index"].clone()).collect();
    assert_eq!(recorded, indexes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_gives_what_it_has() {
    let mut hosts = three_voters().await;
    hosts[0].client().set_setting("revision_retention", "7").await.unwrap();
    let survivor = hosts.remove(0);
    for lost in hosts {
        lost.node.shutdown().await.unwrap();
    }
    let mut options = BackupOptions::default();
    options.stale = true;
    let refused = back_up(&survivor.client(), &options).await;
    assert_eq!(code(refused), ErrorCode::RecoveryKeyMissing);
    let key = RecoveryKey::from_passphrase("correct horse battery").unwrap();
    options.recipients = vec![key.recipient()];
    let backup = back_up(&survivor.client(), &options).await.unwrap();
    assert!(backup.meta().stale);
    let passphrase = RecoverySecret::Passphrase("correct horse battery".to_owned().into());
    assert_eq!(backup.open_keys(&passphrase).unwrap().len(), 1);
    assert_eq!(state_of(&backup).settings().entries()["revision_retention"], "7");
}

/// Returns all files below a directory with their contents.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => drop(found.insert(path.clone(), fs::read(&path).unwrap())),
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_file_of_a_manifest_is_fetched_from_another_node() {
    let hosts = three_voters().await;
    let key = set_recovery_key(&hosts[0].client()).await;
    mount_a_file(&hosts).await;
    let stored = hosts[0].dir.path().join("data/contents");
    let (path, mut damaged) = files(&stored).pop_first().unwrap();
    *damaged.last_mut().unwrap() ^= 1;
    fs::write(&path, &damaged).unwrap();
    let mut backup = back_up(&hosts[0].client(), &BackupOptions::default()).await.unwrap();
    backup.open_keys(&RecoverySecret::Key(key)).unwrap();
    assert_eq!(backup.meta().contents.len(), 1);
    let compare = |_: &Digest, sealed: &[u8]| {
        assert!(sealed != damaged, "nobody could open the file");
        Ok::<_, BackupError>(())
    };
    backup.read_contents(compare).unwrap();
}

#[tokio::test]
async fn the_data_directory_of_a_stopped_node_gives_a_backup_and_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let open = || {
        let now = Timestamp::from_system_time(SystemTime::now());
        open_stopped(&data, Vec::new(), "0.1.1", now)
    };
    assert_eq!(open().unwrap_err().code(), ErrorCode::BackupFailed, "there is no directory");
    assert!(!data.exists());
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let key = set_recovery_key(&node.client()).await;
    let last = node.membership().unwrap().state.newest();
    assert_eq!(open().unwrap_err().code(), ErrorCode::DaemonRunning);
    node.shutdown().await.unwrap();

    let before = files(&data);
    let source = open().unwrap();
    assert!(source.state.index() >= last.index());
    assert_eq!((source.recipients.len(), source.stale), (1, true));
    let mut file = Vec::new();
    source.write(&mut file).unwrap();
    assert!(files(&data) == before, "the directory has changed");
    let backup = BackupArchive::open(Cursor::new(file)).unwrap();
    assert_eq!(backup.open_keys(&RecoverySecret::Key(key)).unwrap().len(), 1);
    let node = start(dir.path(), &runtime).await;
    assert!(node.status().await.unwrap().initialized);
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_target_that_is_full_gets_no_end() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    set_recovery_key(&node.client()).await;
    let full = |_: &[u8]| Err(io::ErrorKind::StorageFull.into());
    let error = node.client().backup(&BackupOptions::default(), full).await.unwrap_err();
    assert!(matches!(error, Error::Write { .. }), "{error:?}");
    // The node gives up the rest and goes on.
    back_up(&node.client(), &BackupOptions::default()).await.unwrap();
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_administrator_of_some_deployments_gets_no_backup() {
    let remote = RemoteTestNode::start().await;
    let request = IssueToken {
        identity: "shop".parse().unwrap(),
        role: Role::Admin,
        deployments: vec!["shop".to_owned()],
        allow_privileged: false,
        ttl: None,
        rotate: false,
    };
    let token = remote.node.client().issue_token(&request).await.unwrap().token;
    let refused = back_up(&remote.with_token(&token).await, &BackupOptions::default()).await;
    assert_eq!(code(refused), ErrorCode::PermissionDenied);
}
