//! Tests that this version opens the data directory and restores the backup that the released 0.1.1 (6d25d42) wrote.

use std::fs::File;

use flate2::read::GzDecoder;
use jaco_backup::{BackupArchive, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{Goal, StatusQuery};
use jaco_engine::{node::check_data, testing::SimulatedClock};
use jaco_model::model::{ReplicaState, Role, Timestamp};
use jaco_state::seal::ROUTE_PASSWORD;

use super::{
    deploying::{reach, shop},
    *,
};

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released/data-6d25d42.tar.gz");
const BACKUP: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released/backup-6d25d42.tar.gz");
const RECOVERY_KEY: &str =
    "jaco-recovery-secret-18d39de6a8f2dc20bd0000f2b38aa05e07ce73b3b73ee3c1379638c082f1ff75";
const NODE_NAME: &str = "cn3-1";
/// The minute after the data was written, in December 2026.
const AFTER_RELEASE: Timestamp = Timestamp(1_798_279_320_000);
/// A time in 2030. The node certificate in the data directory expires in March 2027.
const AFTER_EXPIRY: Timestamp = Timestamp(1_900_000_000_000);

/// Starts the node in `dir` with its clock at `now`, and asserts that it contains everything that 0.1.1 stored.
async fn assert_starts_whole(dir: &Path, now: Timestamp) {
    let runtime = Arc::new(FakeRuntime::at(now));
    runtime.add_image("10.98.3.254:5000/bb:1");
    let node = Node::builder(config(dir).named(NODE_NAME.parse().unwrap()))
        .runtime(runtime.clone())
        .clock(Arc::new(SimulatedClock::at(now)))
        .start()
        .await
        .unwrap();
    let client = node.client();
    eventually(&client, "a leader", |c| async move { c.cluster_status().await.unwrap().leader })
        .await;
    assert_containers(&client, &runtime).await;
    reach(&client, Goal::Running, Some(3)).await;
    assert_deployment(&client).await;
    assert_credentials(&client).await;
    assert_volumes(&client).await;
    assert_route_password(&node);
    node.shutdown().await.unwrap();
}

/// Decrypts the password in the state, because the API never returns it.
pub(super) fn assert_route_password(node: &Node) {
    let membership = node.membership().unwrap();
    let state = membership.state.newest();
    let (_, route) = state.active_routes_of_domain("staff.example.com").next().unwrap();
    let password = membership.keyring.open(ROUTE_PASSWORD, &route.options.basic_auth["staff"]);
    assert_eq!(password.unwrap().as_slice(), b"letmein");
}

/// Asserts that the replicas keep their ids, and that their containers get the secret and the sent files.
async fn assert_containers(client: &Client, runtime: &FakeRuntime) {
    // The fake engine has none of the containers, so the replicas get new ones.
    let web = eventually(client, "the previous replicas to run", |client| async move {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let running = view.replicas().filter(|r| r.state == ReplicaState::Running);
        let ids = running.map(|r| r.id.to_string()).filter(|id| !id.starts_with("shop.nightly"));
        let containers = runtime.containers().into_iter();
        let web: Vec<_> = containers.filter(|c| c.name.contains("shop.web")).collect();
        let expected = ["shop.db.1", "shop.web.3", "shop.web.4", "shop.web.5"];
        (ids.eq(expected) && web.len() == 3).then_some(web)
    })
    .await;
    for (path, expected) in [
        ("/run/secrets/dbpw", "s3cret"),
        ("/site/index.html", "hello\n"),
        ("/etc/app.conf", "mode=test\n"),
    ] {
        let content = runtime.file(&web[0].id, path).map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(content.as_deref(), Some(expected), "{path}");
    }
}

async fn assert_deployment(client: &Client) {
    let history = client.history(&shop()).await.unwrap();
    assert_eq!(history.iter().map(|revision| revision.number).collect::<Vec<_>>(), [3, 2, 1]);
    for (revision, password) in [(1, "hunter1"), (3, "hunter2")] {
        let document = client.deployment(&shop(), Some(revision), true).await.unwrap().document;
        assert!(format!("{document:?}").contains(password), "revision {revision} is decrypted");
    }
    for (domain, users) in [("shop.example.com", &[][..]), ("staff.example.com", &["staff"])] {
        let routes = client.route(domain).await.unwrap().stored.routes;
        let route = &routes[0].route;
        assert_eq!((routes.len(), route.service.as_str(), route.port), (1, "web", 80));
        assert_eq!(route.options.basic_auth.keys().collect::<Vec<_>>(), users);
    }
}

async fn assert_credentials(client: &Client) {
    let tokens = client.tokens().await.unwrap();
    let roles: Vec<_> = tokens.iter().map(|token| (token.identity.as_str(), token.role)).collect();
    assert_eq!(roles, [("admin", Role::Admin), ("ci", Role::Deployer)]);
    assert_eq!(tokens[1].deployments, ["shop*"]);
    // The user name is encrypted together with the password.
    let logins = client.registry_logins().await.unwrap();
    let logins: Vec<_> = logins
        .iter()
        .map(|login| (login.registry.to_string(), login.username.as_deref()))
        .collect();
    assert_eq!(logins, [("10.98.3.254:5000".to_owned(), Some("reader"))]);
}

async fn assert_volumes(client: &Client) {
    let volumes = client.volume_details(false).await.unwrap();
    let volumes = Vec::from_iter(volumes.into_iter().map(|volume| volume.summary));
    // `jaco_old_e` was being removed, which the node may have finished by now.
    let volumes = volumes.iter().filter(|volume| volume.name != "jaco_old_e");
    let mut found: Vec<_> = volumes
        .map(|v| (v.name.as_str(), v.node.as_str(), v.deployment.as_str(), v.kept))
        .collect();
    found.sort_unstable();
    let anonymous = ("jaco.shop.db.1_scratch", NODE_NAME, "shop", false);
    let of_deleted_deployment = ("jaco_old_d", NODE_NAME, "old", true);
    let named = ("jaco_shop_data", NODE_NAME, "shop", false);
    assert_eq!(found, [anonymous, of_deleted_deployment, named]);
}

#[tokio::test]
async fn the_data_opens_whole_before_and_after_its_certificate_expires() {
    for now in [AFTER_RELEASE, AFTER_EXPIRY] {
        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(GzDecoder::new(File::open(DATA).unwrap())).unpack(dir.path()).unwrap();
        check_data(&dir.path().join("data")).unwrap();
        assert_starts_whole(dir.path(), now).await;
    }
}

#[tokio::test]
async fn the_backup_is_restored_whole() {
    let dir = tempfile::tempdir().unwrap();
    let backup = BackupArchive::open(File::open(BACKUP).unwrap()).unwrap();
    let keys = backup.open_keys(&RecoverySecret::Key(RECOVERY_KEY.parse().unwrap())).unwrap();
    let order = RestoreOrder { name: NODE_NAME.parse().unwrap(), at: AFTER_EXPIRY };
    StagedRestore::create(&dir.path().join("data"), Path::new(BACKUP), &keys, &order).unwrap();
    assert_starts_whole(dir.path(), AFTER_EXPIRY).await;
}
