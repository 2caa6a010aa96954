//! Tests published ports of a whole node.

use std::net::TcpListener;

use jaco_client::{Apply, Goal, Wait, WaitResult};
use jaco_test_machine::reserve_address;

use super::{
    certs::start_node,
    deploying::{reach, shop, stack},
    *,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_ports_alone_is_waited_for_until_the_node_has_tried_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), "node-a").await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    client.apply(stack("hello", 1)).await.unwrap();
    reach(&client, Goal::Running, Some(1)).await;

    let taken = TcpListener::bind(reserve_address()).unwrap();
    let port = taken.local_addr().unwrap().port();
    let former = stack("hello", 1);
    let published = format!("image: web:1\n    ports: ['{port}:80']\n");
    let compose = former.compose.replace("image: web:1\n", &published);
    client.apply(Apply { compose, ..former }).await.unwrap();
    let goal = Goal::Running;
    let revision = Some(2);
    let timeout = TEST_TIMEOUT;
    let wait = Wait { deployment: shop(), service: None, goal, revision, timeout };
    let mut reason = None;
    let waiting = client.wait(&wait, |view| {
        reason = view.deployment(&shop()).and_then(|deployment| deployment.reason.clone());
    });
    assert_eq!(waiting.await.unwrap(), WaitResult::Reached);
    let expected = format!("node-a cannot listen on port {port}/tcp");
    assert!(reason.as_ref().is_some_and(|why| why.starts_with(&expected)), "{reason:?}");
    node.shutdown().await.unwrap();
}
