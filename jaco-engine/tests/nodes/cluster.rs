//! Tests clusters of several nodes in this process: joining, leaving and losing nodes.

use std::path::PathBuf;

use bytes::Bytes;
use futures::TryStreamExt as _;
use jaco_client::{Apply, NodeSummary};
use jaco_model::model::{Digest, NodeStatus, RaftRole, ReplicaState};
use jaco_runtime::ContainerRuntime as _;
use jaco_test_machine::reserve_address;

use super::*;

/// A node with its own data directory and container engine.
pub(super) struct TestNode {
    pub(super) node: Node,
    pub(super) runtime: Arc<FakeRuntime>,
    pub(super) dir: tempfile::TempDir,
}

impl TestNode {
    async fn start(name: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Arc::new(FakeRuntime::new());
        if name == "arm" {
            runtime.set_platform("linux/arm64");
        }
        let node = start_node(dir.path().join("data"), name, &runtime).await;
        Self { node, runtime, dir }
    }

    pub(super) fn client(&self) -> Client {
        self.node.client()
    }
}

pub(super) async fn start_node(data: PathBuf, name: &str, runtime: &Arc<FakeRuntime>) -> Node {
    let config = config_with_reserved_ports(&data).named(name.parse().unwrap());
    Node::builder(config).runtime(runtime.clone()).start().await.unwrap()
}

async fn token(host: &TestNode) -> (String, String) {
    let issued = host.client().issue_join_token(None).await.unwrap();
    (issued.peer, issued.token)
}

/// Starts a cluster of these nodes. The first one creates it. A node named `arm` has that architecture.
pub(super) async fn cluster(names: &[&str]) -> Vec<TestNode> {
    let mut hosts: Vec<TestNode> = Vec::new();
    for name in names {
        let host = TestNode::start(name).await;
        match hosts.first() {
            None => drop(host.node.init(&"admin".parse().unwrap()).await.unwrap()),
            Some(first) => {
                let (peer, token) = token(first).await;
                host.client().join(&peer, &token).await.unwrap();
            }
        }
        hosts.push(host);
    }
    for host in &hosts {
        wait_until_ready(&host.client(), names.len()).await;
    }
    hosts
}

/// Starts a cluster of three nodes, of which any two can go on without the third.
pub(super) async fn three_voters() -> Vec<TestNode> {
    let hosts = cluster(&["a", "b", "c"]).await;
    let raft = hosts[0].node.membership().unwrap().raft.clone();
    eventually(&hosts[0].client(), "three voters", |_| {
        let all_vote = raft.status().borrow().voters().count() == hosts.len();
        // Until the change has ended, the others need the first node to elect a leader.
        std::future::ready((all_vote && raft.has_settled_voters()).then_some(()))
    })
    .await;
    hosts
}

/// Waits until a node lists `count` nodes and all of them are ready.
pub(super) async fn wait_until_ready(client: &Client, count: usize) -> Vec<NodeSummary> {
    eventually(client, "every node to be ready", |c| async move {
        let nodes = c.nodes().await.ok()?;
        let all = nodes.iter().all(|n| n.node.status == NodeStatus::Ready);
        (all && nodes.len() == count).then_some(nodes)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_join_over_tls_and_every_node_knows_and_serves_them() {
    let hosts = cluster(&["a", "b", "c"]).await;
    for host in &hosts {
        let voters = eventually(&host.client(), "three voters", |c| async move {
            let nodes = c.nodes().await.ok()?;
            let votes = |n: &&NodeSummary| n.role != RaftRole::Learner;
            (nodes.iter().filter(votes).count() == 3).then_some(nodes)
        })
        .await;
        assert_eq!(voters.len(), 3);
    }
    // All nodes apply a write through a follower.
    hosts[2].client().set_setting("revision_retention", "7").await.unwrap();
    for host in &hosts {
        eventually(&host.client(), "the setting", |c| async move {
            let all = c.settings().await.ok()?;
            (all["revision_retention"] == "7").then_some(())
        })
        .await;
    }
    // A member cannot join again.
    let (peer, token) = token(&hosts[0]).await;
    let again = hosts[1].client().join(&peer, &token).await;
    assert_eq!(code(again), ErrorCode::ClusterAlreadyInitialized);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_tokens_work_once_for_one_name_and_only_against_their_ca() {
    let hosts = cluster(&["a", "b"]).await;
    let other = TestNode::start("x").await;
    other.node.init(&"admin".parse().unwrap()).await.unwrap();
    let fresh = TestNode::start("c").await;

    let (peer, good) = token(&hosts[0]).await;
    let (other_peer, _) = token(&other).await;
    let wrong_ca = fresh.client().join(&other_peer, &good).await;
    assert_eq!(code(wrong_ca), ErrorCode::CaMismatch);
    let forged = format!("{}{}", "0".repeat(64), &good[64..]);
    assert_eq!(code(fresh.client().join(&peer, &forged).await), ErrorCode::JoinTokenInvalid);
    assert_eq!(code(fresh.client().join(&peer, "nonsense").await), ErrorCode::JoinTokenInvalid);
    let nobody = fresh.client().join(&reserve_address().to_string(), &good).await;
    assert_eq!(code(nobody), ErrorCode::PeerUnreachable);

    let twin = TestNode::start("b").await;
    assert_eq!(code(twin.client().join(&peer, &good).await), ErrorCode::NodeAlreadyMember);
    // Any member can admit a node, and a refused attempt does not consume the token.
    let through = hosts[1].client().nodes().await.unwrap();
    let b = through.iter().find(|n| n.node.name == "b").unwrap().node.facts.api_addr;
    fresh.client().join(&b.to_string(), &good).await.unwrap();
    let late = TestNode::start("d").await;
    assert_eq!(code(late.client().join(&peer, &good).await), ErrorCode::JoinTokenConsumed);
    let short = hosts[0].client().issue_join_token(Some(Duration::from_millis(1))).await.unwrap();
    eventually(&late.client(), "the token to expire", |c| {
        let peer = short.peer.clone();
        let token = short.token.clone();
        async move {
            (code(c.join(&peer, &token).await) == ErrorCode::JoinTokenExpired).then_some(())
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_is_empty_and_can_join_again() {
    let hosts = cluster(&["a", "b", "c"]).await;
    let client = hosts[0].client();
    client.remove_node(&"c".parse().unwrap(), false).await.unwrap();
    eventually(&client, "two nodes", |c| async move {
        (c.nodes().await.ok()?.len() == 2).then_some(())
    })
    .await;
    eventually(&hosts[2].client(), "c to be no member", |c| async move {
        (!c.cluster_status().await.ok()?.initialized).then_some(())
    })
    .await;
    assert!(hosts[2].runtime.containers().is_empty());
    let (peer, token) = token(&hosts[1]).await;
    hosts[2].client().join(&peer, &token).await.unwrap();
    let nodes = wait_until_ready(&hosts[2].client(), 3).await;
    let number = |name: &str| nodes.iter().find(|n| n.node.name == name).unwrap().node.id.0;
    assert_eq!(number("c"), 4, "a number is not given out again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_is_down_and_comes_back() {
    let mut hosts = cluster(&["a", "b", "c"]).await;
    let gone = hosts.pop().unwrap();
    let TestNode { node, runtime, dir } = gone;
    node.shutdown().await.unwrap();
    eventually(&hosts[0].client(), "c to be down", |c| async move {
        let nodes = c.nodes().await.ok()?;
        nodes.iter().any(|n| n.node.status == NodeStatus::Down).then_some(())
    })
    .await;
    let _back = start_node(dir.path().join("data"), "c", &runtime).await;
    wait_until_ready(&hosts[1].client(), 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_key_is_replaced_while_everything_runs() {
    let hosts = cluster(&["a", "b", "c"]).await;
    assert_eq!(hosts[1].client().rotate_key().await.unwrap(), 2);
    assert_eq!(hosts[2].client().rotate_key().await.unwrap(), 3);
    // The next certificate needs the CA's key, which is now encrypted with the new data key.
    let (peer, token) = token(&hosts[0]).await;
    let fresh = TestNode::start("d").await;
    fresh.client().join(&peer, &token).await.unwrap();
    wait_until_ready(&fresh.client(), 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_over_on_request() {
    let hosts = three_voters().await;
    let client = hosts[0].client();
    let leader = client.transfer_leader(Some(&"b".parse().unwrap())).await.unwrap();
    assert_eq!(leader.as_str(), "b");
    let unknown = client.transfer_leader(Some(&"z".parse().unwrap())).await;
    assert_eq!(code(unknown), ErrorCode::UnknownNode);
    eventually(&client, "b to lead", |c| async move {
        (c.cluster_status().await.ok()?.leader?.as_str() == "b").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_singleton_ends_on_a_node_that_nobody_answers() {
    let mut hosts = cluster(&["a", "b"]).await;
    for host in &hosts {
        host.runtime.add_image("one:1");
    }
    let apply = Apply {
        jaco: "deployment: shop\nservices: [{ name: one, placement: hosts, hosts: [b] }, { name: web, placement: hosts, hosts: [b] }]\n".into(),
        compose: "services:\n  one:\n    image: one:1\n    deploy: { labels: { jaco.io/singleton: \
                  \"true\" } }\n  web:\n    image: one:1\n"
            .into(),
        ..Apply::default()
    };
    hosts[0].client().apply(apply).await.unwrap();
    let cut_off = hosts.pop().unwrap();
    let running = |runtime: &FakeRuntime| {
        let all = runtime.containers();
        all.iter().filter(|c| c.status.is_alive()).count()
    };
    eventually(&hosts[0].client(), "both to run", |c| {
        let runtime = cut_off.runtime.clone();
        async move {
            let view = c.status(&Default::default()).await.ok()?;
            let up = view.replicas().filter(|r| r.state == ReplicaState::Running).count();
            (up == 2 && running(&runtime) == 2).then_some(())
        }
    })
    .await;
    hosts.pop().unwrap().node.shutdown().await.unwrap();
    // No other node answers any more, so only the node's own lease can end the singleton.
    eventually(&cut_off.client(), "the singleton to end", |_| {
        let runtime = cut_off.runtime.clone();
        async move { (running(&runtime) == 1).then_some(()) }
    })
    .await;
}

/// Returns the digest and the archive of a file.
pub(super) fn archive(text: &str) -> (Digest, Bytes) {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(text.len() as u64);
    tar.append_data(&mut header, "file", text.as_bytes()).unwrap();
    let archive = tar.into_inner().unwrap();
    (Digest::of(&archive), archive.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_of_manifests_are_there_on_every_node_and_outlive_the_one_that_took_them() {
    let mut hosts = three_voters().await;
    let client = hosts[0].client();
    for host in &hosts {
        host.runtime.add_image("web:1");
    }
    let apply = |(content, _): &(Digest, Bytes), on: &str| Apply {
        jaco: format!(
            "deployment: shop\nservices: [{{name: web, placement: hosts, hosts: [{on}]}}]\n"
        ),
        compose: format!(
            "services: {{web: {{image: web:1, volumes: [{{type: bind, source: 'content:{content}', target: /etc/web.conf, read_only: true}}]}}}}\n"
        ),
        ..Apply::default()
    };
    let first = archive("listen 80");
    assert_eq!(code(client.apply(apply(&first, "b")).await), ErrorCode::ContentMissing);
    let wrong = client.put_content(first.0, Bytes::from_static(b"something else")).await;
    assert_eq!(code(wrong), ErrorCode::ValidationFailed);
    assert_eq!(client.missing_contents(&[first.0]).await.unwrap(), [first.0]);
    client.put_content(first.0, first.1.clone()).await.unwrap();
    assert_eq!(client.missing_contents(&[first.0]).await.unwrap(), []);
    client.apply(apply(&first, "b")).await.unwrap();
    let reads = async |client: &Client, host: &TestNode, text: &'static str| {
        let runtime = host.runtime.clone();
        eventually(client, text, |_| {
            let runtime = runtime.clone();
            async move {
                let containers = runtime.containers();
                let up = containers.iter().find(|c| c.status.is_alive())?;
                let archive = runtime.copy_out(&up.id, "/etc/web.conf").await.ok()?;
                let pieces: Vec<Bytes> = archive.try_collect().await.ok()?;
                let has = pieces.concat().windows(text.len()).any(|part| part == text.as_bytes());
                has.then_some(())
            }
        })
        .await;
    };
    reads(&client, &hosts[1], "listen 80").await;
    // The node that received the file stops, and the replica moves to a node that did not receive it.
    hosts.remove(0).node.shutdown().await.unwrap();
    let client = hosts[1].client();
    let moved = async |c: Client| c.apply(apply(&first, "c")).await.ok();
    eventually(&client, "another leader", moved).await;
    reads(&client, &hosts[1], "listen 80").await;
}
