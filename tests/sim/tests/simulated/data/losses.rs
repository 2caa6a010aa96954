//! Tests what is left after a node or a volume is lost, and when a host returns.

use jaco_client::{MoveOptions, PromoteOptions};
use jaco_model::model::{CopyRole, TransferKind};
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};
use jaco_state::state::Transfer;

use super::*;

/// Returns a database whose backup has `old`, whose standing copy has `copied`, and whose node is
/// down with `newest`.
async fn with_lost_node(compose: &Value) -> (Shop, NodeName) {
    let mut shop = Shop::with(compose, &json!({"data": {"copy": "1h"}})).await;
    shop.write("shop/data", "old");
    shop.back_up("shop/data").await;
    shop.write("shop/data", "copied");
    shop.skip(Duration::from_hours(2)).await;
    shop.write("shop/data", "newest");

    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    (shop, node)
}

#[tokio::test(start_paused = true)]
async fn a_service_continues_on_its_data_when_its_removed_host_joins_again() {
    let (mut shop, node) = with_lost_node(&pinned(database(&["data"]), "b")).await;
    shop.give_up(&node).await;
    shop.join(&node).await;
    shop.settle().await;
    assert_eq!(shop.read("shop/data"), "newest");

    shop.restore("shop/data").await;
    assert_eq!(shop.read("shop/data"), "old");
    shop.find_copy_with("newest").await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_keeps_the_newer_copy_and_the_data_of_the_lost_node_for_good() {
    let (mut shop, node) = with_lost_node(&database(&["data"])).await;
    let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await.unwrap();
    assert!(started.accepted().warnings[0].contains("newer copy"));
    started.wait().await.unwrap();

    shop.site.switch_on(shop.site.find_host(&node)).await;
    shop.settle().await;
    shop.skip(9 * DAY).await;

    assert_eq!(shop.read("shop/data"), "old");
    assert_eq!(shop.find_copy_with("copied").await.expires_at, None);
    assert_eq!(shop.find_copy_with("newest").await.role, CopyRole::Diverged);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_copy_outlives_the_removal_of_its_node_and_its_own() {
    let (mut shop, node) = with_lost_node(&database(&["data"])).await;
    let promotion = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;
    promotion.unwrap().wait().await.unwrap();
    shop.site.switch_on(shop.site.find_host(&node)).await;
    shop.wait_until("the end", |state| state.transfers().all(Transfer::has_ended)).await;
    shop.settle().await;

    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.join(&node).await;
    shop.skip(9 * DAY).await;
    let found = shop.find_copy_with("newest").await;
    assert_eq!(found.role, CopyRole::Diverged);

    shop.client().remove_copy(found.id.clone()).await.unwrap();
    shop.skip(DAY).await;
    assert_eq!(shop.read_copy(&shop.client().trash().await.unwrap()[0]), "newest");
}

#[tokio::test(start_paused = true)]
async fn a_restore_survives_the_removal_of_its_lost_node() {
    let (shop, node) = with_lost_node(&database(&["data"])).await;
    shop.client().remove_node(&node, true).await.unwrap();
    shop.restore("shop/data").await;
    assert_eq!(shop.read("shop/data"), "old");
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_volume_that_was_given_up_can_be_promoted() {
    let (shop, node) = with_lost_node(&database(&["data", "wal"])).await;
    shop.give_up(&node).await;
    shop.wait_until("a waiting replica", |state| state.replicas().count() == 1).await;

    shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;
    assert_eq!(shop.read("shop/data"), "copied");
}

/// Applies a new version of the database, whose rollout cannot end.
async fn begin_update(shop: &Shop, mut compose: Value, volumes: &Value) {
    compose["services"]["db"]["environment"] = json!({"VERSION": "2"});
    shop.try_apply("shop", &compose, volumes, &[]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_import_does_not_wait_for_the_rollout_or_the_job_that_waits_for_its_data() {
    let mut with_job = database(&["data"]);
    with_job["services"]["seed"] = json!({
        "image": "app:1",
        "volumes": ["data:/seed:ro"],
        "deploy": {"mode": "replicated-job"},
    });

    for compose in [database(&["data"]), with_job] {
        let (shop, node) = with_lost_node(&database(&["data"])).await;
        shop.give_up(&node).await;
        begin_update(&shop, compose, &json!({"data": {"copy": "1h"}})).await;
        sleep(Duration::from_secs(5)).await;

        let files = archive(&[("file", "imported")]);
        let started = shop.import("shop/data", files, &ImportOptions::new()).await;
        started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap();
        shop.wait_until("the database", |state| state.replicas().all(|r| r.is_running())).await;
        assert_eq!(shop.read("shop/data"), "imported");
    }
}

#[tokio::test(start_paused = true)]
async fn an_import_does_not_wait_for_a_rollout_that_misses_its_volume() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine().clone();
    shop.client().stop(&name("shop")).await.unwrap();
    shop.settle().await;
    engine.remove_volume("jaco_shop_data").await.unwrap();
    begin_update(&shop, database(&["data"]), &json!({})).await;
    sleep(Duration::from_secs(5)).await;

    let files = archive(&[("file", "imported")]);
    shop.finish(shop.import("shop/data", files, &ImportOptions::new()).await).await;
    assert_eq!(shop.read("shop/data"), "imported");
}

#[tokio::test(start_paused = true)]
async fn a_service_that_is_renamed_after_a_loss_does_not_start_empty() {
    let mut compose = database(&["data"]);
    let (shop, node) = with_lost_node(&compose).await;
    shop.give_up(&node).await;

    compose["services"] = json!({"postgres": compose["services"]["db"]});
    shop.try_apply("shop", &compose, &json!({"data": {"copy": "1h"}}), &[]).await.unwrap();
    sleep(Duration::from_secs(20)).await;
    assert!(shop.site.state().replicas().all(|replica| !replica.is_running()));

    shop.restore("shop/data").await;
    assert_eq!(shop.read("shop/data"), "old");
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_is_deleted_after_a_loss_waits_for_its_data_again() {
    let compose = database(&["data"]);
    let volumes = json!({"data": {"copy": "1h"}});
    let (shop, node) = with_lost_node(&compose).await;
    shop.give_up(&node).await;
    shop.wait_for_reason("shop/data").await;
    shop.delete(false).await;
    sleep(Duration::from_secs(20)).await;
    let problems = shop.client().problems().await.unwrap();
    assert!(!format!("{problems:?}").contains("shop"), "{problems:?}");

    let mut renamed = compose.clone();
    renamed["volumes"]["data"] = json!({"name": "other"});
    let refused = shop.try_apply("shop", &renamed, &volumes, &[]).await;
    assert_asks(refused, Hazard::VolumeDetached, "jaco volume restore shop/data");

    shop.try_apply("shop", &compose, &volumes, &[]).await.unwrap();
    shop.wait_for_reason("jaco volume restore shop/data").await;
    shop.restore("shop/data").await;
    assert_eq!(shop.read("shop/data"), "old");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_with_the_volumes_gives_up_a_lost_one() {
    let compose = database(&["data"]);
    let (shop, node) = with_lost_node(&compose).await;
    shop.give_up(&node).await;
    shop.wait_for_reason("shop/data").await;
    shop.delete(true).await;

    let allow = [Hazard::VolumeDetached];
    shop.try_apply("shop", &compose, &json!({"data": {"copy": "1h"}}), &allow).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read("shop/data"), "");
}

#[tokio::test(start_paused = true)]
async fn a_borrower_of_a_lost_volume_waits_on_when_its_owner_is_deleted() {
    for with_volumes in [false, true] {
        let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
        let borrower = json!({
            "services": {"reader": {"image": "app:1", "volumes": ["data:/in:ro"]}},
            "volumes": {"data": {"external": true, "name": "jaco_shop_data"}},
        });
        shop.try_apply("report", &borrower, &json!({}), &[]).await.unwrap();
        shop.settle().await;
        shop.write("shop/data", "rows");
        shop.back_up("shop/data").await;
        let node = shop.node_of("shop/data");
        shop.lose(&node).await;
        shop.give_up(&node).await;
        shop.wait_for_reason("shop/data").await;

        shop.delete(with_volumes).await;
        sleep(Duration::from_secs(20)).await;
        shop.wait_for_reason("jaco volume restore shop/data").await;
        shop.restore("shop/data").await;
        assert_eq!(shop.read("report/in"), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_does_not_wait_for_a_rollout_that_waits_for_a_lost_node() {
    let mut compose = pinned(database(&["data"]), "b");
    compose["volumes"]["uploads"] = json!({});
    compose["services"]["web"] = json!({
        "image": "app:1",
        "volumes": ["uploads:/uploads"],
        "deploy": {"placement": {"constraints": ["node.hostname == a"]}},
    });
    let volumes = json!({"uploads": {"consistency": "stop"}});
    let mut shop = Shop::with(&compose, &volumes).await;
    shop.write("shop/uploads", "pictures");

    shop.lose(&host_name(1)).await;
    begin_update(&shop, compose, &volumes).await;
    let started = shop.volume("shop/uploads").start_backup(&VolumeBackupOptions::new()).await;
    let done = started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap();
    assert!(done.backup.is_some());
}

/// Deletes the volume `shop/data` in the engine of a host, and creates an empty one of its name.
async fn replace_with_namesake(shop: &Shop, host: usize) {
    let engine = shop.site.cluster.host(host).engine();
    engine.remove_volume("jaco_shop_data").await.unwrap();
    let namesake = VolumeRequest { name: "jaco_shop_data".to_owned(), ..VolumeRequest::default() };
    engine.create_volume(&namesake).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_namesake_is_noticed_although_its_node_failed_right_after_an_installation() {
    for kind in [TransferKind::Restore, TransferKind::Import, TransferKind::Move] {
        let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
        shop.write("shop/data", "written");
        shop.back_up("shop/data").await;
        shop.client().stop(&name("shop")).await.unwrap();
        shop.settle().await;

        let volume = shop.volume("shop/data");
        let started = match kind {
            TransferKind::Restore => volume.start_restore(&RestoreOptions::new()).await,
            TransferKind::Move => volume.start_move(&MoveOptions::new()).await,
            _ => shop.import("shop/data", archive(&[("file", "new")]), &ImportOptions::new()).await,
        };
        let done = started.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap();
        let host = shop.site.find_host(&done.to);
        shop.site.switch_off(host).await;
        replace_with_namesake(&shop, host).await;
        shop.site.switch_on(host).await;

        shop.wait_until(&format!("missing data after the {kind}"), |state| {
            state.used_volume(&"jaco_shop_data".into()).is_some_and(|record| !record.has_data())
        })
        .await;
    }
}

/// Returns a database whose volume was replaced while it was stopped, and whose rollout waits.
/// No transfer has looked at the volume since, so only its replica can have told the node.
async fn with_reported_namesake() -> Shop {
    let compose = database(&["data", "wal"]);
    let volumes = json!({"data": {"copy": "1h"}});
    let mut shop = Shop::with(&compose, &volumes).await;
    shop.write("shop/data", "copied");
    shop.skip(Duration::from_hours(2)).await;
    let host = shop.locate("shop/data").0;
    shop.client().stop(&name("shop")).await.unwrap();
    shop.settle().await;

    replace_with_namesake(&shop, host).await;
    begin_update(&shop, compose, &volumes).await;
    shop.wait_until("the examination", |state| {
        state.used_volume(&"jaco_shop_data".into()).is_some_and(|record| !record.has_data())
    })
    .await;
    shop
}

#[tokio::test(start_paused = true)]
async fn an_import_does_not_wait_for_a_rollout_that_has_found_a_namesake_of_another_volume() {
    let shop = with_reported_namesake().await;

    let files = archive(&[("file", "imported")]);
    let started = shop.import("shop/wal", files, &ImportOptions::new()).await;
    started.unwrap().wait_at_most(Duration::from_secs(20)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_volume_can_be_promoted_once_its_replica_has_missed_it() {
    let shop = with_reported_namesake().await;

    shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;
    assert_eq!(shop.read("shop/data"), "copied");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_was_created_again_on_the_host_does_not_overwrite_its_copy() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1h"}})).await;
    shop.write("shop/data", "copied");
    shop.skip(Duration::from_hours(2)).await;
    let host = shop.locate("shop/data").0;
    shop.client().stop(&name("shop")).await.unwrap();
    shop.settle().await;

    replace_with_namesake(&shop, host).await;
    shop.skip(9 * DAY).await;

    shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;
    shop.client().start(&name("shop")).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read("shop/data"), "copied");
}

/// Returns two volumes that have a copy in common, which expires, and that are now on `b` and `c`.
async fn with_parted_volumes() -> Shop {
    let shop = Shop::with(&pinned(database(&["data", "uploads"]), "b"), &json!({})).await;
    shop.back_up("shop/data").await;
    shop.write("shop/data", "rows");
    shop.write("shop/uploads", "pictures");
    shop.restore("shop/data").await;
    shop.delete(false).await;

    let options = MoveOptions::new().with_target_node(host_name(2));
    shop.finish(shop.volume("shop/uploads").start_move(&options).await).await;
    shop
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_parted_volumes_stays_if_either_of_them_has_vanished() {
    for (key, host, content) in [("data", 1, "rows"), ("uploads", 2, "pictures")] {
        let mut shop = with_parted_volumes().await;
        let name = format!("jaco_shop_{key}");
        let copy = shop.find_copy_with("rows").await;

        shop.site.cluster.host(host).engine().remove_volume(&name).await.unwrap();
        shop.skip(9 * DAY).await;

        let kept = shop.site.state().copy(&copy.id).cloned().expect("the copy stays");
        assert!(kept.find_volume(&name).is_some(), "{kept:?}");
        let file = shop.site.locate_copy(&kept.node, &kept.id).join(&name).join("file");
        assert_eq!(fs::read_to_string(file).unwrap(), content);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_parted_volumes_expires_if_both_exist() {
    let mut shop = with_parted_volumes().await;
    let copy = shop.find_copy_with("rows").await;
    shop.skip(9 * DAY).await;
    shop.wait_until("the end of the copy", |state| state.copy(&copy.id).is_none()).await;
}

/// Returns a database that no longer mounts `uploads`, which is still in its standing copy.
async fn with_dropped_volume() -> Shop {
    let policy = json!({"data": {"copy": "1h"}});
    let mut shop = Shop::with(&pinned(database(&["data", "uploads"]), "b"), &policy).await;
    shop.write("shop/data", "rows");
    shop.write("shop/uploads", "pictures");
    shop.skip(Duration::from_hours(2)).await;

    // The apply is followed by a new copy. A path that is too deep puts that off until its retry.
    let obstacle = shop.locate("shop/data").1.join("deep");
    fs::create_dir_all(obstacle.join("d/".repeat(300))).unwrap();
    shop.confirm(&pinned(database(&["data"]), "b"), &policy, Hazard::VolumeDetached).await;
    shop.wait_until("the failure", |state| state.copies().any(|copy| copy.error.is_some())).await;
    fs::remove_dir_all(obstacle).unwrap();
    shop
}

fn list_copies_of(shop: &Shop, volume: &str) -> Vec<VolumeCopy> {
    let state = shop.site.state();
    state.copies().filter(|copy| copy.find_volume(volume).is_some()).cloned().collect()
}

#[tokio::test(start_paused = true)]
async fn a_newer_standing_copy_leaves_the_last_copy_of_a_volume_that_it_lacks() {
    let mut shop = with_dropped_volume().await;
    shop.site.cluster.host(1).engine().remove_volume("jaco_shop_uploads").await.unwrap();
    shop.skip(Duration::from_hours(2)).await;
    shop.skip(9 * DAY).await;

    let kept = list_copies_of(&shop, "shop/uploads").pop().expect("the copy stays");
    let file = shop.site.locate_copy(&kept.node, &kept.id).join("jaco_shop_uploads/file");
    assert_eq!(fs::read_to_string(&file).unwrap(), "pictures");

    // Although it has long expired, it gets its week in the trash.
    shop.delete(true).await;
    shop.skip(6 * DAY).await;
    assert!(file.exists());
    shop.skip(2 * DAY).await;
    assert!(!file.exists());
}

#[tokio::test(start_paused = true)]
async fn a_superseded_copy_is_removed_if_all_its_volumes_exist() {
    let mut shop = with_dropped_volume().await;
    assert_eq!(list_copies_of(&shop, "shop/uploads").len(), 1);

    shop.skip(Duration::from_hours(2)).await;
    assert_eq!(list_copies_of(&shop, "shop/uploads"), []);
    assert_eq!(list_copies_of(&shop, "shop/data").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_kind_of_service_starts_on_an_empty_volume_in_place_of_its_own() {
    let kinds = [
        json!({"volumes": ["data:/data"], "deploy": {"mode": "global"}}),
        json!({"volumes": ["data:/data"], "deploy": {"replicas": 2}}),
        json!({"volumes": ["/data"], "deploy": {"mode": "global"}}),
        json!({"volumes": ["/data"], "deploy": {"replicas": 2}}),
    ];
    for mut service in kinds {
        service["image"] = json!("app:1");
        let compose = json!({"services": {"app": service}, "volumes": {"data": {}}});
        let shop = Shop::with(&compose, &json!({})).await;
        shop.write("shop/data", "rows");
        let (host, directory) = shop.locate("shop/data");
        shop.client().stop(&name("shop")).await.unwrap();
        let engine = shop.site.cluster.host(host).engine();
        shop.wait_until("the stop", |_| engine.containers().is_empty()).await;

        engine.remove_volume(directory.file_name().unwrap().to_str().unwrap()).await.unwrap();
        shop.try_apply("shop", &compose, &json!({}), &[]).await.unwrap();
        shop.wait_for_reason("no longer exists on this node").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_copy_of_lost_data_stays_when_its_volume_becomes_a_cache() {
    let compose = pinned(database(&["data"]), "b");
    let mut shop = Shop::with(&compose, &json!({"data": {"copy": "10s"}})).await;
    shop.write("shop/data", "rows");
    shop.client().stop(&name("shop")).await.unwrap();
    sleep(Duration::from_mins(1)).await;
    shop.site.cluster.host(1).engine().remove_volume("jaco_shop_data").await.unwrap();
    shop.client().start(&name("shop")).await.unwrap();
    shop.wait_for_reason("no longer exists").await;

    let cache = json!({"data": {"disposable": true}});
    shop.try_apply("shop", &compose, &cache, &[Hazard::ProtectionWeakened]).await.unwrap();
    shop.settle().await;
    shop.skip(9 * DAY).await;

    assert_eq!(shop.read("shop/data"), "");
    shop.find_copy_with("rows").await;
}
