//! Volumes are exported, imported, cloned and copied regularly.

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use jaco_model::model::{CopyId, CopyRole, VolumeCopy};

use super::{moves::NODES, *};

pub(super) async fn export(
    client: &Client,
    id: &str,
    options: &ExportOptions,
) -> Result<Bytes, Error> {
    let archive = client.volume(id).start_export(options).await?.download().await?;
    let chunks: Vec<_> = archive.try_collect().await?;
    Ok(chunks.concat().into())
}

pub(super) async fn import(
    client: &Client,
    id: &str,
    tar: Bytes,
) -> Result<StartedTransfer, Error> {
    client.volume(id).start_import(stream::iter([Ok(tar)]), &ImportOptions::new()).await
}

pub(super) fn from_copy(id: &str) -> CloneOptions {
    CloneOptions::new().with_copy(CopyId::from(id))
}

async fn wait_for_copy(site: &Site, is_expected: impl Fn(&VolumeCopy) -> bool) -> VolumeCopy {
    let is_expected = &is_expected;
    eventually(&site.laptop, "a copy", |client| async move {
        client.volume_copies().await.ok()?.into_iter().find(is_expected)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_replaces_everything_or_nothing_and_can_be_undone() {
    let site = Site::start(&NODES[..2]).await;
    let usual = ExportOptions::new();
    let client = &site.laptop;
    let shop = Project::new("shop", &database(""));
    shop.write("jaco.yaml", &placed_on("b")).deploy(client).await;
    site.write("shop/db", "/db", "first");
    let before = site.container("shop/db");
    let tar = export(client, "shop/data", &usual).await.unwrap();
    site.wait_for_directories(1, 0).await;
    site.write("shop/db", "/db", "second");
    fs::write(site.files("shop/db", "/db").join("log"), "").unwrap();
    assert_eq!(
        code(import(client, "shop/data", tar.slice(..tar.len() - 1024)).await),
        ErrorCode::TransferFailed
    );
    assert_eq!(code(import(client, "shop/dtaa", tar.clone()).await), ErrorCode::VolumeNotFound);
    let elsewhere = ImportOptions::new().with_target_node(node("a"));
    let refusal = client.volume("shop/data").plan_import(&elsewhere).await.unwrap_err();
    assert!(format!("{refusal:?}").contains("it is on b"), "{refusal:?}");
    let plan = client.volume("shop/data").plan_import(&ImportOptions::new()).await.unwrap();
    assert_eq!(plan.services, ["shop/db"]);
    assert!(client.transfers().await.unwrap().iter().all(|transfer| transfer.id != plan.id));
    assert_eq!(site.container("shop/db"), before);

    let imported = site.finish(import(client, "shop/data", tar).await).await.unwrap();
    assert!(
        site.read("shop/db", "/db") == "first"
            && !site.files("shop/db", "/db").join("log").exists()
    );
    site.finish(
        client
            .volume("staging/data")
            .start_clone_from("shop/data", &CloneOptions::new().with_target_node(node("a")))
            .await,
    )
    .await
    .unwrap();
    site.finish(
        client.volume("shop/data").start_clone_from("shop/data", &from_copy(&imported.id)).await,
    )
    .await
    .unwrap();
    Project::new("staging", &database("")).deploy(client).await;
    assert_eq!([site.read("shop/db", "/db"), site.read("staging/db", "/db")], ["second", "first"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_team_reaches_neither_a_volume_nor_its_copies() {
    let site = Site::start(&NODES[..2]).await;
    let usual = ExportOptions::new();
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    let moved = site
        .finish(site.laptop.volume("shop/data").start_move(&MoveOptions::new()).await)
        .await
        .unwrap();
    site.finish(
        site.laptop.volume("blog/data").start_clone_from("shop/data", &CloneOptions::new()).await,
    )
    .await
    .unwrap();
    let other = site.connect("blogger", &["blog"]).await;
    let old = from_copy(&moved.id);
    let tar = export(&other, "blog/data", &usual).await.unwrap();
    site.create_recovery_key().await;
    for id in ["shop/data", "blog/data"] {
        site.back_up(id).await.unwrap();
    }
    let lists = (
        other.volume_backups(None).await,
        other.volume_backups(Some("shop/data")).await,
        other.protection_gaps().await,
    );
    assert!(!format!("{lists:?}").contains("shop") && lists.0.unwrap().backups.len() == 1);
    let codes = [
        code(other.volume("shop/data").start_move(&MoveOptions::new()).await),
        code(other.start_evacuation(&moved.to, &EvacuateOptions::new()).await),
        code(export(&other, "jaco_shop_data", &usual).await),
        code(export(&other, "shop/data", &usual.clone().with_copy(moved.previous_data())).await),
        code(import(&other, "shop/data", tar.clone()).await),
        code(import(&other, "wiki/data", tar).await),
        code(other.volume("blog/data").start_clone_from("shop/data", &CloneOptions::new()).await),
        code(other.volume("blog/data").start_clone_from("shop/data", &old).await),
        code(other.volume("shop/data").start_clone_from("blog/data", &CloneOptions::new()).await),
        code(other.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await),
        code(
            other
                .volume("blog/data")
                .start_restore(&RestoreOptions::new().with_backup_of(VolumeId::from("shop/data")))
                .await,
        ),
        code(
            other
                .volume("shop/data")
                .start_restore(&RestoreOptions::new().with_backup_of(VolumeId::from("blog/data")))
                .await,
        ),
        code(other.volume("shop/data").read_dump(&DumpOptions::new()).await.map(drop)),
        code(other.volume("shop/data").start_promotion(&PromoteOptions::new()).await),
        code(other.test_backup_targets().await),
        code(other.transfer(moved.id.as_str()).cancel().await),
        code(
            other
                .volume(moved.id.as_str())
                .remove(&RemoveVolumeOptions::new().with_force(true))
                .await,
        ),
    ];
    assert_eq!(codes, [ErrorCode::PermissionDenied; 17]);
    assert!(
        !format!("{:?}{:?}", other.transfers().await, other.volume_copies().await).contains("shop")
    );
    let store = site.nodes[0]
        .runtime
        .volume_names()
        .into_iter()
        .find(|name| name.starts_with("jaco-copies_"))
        .unwrap();
    Project::new("blog", &database(&format!("external: true, name: {store}")))
        .refusal(&other)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standing_copy_reports_its_failures_and_shortens_a_move() {
    let site = Site::start(&NODES[..2]).await;
    let project = Project::new("shop", &database(""));
    let configure = async |options: &str| {
        project
            .write("jaco.yaml", &format!("deployment: shop\nvolumes: {{data: {{{options}}}}}"))
            .deploy(&site.laptop)
            .await
    };
    configure("copy: 1s, before: [sh, -c, 'echo no checkpoint; exit 3']").await;
    let failed = wait_for_copy(&site, |copy| {
        copy.error.as_ref().is_some_and(|error| error.contains("code 3: no checkpoint"))
    })
    .await;
    assert_eq!(failed.taken_at, None);
    site.write("shop/db", "/db", &"row".repeat(500_000));
    configure("copy: 1s").await;
    let copy = wait_for_copy(&site, |copy| copy.taken_at.is_some() && copy.error.is_none()).await;
    let before = site.container("shop/db");
    configure("copy: 1h").await;
    assert_eq!(site.container("shop/db"), before);
    assert!(site.nodes[0].node.metrics().await.contains(&format!(
        "copy_timestamp_seconds{{volume=\"shop/data\",node=\"{}\"}} 1",
        copy.node
    )));
    assert!(site.move_to("shop/data", 1 - before.0).await.unwrap().sent_bytes < 1000);
    assert_eq!(site.read("shop/db", "/db").len(), 1_500_000);
    wait_for_copy(&site, |new| {
        new.role == CopyRole::Standing && new.node != copy.node && new.taken_at.is_some()
    })
    .await;

    let before = site.container("shop/db");
    project.write("jaco.yaml", "deployment: shop\nvolumes: {data: {copy: off, consistency: stop}}");
    project.confirm(&site.laptop, Hazard::ProtectionWeakened).await;
    site.volume("shop/data", |volume| volume.copies.len() == 1).await;
    site.finish(
        site.laptop.volume("test/data").start_clone_from("shop/data", &CloneOptions::new()).await,
    )
    .await
    .unwrap();
    assert_ne!(site.container("shop/db").1, before.1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_successor_does_not_overwrite_the_copy_of_lost_data() {
    let site = Site::start(&NODES).await;
    let project = Project::new("shop", &database(""));
    project.write("jaco.yaml", &placed_on("c")).deploy(&site.laptop).await;
    site.write("shop/db", "/db", "precious");
    project
        .write("jaco.yaml", "deployment: shop\nvolumes: {data: {copy: 1h}}")
        .deploy(&site.laptop)
        .await;
    let copy = wait_for_copy(&site, |copy| copy.taken_at.is_some()).await;
    site.local().remove_node(&node("c"), true).await.unwrap();
    site.reason("jaco volume promote shop/data").await;
    site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap();
    wait_for_copy(&site, |new| new.id != copy.id && new.taken_at.is_some()).await;
    site.finish(
        site.laptop.volume("shop/data").start_clone_from("shop/data", &from_copy(&copy.id)).await,
    )
    .await
    .unwrap();
    assert_eq!(site.read("shop/db", "/db"), "precious");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_the_last_copy_of_lost_data_is_removed_only_by_force() {
    let site = Site::start(&NODES).await;
    let project = Project::new("shop", &database(""));
    let jaco = placed_on("c") + "volumes: {data: {copy: 1h}}";
    project.write("jaco.yaml", &jaco).deploy(&site.laptop).await;
    let copy = wait_for_copy(&site, |copy| copy.taken_at.is_some()).await;
    site.local().remove_node(&node("c"), true).await.unwrap();
    wait_for_copy(&site, |copy| copy.role == CopyRole::Previous).await;
    let refused = site.local().remove_node(&copy.node, false).await.map(drop);
    assert!(format!("{refused:?}").contains("last copy of shop/data"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standing_copy_leaves_the_volumes_of_other_deployments_alone() {
    let site = Site::start(&NODES[..2]).await;
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    let before = site.container("shop/db");
    let compose = "services: {web: {image: 'app:1', volumes: ['own:/own', 'theirs:/db:ro']}}
volumes: {own: {}, theirs: {external: true, name: jaco_shop_data}}";
    Project::new("blog", compose)
        .write("jaco.yaml", "deployment: blog\nvolumes: {own: {copy: 1h, consistency: stop}}")
        .deploy(&site.local())
        .await;
    let copy = wait_for_copy(&site, |copy| copy.taken_at.is_some()).await;
    assert_eq!(jaco_model::model::VolumeRef::join(&copy.volumes), "blog/own");
    assert_eq!(site.container("shop/db"), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parent_directory_shows_the_data_that_has_replaced_a_directory_in_it() {
    let site = Site::start(&["a"]).await;
    let db = "db: {image: 'pg:15', volumes: ['./data/db:/db']}";
    let admin = site.local();
    let project = Project::new("shop", &format!("services: {{{db}}}"));
    project.write("data/db/rows", "exported").deploy(&admin).await;
    let tar = export(&admin, "shop/./data/db", &ExportOptions::new()).await.unwrap();
    site.finish(import(&admin, "shop/./data/db", tar).await).await.unwrap();
    let backup = "backup: {image: 'dump:1', volumes: ['./data:/backup:ro']}";
    project.write("compose.yaml", &format!("services: {{{db}, {backup}}}")).deploy(&admin).await;
    assert_eq!(site.storage("shop/backup", "/backup/db"), site.storage("shop/db", "/db"));
}

#[test]
fn wrong_options_name_their_cause() {
    for (volumes, cause) in [
        ("{dat: {copy: 5m}}", "did you mean `data`"),
        ("[data]", "a mapping"),
        ("{data: {copy: often}}", "often"),
        ("{data: {copy: 0s}}", "at least 1s"),
        ("{data: {before: {service: web, command: sync}}}", "one of: db"),
        ("{data: {consistency: stop, after: sync}}", "pre_stop"),
        ("{data: {backup: nightly}}", "nightly"),
        ("{data: {backup: {keep: 0}}}", "at least one backup"),
        ("{data: {backup: {keep: {dayly: 7}}}}", "did you mean `daily`"),
        ("{data: {failover: {after: 1s}}}", "at least 5s"),
        ("{data: {failover: on, copy: 1h}}", "below its `max_loss`"),
        ("{data: {failover: on, consistency: live}}", "one instant"),
        ("{data: {disposable: true, copy: 5m}}", "has no `copy`"),
        ("{data: {disposable: true, backup: daily}}", "has no `copy`"),
        ("{data: {disposable: perhaps}}", "perhaps"),
        ("{'dv:/cache': {disposable: true}}", "did you mean `db`"),
        ("{'db:cache': {disposable: true}}", "must be absolute"),
        ("{'db:/db/': {copy: 5m}}", "name that volume instead"),
        ("{'db:/cache': {copy: 5m, before: sync}}", "cannot have hooks"),
        ("{data: {copy: 1h}}\nfailover: on", "cannot fail over"),
        ("{data: {consistency: live}}\nfailover: on", "cannot fail over"),
        ("{}\nfailover: {after: 1s}", "at least 5s"),
    ] {
        let project = Project::new("shop", &database(""));
        project.write("jaco.yaml", &format!("deployment: shop\nvolumes: {volumes}"));
        let result = format!(
            "{:?}",
            Manifest::read(&project.path)
                .and_then(|manifest| manifest.check(&Default::default()))
                .map(drop)
        );
        assert!(result.contains(cause), "{result}");
    }
}
