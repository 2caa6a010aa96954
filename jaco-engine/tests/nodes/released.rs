//! Tests that this version opens the data of a released version.

use std::fs;

use jaco_client::{Apply, Goal, StatusQuery};
use jaco_engine::testing::SimulatedClock;
use jaco_model::model::{FileKind, FileSummary, ReplicaState, Timestamp};
use jaco_raft::pki::{Credentials, NodeFiles};

use super::{
    deploying::{reach, shop},
    *,
};

/// The data directory of a node of 0.1.0 with a deployment of four revisions.
const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/nodes/released-0.1.0");

/// The compose file of the current revision.
const COMPOSE: &str = r#"
services:
  web:
    image: 10.98.3.254:5000/bb:1
    pull_policy: never
    environment: {PASSWORD: hunter4}
    command: ["sh","-c","mkdir -p /w; echo hello > /w/index.html; exec httpd -f -p 80 -h /w"]
    stop_grace_period: 1s
    ports: ["6000:80"]
    secrets: [dbpw]
    networks: [front, back]
    healthcheck: {test: ["CMD","ls","/"], interval: 2s}
  db:
    image: 10.98.3.254:5000/bb:1
    pull_policy: never
    command: [sleep, "86400"]
    stop_grace_period: 1s
    volumes: ["data:/data"]
    networks: [back]
  nightly: {image: "10.98.3.254:5000/bb:1", pull_policy: never, command: [echo, tick]}
secrets: {dbpw: {external: true}}
networks: {front: {}, back: {internal: true}}
volumes: {data: {}}
"#;
const JACO: &str = r#"
deployment: shop
services: [{name: web, replicas: 2}, {name: nightly, schedule: "*/5 * * * *"}]
routes:
  - {domain: shop.example.com, service: web, port: 80, tls: "off"}
  - {domain: own.example.com, service: web, port: 80, tls: own.example.com}
"#;

pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.as_ref().unwrap().path();
        let target = to.join(entry.unwrap().file_name());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(&path, target).unwrap();
        }
    }
}

#[tokio::test]
async fn the_data_of_a_released_version_opens_whole() {
    let dir = tempfile::tempdir().unwrap();
    copy(Path::new(DATA), &dir.path().join("data"));
    let runtime = Arc::new(FakeRuntime::new());
    runtime.add_image("10.98.3.254:5000/bb:1");
    let mut config = config(dir.path());
    config.name = None;
    let node = Node::builder(config).runtime(runtime.clone()).start().await.unwrap();
    let client = node.client();
    eventually(&client, "a leader", |c| async move { c.cluster_status().await.unwrap().leader })
        .await;
    reach(&client, Goal::Running, Some(4)).await;

    let history = client.history(&shop()).await.unwrap();
    assert_eq!(history.iter().map(|r| r.number).collect::<Vec<_>>(), [4, 3, 2, 1]);
    let fetched = client.deployment(&shop(), None, true).await.unwrap();
    assert!(format!("{:?}", fetched.document).contains("hunter4"), "it can be unsealed");
    // The same files lead to the same containers, so an apply replaces none.
    let same = Apply { jaco: JACO.to_owned(), compose: COMPOSE.to_owned(), ..Apply::default() };
    let applied = client.apply(Apply { dry_run: true, ..same }).await.unwrap();
    let effects: Vec<&str> =
        applied.differences.iter().filter_map(|d| d.effect.as_deref()).collect();
    let harmless = ["no replica restarts", "nothing is restarted"];
    assert!(effects.iter().all(|effect| harmless.contains(effect)), "{effects:?}");
    let names = |files: Vec<FileSummary>| -> Vec<String> {
        files.iter().map(|file| file.name.to_string()).collect()
    };
    assert_eq!(names(client.files(FileKind::Secret).await.unwrap()), ["dbpw"]);
    assert_eq!(names(client.files(FileKind::Config).await.unwrap()), ["motd"]);
    let tokens = client.tokens().await.unwrap();
    assert_eq!(tokens.iter().map(|t| t.identity.as_str()).collect::<Vec<_>>(), ["admin", "ci"]);
    // The fake engine has none of the containers, so the replicas get new ones.
    eventually(&client, "the replicas of before to run", |client| async move {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let running = view.replicas().filter(|r| r.state == ReplicaState::Running);
        let running: Vec<String> = running.map(|r| r.id.to_string()).collect();
        (running == ["shop.db.1", "shop.web.1", "shop.web.4"]).then_some(())
    })
    .await;
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_data_of_a_released_version_opens_after_its_certificate_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    copy(Path::new(DATA), &dir.path().join("data"));
    let files = NodeFiles::at(dir.path().join("data/node"));
    let now = Timestamp(1_900_000_000_000);
    let mut config = config(dir.path());
    config.name = None;
    let node = Node::builder(config)
        .runtime(Arc::new(FakeRuntime::new()))
        .clock(Arc::new(SimulatedClock::at(now)))
        .start()
        .await
        .unwrap();
    let renewed = eventually(&node.client(), "a new certificate", |_| {
        let (_, identity) = files.load(node.name()).unwrap().unwrap();
        // The key is written before the certificate.
        let validity = Credentials::new(&identity).ok().map(|credentials| credentials.validity());
        std::future::ready(validity.filter(|validity| validity.not_after > now))
    })
    .await;
    assert!(renewed.not_before <= now);
    node.client().set_setting("revision_retention", "7").await.unwrap();
    node.shutdown().await.unwrap();
}
