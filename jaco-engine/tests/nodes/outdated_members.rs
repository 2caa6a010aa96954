//! Tests the version gate with whole nodes. A hold makes a node count as an earlier version.

use std::fs;

use jaco_client::Apply;
use jaco_control::rpc::Gate;
use jaco_engine::node::check_data;
use jaco_model::{
    error::ApiError,
    model::{Actor, NodeFacts, ReplicaState},
    pb,
};
use jaco_raft::{clock::SystemClock, raft::Admits as _};
use jaco_state::{
    command::{Command, UpdateNode},
    version_gate::has_outdated_member,
};

use super::{
    cluster::{TestNode, cluster, start_node, wait_until_ready},
    *,
};

/// Restarts the last node as after an upgrade from this version that is not finished.
async fn hold_last(hosts: &mut Vec<TestNode>, version: &str) {
    let TestNode { node, runtime, dir } = hosts.pop().unwrap();
    let name = node.name().to_string();
    node.shutdown().await.unwrap();

    let data = dir.path().join("data");
    fs::create_dir_all(data.join("upgrade")).unwrap();
    fs::write(data.join("upgrade/held-version"), version).unwrap();
    let node = start_node(data, &name, &runtime).await;
    hosts.push(TestNode { node, runtime, dir });

    for host in &*hosts {
        eventually(&host.client(), "the held version", |_| async {
            let state = host.node.membership()?.state.newest();
            (state.rules().to_string() == version).then_some(())
        })
        .await;
        wait_until_ready(&host.client(), hosts.len()).await;
    }
}

/// Waits until this many replicas run.
async fn wait_until_running(client: &Client, count: usize) {
    eventually(client, "the replicas", |client| async move {
        let view = client.status(&Default::default()).await.ok()?;
        let running = view.replicas().filter(|replica| replica.state == ReplicaState::Running);
        (running.count() == count).then_some(())
    })
    .await;
}

/// Starts a cluster in which `a` and `b` run one replica each, and `b` counts as 0.1.2.
async fn outdated_cluster() -> Vec<TestNode> {
    let mut hosts = cluster(&["a", "b"]).await;
    for host in &hosts {
        host.runtime.add_image("web:1");
    }
    let apply = Apply {
        jaco: "deployment: shop\n".into(),
        compose: "services: {web: {image: 'web:1', deploy: {replicas: 2}}}\n".into(),
        ..Apply::default()
    };
    hosts[0].client().apply(apply).await.unwrap();
    wait_until_running(&hosts[0].client(), 2).await;

    hold_last(&mut hosts, "0.1.2").await;
    hosts
}

fn refusal<T: std::fmt::Debug>(result: Result<T, Error>) -> ApiError {
    match result {
        Err(Error::Api(error)) if error.code == ErrorCode::VersionMismatch => error,
        other => panic!("expected `version_mismatch`, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_an_outdated_member_serves_but_accepts_no_changes() {
    let hosts = outdated_cluster().await;
    let b = hosts[1].node.name();
    for host in &hosts {
        let error = refusal(host.client().set_setting("revision_retention", "7").await);
        assert!(error.message.contains("but b runs 0.1.4"), "{error}");
        assert!(error.details["hint"].contains("`jaco cluster upgrade finish`"), "{error:?}");
        assert_eq!(refusal(host.client().trash().await).code, ErrorCode::VersionMismatch);
    }
    let client = hosts[0].client();
    wait_until_running(&client, 2).await;
    eventually(&client, "a ready node", |client| async move {
        client.node_upgrade(b).await.ok()?.not_ready.is_none().then_some(())
    })
    .await;
    let membership = hosts[0].node.membership().unwrap();
    eventually(&client, "a paused scheduler", |_| async {
        let scheduler =
            membership.board.tasks().into_iter().find(|task| task.name == "schedule")?;
        scheduler.error.filter(|error| error.code == ErrorCode::VersionMismatch)
    })
    .await;

    client.finish_upgrade(b).await.unwrap();
    eventually(&client, "a change", |client| async move {
        client.set_setting("revision_retention", "7").await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_removal_of_an_outdated_member_ends_the_pause() {
    let hosts = outdated_cluster().await;
    let client = hosts[0].client();
    let b = hosts[1].node.name();
    let error = refusal(client.remove_node(b, false).await);
    assert!(error.details["hint"].contains("`jaco node remove b --force`"), "{error:?}");

    client.remove_node(b, true).await.unwrap();
    wait_until_ready(&client, 1).await;
    assert!(!has_outdated_member(&hosts[0].node.membership().unwrap().state.newest()));
    wait_until_running(&client, 2).await;
    assert_eq!(hosts[0].runtime.containers().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_too_old_cannot_join_and_keeps_its_token() {
    let hosts = cluster(&["a"]).await;
    let membership = hosts[0].node.membership().unwrap();
    let facts = membership.state.newest().node(membership.id).unwrap().facts.clone();
    let gate = Gate { membership: Arc::clone(&membership), clock: Arc::new(SystemClock) };
    let join = async |secret: &str, version: &str| {
        let facts = NodeFacts { version: version.to_owned(), ..facts.clone() };
        let request = pb::EnrolRequest {
            secret: secret.to_owned(),
            name: "b".to_owned(),
            facts: Some(facts.into()),
            csr_pem: String::new(),
        };
        gate.admit(request).await.unwrap_err()
    };

    let issued = hosts[0].client().issue_join_token(None).await.unwrap();
    for version in ["0.1.2", "0.1.3"] {
        let error = join(&issued.token[..64], version).await;
        let expected = format!("b runs JACO {version}, but this cluster needs 0.1.4 or later");
        assert_eq!((error.code, error.message), (ErrorCode::VersionMismatch, expected));
    }
    let stranger = join(&"0".repeat(64), "0.1.2").await;
    assert_eq!(stranger.code, ErrorCode::JoinTokenInvalid, "it learns no versions");
    assert_eq!(membership.state.newest().nodes().count(), 1);

    let dir = tempfile::tempdir().unwrap();
    let upgraded = start_node(dir.path().join("data"), "b", &Arc::new(FakeRuntime::new())).await;
    upgraded.client().join(&issued.peer, &issued.token).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_check_of_the_data_refuses_a_rolling_upgrade_that_skips_0_1_3() {
    let mut hosts = cluster(&["a", "b"]).await;
    let TestNode { node, dir: _dir, .. } = hosts.pop().unwrap();
    let b = node.membership().unwrap().id;
    node.shutdown().await.unwrap();
    let data = hosts[0].dir.path().join("data");
    let membership = hosts[0].node.membership().unwrap();
    let report = async |node, version: &str| {
        let facts = membership.state.newest().node(node).unwrap().facts.clone();
        let facts = Some(NodeFacts { version: version.to_owned(), ..facts });
        let update = UpdateNode { node, facts, condition: None, closed_listeners: None };
        let command = Command::UpdateNode(update);
        membership.submitter.submit(Actor::system(None), None, command).await.unwrap();
    };

    report(b, "0.1.2").await;
    assert_eq!(
        check_data(&data).unwrap_err().to_string(),
        "cannot upgrade this node yet: every node needs JACO 0.1.3 or later, but b runs 0.1.2; \
         upgrade b to 0.1.3, or remove it with `jaco node remove b`"
    );
    report(b, "0.1.3").await;
    check_data(&data).unwrap();
}
