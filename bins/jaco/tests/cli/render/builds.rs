//! Tests which images services with `build` get.

use jaco_manifest::Diagnostic;
use jaco_model::model::Digest;

use super::laptop::Laptop;

const WEB: &str = "services: {web: {build: ., environment: {V: '${V:-1}'}}}";

fn built_image() -> String {
    format!("shop.web:{}", Digest::of(b"image").short())
}

#[tokio::test]
async fn a_change_without_a_build_keeps_the_image() {
    let laptop = Laptop::with_compose(WEB);
    laptop.check("jaco apply --build", 0, "Pushed").await;
    for command in ["diff", "apply", "up -d"] {
        let text = laptop.check(&format!("V=2 jaco {command}"), 0, "Keeping image shop.web:").await;
        assert!(!text.contains("Building"), "{text}");
        let web = &laptop.sent_services()["web"];
        assert!(web["image"] == built_image() && web["environment"]["V"] == "2", "{web}");
    }
}

#[tokio::test]
async fn a_preview_builds_but_sends_nothing() {
    let laptop = Laptop::with_compose(WEB);
    for line in ["jaco apply --build --dry-run", "jaco diff --build"] {
        laptop.check(line, 0, "Building shop/web").await;
        assert_eq!(laptop.sent_services()["web"]["image"], built_image());
    }
    assert!(laptop.fake.read(|t| t.image_files.is_empty() && t.deployments.is_empty()));
}

#[tokio::test]
async fn up_builds_a_missing_image_and_pull_does_not() {
    let laptop = Laptop::with_compose(WEB);
    assert!(!laptop.check("jaco pull", 0, "no new images").await.contains("Building"));
    laptop.check("jaco up -d --no-build", 1, "has `build` and no `image`").await;
    laptop.check("jaco up -d", 0, "Pushed").await;
}

#[tokio::test]
async fn up_builds_a_named_image_only_if_the_cluster_cannot_find_it() {
    let laptop = Laptop::with_compose("services: {web: {build: ., image: acme/web}}");
    assert!(!laptop.check("jaco up -d", 0, "Applied").await.contains("Building"));
    let warning = Diagnostic::of_cluster("cannot resolve acme/web".into(), None);
    laptop.fake.edit(|t| t.warnings = vec![warning.with_missing_image("acme/web")]);
    assert!(!laptop.check("jaco up -d --no-build", 0, "Applied").await.contains("Building"));
    // The fake records images only for a new deployment.
    laptop.fake.edit(|t| t.deployments.clear());
    laptop.check("jaco up -d", 0, "Pushed").await;
    laptop.check("jaco -q up -d", 0, "warning: Keeping image").await;
}

#[tokio::test]
async fn services_that_name_a_built_image_get_the_build() {
    let laptop = Laptop::with_compose(
        "services: {web: {build: ., image: shop-web}, worker: {image: 'shop-web:latest'}, old: {image: 'shop-web:1'}}",
    );
    for line in ["jaco apply --build", "jaco apply"] {
        laptop.check(line, 0, "Applied").await;
        let services = laptop.sent_services();
        assert_eq!(services["worker"]["image"], built_image(), "{line}");
        assert_eq!(services["old"]["image"], "shop-web:1");
    }
    laptop.check("jaco apply --pull always", 0, "Applied").await;
    assert_eq!(laptop.sent_services()["worker"]["image"], "shop-web:latest");
}

#[tokio::test]
async fn an_image_that_was_never_built_follows_the_file() {
    let laptop = Laptop::with_compose("services: {web: {build: ., image: 'shop.web:$TAG'}}");
    laptop.check("TAG=1 jaco apply && TAG=2 jaco apply", 0, "revision: 2").await;
    assert_eq!(laptop.sent_services()["web"]["image"], "shop.web:2");
}

#[tokio::test]
async fn buildx_loads_the_image_into_the_engine() {
    let laptop = Laptop::with_compose(WEB);
    laptop.write("../buildx", "");
    laptop.check("jaco apply --build", 0, "buildx build --load --tag=shop-web").await;
    laptop.check("DOCKER_BUILDKIT=0 jaco apply --build", 0, "\nbuild --tag=shop-web").await;
}

#[tokio::test]
async fn build_secrets_come_from_the_variables_of_the_project() {
    let laptop = Laptop::with_compose(
        "services: {web: {build: {context: ., secrets: [npm]}}}\nsecrets: {npm: {environment: NPM_TOKEN}}",
    );
    laptop.write(".env", "NPM_TOKEN=from-file");
    laptop.check("jaco apply --build", 0, "token=from-file").await;
    assert!(laptop.fake.read(|t| !t.compose.contains("from-file")));
    laptop.check("NPM_TOKEN=from-shell jaco apply --build", 0, "token=from-shell").await;
    laptop.write(".env", "");
    laptop.check("jaco apply --build", 1, "`NPM_TOKEN`").await;
    laptop.check("jaco apply", 0, "Keeping image").await;
    laptop.write("compose.override.yaml", "services: {web: {secrets: [npm]}}");
    laptop.check("NPM_TOKEN=at-runtime jaco apply", 0, "Applied").await;
    assert!(laptop.fake.read(|t| t.compose.contains("at-runtime")));
}

#[tokio::test]
async fn an_included_service_is_built_in_its_own_directory() {
    let laptop = Laptop::with_compose("include: [api/compose.yaml]");
    laptop.write("api/compose.yaml", "services: {web: {build: {target: release}}}");
    laptop.check("jaco apply --build", 0, "/shop/api/Dockerfile ").await;
}

#[tokio::test]
async fn the_default_platform_of_the_laptop_does_not_decide_what_is_built() {
    let laptop = Laptop::with_compose(WEB);
    laptop.fake.edit(|t| {
        let node = t.nodes[0].node.as_mut().unwrap();
        node.facts.get_or_insert_default().platform = "linux/amd64".to_owned();
    });

    let line = "DOCKER_DEFAULT_PLATFORM=linux/arm64 jaco diff --build";
    laptop.check(line, 0, "linux/amd64").await;
    assert!(!laptop.check("jaco diff --build", 0, "Building").await.contains("--platform"));
}
