//! Tests the commands that send images of this machine, and `jaco image list`.

use std::fs;

use jaco_client::testing::{FakeCluster, pb};
use jaco_model::model::Digest;

use super::{
    NOW, jaco,
    laptop::{LAYER, Laptop},
};

#[tokio::test]
async fn an_image_comes_from_the_engine_that_the_docker_program_knows() {
    let laptop = Laptop::new();
    laptop.fake.edit(|t| t.silent_nodes = vec!["c".to_owned()]);
    let pushed = "Pushed shop.web:1 to node-b, 14 B sent\n\
                  warning: nodes that did not respond may have a different image named shop.web:1: c\n";
    assert_eq!(laptop.jaco(&["image", "push", "shop.web:1"]).await, pushed);
    let again = laptop.jaco(&["image", "push", "shop.web:1", "-o", "json"]).await;
    assert!(again.contains(r#""sent_bytes":0,"nodes":["node-b"]"#), "{again}");
    let absent = laptop.jaco(&["image", "push", "blog.web"]).await;
    let expected = "`docker image inspect blog.web:latest` has failed: \
                    Error: No such image: blog.web:latest";
    assert!(absent.contains(expected), "{absent}");
    let files = laptop.fake.read(|t| t.image_files.values().cloned().collect::<Vec<_>>());
    assert_eq!(files, [LAYER]);
}

#[tokio::test]
async fn an_apply_builds_images_sends_them_and_names_them_after_their_content() {
    let laptop = Laptop::new();
    let project = laptop.directory.path().join("shop");
    fs::write(project.join("jaco.yaml"), "deployment: shop\n").unwrap();
    let compose = "services: {web: {build: {context: ., target: release}}, db: {image: 'db:1'}}\n";
    fs::write(project.join("compose.yaml"), compose).unwrap();
    let path = project.to_str().unwrap();
    let refused = laptop.jaco(&["apply", path]).await;
    assert!(refused.contains("hint: `jaco apply --build` builds the image"), "{refused}");

    let applied = laptop.jaco(&["apply", "--build", path]).await;
    let name = format!("shop.web:{}", Digest::of(b"image").short());
    let built = format!("build --tag=shop-web --target=release --file={path}/Dockerfile {path}\n");
    let pushed = format!("Pushed {name} to node-b");
    for expected in [built.as_str(), &pushed, "Applied revision: 1"] {
        assert!(applied.contains(expected), "{expected}: {applied}");
    }
    let sent = laptop.fake.read(|t| t.compose.clone());
    assert!(sent.contains(&name) && sent.contains("never") && !sent.contains("release"), "{sent}");
}

#[tokio::test]
async fn images_are_listed_with_their_nodes() {
    let fake = FakeCluster::default();
    let image = |name: &str, size, nodes: &[&str]| pb::ImageSummary {
        name: name.to_owned(),
        platform: "linux/amd64".to_owned(),
        size,
        created: Some(NOW.0 - 7_200_000),
        nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
    };
    fake.edit(|t| {
        t.images = vec![image("nginx:1.27", 50 << 20, &["a"]), image("shop.web:1", 7, &["a", "b"])];
        t.silent_nodes = vec!["c".to_owned()];
    });
    let expected = "\
IMAGE       PLATFORM     SIZE    AGE  NODES
nginx:1.27  linux/amd64  50 MiB  2h   a
shop.web:1  linux/amd64  7 B     2h   a, b
[stderr]
warning: the list omits images on nodes that did not respond: c
";
    assert_eq!(jaco(&fake, &["image", "list"]).await, expected);
    let json = jaco(&fake, &["image", "list", "-o", "json"]).await;
    assert!(json.contains(r#""name": "shop.web:1""#), "{json}");
}
