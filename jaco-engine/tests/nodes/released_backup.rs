//! Tests that this version restores a backup of a released version.

use std::fs::{self, File};

use jaco_backup::{BackupArchive, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{Apply, Goal, IssueToken, SetFile};
use jaco_model::model::{FileKind, Role};

use super::{
    certs::self_signed,
    cluster::archive,
    deploying::{reach, shop},
    restoring::{back_up, now},
    *,
};

/// The backup of a cluster with one of everything.
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released/backup-0.1.1.tar.gz");
const RECOVERY_KEY: &str =
    "jaco-recovery-secret-5a0f6c1e93b84d27a1c5e8f07b3d9264c8e1a25f4b7093d6e8f1027c5b4a39de";
const DOMAIN: &str = "shop.example.com";
/// The text of the file that the service mounts.
const MOUNTED: &str = "listen 80";

fn recovery_key() -> RecoveryKey {
    RECOVERY_KEY.parse().unwrap()
}

fn stack(greeting: &str) -> Apply {
    let content = archive(MOUNTED).0;
    Apply {
        jaco: "deployment: shop\n".to_owned(),
        compose: format!(
            "services:\n  web:\n    image: web:1\n    environment: {{GREETING: {greeting}}}\n    \
             secrets: [password]\n    volumes:\n      - {{type: bind, source: 'content:{content}', \
             target: /etc/web.conf, read_only: true}}\nsecrets: {{password: {{external: true}}}}\n"
        ),
        ..Apply::default()
    }
}

/// Writes the backup. After the release of its version, it stays as it is.
async fn write_backup(path: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    for (kind, name) in [(FileKind::Secret, "password"), (FileKind::Config, "motd")] {
        let name = name.parse().unwrap();
        let content = b"correct horse".to_vec();
        client.set_file(&SetFile { kind, name, content, deployments: Vec::new() }).await.unwrap();
    }
    let token = IssueToken {
        identity: "ci".parse().unwrap(),
        role: Role::Deployer,
        deployments: Vec::new(),
        allow_privileged: false,
        ttl: None,
        rotate: false,
    };
    client.issue_token(&token).await.unwrap();
    client.import_cert(&self_signed(DOMAIN)).await.unwrap();
    let (content, bytes) = archive(MOUNTED);
    client.put_content(content, bytes).await.unwrap();
    for (greeting, revision) in [("hello", 1), ("servus", 2)] {
        client.apply(stack(greeting)).await.unwrap();
        reach(&client, Goal::Running, Some(revision)).await;
    }
    fs::copy(back_up(&node, &recovery_key(), dir.path()), path).unwrap();
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_backup_of_a_released_version_is_restored_whole() {
    let path = Path::new(BACKUP);
    if !path.exists() && std::env::var_os("JACO_WRITE_DOCS").is_some() {
        write_backup(path).await;
    }
    assert!(path.exists(), "{BACKUP} is missing: write it with JACO_WRITE_DOCS=1");
    let dir = tempfile::tempdir().unwrap();
    let backup = BackupArchive::open(File::open(path).unwrap()).unwrap();
    let keys = backup.open_keys(&RecoverySecret::Key(recovery_key())).unwrap();
    let order = RestoreOrder { name: "node-a".parse().unwrap(), at: now() };
    StagedRestore::create(&dir.path().join("data"), path, &keys, &order).unwrap();

    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    let client = node.client();
    // The containers mount the secret and the file.
    reach(&client, Goal::Running, Some(2)).await;
    let history = client.history(&shop()).await.unwrap();
    assert_eq!(history.iter().map(|revision| revision.number).collect::<Vec<_>>(), [2, 1]);
    let fetched = client.deployment(&shop(), None, true).await.unwrap();
    assert!(format!("{:?}", fetched.document).contains("servus"), "it can be decrypted");
    assert_eq!(client.missing_contents(&[archive(MOUNTED).0]).await.unwrap(), []);
    for (kind, expected) in [(FileKind::Secret, "password"), (FileKind::Config, "motd")] {
        let files = client.files(kind).await.unwrap();
        assert_eq!(files.iter().map(|file| file.name.as_str()).collect::<Vec<_>>(), [expected]);
    }
    let tokens = client.tokens().await.unwrap();
    assert_eq!(tokens.iter().map(|t| t.identity.as_str()).collect::<Vec<_>>(), ["admin", "ci"]);
    let certificates = client.certs(None).await.unwrap();
    assert_eq!(certificates.iter().map(|c| c.domain.as_str()).collect::<Vec<_>>(), [DOMAIN]);
    node.shutdown().await.unwrap();
}
