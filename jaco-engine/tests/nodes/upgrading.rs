//! Tests what a daemon does for upgrades: it passes requests on, and reports an earlier version until they are finished.

use std::fs;

use jaco_client::Release;
use jaco_model::{
    build,
    model::{NodeUpgrade, NodeVersion, UpgradeMode, UpgradeOutcome},
};
use serde_json::{Value, json};

use super::{cluster::cluster, *};

/// Waits until the cluster knows the only node with this held version.
async fn wait_until_held(client: &Client, held: Option<&str>) {
    eventually(client, "another version", |c| async move {
        let nodes = c.nodes().await.ok()?;
        let version = NodeVersion::from(nodes[0].node.facts.version.as_str());
        let is_own = version.running() == build::full_version();
        (is_own && version.held.as_deref() == held).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_held_node_can_return_to_the_version_before_until_its_upgrade_is_finished() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    wait_until_held(&node.client(), None).await;
    node.shutdown().await.unwrap();

    let held = dir.path().join("data/upgrade/held-version");
    fs::create_dir_all(held.parent().unwrap()).unwrap();
    fs::write(&held, "0.1.0\n").unwrap();
    let request = held.with_file_name("request.json");
    fs::write(&request, "{}").unwrap();
    let node = start(dir.path(), &runtime).await;
    assert!(!request.exists(), "it could be carried out much later");
    let client = node.client();
    wait_until_held(&client, Some("0.1.0")).await;
    let refused = client.set_setting("revision_retention", "7").await;
    assert_eq!(code(refused), ErrorCode::VersionMismatch);

    let finished = client.finish_upgrade(node.name()).await.unwrap();
    assert_eq!(finished.version.held, None);
    assert!(!held.exists());
    wait_until_held(&client, None).await;
    client.set_setting("revision_retention", "7").await.unwrap();
    node.shutdown().await.unwrap();
}

/// Takes the next request for an upgrade like the program that carries it out.
async fn take_request(data: &Path) -> Value {
    let path = data.join("upgrade/request.json");
    let taken = async {
        loop {
            if let Ok(text) = fs::read(&path) {
                fs::remove_file(&path).unwrap();
                return serde_json::from_slice(&text).unwrap();
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, taken).await.expect("a request")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_passes_requests_for_upgrades_on() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    let b = "b".parse().unwrap();
    let data = hosts[1].dir.path().join("data");
    let url = "https://example.com/jaco-0.2.0-linux-x86_64.tar.gz".to_owned();
    let release = Release { url: url.clone(), allow_downgrade: false };
    let (request, started) = tokio::join!(take_request(&data), client.start_upgrade(&b, &release));
    assert_eq!(request, json!({"url": url, "allow_downgrade": false, "back": false}));
    assert_eq!(started.unwrap().last, None);

    let record = json!({"from": "0.1.1", "to": "0.2.0", "url": url, "outcome": "refused",
        "message": "the signature is wrong", "held": false, "finished_at": "2027-01-02T03:04:05Z"});
    fs::write(data.join("upgrade/record.json"), record.to_string()).unwrap();
    client.set_upgrade_mode(&b, UpgradeMode::Paused).await.unwrap();
    let NodeUpgrade { node, mode, last, not_ready, .. } = client.node_upgrade(&b).await.unwrap();
    assert_eq!((node, mode, not_ready), (b.clone(), UpgradeMode::Paused, None));
    assert_eq!(last.map(|record| record.outcome), Some(UpgradeOutcome::Refused));
    let a = client.node_upgrade(&"a".parse().unwrap()).await.unwrap();
    assert_eq!((a.mode, a.last), (UpgradeMode::Normal, None));

    let (request, reverted) = tokio::join!(take_request(&data), client.revert_upgrade(&b));
    assert_eq!(request, json!({"url": "", "allow_downgrade": false, "back": true}));
    assert_eq!(reverted.unwrap().mode, UpgradeMode::Normal, "the version before could not end it");
}
