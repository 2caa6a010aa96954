//! Applies that would harm data are refused until the caller allows them.

use jaco_model::model::ContainerSpec;
use jaco_runtime::container::ContainerRequest;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_staging_copy_does_not_write_to_the_volume_of_production() {
    let site = Site::start(&["a"]).await;
    let production = Project::new("shop", &database("name: orders"));
    production.deploy(&site.laptop).await;
    let staging = Project::new("staging", &database("name: orders").replace("pg:15", "pg:16"));

    let refusal = staging.refusal(&site.laptop).await;
    assert_eq!(Hazard::from_error(&refusal), [Hazard::VolumeShared]);
    assert_eq!(
        refusal.message,
        "db and shop/db run the same image and would both write to shop/data"
    );
    assert_eq!(
        site.laptop.diff(&staging.manifest()).await.unwrap().hazards(),
        [Hazard::VolumeShared]
    );
    assert_eq!(site.nodes[0].runtime.containers().len(), 1);

    let mut allowed = staging.manifest();
    allowed.allow(Hazard::VolumeShared);
    deploy(&site.laptop, &allowed).await;
    let shared = site.volume("shop/data", |volume| volume.users.len() == 2).await;
    assert!(shared.users.iter().all(|user| user.writes));
    assert_eq!(production.deploy(&site.laptop).await.hazards(), [], "what runs is no hazard");

    staging.write("compose.yaml", &database("")).deploy(&site.laptop).await;
    assert_eq!(site.storage("staging/db", "/db").1, "jaco_staging_data");
    production.write("compose.yaml", &database("")).deploy(&site.laptop).await;
    assert_eq!(
        site.storage("shop/db", "/db").1,
        "orders",
        "the owner keeps its data without `name`"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_deployments_that_are_applied_at_once_only_one_gets_a_volume() {
    let site = Site::start(&["a"]).await;
    let [one, two] = ["one", "two"].map(|name| Project::new(name, &database("name: orders")));
    let first = one.manifest();
    let second = two.manifest();
    let results = tokio::join!(site.laptop.deploy(&first), site.laptop.deploy(&second));
    let refusals: Vec<_> = [results.0.err(), results.1.err()]
        .into_iter()
        .flatten()
        .map(|error| error.code())
        .collect();
    assert_eq!(refusals, [Some(ErrorCode::ConfirmationRequired)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_working_route_or_published_port_is_not_led_to_a_closed_port() {
    let site = Site::start(&["a", "b"]).await;
    let project = |routed: u16, published: u16| {
        let compose = format!("services: {{db: {{image: 'app:1', ports: ['18099:{published}']}}}}");
        let route = format!("{{domain: shop.test, service: db, port: {routed}, tls: off}}");
        let project = Project::new("shop", &compose);
        project.write("jaco.yaml", &format!("{}routes: [{route}]", placed_on("b")));
        project
    };
    project(7000, 7000).deploy(&site.laptop).await;
    // Nothing worked before either.
    project(8000, 8000).deploy(&site.laptop).await;
    let (node, container, _) = site.container("shop/db");
    site.nodes[node].runtime.listen(&container, 8000).listen(&container, 9000);
    for (wrong, entrance) in
        [(project(8001, 8000), "route shop.test"), (project(8000, 8001), "port 18099")]
    {
        let refusal = wrong.refusal(&site.laptop).await;
        assert!(
            refusal.message.contains(entrance) && refusal.message.contains("8001"),
            "{refusal}"
        );
        assert_eq!(site.laptop.diff(&wrong.manifest()).await.unwrap().hazards().len(), 1);
    }
    project(9000, 9000).deploy(&site.laptop).await;
    let closed = project(8001, 8001);
    let mut allowed = closed.manifest();
    allowed.allow(Hazard::PortClosed);
    deploy(&site.laptop, &allowed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_sharing_is_a_warning() {
    let site = Site::start(&["a"]).await;
    Project::new("shop", &database("name: orders")).deploy(&site.laptop).await;
    let dumps = Project::new("dumps", &database("name: orders").replace("pg:15", "dump:1"));
    assert!(
        warnings(&dumps.deploy(&site.laptop).await).contains("db shares shop/data with shop/db")
    );
    let external =
        Project::new("copy", &database("name: orders, external: true")).deploy(&site.laptop).await;
    assert!(external.hazards().is_empty() && warnings(&external).contains("would both write"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_staging_copy_does_not_write_to_the_directory_or_the_export_of_production() {
    let site = Site::start(&["a"]).await;
    let project =
        Project::new("shop", "services:\n  db: {image: 'pg:15', volumes: ['./pg:/db']}\n");
    project.write("pg/rows", "1").deploy(&site.local()).await;
    project.write("jaco.yaml", "deployment: staging\n");
    assert_eq!(Hazard::from_error(&project.refusal(&site.local()).await), [Hazard::VolumeShared]);

    Project::new("blog", &database("driver_opts: {type: nfs, o: 'addr=nas', device: ':/blog'}"))
        .deploy(&site.laptop)
        .await;
    let copy =
        Project::new("preview", &database("driver_opts: {type: nfs4, device: 'nas:/blog/'}"));
    assert_eq!(Hazard::from_error(&copy.refusal(&site.laptop).await), [Hazard::VolumeShared]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_volume_of_compose_is_taken_over_once_its_containers_are_down() {
    let site = Site::start(&["a", "b"]).await;
    site.create_volume(1, "my_shop_data", Some("my_shop")).await;
    let engine = &site.nodes[1].runtime;
    let mounts = vec![Mount::volume("my_shop_data", "/db")];
    let request = ContainerRequest {
        name: "my_shop-db-1".to_owned(),
        labels: [("com.docker.compose.project".to_owned(), "my_shop".to_owned())].into(),
        spec: Arc::new(ContainerSpec {
            image: "pg:15".to_owned(),
            mounts,
            ..ContainerSpec::default()
        }),
        networks: Vec::new(),
        files: Vec::new(),
        lead: None,
    };
    let composed = engine.foreign(request).await.unwrap();
    engine.start(&composed).await.unwrap();

    let project = Project::new("My_Shop", &database(""));
    let refusal = project.refusal(&site.laptop).await;
    assert_eq!(Hazard::from_error(&refusal), [Hazard::VolumeInUse]);
    assert!(refusal.hint().unwrap().contains("docker compose -p my_shop down"), "{refusal:?}");

    engine.remove_behind(&composed);
    assert!(
        warnings(&project.deploy(&site.laptop).await)
            .contains("takes over the volume my_shop_data")
    );
    assert_eq!(site.storage("my-shop/db", "/db"), (1, "my_shop_data".to_owned()));
    assert!(!project.deploy(&site.local()).await.changed);

    site.delete("my-shop", true).await;
    let kept = site.volume("my-shop/data", |volume| volume.state == VolumeState::Kept).await;
    assert!(kept.origin == VolumeOrigin::Adopted && site.has_volume(1, "my_shop_data"));
    site.laptop.volume("my-shop/data").remove(&RemoveVolumeOptions::new()).await.unwrap();
    eventually(&site.local(), "the removal", |c| async move {
        c.volume_details(false).await.ok()?.is_empty().then_some(())
    })
    .await;
    assert!(!site.has_volume(1, "my_shop_data"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_volume_of_compose_is_named_if_the_deployment_has_another_name() {
    let site = Site::start(&["a"]).await;
    site.create_volume(0, "shop_data", Some("shop")).await;
    let applied = Project::new("shop", &database(""))
        .write("jaco.yaml", "deployment: live\n")
        .confirm(&site.laptop, Hazard::VolumeDetached)
        .await;
    assert!(
        warnings(&applied).contains("live/data starts empty: the volume shop_data"),
        "{}",
        warnings(&applied)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_options_get_a_new_volume_and_the_old_one_stays() {
    let site = Site::start(&["a"]).await;
    let memory = |size: &str| {
        database(&format!("driver_opts: {{type: tmpfs, device: tmpfs, o: 'size={size}'}}"))
    };
    let project = Project::new("shop", &database(""));
    project.deploy(&site.laptop).await;
    project.write("compose.yaml", &memory("1m"));
    assert_eq!(Hazard::from_error(&project.refusal(&site.laptop).await), [Hazard::VolumeRecreated]);

    let mut allowed = project.manifest();
    allowed.allow(Hazard::VolumeRecreated);
    deploy(&site.laptop, &allowed).await;
    let small = site.storage("shop/db", "/db").1;
    assert!(small != "jaco_shop_data" && site.has_volume(0, "jaco_shop_data"));
    assert!(!project.deploy(&site.laptop).await.changed);

    project.write("compose.yaml", &memory("8m")).deploy(&site.laptop).await;
    let large = site.storage("shop/db", "/db").1;
    let volumes = site.nodes[0].runtime.volumes().await.unwrap();
    assert_eq!(volumes.iter().find(|volume| volume.name == large).unwrap().options["o"], "size=8m");

    project.write("compose.yaml", &database("")).deploy(&site.laptop).await;
    assert_eq!(site.storage("shop/db", "/db").1, "jaco_shop_data");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_project_in_a_directory_of_the_same_name_does_not_replace_another() {
    let site = Site::start(&["a"]).await;
    Project::new("deploy", "services: {wiki: {image: 'app:1'}}\n").deploy(&site.laptop).await;
    let other = Project::new("deploy", "services: {chat: {image: 'app:2'}}\n");
    let refusal = other.refusal(&site.laptop).await;
    assert_eq!(Hazard::from_error(&refusal), [Hazard::ProjectReplaced]);
    assert!(refusal.message.contains("wiki would be removed"), "{refusal:?}");
    other.write("jaco.yaml", "deployment: deploy\n").deploy(&site.laptop).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_project_with_the_same_names_but_other_images_does_not_get_the_data() {
    let site = Site::start(&["a"]).await;
    let render = |image: &str, path: &str| {
        format!(
            "services: {{db: {{image: '{image}', volumes: ['data:{path}']}}}}\nvolumes: {{data: {{}}}}\n"
        )
    };
    Project::new("deploy", &render("shop:1", "/shop")).deploy(&site.laptop).await;
    let refusal = Project::new("deploy", &render("blog:1", "/blog")).refusal(&site.laptop).await;
    assert_eq!(Hazard::from_error(&refusal), [Hazard::ProjectReplaced]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rollback_returns_to_a_volume_that_another_deployment_has_taken() {
    let site = Site::start(&["a"]).await;
    let production = Project::new("shop", &database("name: orders"));
    let shop = "shop".parse().unwrap();
    let first = production.deploy(&site.laptop).await.revision;
    let staging = Project::new("staging", &database("name: orders"));

    // This rollout does not end, so it may still return to the volume.
    let never_healthy =
        "image: 'pg:15', depends_on: {gate: {condition: service_completed_successfully}}";
    let moved = database("").replace("data", "fresh");
    let gated = moved.replace("image: 'pg:15'", never_healthy);
    production.write(
        "compose.yaml",
        &gated.replace("services:\n", "services:\n  gate: {image: 'app:1', restart: 'no'}\n"),
    );
    drop(site.laptop.deploy(&production.manifest()).await.unwrap());
    let refusal = staging.refusal(&site.laptop).await;
    assert_eq!(Hazard::from_error(&refusal), [Hazard::VolumeShared]);
    assert!(refusal.message.ends_with("until its rollout has succeeded"), "{refusal}");

    production.write("compose.yaml", &moved).deploy(&site.laptop).await;
    staging.deploy(&site.laptop).await;
    let refusal = site.laptop.rollback(&shop, Some(first)).await.unwrap_err();
    assert_eq!(refusal.hazards(), [Hazard::VolumeShared]);
    let allow = [Hazard::VolumeShared];
    let (_, warnings) =
        site.laptop.rollback_with_warnings(&shop, Some(first), &allow).await.unwrap();
    assert!(warnings.iter().any(|w| w.message.contains("staging/db run the same image")));
}
