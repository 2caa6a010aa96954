//! Volumes move to other nodes with their services.

use jaco_model::model::{Availability, CopyRole, TransferPhase, VolumeTransfer};

use super::*;

pub(super) const NODES: [&str; 3] = ["a", "b", "c"];

impl Site {
    /// Waits for a transfer, and then for all replicas.
    pub(super) async fn finish(
        &self,
        started: Result<StartedTransfer, Error>,
    ) -> Result<VolumeTransfer, Error> {
        let result = tokio::time::timeout(TEST_TIMEOUT, started?.wait()).await;
        let Ok(result) = result else { panic!("{:#?}", self.laptop.transfers().await) };
        eventually(&self.laptop, "all replicas", |client| async move {
            let view = client.status(&StatusQuery::default()).await.ok()?;
            view.replicas()
                .all(|r| matches!(r.state.as_str(), "running" | "completed"))
                .then_some(())
        })
        .await;
        result
    }

    pub(super) async fn move_to(&self, id: &str, to: usize) -> Result<VolumeTransfer, Error> {
        self.finish(
            self.laptop
                .volume(id)
                .start_move(&MoveOptions::new().with_target_node(node(NODES[to])))
                .await,
        )
        .await
    }

    pub(super) fn read(&self, service: &str, target: &str) -> String {
        fs::read_to_string(self.files(service, target).join("rows")).unwrap()
    }

    pub(super) fn write(&self, service: &str, target: &str, rows: &str) {
        fs::write(self.files(service, target).join("rows"), rows).unwrap();
    }

    /// Waits until a node stores this number of copies.
    pub(super) async fn wait_for_directories(&self, node: usize, count: usize) {
        let store = self.nodes[node]
            .runtime
            .volume_names()
            .into_iter()
            .find(|name| name.starts_with("jaco-copies_"));
        let store = &self.nodes[node].dir.path().join("volumes").join(store.unwrap());
        eventually(&self.laptop, "the sweep", |_| async move {
            (fs::read_dir(store).ok()?.count() == count).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_that_is_tied_together_moves_and_comes_back() {
    let site = Site::start(&NODES[..2]).await;
    let compose = "services:
  db: {image: 'pg:15', volumes: ['data:/db', '/anonymous', './users.json:/users.json']}
  side: {image: 'app:1', network_mode: 'service:db', volumes: ['./side:/side']}
  dump: {image: 'dump:1', volumes: ['data:/db:ro', 'dumps:/dumps']}
  init: {image: 'app:1', command: [sh, -c, exit 0], volumes: ['data:/db'], deploy: {mode: replicated-job}}
  web: {image: 'app:1'}
volumes: {data: {}, dumps: {}}";
    let project = Project::new("shop", compose);
    project.write("side/rows", "sent").write("users.json", "[]").deploy(&site.laptop).await;
    let home = site.container("shop/db").0;
    let web = site.container("shop/web");
    fs::write(site.files("shop/db", "/users.json"), "[1]").unwrap();
    site.volume("shop/./users.json", |_| true).await;
    let mounts = [
        ("shop/db", "/db"),
        ("shop/db", "/anonymous"),
        ("shop/side", "/side"),
        ("shop/dump", "/dumps"),
    ];
    for to in [1 - home, home] {
        mounts
            .iter()
            .for_each(|(service, target)| site.write(service, target, &format!("{target} {to}")));
        assert_eq!(site.move_to("shop/dumps", to).await.unwrap().volumes.len(), 5);
        for (service, target) in mounts {
            assert_eq!(
                (site.container(service).0, site.read(service, target)),
                (to, format!("{target} {to}"))
            );
        }
        assert_eq!(fs::read_to_string(site.files("shop/db", "/users.json")).unwrap(), "[1]");
        assert!(!site.has_volume(1 - to, "jaco_shop_data"));
        assert!(
            site.nodes[to].runtime.containers().iter().all(|c| !c.name.contains("init")),
            "the job does not run again"
        );
        assert!(!project.deploy(&site.laptop).await.changed);
    }
    assert_eq!(site.container("shop/web"), web);
    let copies = site.volume("shop/data", |volume| volume.copies.len() == 2).await.copies;
    assert!(copies.iter().all(|copy| copy.role == CopyRole::Previous && copy.expires_at.is_some()));
    site.laptop.remove_copy(copies[0].id.clone()).await.unwrap();
    site.wait_for_directories(usize::from(copies[0].node == "b"), 0).await;
    site.delete("shop", true).await;
    let trash = site.laptop.trash().await.unwrap();
    assert!(trash.iter().any(|copy| copy.id == copies[1].id), "{trash:?}");

    site.local().purge(&"shop".parse().unwrap()).await.unwrap();
    for node in 0..2 {
        site.wait_for_directories(node, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_a_host_outlives_that_host() {
    let site = Site::start(&NODES).await;
    let compose = "services:\n  db: {image: 'pg:15', volumes: ['./pg:/db']}\n";
    let project = Project::new("shop", compose);
    let admin = site.local();
    let b = node("b");
    project.write("pg/rows", "live").deploy(&site.nodes[1].client()).await;
    let blocked = admin.set_availability(&b, Availability::Draining, false).await;
    assert!(format!("{blocked:?}").contains("--move-data"), "{blocked:?}");
    let moves =
        admin.start_evacuation(&b, &EvacuateOptions::new().with_target_node(node("c"))).await;
    site.finish(moves.map(|mut moves| moves.remove(0))).await.unwrap();
    project.write("pg/rows", "outdated");
    assert!(!project.deploy(&site.nodes[1].client()).await.changed);
    admin.remove_node(&b, false).await.unwrap();
    wait_until_ready(&admin, 2).await;
    Project::new("shop", &compose.replace("15", "16")).deploy(&site.laptop).await;
    assert_eq!((site.container("shop/db").0, site.read("shop/db", "/db")), (2, "live".to_owned()));
    site.move_to("shop/./pg", 0).await.unwrap();
    site.delete("shop", false).await;
    project.deploy(&admin).await;
    assert_eq!(site.read("shop/db", "/db"), "live");
    let volume = site
        .volume("shop/./pg", |volume| {
            volume.state == VolumeState::InUse && volume.size_bytes.is_some()
        })
        .await;
    site.delete("shop", true).await;
    assert!(!site.has_volume(0, volume.location()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_that_cannot_work_leaves_the_service_alone() {
    let site = Site::start(&NODES[..2]).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", &placed_on("a")).deploy(&site.laptop).await;
    let before = site.container("shop/db");
    let assert_fails = async |to, cause: &str| {
        let error = site.move_to("shop/data", to).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        assert_eq!(site.container("shop/db"), before);
    };
    assert_fails(0, "already on a").await;
    assert_fails(1, "not among the hosts").await;
    let applied = project.write("jaco.yaml", &placed_on("b")).deploy(&site.laptop).await;
    assert!(format!("{applied:?}").contains("jaco volume move shop/data --to b"));
    site.create_volume(1, "jaco_shop_data", None).await;
    assert_fails(1, "other data").await;
    site.nodes[1].runtime.remove_volume("jaco_shop_data").await.unwrap();
    site.nodes[0].runtime.drop_image("pg:15");
    site.nodes[1].runtime.drop_image("pg:15").no_such_image("pg:15");
    assert_fails(1, "pg:15").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_move_restarts_the_service_on_its_cordoned_node() {
    let site = Site::start(&NODES[..2]).await;
    let project = Project::new("shop", &database(""));
    project.deploy(&site.laptop).await;
    site.write("shop/db", "/db", "kept");
    let home = site.container("shop/db").0;
    site.nodes[home].runtime.delay(jaco_runtime::testing::Op::Stop, Duration::from_secs(3));
    site.local().set_availability(&node(NODES[home]), Availability::Cordoned, false).await.unwrap();
    let started = site.laptop.volume("shop/data").start_move(&MoveOptions::new()).await;
    eventually(&site.laptop, "the stop", |c| async move {
        c.transfers().await.ok()?.pop().filter(|t| t.phase == TransferPhase::Stopped)
    })
    .await;
    site.laptop.volume("shop/data").cancel_transfer().await.unwrap();
    assert!(site.finish(started).await.unwrap_err().to_string().contains("cancelled by ci"));
    assert_eq!(
        (site.container("shop/db").0, site.read("shop/db", "/db")),
        (home, "kept".to_owned())
    );
    site.wait_for_directories(1 - home, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ended_runs_keep_no_empty_volume_on_the_source() {
    let site = Site::start(&NODES[..2]).await;
    let compose = "services:
  db: {image: 'pg:15', volumes: ['data:/db']}
  dump: {image: 'dump:1', command: [sh, -c, exit 0], volumes: ['data:/db:ro']}
volumes: {data: {}}";
    let project = Project::new("shop", compose);
    let schedule = |cron: &str| {
        let services = format!("services: [{{name: dump, schedule: '{cron}'}}]");
        project.write("jaco.yaml", &format!("deployment: shop\n{services}")).deploy(&site.laptop)
    };
    schedule("* * * * * *").await;
    site.reason("Completed").await;
    schedule("0 0 29 2 *").await;
    let home = site.container("shop/db").0;
    site.move_to("shop/data", 1 - home).await.unwrap();
    assert!(!site.has_volume(home, "jaco_shop_data"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_has_failed_does_not_run_again_after_a_move() {
    let site = Site::start(&NODES[..2]).await;
    let compose = "services:
  migrate:
    image: app:1
    command: [sh, -c, exit 1]
    volumes: ['data:/db']
    deploy: {mode: replicated-job, restart_policy: {condition: none}}
volumes: {data: {}}";
    let project = Project::new("shop", compose);
    site.laptop.deploy(&project.manifest()).await.unwrap().wait().await.unwrap_err();
    let id = "shop.migrate.1".parse().unwrap();
    let before = site.laptop.replica(&id).await.unwrap();
    let started = site.laptop.volume("shop/data").start_move(&MoveOptions::new()).await.unwrap();
    let moved = started.wait().await.unwrap();
    let after = site.laptop.replica(&id).await.unwrap();
    assert_eq!(
        (after.node, after.generation, after.state),
        (moved.to.clone(), before.generation, before.state)
    );
    assert!(site.nodes[usize::from(moved.to == "b")].runtime.containers().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_file_of_a_host_is_refused_with_a_way_out() {
    let site = Site::start(&NODES[..2]).await;
    let project =
        Project::new("shop", "services: {db: {image: 'pg:15', volumes: ['./app.db:/app.db']}}");
    project.write("app.db", "rows").deploy(&site.local()).await;
    let error = site.local().volume("shop/./app.db").start_move(&MoveOptions::new()).await;
    assert!(format!("{error:?}").contains("is not a directory"), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_follows_a_transfer_for_those_who_may_see_it() {
    let site = Site::start(&NODES[..2]).await;
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    let other_team = site.connect("blogger", &["blog"]).await;
    let started = site.laptop.volume("shop/data").start_move(&MoveOptions::new()).await.unwrap();

    let elsewhere = site.nodes[1].client().transfer(started.id());
    assert_eq!(elsewhere.wait_at_most(TEST_TIMEOUT).await.unwrap().phase, TransferPhase::Done);

    for error in [
        other_team.transfer(started.id()).wait_at_most(TEST_TIMEOUT).await.unwrap_err(),
        site.laptop.transfer("mistyped").wait_at_most(TEST_TIMEOUT).await.unwrap_err(),
        site.laptop.volume("shop/data").cancel_transfer().await.unwrap_err(),
    ] {
        assert_eq!(error.code(), Some(ErrorCode::VolumeNotFound));
        assert_eq!(error.subcode(), Some(ErrorSubcode::TransferNotFound));
    }
}
