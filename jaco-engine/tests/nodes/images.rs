//! Tests images that clients send to a cluster without a registry.

use std::io::Cursor;

use bytes::Bytes;
use futures::TryStreamExt as _;
use jaco_client::{Apply, PushedImage};
use jaco_model::model::{Digest, ReplicaState, StoredImage};
use jaco_runtime::{
    ContainerRuntime as _, RuntimeError,
    container::{ImageRef, TarSource},
    testing::Op,
};
use tokio::sync::{Mutex, mpsc};

use super::{
    cluster::{TestNode, cluster, start_node, three_voters, wait_until_ready},
    *,
};

/// Returns bytes that cannot be compressed.
fn noise(length: usize) -> Vec<u8> {
    let blocks = (0..length.div_ceil(32)).flat_map(|block| Digest::of(&block.to_be_bytes()).0);
    blocks.take(length).collect()
}

async fn stored(engine: &FakeRuntime, name: &str) -> Option<StoredImage> {
    let image = ImageRef { name: name.to_owned(), platform: None };
    engine.stored_image(&image).await.unwrap()
}

/// Sends an image from the engine of a developer.
pub(super) async fn push(client: &Client, laptop: &FakeRuntime, name: &str) -> PushedImage {
    try_push(client, laptop, name).await.unwrap()
}

async fn try_push(client: &Client, laptop: &FakeRuntime, name: &str) -> Result<PushedImage, Error> {
    // On a busy machine, the first call to a node can take longer than a push waits for it.
    eventually(client, "every node to answer", |c| async move {
        c.images().await.ok()?.silent_nodes.is_empty().then_some(())
    })
    .await;
    let image = ImageRef { name: name.to_owned(), platform: None };
    let found = stored(laptop, name).await.unwrap();
    let archive: Vec<Bytes> = laptop.save_image(&image).await.unwrap().try_collect().await.unwrap();
    let archive = archive.concat();
    let open = move || Ok(Cursor::new(archive.clone()));
    client.push_image(&name.parse().unwrap(), &found, |_| None, open, |_| ()).await
}

/// Returns a manifest for one replica on a node, whose image must not come from a registry.
fn on(node: &str, image: &str) -> Apply {
    Apply {
        jaco: format!(
            "deployment: shop\nservices: [{{name: web, placement: hosts, hosts: [{node}]}}]\n"
        ),
        compose: format!("services: {{web: {{image: '{image}', pull_policy: never}}}}\n"),
        ..Apply::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sent_image_outlives_the_node_that_took_it_and_runs_where_it_is_needed() {
    let mut hosts = three_voters().await;
    let laptop = FakeRuntime::new();
    let base = noise(600_000);
    laptop.build_image("shop.web:1", &[&base, b"one"]);
    let first = push(&hosts[0].client(), &laptop, "shop.web:1").await;
    assert_eq!((first.sent_bytes, first.nodes.len()), (600_003, 2));
    laptop.build_image("shop.web:2", &[&base, b"second"]);
    let second = push(&hosts[0].client(), &laptop, "shop.web:2").await;
    assert_eq!((second.sent_bytes, second.nodes.len()), (6, 2), "only the change is sent");

    let taker = hosts.remove(0);
    assert_eq!(second.nodes[0], *taker.node.name());
    taker.node.shutdown().await.unwrap();
    let lacks = |host: &&TestNode| !second.nodes.contains(host.node.name());
    let host = hosts.iter().find(lacks).unwrap();
    let client = host.client();
    let name = host.node.name().as_str();
    eventually(
        &client,
        "another leader",
        |c| async move { c.apply(on(name, "shop.web:2")).await.ok() },
    )
    .await;
    eventually(&client, "the replica to run", |c| async move {
        let view = c.status(&Default::default()).await.ok()?;
        view.replicas().any(|r| r.state == ReplicaState::Running).then_some(())
    })
    .await;
    let listed = client.images().await.unwrap().images;
    assert!(
        listed
            .iter()
            .any(|image| image.name == "shop.web:2" && image.nodes.contains(host.node.name()))
    );
    assert_eq!(host.runtime.count(Op::Pull), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_means_the_same_image_on_every_node_that_has_it() {
    let hosts = cluster(&["a", "b", "c"]).await;
    let client = hosts[0].client();
    let laptop = FakeRuntime::new();
    hosts[1].runtime.build_image("web:1", &[b"old"]);
    hosts[2].runtime.build_image("web:1", &[b"older"]);
    let id = laptop.build_image("web:1", &[b"new"]);
    let pushed = push(&client, &laptop, "web:1").await;
    assert_eq!((pushed.nodes.len(), pushed.silent_nodes.len()), (3, 0));
    for host in &hosts {
        assert_eq!(stored(&host.runtime, "web:1").await.unwrap().id, id);
    }
    let listed = client.images().await.unwrap();
    let [image] = &listed.images[..] else { panic!("{listed:#?}") };
    assert_eq!((image.name.as_str(), image.nodes.len()), ("web:1", 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pushed_and_built_images_avoid_nodes_of_another_architecture() {
    let hosts = cluster(&["a", "arm"]).await;
    let client = hosts[0].client();
    let laptop = FakeRuntime::new();
    eventually(&client, "the platforms", |c| async move {
        c.nodes().await.ok()?.iter().any(|n| n.node.facts.platform == "linux/arm64").then_some(())
    })
    .await;
    for (name, image) in [("pushed", "pushed.web:1"), ("built", "built.web:0123456789ab")] {
        laptop.build_image(image, &[name.as_bytes()]);
        assert_eq!(push(&client, &laptop, image).await.nodes.len(), 1);
        let jaco = format!("deployment: {name}\nservices: [{{name: web, replicas: 2}}]\n");
        client.apply(Apply { jaco, ..on("a", image) }).await.unwrap();
    }
    eventually(&client, "all replicas to run", |c| async move {
        let view = c.status(&Default::default()).await.ok()?;
        (view.replicas().filter(|r| r.state == ReplicaState::Running).count() == 4).then_some(())
    })
    .await;
    assert!(hosts[1].runtime.containers().is_empty());
}

/// An engine that ends a load only when the test has seen the image on another node.
struct GatedLoads {
    engine: FakeRuntime,
    outcomes: Mutex<mpsc::Receiver<Result<(), RuntimeError>>>,
}

#[async_trait::async_trait]
impl jaco_runtime::Delegate for GatedLoads {
    fn inner(&self) -> &dyn jaco_runtime::ContainerRuntime {
        &self.engine
    }

    async fn load_image(&self, archive: TarSource) -> Result<(), RuntimeError> {
        self.outcomes.lock().await.recv().await.unwrap()?;
        self.engine.load_image(archive).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_load_a_large_image_together_and_its_tag_moves_only_if_the_first_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let (outcome, outcomes) = mpsc::channel(1);
    let gated = GatedLoads { engine: FakeRuntime::new(), outcomes: Mutex::new(outcomes) };
    let config = config_with_reserved_ports(&dir.path().join("a")).named("a".parse().unwrap());
    let first = Node::builder(config).runtime(Arc::new(gated)).start().await.unwrap();
    first.init(&"admin".parse().unwrap()).await.unwrap();
    let client = first.client();

    let engine = Arc::new(FakeRuntime::new());
    let second = start_node(dir.path().join("b"), "b", &engine).await;
    let issued = client.issue_join_token(None).await.unwrap();
    second.client().join(&issued.peer, &issued.token).await.unwrap();
    wait_until_ready(&client, 2).await;

    let laptop = FakeRuntime::new();
    let refusal = RuntimeError::Refused { status: 500, message: "no space left".to_owned() };
    let mut accepted = None;
    for (byte, result) in [(1, Ok(())), (2, Err(refusal)), (3, Ok(()))] {
        let id = laptop.build_image("shop.web:1", &[&vec![byte; 16 << 20]]);
        let succeeds = result.is_ok();
        let ending = async {
            eventually(&client, "the second copy", |_| stored(&engine, &id)).await;
            outcome.send(result).await.unwrap();
        };
        let (pushed, ()) = tokio::join!(try_push(&client, &laptop, "shop.web:1"), ending);

        if succeeds {
            assert_eq!(pushed.unwrap().nodes.len(), 2);
            accepted = Some(id);
        } else {
            assert_eq!(code(pushed), ErrorCode::EngineError);
        }
        assert_eq!(stored(&engine, "shop.web:1").await.map(|image| image.id), accepted);
    }
}
