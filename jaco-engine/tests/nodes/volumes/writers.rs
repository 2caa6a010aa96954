//! Updates and rollbacks of services that write data.

use jaco_runtime::testing::Op;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_writer_starts_when_its_predecessor_is_gone() {
    let site = Site::start(&["a"]).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;
    let engine = &site.nodes[0].runtime;
    engine.delay(Op::Stop, Duration::from_millis(500));
    drop(
        site.laptop
            .deploy(
                &project
                    .write("compose.yaml", &database("").replace("db:", "postgres:"))
                    .manifest(),
            )
            .await
            .unwrap(),
    );
    eventually(&site.local(), "the successor", |_| {
        let running: Vec<_> = engine
            .containers()
            .into_iter()
            .filter(|container| container.status.is_alive())
            .collect();
        assert!(running.len() <= 1, "two writers: {running:?}");
        std::future::ready(
            running.iter().any(|container| container.name.contains("postgres")).then_some(()),
        )
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_person_downgrades_a_database() {
    let site = Site::start(&["a"]).await;
    site.nodes[0].runtime.image_runs("app:2", "exit 1");
    let compose = "services:\n  db: {image: 'pg:15', volumes: ['data:/db']}\n  web: {image: 'app:1', depends_on: [db], restart: 'no'}\nvolumes: {data: {}}\n";
    let project = Project::new("shop", compose);
    let shop = "shop".parse().unwrap();
    let first = project.deploy(&site.laptop).await.revision;
    project.write("compose.yaml", &compose.replace("pg:15", "pg:16").replace("app:1", "app:2"));
    drop(site.laptop.deploy(&project.manifest()).await.unwrap());
    site.reason("db stays at the new version because it writes to shop/data").await;
    let restored = site.local().deployment(&shop, None, false).await.unwrap().document;
    let images: Vec<&str> =
        restored.services.values().map(|(schedule, _)| schedule.image.as_str()).collect();
    assert_eq!(images, ["pg:16", "app:1"]);

    let (_, warnings) = site.laptop.rollback_with_warnings(&shop, Some(first), &[]).await.unwrap();
    assert_eq!(
        warnings[0].message,
        "db returns to its previous version, but shop/data keeps what the newer one wrote"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_replica_of_a_writer_gets_a_warning() {
    let site = Site::start(&["a"]).await;
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    let replicas = [("db".parse().unwrap(), 2)].into();
    let (_, warnings) =
        site.laptop.scale_with_warnings(&"shop".parse().unwrap(), &replicas).await.unwrap();
    assert_eq!(warnings[0].message, "2 replicas of db write to shop/data at once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_hands_its_volume_over_to_its_own_dependency() {
    let site = Site::start(&["a"]).await;
    let before = "services:\n  app: {image: 'app:1', volumes: ['data:/db']}\nvolumes: {data: {}}\n";
    let project = Project::new("shop", before);
    project.deploy(&site.laptop).await;
    let after = database("")
        .replace("services:\n", "services:\n  app: {image: 'app:1', depends_on: [db]}\n");
    project.write("compose.yaml", &after).deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db").1, "jaco_shop_data");
}
