//! Tests that the daemon records what another program has done to its host.

use std::fs;

use jaco_model::model::{AuditKind, NodeVersion};

use super::*;

#[tokio::test]
async fn an_upgrade_is_in_the_audit_log_once_and_ends_the_hold_of_the_version_before() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let files = dir.path().join("data/upgrade");
    let record = |outcome: &str, finished_at: &str| {
        let text = format!(
            r#"{{"from":"0.1.0","to":"0.1.1","url":null,"outcome":"{outcome}","held":false,
                "message":"","finished_at":{finished_at},"user":"alice"}}"#
        );
        fs::write(files.join("record.json"), text).unwrap();
    };
    let events = |node: &Node| {
        let state = node.membership().unwrap().state.newest();
        let events = state.audit_after(0).filter(|event| event.kind == AuditKind::UpgradeSucceeded);
        events.map(|event| event.payload["user"].clone()).collect::<Vec<_>>()
    };
    let is_held = |client: Client| async move {
        let nodes = client.nodes().await.ok()?;
        Some(NodeVersion::from(nodes.first()?.node.facts.version.as_str()).held.is_some())
    };
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    node.shutdown().await.unwrap();

    // The new daemon starts while the upgrade is not finished.
    fs::create_dir_all(&files).unwrap();
    record("running", "null");
    fs::write(files.join("held-version"), "0.1.0\n").unwrap();
    let node = start(dir.path(), &runtime).await;
    let client = node.client();
    eventually(&client, "a held node", |c| async { is_held(c).await.filter(|held| *held) }).await;
    assert!(events(&node).is_empty());
    record("succeeded", r#""2026-05-25T03:30:00Z""#);
    eventually(&client, "the event", |_| {
        std::future::ready((events(&node) == ["alice"]).then_some(()))
    })
    .await;
    eventually(&client, "its own version", |c| async { is_held(c).await.filter(|held| !held) })
        .await;
    assert!(!files.join("held-version").exists());
    node.shutdown().await.unwrap();

    // The daemon may end before it has marked the event. Then the cluster remembers the request.
    let _ = fs::remove_file(files.join("audited"));
    let node = start(dir.path(), &runtime).await;
    eventually(&node.client(), "a new mark", |_| {
        std::future::ready(files.join("audited").exists().then_some(()))
    })
    .await;
    assert_eq!(events(&node), ["alice"]);
    node.shutdown().await.unwrap();
}
