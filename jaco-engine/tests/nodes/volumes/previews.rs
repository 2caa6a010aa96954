//! Tests that previews leave production's data alone, and leave nothing behind.

use std::time::Duration;

use super::*;

const COMPOSE: &str = "services:\n  db: {image: 'pg:15', volumes: ['data:/db', './files:/files']}\nvolumes: {data: {name: pgdata}}\n";

fn preview(project: &Project, name: &str, seconds: u64) -> Manifest {
    let mut manifest = project.manifest();
    manifest.set_preview(name, Duration::from_secs(seconds)).unwrap();
    manifest
}

async fn assert_conflict(client: &Client, manifest: &Manifest, phrase: &str) {
    let error = client.deploy(manifest).await.map(drop).unwrap_err();
    assert!(
        error.code() == Some(ErrorCode::Conflict) && error.to_string().contains(phrase),
        "{error}"
    );
}

async fn wait_until_gone(site: &Site, prefix: &str) {
    eventually(&site.local(), "the end of the preview", |client| async move {
        let volumes = client.volume_details(false).await.ok()?;
        let status = client.status(&StatusQuery::default()).await.ok()?;
        (!format!("{volumes:?} {:?}", Vec::from_iter(status.deployments())).contains(prefix))
            .then_some(())
    })
    .await;
    assert!(
        site.nodes
            .iter()
            .flat_map(|node| node.runtime.volume_names())
            .all(|name| !name.contains(prefix))
    );
}

#[tokio::test]
async fn a_preview_starts_on_clones_keeps_them_and_expires_with_them() {
    let site = Site::start(&["a", "b"]).await;
    let shop = Project::new("shop", COMPOSE);
    shop.write("files/rows", "seed").deploy(&site.laptop).await;
    let rows = |service| ["/db", "/files"].map(|path| site.files(service, path).join("rows"));
    let read = |service| rows(service).map(|file| fs::read_to_string(file).unwrap());
    rows("shop/db").iter().for_each(|file| fs::write(file, "production").unwrap());
    let manifest = preview(&shop, "pr-1", 3600);
    let source = "shop".parse().unwrap();
    let ci = site.connect("pr", &["shop-pr-*"]).await;
    let resolved = ci.resolve(&manifest).await.unwrap();
    assert_eq!(
        ci.clone_into_preview(&source, &resolved, |_| ()).await.unwrap_err().code(),
        Some(ErrorCode::PermissionDenied)
    );
    let cloned = site.laptop.clone_into_preview(&source, &resolved, |_| ()).await.unwrap().unwrap();
    assert_eq!((cloned.cloned.len(), cloned.skipped.len()), (2, 0));
    deploy(&ci, &manifest).await;
    assert_eq!(read("shop-pr-1/db"), ["production"; 2]);
    rows("shop-pr-1/db").iter().for_each(|file| fs::write(file, "preview").unwrap());
    assert_eq!(site.laptop.clone_into_preview(&source, &resolved, |_| ()).await.unwrap(), None);
    assert_eq!(read("shop-pr-1/db"), ["preview"; 2]);
    site.reason("preview of shop until").await;
    assert!(!ci.deploy(&preview(&shop, "pr-1", 1)).await.unwrap().changed);
    wait_until_gone(&site, "shop-pr-1").await;
    assert_eq!(read("shop/db"), ["production"; 2]);
}

#[tokio::test]
async fn on_a_node_a_preview_neither_mounts_nor_copies_the_live_directory() {
    let site = Site::start(&["a"]).await;
    let shop = Project::new("shop", COMPOSE);
    shop.write("files/rows", "production").deploy(&site.local()).await;
    deploy(&site.local(), &preview(&shop, "pr-1", 3600)).await;
    assert_eq!(site.storage("shop-pr-1/db", "/files").1, "jaco_shop-pr-1_dir.files");
    assert!(!site.files("shop-pr-1/db", "/files").join("rows").exists());
    // The volumes of a deleted preview expire too.
    site.local().deploy(&preview(&shop, "pr-1", 5)).await.map(drop).unwrap();
    site.delete("shop-pr-1", false).await;
    wait_until_gone(&site, "shop-pr-1").await;
}

#[tokio::test]
async fn a_preview_takes_neither_the_name_nor_the_domain_of_a_deployment() {
    let site = Site::start(&["a"]).await;
    let shop = Project::new("shop", &database(""));
    Project::new("shop-staging", &database("")).deploy(&site.laptop).await;
    assert_conflict(&site.local(), &preview(&shop, "staging", 60), "not a preview").await;
    site.delete("shop-staging", false).await;
    assert_conflict(&site.local(), &preview(&shop, "staging", 60), "not a preview").await;
    shop.write("jaco.yaml", "deployment: shop\npreviews: {limit: 1}");
    deploy(&site.laptop, &preview(&shop, "pr-1", 3600)).await;
    assert_conflict(
        &site.local(),
        &Project::new("shop-pr-1", COMPOSE).manifest(),
        "is a preview of shop",
    )
    .await;
    assert_conflict(&site.local(), &preview(&shop, "pr-2", 60), "limit of 1").await;
    let routes = "deployment: shop\nacme: 'off'\nroutes: [{domain: a.test, service: db, port: 1}, {domain: '*.a.test', service: db, port: 1}]";
    shop.write("jaco.yaml", routes).deploy(&site.laptop).await;
    assert_conflict(
        &site.local(),
        &preview(&shop, "customer", 60),
        "domain customer.a.test of deployment shop",
    )
    .await;
}
