//! A service goes to its data, and never starts empty in silence.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_goes_to_the_node_that_has_its_volume() {
    let site = Site::start(&["a", "b", "c"]).await;
    for (deployment, node, attributes) in [
        ("one", 2, "name: one, external: true"),
        ("two", 1, "name: two"),
        ("three", 2, "name: three"),
    ] {
        site.create_volume(node, deployment, None).await;
        Project::new(deployment, &database(attributes)).deploy(&site.laptop).await;
        assert_eq!(site.storage(&format!("{deployment}/db"), "/db"), (node, deployment.to_owned()));
    }
    let nowhere = Project::new("four", &database("external: true")).refusal(&site.laptop).await;
    assert_eq!(nowhere.code, ErrorCode::VolumeNotFound);
    assert_eq!(site.laptop.volume_details(false).await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn among_volumes_of_the_same_name_a_person_chooses() {
    let site = Site::start(&["a", "b"]).await;
    site.create_volume(0, "orders", None).await;
    site.create_volume(1, "orders", None).await;
    let project = Project::new("shop", &database("name: orders"));
    assert_eq!(project.refusal(&site.laptop).await.code, ErrorCode::Conflict);
    project.write("jaco.yaml", &placed_on("b")).deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db").0, 1);
    assert_eq!(
        site.volume("shop/data", |volume| volume.state == VolumeState::Spare).await.summary.node,
        node("a")
    );

    project.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;
    site.laptop.adopt_volumes(&["shop/data"], &node("a")).await.unwrap();
    project.deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db").0, 0);
    assert!(site.has_volume(1, "orders"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_completed_migration_follows_its_adopted_volume() {
    let site = Site::start(&["a", "b"]).await;
    for at in [0, 1] {
        site.create_volume(at, "orders", None).await;
        site.nodes[at].runtime.image_runs("migrate:1", "exit 0");
    }
    let compose = database("name: orders").replace("'pg:15'", "'migrate:1', restart: 'no'");
    let project = Project::new("shop", &compose);
    project.write("jaco.yaml", &placed_on("b")).deploy(&site.laptop).await;
    project.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;
    site.laptop.adopt_volumes(&["shop/data"], &node("a")).await.unwrap();
    project.write("compose.yaml", &compose.replace("migrate:1", "migrate:2"));
    drop(site.laptop.deploy(&project.manifest()).await.unwrap());
    let runs =
        |at: &usize| site.nodes[*at].runtime.containers().iter().any(|c| c.status.is_alive());
    let find = |_| std::future::ready((0..2).find(runs));
    assert_eq!(eventually(&site.local(), "the next migration", find).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_volume_of_a_failed_database_is_not_forgotten() {
    let site = Site::start(&["a"]).await;
    let compose = database("").replace("'pg:15'", "'pg:15', restart: 'no'");
    Project::new("shop", &compose).deploy(&site.laptop).await;
    site.nodes[0].runtime.exit("jaco.shop.db.1", 1);
    site.reason("state: Failed").await;
    let refusal =
        site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::Conflict));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_volume_follows_the_placement() {
    let site = Site::start(&["a", "b"]).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", &placed_on("a")).deploy(&site.laptop).await;
    project
        .write("jaco.yaml", &placed_on("b"))
        .write("compose.yaml", &database("").replace("data", "fresh"));
    let applied = project.deploy(&site.laptop).await;
    assert!(
        warnings(&applied).contains("db no longer has shop/data at /db, but shop/fresh"),
        "{}",
        warnings(&applied)
    );
    assert_eq!(site.storage("shop/db", "/db"), (1, "jaco_shop_fresh".to_owned()));
    assert!(site.has_volume(0, "jaco_shop_data") && !site.has_volume(0, "jaco_shop_fresh"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_waits_for_a_vanished_volume_until_it_is_forgotten() {
    let site = Site::start(&["a"]).await;
    let project = Project::new("shop", &database(""));
    let shop = site.local().deployment_named("shop");
    project.deploy(&site.laptop).await;
    assert_eq!(
        code(site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await),
        ErrorCode::Conflict
    );
    shop.stop().await.unwrap().wait().await.unwrap();
    site.nodes[0].runtime.remove_volume("jaco_shop_data").await.unwrap();
    drop(shop.start().await.unwrap());
    site.reason("VolumeMissing").await;
    site.volume("shop/data", |volume| volume.state == VolumeState::Missing).await;
    assert!(
        warnings(&site.laptop.diff(&project.manifest()).await.unwrap())
            .contains("shop/data has vanished from a")
    );
    assert!(!site.has_volume(0, "jaco_shop_data"));

    site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap();
    site.reason("began empty: shop/data was forgotten").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn giving_up_a_node_names_every_volume_and_the_successor_says_that_it_began_empty() {
    let site = Site::start(&["a", "b"]).await;
    let compose = "services:\n  db: {image: 'pg:15', volumes: ['data:/db', './init:/init', '/cache']}\nvolumes: {data: {}}\n";
    let project = Project::new("shop", compose);
    project
        .write("init/a.sql", "select 1")
        .write("jaco.yaml", &placed_on("b"))
        .deploy(&site.laptop)
        .await;
    site.volume("shop/db.1:/cache", |_| true).await;
    project.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;

    let Err(Error::Api(refusal)) = site.local().remove_node(&node("b"), false).await else {
        panic!("b was removed")
    };
    for id in ["shop/data", "shop/./init", "shop/db.1:/cache"] {
        assert!(refusal.message.contains(id), "{refusal:?}");
    }
    site.local().remove_node(&node("b"), true).await.unwrap();
    site.reason("began empty").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_the_data_of_a_service_without_replicas_is_not_removed() {
    let site = Site::start(&["a", "b"]).await;
    Project::new("shop", &database(""))
        .write("jaco.yaml", &placed_on("b"))
        .deploy(&site.laptop)
        .await;
    site.local().deployment_named("shop").scale("db", 0).await.unwrap().wait().await.unwrap();
    assert_eq!(code(site.local().remove_node(&node("b"), false).await), ErrorCode::DrainBlocked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joins_reports_the_volumes_that_the_state_lacks() {
    let site = Site::start(&["a", "b"]).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", &placed_on("b")).deploy(&site.laptop).await;
    site.delete("shop", false).await;
    site.local().remove_node(&node("b"), false).await.unwrap();
    let left = site.nodes[1].client();
    eventually(&left, "b to leave", |c| async move {
        (!c.cluster_status().await.ok()?.initialized).then_some(())
    })
    .await;
    assert_eq!(site.laptop.volume_details(false).await.unwrap(), []);

    let issued = site.local().issue_join_token(None).await.unwrap();
    left.join(&issued.peer, &issued.token).await.unwrap();
    site.volume("shop/data", |volume| volume.summary.node == node("b")).await;
    project.write("jaco.yaml", "deployment: shop\n").deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db").0, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn services_that_volumes_connect_are_placed_together_unless_the_volume_is_on_a_network() {
    let site = Site::start(&["a", "b", "c"]).await;
    let compose = "services:\n  api: {image: 'app:1', volumes: ['left:/l']}\n  bridge: {image: 'app:1', volumes: ['left:/l', 'right:/r']}\n  \
                   db: {image: 'pg:15', volumes: ['right:/r', 'media:/m']}\n  web: {image: 'app:2', volumes: ['media:/m']}\n\
                   volumes: {left: {}, right: {}, media: {driver_opts: {type: nfs, o: 'addr=nas', device: ':/media'}}}\n";
    let jaco = placed_on("c").replace("}]\n", "}, {name: web, placement: hosts, hosts: [b]}]\n");
    Project::new("shop", compose).write("jaco.yaml", &jaco).deploy(&site.laptop).await;
    assert_eq!(
        ["api", "bridge", "db", "web"].map(|name| site.container(&format!("shop/{name}")).0),
        [2, 2, 2, 1]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_volume_keeps_its_data() {
    let site = Site::start(&["a"]).await;
    let shop = site.local().deployment_named("shop");
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    fs::write(site.files("shop/db", "/db").join("rows"), "1").unwrap();
    shop.stop().await.unwrap().wait().await.unwrap();
    site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap();
    shop.start().await.unwrap().wait().await.unwrap();
    assert!(site.files("shop/db", "/db").join("rows").exists());
    assert!(!format!("{:?}", shop.replicas().await.unwrap()).contains("began empty"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_does_not_leave_its_anonymous_volume_for_another_one() {
    let site = Site::start(&["a", "b"]).await;
    site.nodes[0].runtime.image_declares("pg:15", "/state");
    let project = Project::new("shop", "services: {db: {image: 'pg:15'}}\n");
    project.write("jaco.yaml", &placed_on("a")).deploy(&site.laptop).await;
    site.volume("shop/db.1:/state", |_| true).await;
    site.create_volume(1, "logs", None).await;
    project.write("jaco.yaml", "deployment: shop\n").write("compose.yaml", &database("name: logs"));
    let refusal = project.refusal(&site.laptop).await;
    assert!(refusal.message.ends_with("shop/db.1:/state on a, shop/data on b"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_shared_volume_does_not_draw_a_service_away_from_its_anonymous_one() {
    let site = Site::start(&["a", "b"]).await;
    site.nodes.iter().for_each(|node| _ = node.runtime.image_declares("pg:15", "/state"));
    let compose = |app: &str, db: &str| {
        format!(
            "services:\n  app: {{image: 'app:1', {app}}}\n  db: {{image: 'pg:15', {db}}}\nvolumes: {{logs: , run: }}"
        )
    };
    let on = |node| format!("deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}");
    let project =
        Project::new("shop", &compose(&format!("volumes: ['logs:/logs'], {}", on("b")), &on("a")));
    project.deploy(&site.laptop).await;
    site.volume("shop/db.1:/state", |_| true).await;
    site.write("shop/db", "/state", "rows");
    let before = site.container("shop/db");

    project.write(
        "compose.yaml",
        &compose("volumes: ['logs:/logs', 'run:/run']", "volumes: ['run:/run']"),
    );
    drop(site.laptop.deploy(&project.manifest()).await.unwrap());
    site.reason("db.1_state, which is on a").await;
    assert_eq!(site.container("shop/db"), before);
    let to = MoveOptions::new().with_target_node(node("b"));
    site.finish(site.laptop.volume("shop/db.1:/state").start_move(&to).await).await.unwrap();
    project.deploy(&site.laptop).await;
    assert_eq!((site.container("shop/db").0, &*site.read("shop/db", "/state")), (1, "rows"));
}
