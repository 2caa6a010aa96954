//! Tests hosts that join a restored cluster with the data directory and the containers of the former one.

use std::{collections::BTreeMap, fs::File, net::SocketAddr, path::PathBuf};

use jaco_backup::{BackupArchive, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{Apply, ForgetVolumeOptions, Goal, JoinToken, Wait, WaitResult};
use jaco_engine::node::{
    IngressOptions,
    testing::{MemorySocketStore, interrupt_rejoin},
};
use jaco_model::model::{NodeStatus, Timestamp};
use jaco_test_machine::reserve_address;
use tokio::net::TcpStream;

use super::{
    cluster::{TestNode, cluster, start_node},
    restoring::{back_up, now},
    *,
};

/// Returns a deployment with a container and a volume on this node. The container has the label `version`.
fn stack_on(node: &str, deployment: &str, version: &str) -> Apply {
    Apply {
        jaco: format!(
            "deployment: {deployment}\nservices: [{{name: web, placement: hosts, hosts: [{node}]}}]\n"
        ),
        compose: format!(
            "services:\n  web:\n    image: web:1\n    restart: 'no'\n    labels: {{version: {version}}}\n    \
             volumes: ['data:/data']\nvolumes: {{data: }}\n"
        ),
        ..Apply::default()
    }
}

async fn reach(client: &Client, deployment: &str, goal: Goal) {
    let deployment = deployment.parse().unwrap();
    let timeout = TEST_TIMEOUT;
    let wait = Wait { deployment, service: None, goal, revision: None, timeout };
    let result = client.wait(&wait, |_| ()).await.unwrap();
    assert!(matches!(result, WaitResult::Reached), "{goal:?}: {result:?}");
}

async fn deploy(client: &Client, stack: Apply, deployment: &str) {
    client.apply(stack).await.unwrap();
    reach(client, deployment, Goal::Running).await;
}

/// Identifies a run of a container, and the version of its deployment.
type Run = (String, Option<Timestamp>, String);

/// Returns the running containers by name.
fn runs(runtime: &FakeRuntime) -> BTreeMap<String, Run> {
    let all = runtime.containers().into_iter().filter(|c| c.status.is_alive());
    all.map(|c| (c.name, (c.id, c.started_at, c.labels["version"].clone()))).collect()
}

/// Restores a backup on a new host.
async fn restore(backup: &Path, key: RecoveryKey, name: &str) -> TestNode {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let data = dir.path().join("data");
    let archive = BackupArchive::open(File::open(backup).unwrap()).unwrap();
    let keys = archive.open_keys(&RecoverySecret::Key(key)).unwrap();
    let order = RestoreOrder { name: name.parse().unwrap(), at: now() };
    StagedRestore::create(&data, backup, &keys, &order).unwrap();
    let node = start_node(data, name, &runtime).await;
    TestNode { node, runtime, dir }
}

async fn issue_token(node: &TestNode) -> JoinToken {
    let issue = |client: Client| async move { client.issue_join_token(None).await.ok() };
    eventually(&node.client(), "a leader that issues a join token", issue).await
}

async fn wait_until_ready(client: &Client, name: &str) {
    eventually(client, "the node to be ready", |client| async move {
        let nodes = client.nodes().await.ok()?;
        let found = nodes.iter().find(|n| n.node.name == name)?;
        (found.node.status == NodeStatus::Ready).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_keeps_what_has_not_changed_since_the_backup() {
    let mut hosts = cluster(&["a", "b"]).await;
    let b = hosts.pop().unwrap();
    let a = hosts.pop().unwrap();
    for deployment in ["same", "again"] {
        deploy(&a.client(), stack_on("b", deployment, "first"), deployment).await;
    }
    let key = RecoveryKey::generate();
    let backup = back_up(&a.node, &key, a.dir.path());
    let before = runs(&b.runtime);

    // The former cluster goes on. It gives the numbers and the addresses of `again` to others.
    a.client().delete(&"again".parse().unwrap(), false).await.unwrap();
    reach(&a.client(), "again", Goal::Removed).await;
    let membership = b.node.membership().unwrap();
    eventually(&a.client(), "the block to be free", |_| {
        let blocks = membership.state.newest().subnets_on(membership.id).count();
        async move { (blocks == 1).then_some(()) }
    })
    .await;
    for deployment in ["later", "again"] {
        deploy(&a.client(), stack_on("b", deployment, "second"), deployment).await;
    }
    a.node.shutdown().await.unwrap();

    let c = restore(&backup, key, "c").await;
    let issued = issue_token(&c).await;
    let joined = b.client().join(&issued.peer, &issued.token).await.unwrap();
    assert!(joined.node_id > 1_700_000_000, "{joined:?}");
    let after = eventually(&b.client(), "the containers of the backup", |_| {
        let now = runs(&b.runtime);
        let is_restored = now.keys().eq(before.keys()) && now.values().all(|run| run.2 == "first");
        async move { is_restored.then_some(now) }
    })
    .await;
    let same = "jaco.same.web.1";
    let again = "jaco.again.web.1";
    assert_eq!(after[same], before[same], "it was not restarted");
    assert_ne!(after[again].0, before[again].0);
    assert!(b.runtime.volume_names().contains(&"jaco_later_data".to_owned()));
    wait_until_ready(&c.client(), "b").await;

    let membership = b.node.membership().unwrap();
    eventually(&b.client(), "only networks of the restored cluster", |_| {
        let state = membership.state.newest();
        let blocks: Vec<_> = state.subnets_on(membership.id).map(|s| s.prefix).collect();
        let found = b.runtime.subnets();
        let is_clean = found.len() == 2 && found.iter().all(|(_, block)| blocks.contains(block));
        async move { is_clean.then_some(()) }
    })
    .await;
    let again = b.client().join(&issued.peer, &issued.token).await;
    assert_eq!(code(again), ErrorCode::ClusterAlreadyInitialized);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_that_the_restored_cluster_does_not_publish_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::<MemorySocketStore>::default();
    let config = NodeConfig::new(dir.path().join("data")).named("b".parse().unwrap());
    let builder = Node::builder(config).runtime(Arc::new(FakeRuntime::new()));
    let builder = builder.ingress(IngressOptions::default()).socket_store(store.clone());
    let node = builder.start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let key = RecoveryKey::generate();
    let backup = back_up(&node, &key, dir.path());
    let free = reserve_address();
    let stack = stack_on("b", "shop", "first");
    let published = format!("image: web:1\n    ports: ['{}:80']\n", free.port());
    let compose = stack.compose.replace("image: web:1\n", &published);
    node.client().apply(Apply { compose, ..stack }).await.unwrap();
    eventually(&node.client(), "an open port", |_| {
        let is_open = store.names().iter().any(|name| name.starts_with("port-"));
        async move { is_open.then_some(()) }
    })
    .await;

    let c = restore(&backup, key, "c").await;
    let issued = issue_token(&c).await;
    node.client().join(&issued.peer, &issued.token).await.unwrap();
    assert!(TcpStream::connect(free).await.is_err());
}

/// Runs the daemon of a host until the restored cluster has admitted it, and stops it there like a crash. Returns its
/// addresses.
async fn interrupt(
    data: PathBuf,
    runtime: &Arc<FakeRuntime>,
    issued: &JoinToken,
    is_decided: bool,
) -> (SocketAddr, SocketAddr) {
    let config = config_with_reserved_ports(&data).named("b".parse().unwrap());
    let builder = Node::builder(config).runtime(runtime.clone());
    let token = issued.token.parse().unwrap();
    interrupt_rejoin(builder, &issued.peer, &token, is_decided).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_crashes_while_it_joins_again_continues_or_can_be_joined_again() {
    for is_decided in [true, false] {
        let mut hosts = cluster(&["a", "b"]).await;
        let b = hosts.pop().unwrap();
        let a = hosts.pop().unwrap();
        deploy(&a.client(), stack_on("b", "shop", "first"), "shop").await;
        let key = RecoveryKey::generate();
        let backup = back_up(&a.node, &key, a.dir.path());
        let before = runs(&b.runtime);
        a.node.shutdown().await.unwrap();
        let c = restore(&backup, key, "c").await;
        let issued = issue_token(&c).await;

        let TestNode { node, runtime, dir } = b;
        node.shutdown().await.unwrap();
        let data = dir.path().join("data");
        let addresses = interrupt(data.clone(), &runtime, &issued, is_decided).await;
        let mut config = NodeConfig::new(data);
        (config.listen_addr, config.cluster_addr) = addresses;
        let node = Node::builder(config).runtime(runtime.clone()).start().await.unwrap();
        if !is_decided {
            // The answer was lost, so the same token is used again.
            node.client().join(&issued.peer, &issued.token).await.unwrap();
        }
        wait_until_ready(&c.client(), "b").await;
        reach(&c.client(), "shop", Goal::Running).await;
        assert_eq!(runs(&runtime), before, "{is_decided}");
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_that_the_host_has_lost_is_created_again() {
    let a = cluster(&["a"]).await.remove(0);
    deploy(&a.client(), stack_on("a", "shop", "first"), "shop").await;
    let key = RecoveryKey::generate();
    let backup = back_up(&a.node, &key, a.dir.path());
    a.node.shutdown().await.unwrap();
    let restored = restore(&backup, key, "a").await;
    // The host has lost the volume too, and only a person gives data up.
    eventually(&restored.client(), "the wait for the volume", |client| async move {
        let replicas = client.deployment_named("shop").replicas().await.ok()?;
        format!("{replicas:?}").contains("VolumeMissing").then_some(())
    })
    .await;
    restored.client().volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap();
    eventually(&restored.client(), "the container", |_| {
        let is_there =
            runs(&restored.runtime).keys().any(|name| name.starts_with("jaco.shop.web."));
        async move { is_there.then_some(()) }
    })
    .await;
}
