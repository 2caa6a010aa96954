//! Tests that the replicas of a deployment run the build that its tag stood for when it was applied.

use jaco_client::{Applied, Apply, Goal};
use jaco_model::model::{Digest, Role};

use super::{
    cluster::{TestNode, cluster, three_voters, wait_until_ready},
    deploying::{reach, shop, stack},
    images::push,
    remote::RemoteTestNode,
    *,
};

const IMAGE: &str = "registry.test/acme/app:latest";

fn digest(build: &str) -> String {
    format!("sha256:{}", Digest::of(build.as_bytes()))
}

fn reference(build: &str) -> String {
    format!("{IMAGE}@{}", digest(build))
}

/// Moves the tag at the registry, which all nodes ask.
fn release(hosts: &[TestNode], build: &str) {
    release_as(IMAGE, hosts, build);
}

fn release_as(image: &str, hosts: &[TestNode], build: &str) {
    for host in hosts {
        host.runtime.move_tag(image, &digest(build));
    }
}

fn refuse_questions(hosts: &[TestNode], message: Option<&str>) {
    for host in hosts {
        host.runtime.refuse_questions(message);
    }
}

fn manifest() -> Apply {
    let compose = format!("services: {{web: {{image: '{IMAGE}', deploy: {{mode: global}}}}}}\n");
    Apply { compose, ..stack("", 1) }
}

/// Applies the manifest, and waits until it runs. Returns the answer, and the image in the container.
async fn apply(client: &Client) -> (Applied, String) {
    let applied = client.apply(manifest()).await.unwrap();
    reach(client, Goal::Running, Some(applied.revision)).await;
    let image = image_in_force(client).await;
    (applied, image)
}

async fn image_in_force(client: &Client) -> String {
    let deployed = client.deployment(&shop(), None, true).await.unwrap();
    let web = deployed.document.services.into_values().next().unwrap();
    assert_eq!(web.0.image, IMAGE, "people see the tag");
    web.1.image
}

/// Returns what happens to the replicas.
fn effect(applied: &Applied) -> &str {
    let mut differences = applied.differences.iter();
    differences.find_map(|difference| difference.effect.as_deref()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_replicas_run_the_build_that_was_applied_until_an_apply_finds_another_one() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    release(&hosts, "one");
    assert_eq!(apply(&client).await.1, reference("one"));
    let (again, _) = apply(&client).await;
    assert_eq!((again.revision, again.changed, again.warnings.len()), (1, false, 0));

    release(&hosts, "two");
    let preview = client.apply(Apply { dry_run: true, ..manifest() }).await.unwrap();
    let moved = format!("{IMAGE} moved, 2 replicas replaced");
    assert!(preview.changed && effect(&preview).starts_with(&moved), "{preview:#?}");
    assert_eq!(image_in_force(&client).await, reference("one"));
    let (second, image) = apply(&client).await;
    assert_eq!((second.revision, image), (2, reference("two")));
    assert_eq!(effect(&second), effect(&preview));

    refuse_questions(&hosts, Some("toomanyrequests:\n slow down"));
    let (silent, image) = apply(&client).await;
    assert_eq!((silent.changed, image), (false, reference("two")));
    let warning = &silent.warnings[0].message;
    assert!(warning.contains(": toomanyrequests: slow down (without credentials"), "{warning}");
    assert!(warning.ends_with("keeping the current digest"), "{warning}");

    client.rollback(&shop(), None).await.unwrap();
    reach(&client, Goal::Running, Some(3)).await;
    assert_eq!(image_in_force(&client).await, reference("one"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deployment_without_a_digest_is_left_alone_until_its_tag_has_moved() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    release(&hosts, "one");
    refuse_questions(&hosts, Some("no route to host"));
    let (first, image) = apply(&client).await;
    assert_eq!((first.warnings.len(), image.as_str()), (1, IMAGE));
    refuse_questions(&hosts, None);
    let (same, image) = apply(&client).await;
    assert_eq!((same.changed, image.as_str()), (false, IMAGE));
    release(&hosts, "two");
    let (moved, image) = apply(&client).await;
    assert_eq!(image, reference("two"));
    assert!(effect(&moved).starts_with(&format!("{IMAGE} moved, ")), "{moved:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_that_a_client_sends_replaces_that_of_the_registry() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    let laptop = FakeRuntime::new();
    release(&hosts, "one");
    assert_eq!(apply(&client).await.1, reference("one"));
    laptop.build_image(IMAGE, &[b"fixed"]);
    push(&client, &laptop, IMAGE).await;
    let (sent, pinned) = apply(&client).await;
    assert_eq!((sent.revision, pinned.split_once(".jaco-").unwrap().0), (2, IMAGE));
    // The registry is not asked about it.
    release(&hosts, "two");
    let (same, image) = apply(&client).await;
    assert_eq!((same.changed, &image), (false, &pinned));
    laptop.build_image(IMAGE, &[b"fixed again"]);
    push(&client, &laptop, IMAGE).await;
    let (moved, image) = apply(&client).await;
    assert!(
        image != pinned && effect(&moved).starts_with(&format!("{IMAGE} moved, ")),
        "{moved:#?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_earlier_answer_of_docker_hub_does_not_undo_an_apply() {
    const OFFICIAL: &str = "nginx:1";
    let hosts = cluster(&["a", "b"]).await;
    let first = hosts[0].client();
    let second = hosts[1].client();
    let compose = format!("services: {{web: {{image: '{OFFICIAL}'}}}}\n");
    let manifest = || Apply { compose: compose.clone(), ..stack("", 1) };
    release_as(OFFICIAL, &hosts, "one");
    first.apply(manifest()).await.unwrap();
    reach(&first, Goal::Running, Some(1)).await;

    release_as(OFFICIAL, &hosts, "two");
    let remembered = first.apply(manifest()).await.unwrap();
    assert!(!remembered.changed, "Docker Hub is not asked each time: {remembered:#?}");
    let moved = second.apply(manifest()).await.unwrap();
    assert_eq!((moved.revision, moved.changed), (2, true));
    reach(&first, Goal::Running, Some(2)).await;
    let same = first.apply(manifest()).await.unwrap();
    assert_eq!((same.revision, same.changed), (2, false), "{same:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_of_a_silent_node_is_not_replaced_by_one_with_its_name_at_a_registry() {
    let mut hosts = three_voters().await;
    let client = hosts[0].client();
    let manifest = |user: &str| Apply {
        jaco: "deployment: shop\nservices: [{name: web, placement: hosts, hosts: [c]}]\n"
            .to_owned(),
        compose: format!("services: {{web: {{image: '{IMAGE}', user: {user}}}}}\n"),
        ..Apply::default()
    };
    hosts[2].runtime.build_image(IMAGE, &[b"built here"]);
    client.apply(manifest("ann")).await.unwrap();
    reach(&client, Goal::Running, Some(1)).await;

    release(&hosts, "of somebody else");
    hosts.remove(2).node.shutdown().await.unwrap();
    eventually(&client, "another leader", |c| {
        let edited = manifest("bob");
        async move { c.apply(edited).await.ok() }
    })
    .await;
    assert_eq!(image_in_force(&client).await, IMAGE);
}

#[tokio::test]
async fn only_administrators_learn_from_an_apply_with_which_login_a_registry_was_asked() {
    let remote = RemoteTestNode::start().await;
    wait_until_ready(&remote.node.client(), 1).await;
    remote.runtime.refuse_questions(Some("denied"));
    let deployer = remote.token("ci", Role::Deployer, None).await;
    let deployer = remote.with_token(&deployer).await;
    for (client, is_told) in [(remote.node.client(), true), (deployer, false)] {
        let preview = client.apply(Apply { dry_run: true, ..manifest() }).await.unwrap();
        let warning = &preview.warnings[0].message;
        assert!(warning.contains("denied"), "{warning}");
        assert_eq!(warning.contains("login"), is_told, "{warning}");
    }
    remote.node.shutdown().await.unwrap();
}
