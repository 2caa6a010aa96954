//! Tests how members report their mesh facts and rotate their keys.

use std::path::PathBuf;

use futures::StreamExt as _;
use jaco_client::AuditQuery;
use jaco_engine::node::Mesh;
use jaco_model::model::{AuditRecord, AuditType, MeshKey, MeshKeyRotation, NodeName};
use jaco_net::{MeshDevice as _, PeerStatus, mesh::KeyFile, testing::FakeMesh};

use super::*;

struct MeshTestNode {
    node: Node,
    mesh: Arc<FakeMesh>,
    runtime: Arc<FakeRuntime>,
    dir: tempfile::TempDir,
}

impl MeshTestNode {
    async fn start(name: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Arc::new(FakeRuntime::new());
        let mesh = Arc::new(FakeMesh::default());
        let node = start_node(dir.path(), name, &runtime, &mesh).await;
        Self { node, mesh, runtime, dir }
    }

    fn key_file(&self) -> PathBuf {
        self.dir.path().join("data/wg/private.key")
    }

    fn in_file(&self) -> MeshKey {
        KeyFile::at(self.key_file()).load().unwrap().unwrap().public()
    }

    /// Returns the keys of the peers in the device.
    async fn peers(&self) -> Vec<MeshKey> {
        self.mesh.peers().await.unwrap().into_keys().collect()
    }

    async fn rotations(&self) -> Vec<AuditRecord> {
        let query = AuditQuery::default().with_types([AuditType::MeshKeyRotated]);
        let events = self.node.client().audit_log(&query).await.unwrap();
        events.map(Result::unwrap).collect().await
    }
}

async fn start_node(
    dir: &Path,
    name: &str,
    runtime: &Arc<FakeRuntime>,
    mesh: &Arc<FakeMesh>,
) -> Node {
    let config = NodeConfig::new(dir.join("data")).named(name.parse().unwrap());
    let builder = Node::builder(config).runtime(runtime.clone());
    builder.mesh(Mesh::new(mesh.clone())).start().await.unwrap()
}

fn name(node: &str) -> NodeName {
    node.parse().unwrap()
}

/// Starts two members with tunnels to each other.
async fn pair() -> (MeshTestNode, MeshTestNode) {
    let a = MeshTestNode::start("a").await;
    let b = MeshTestNode::start("b").await;
    a.node.init(&"admin".parse().unwrap()).await.unwrap();
    let issued = a.node.client().issue_join_token(None).await.unwrap();
    b.node.client().join(&issued.peer, &issued.token).await.unwrap();
    tunnelled(&a, &b).await;
    tunnelled(&b, &a).await;
    (a, b)
}

/// Waits until `to` is the only peer in the device of `from`.
async fn tunnelled(from: &MeshTestNode, to: &MeshTestNode) {
    eventually(&from.node.client(), "a tunnel", |_| async {
        (from.peers().await == [to.mesh.own()?]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mesh_key_is_rotated_through_another_node_and_all_members_follow() {
    let (a, b) = pair().await;
    let former = b.mesh.own().unwrap();
    let rotation = a.node.client().rotate_mesh_key(&name("b")).await.unwrap();
    let MeshKeyRotation { node, former: reported, public_key } = rotation;
    assert_eq!((node.as_str(), reported), ("b", former));
    assert_ne!(public_key, former);
    assert_eq!((b.in_file(), b.mesh.own()), (public_key, Some(public_key)));
    let mode = std::os::unix::fs::PermissionsExt::mode(
        &std::fs::metadata(b.key_file()).unwrap().permissions(),
    );
    assert_eq!(mode & 0o777, 0o600);
    tunnelled(&a, &b).await;
    assert_eq!(b.peers().await, [a.mesh.own().unwrap()], "what was not rotated stays");
    let [event] = a.rotations().await.try_into().unwrap();
    assert_eq!(event.payload["node"], "b");
    assert_eq!(event.payload["former"], former.to_string());
    assert_eq!(event.payload["public_key"], public_key.to_string());
    let actor = (event.actor.identity.as_str(), event.actor.node.as_ref().map(NodeName::as_str));
    assert_eq!(actor, ("local", Some("a")), "the caller, and the node that it called");
    // The rotation also works on the node itself.
    let again = b.node.client().rotate_mesh_key(&name("b")).await.unwrap();
    assert_eq!(again.former, public_key);
    tunnelled(&a, &b).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_in_the_file_is_the_one_that_is_told_after_a_start() {
    let (a, b) = pair().await;
    let former = b.mesh.own().unwrap();
    let MeshTestNode { node, mesh, runtime, dir } = b;
    // The node stops after it has saved the key and before it has reported it.
    let next = jaco_net::PrivateKey::generate();
    KeyFile::at(dir.path().join("data/wg/private.key")).replace(&next).unwrap();
    node.shutdown().await.unwrap();
    let node = start_node(dir.path(), "b", &runtime, &mesh).await;
    let b = MeshTestNode { node, mesh, runtime, dir };
    eventually(&a.node.client(), "the new key", |_| async {
        (a.peers().await == [next.public()]).then_some(())
    })
    .await;
    assert_eq!(b.mesh.own(), Some(next.public()));
    let events = eventually(&a.node.client(), "the audit event", |_| async {
        Some(a.rotations().await).filter(|events| !events.is_empty())
    })
    .await;
    let [event] = events.as_slice() else { panic!("{events:#?}") };
    assert_eq!(event.payload["former"], former.to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_says_how_its_tunnels_are_wherever_it_is_asked_for() {
    let (a, b) = pair().await;
    let handshaken = PeerStatus {
        endpoint: Some("192.0.2.7:51820".parse().unwrap()),
        last_handshake: Some(Duration::from_secs(3)),
        received: 10,
        sent: 20,
    };
    b.mesh.hear(a.mesh.own().unwrap(), handshaken);
    for asked in [&a, &b] {
        // On a busy machine, the first answer can take longer than its time limit.
        let now = eventually(&asked.node.client(), "what b says itself", |client| async move {
            client.node(&name("b")).await.unwrap().mesh_now
        })
        .await;
        assert_eq!(Some(now.public_key), b.mesh.own());
        let [peer] = now.peers.as_slice() else { panic!("{now:#?}") };
        assert_eq!((peer.node.as_str(), peer.handshake_ms), ("a", Some(3_000)));
        assert_eq!((peer.received, peer.sent), (10, 20));
    }
    b.node.shutdown().await.unwrap();
    let detail = eventually(&a.node.client(), "why b says nothing", |client| async move {
        let detail = client.node(&name("b")).await.unwrap();
        detail.mesh_unknown.is_some().then_some(detail)
    })
    .await;
    assert!(detail.mesh_now.is_none(), "{detail:#?}");
    let unreachable = a.node.client().rotate_mesh_key(&name("b")).await;
    assert_eq!(code(unreachable), ErrorCode::NodeUnreachable);
    assert_eq!(code(a.node.client().rotate_mesh_key(&name("x")).await), ErrorCode::UnknownNode);
}

#[tokio::test]
async fn a_node_without_a_mesh_has_no_key_to_rotate() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let refused = node.client().rotate_mesh_key(node.name()).await;
    assert_eq!(code(refused), ErrorCode::ValidationFailed);
    let detail = node.client().node(node.name()).await.unwrap();
    assert_eq!((detail.mesh_now, detail.mesh_unknown), (None, None));
    node.shutdown().await.unwrap();
}
