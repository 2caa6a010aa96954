//! Tests which images the nodes of a cluster remove.

use jaco_client::{Apply, Goal};

use super::{
    cluster::{TestNode, cluster},
    deploying::{reach, shop},
    images::push,
    *,
};

fn version(image: &str) -> Apply {
    Apply {
        jaco: "deployment: shop\nservices: [{name: web, placement: global}]\n".to_owned(),
        compose: format!("services: {{web: {{image: '{image}'}}}}\n"),
        ..Apply::default()
    }
}

/// Runs each of these images as a new version.
async fn run_versions(client: &Client, images: &[&str]) {
    for (revision, image) in (1..).zip(images) {
        client.apply(version(image)).await.unwrap();
        reach(client, Goal::Running, Some(revision)).await;
    }
}

/// Removes unneeded images until every node has only these.
async fn prune_to(hosts: &[TestNode], images: &[&str]) {
    let what = format!("only {images:?} to be left");
    eventually(&hosts[0].client(), &what, |c| {
        let left: Vec<_> = hosts.iter().map(|host| host.runtime.image_names()).collect();
        async move {
            if left.iter().all(|names| names == images) {
                return Some(());
            }
            let nodes = c.prune_images(None, false).await.unwrap();
            assert_eq!(nodes.len(), 2, "{nodes:?}");
            None
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_removes_the_images_that_no_version_needs_any_more() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    for host in &hosts {
        host.runtime.add_image("built:1");
    }
    run_versions(&client, &["web:1", "web:2", "web:3", "web:4"]).await;
    // A rollback can restore the last three.
    prune_to(&hosts, &["built:1", "web:2", "web:3", "web:4"]).await;
    let dry_run = client.prune_images(Some(&"b".parse().unwrap()), true).await.unwrap();
    let [b] = dry_run.as_slice() else { panic!("{dry_run:?}") };
    assert!(b.images.len() == 4 && b.images.iter().all(|image| !image.removed), "{b:?}");

    client.delete(&shop(), true).await.unwrap();
    reach(&client, Goal::Removed, None).await;
    prune_to(&hosts, &["built:1"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sent_image_stays_until_no_rollback_can_need_it() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    let laptop = FakeRuntime::new();
    laptop.build_image("shop.web:1", &[b"one"]);
    assert_eq!(push(&client, &laptop, "shop.web:1").await.nodes.len(), 2);
    run_versions(&client, &["shop.web:1", "web:2", "web:3", "web:4", "web:5"]).await;
    let first = client.deployment(&shop(), Some(1), false).await.unwrap().document.services;
    let pinned = &first.values().next().unwrap().1.image;
    prune_to(&hosts, &["shop.web:1", pinned, "web:3", "web:4", "web:5"]).await;
    client.delete(&shop(), true).await.unwrap();
    reach(&client, Goal::Removed, None).await;
    prune_to(&hosts, &[]).await;
}
