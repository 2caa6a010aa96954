//! Tests that a node reports the parts that it was built without.
//!
//! Other crates of the workspace turn all features on, so these tests run only with
//! `cargo test -p jaco-engine --no-default-features --test left_out`.
#![cfg(not(any(
    feature = "notifications",
    feature = "registry",
    feature = "s3",
    feature = "usage-history"
)))]
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::{fmt::Debug, net::TcpListener, time::Duration};

use jaco_client::{Error, NewRegistryLogin, UsageQuery};
use jaco_engine::{Node, NodeConfig};
use jaco_model::model::{NotificationChannel, NotificationKind};
use jaco_runtime::testing::FakeRuntime;
use jaco_test_machine::reserve_address;

#[track_caller]
fn assert_names_feature<T: Debug>(result: Result<T, Error>, feature: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(&format!("without the feature `{feature}`")), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_each_part_that_it_lacks() {
    let directory = tempfile::tempdir().unwrap();
    let config = NodeConfig::new(directory.path().join("data")).named("a".parse().unwrap());
    let node = Node::builder(config).runtime(FakeRuntime::new()).start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    let server = TcpListener::bind(reserve_address()).unwrap();
    let address = server.local_addr().unwrap();

    let channel = NotificationChannel::new(NotificationKind::Slack, format!("http://{address}/"));
    assert_names_feature(client.add_notification_target("chat", channel).await, "notifications");

    let registry = address.to_string().parse().unwrap();
    let login = NewRegistryLogin::new(registry, "bob".to_owned(), "secret".to_owned());
    assert_names_feature(client.log_in_to_registry(&login).await, "registry");

    client.set_setting("backup_target", &format!("s3+http://{address}/backups")).await.unwrap();
    assert_names_feature(client.test_backup_targets().await, "s3");

    let query = UsageQuery::new(Duration::from_secs(3600), 10);
    assert_eq!(client.usage_history(&query).await.unwrap().missing_nodes, ["a"]);

    node.shutdown().await.unwrap();
}
