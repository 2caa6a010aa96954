//! Tests the trash.

use jaco_client::{
    CloneOptions, ErrorCode, MoveOptions, PromoteOptions, RemoveVolumeOptions, UndeleteOptions,
};
use jaco_model::model::CopyRole;
use jaco_runtime::{container::DiskSpace, testing::Op};

use super::*;

async fn with_deleted_database(compose: &Value) -> Shop {
    let shop = Shop::with(compose, &json!({})).await;
    shop.write("shop/data", "rows");
    shop.write("shop/wal", "log");
    shop.delete(true).await;
    shop
}

#[tokio::test(start_paused = true)]
async fn a_deleted_database_comes_back_whole() {
    let mut compose = database(&["data", "wal"]);
    compose["volumes"]["data"] = json!({"name": "pgdata"});
    let shop = with_deleted_database(&compose).await;
    assert!(shop.client().volume_details(false).await.unwrap().is_empty());
    assert!(shop.client().volume_copies().await.unwrap().is_empty());

    shop.finish(shop.volume("shop/data").start_undelete(&UndeleteOptions::new()).await).await;
    shop.apply(&compose, &json!({})).await;

    assert_eq!([shop.read("shop/data"), shop.read("shop/wal")], ["rows", "log"]);
    assert!(shop.client().trash().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_apply_asks_while_its_data_is_still_on_its_way() {
    for kind in ["undelete", "backup", "clone"] {
        let compose = database(&["data"]);
        let shop = Shop::with(&compose, &json!({})).await;
        shop.write("shop/data", "rows");
        shop.back_up("shop/data").await;
        shop.delete(kind != "clone").await;
        for host in shop.site.cluster.hosts() {
            host.engine().delay(Op::CreateVolume, Duration::from_secs(5));
        }

        let deployment = if kind == "clone" { "stage" } else { "shop" };
        let id = format!("{deployment}/data");
        let data = shop.volume(&id);
        let started = match kind {
            "undelete" => data.start_undelete(&UndeleteOptions::new()).await,
            "backup" => data.start_restore(&RestoreOptions::new()).await,
            _ => data.start_clone_from("shop/data", &CloneOptions::new()).await,
        };
        let early = shop.try_apply(deployment, &compose, &json!({}), &[]).await;
        assert_asks(early, Hazard::VolumeDetached, "would start without its data");

        shop.finish(started).await;
        shop.try_apply(deployment, &compose, &json!({}), &[]).await.unwrap();
        shop.settle().await;
        assert_eq!(shop.read(&id), "rows", "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_apply_does_not_count_on_a_volume_that_is_deleted_meanwhile() {
    let compose = pinned(database(&["data"]), "b");
    let rules = json!({});
    let mut shop = Shop::with(&compose, &rules).await;
    shop.write("shop/data", "rows");

    // The apply waits for the answer of this node.
    shop.site.set_isolated(2, true);
    let deletion = async {
        sleep(POLL_INTERVAL).await;
        shop.client().delete(&name("shop"), true).await.unwrap();
    };
    let (applied, ()) = tokio::join!(shop.try_apply("shop", &compose, &rules, &[]), deletion);
    assert_warns(&applied.unwrap(), "shop/data starts empty");

    shop.site.set_isolated(2, false);
    shop.settle().await;
    assert_eq!(shop.read("shop/data"), "");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_its_deletion_has_missed_does_not_replace_the_trash_unasked() {
    let compose = database(&["data"]);
    let mut shop = Shop::with(&compose, &json!({"data": {"copy": "10s"}})).await;
    shop.write("shop/data", "old rows");
    sleep(Duration::from_secs(30)).await;
    shop.lose(&shop.node_of("shop/data")).await;
    let promotion = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;
    promotion.unwrap().wait_at_most(WAIT_TIMEOUT).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    shop.write("shop/data", "new rows");

    // The deletion waits for the lost host, which the restored cluster takes for a new one.
    shop.client().delete(&name("shop"), true).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.restore_cluster(backup, &[]).await;
    sleep(Duration::from_secs(10)).await;

    let refused = shop.try_apply("shop", &compose, &json!({}), &[]).await;
    assert_asks(refused, Hazard::VolumeDetached, "although its data is in the trash");
}

#[tokio::test(start_paused = true)]
async fn the_trash_replaces_a_new_volume_on_another_node_only_if_that_is_confirmed() {
    let compose = database(&["data", "wal"]);
    let shop = with_deleted_database(&pinned(compose.clone(), "b")).await;
    let applied = shop.apply(&pinned(compose.clone(), "c"), &json!({})).await;
    assert_warns(&applied, "shop/data starts empty");
    shop.write("shop/data", "new");
    shop.apply(&compose, &json!({})).await;

    let data = shop.volume("shop/data");
    let refusal = data.start_undelete(&UndeleteOptions::new()).await.unwrap_err();
    assert_eq!(refusal.hazards(), [Hazard::VolumeReplaced]);

    let options = UndeleteOptions::new().with_allowed([Hazard::VolumeReplaced]);
    shop.finish(data.start_undelete(&options).await).await;
    assert_eq!([shop.read("shop/data"), shop.read("shop/wal")], ["rows", "log"]);
    assert_eq!(shop.find_copy_with("new").await.node, "c");
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_volume_returns_to_its_replica() {
    let compose = json!({"services": {"db": {"image": "postgres:15", "volumes": ["/data"]}}});
    let shop = Shop::with(&pinned(compose.clone(), "c"), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(true).await;

    let id = shop.client().trash().await.unwrap()[0].volumes[0].id.clone();
    shop.finish(shop.volume(&id).start_undelete(&UndeleteOptions::new()).await).await;
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn the_trash_yields_only_to_a_disk_that_stays_full_for_a_minute() {
    let shop = with_deleted_database(&pinned(database(&["data", "wal"]), "b")).await;
    let trash = shop.client().trash().await.unwrap().remove(0);
    let leave_free = async |available_bytes, seconds| {
        let space = DiskSpace { used_bytes: 99 << 30, available_bytes };
        shop.site.cluster.host(1).engine().set_volume_disk(space);
        sleep(Duration::from_secs(seconds)).await;
    };

    // A problem is already open when the second and the third shortage begin.
    for (before, seconds) in [(99 << 30, 35), (99 << 30, 35), (1 << 30, 120)] {
        leave_free(before, seconds).await;
        leave_free(1 << 20, 45).await;
        assert_eq!(shop.read_copy(&trash), "rows", "after {before} bytes were free");
    }

    leave_free(1 << 20, 60).await;
    assert_eq!(shop.read_copy(&trash), "");
}

#[tokio::test(start_paused = true)]
async fn the_trash_stays_for_a_week() {
    let mut shop = with_deleted_database(&database(&["data", "wal"])).await;
    let trash = shop.client().trash().await.unwrap().remove(0);

    shop.skip(6 * DAY).await;
    assert_eq!(shop.read_copy(&trash), "rows");
    shop.skip(2 * DAY).await;
    assert_eq!(shop.read_copy(&trash), "");
    assert!(shop.client().trash().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_purge_empties_the_trash_and_skips_it() {
    let compose = database(&["data", "wal"]);
    let shop = with_deleted_database(&compose).await;
    let trash = shop.client().trash().await.unwrap().remove(0);
    let refusal = shop.volume("shop/data").purge(&RemoveVolumeOptions::new()).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::Conflict), "it would take shop/wal along");

    shop.apply(&compose, &json!({})).await;
    shop.client().purge(&name("shop")).await.unwrap();
    shop.settle().await;

    assert_eq!(shop.read_copy(&trash), "");
    assert_eq!(shop.site.state().copies().count(), 0);
    assert_eq!(shop.site.state().volumes().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn previous_data_goes_to_the_trash_with_its_volume_but_is_not_mistaken_for_it() {
    let compose = database(&["data"]);
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "before the move");
    shop.finish(shop.volume("shop/data").start_move(&MoveOptions::new()).await).await;
    shop.write("shop/data", "after the move");
    shop.delete(true).await;
    assert_eq!(shop.client().trash().await.unwrap().len(), 2);

    shop.finish(shop.volume("shop/data").start_undelete(&UndeleteOptions::new()).await).await;
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "after the move");
}

#[tokio::test(start_paused = true)]
async fn the_standing_copy_goes_to_the_trash_if_the_deleted_volume_never_does() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "10s"}})).await;
    shop.write("shop/data", "rows");
    shop.skip(DAY).await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;

    shop.client().delete(&name("shop"), true).await.unwrap();
    shop.give_up(&node).await;
    shop.settle().await;

    let state = shop.site.state();
    let kept = state.copies().find(|copy| shop.read_copy(copy) == "rows").unwrap();
    assert_ne!(kept.role, CopyRole::Standing);
}

#[tokio::test(start_paused = true)]
async fn an_undeleted_volume_is_not_credited_with_the_backups_of_its_successor() {
    let compose = database(&["data"]);
    let shop = Shop::with(&compose, &json!({})).await;
    let own = shop.back_up("shop/data").await;
    shop.delete(true).await;
    shop.apply(&compose, &json!({})).await;
    shop.back_up("shop/data").await;

    let data = shop.volume("shop/data");
    let options = UndeleteOptions::new().with_allowed([Hazard::VolumeReplaced]);
    shop.finish(data.start_undelete(&options).await).await;
    let newest = Vec::from_iter(shop.site.state().backup_statuses().map(|status| status.taken_at));
    assert_eq!(newest, [Some(own.taken_at)]);
    assert_eq!(data.keep_backup(None).await.unwrap().id, own.id);

    data.release_backup(&own.backup_id()).await.unwrap();
    data.remove_backup(&own.backup_id()).await.unwrap();
    let plan = data.plan_restore(&RestoreOptions::new()).await.unwrap();
    assert!(format!("{plan:?}").contains("of another volume that had the name"), "{plan:?}");
}

#[tokio::test(start_paused = true)]
async fn an_undelete_names_the_volume_that_it_replaces_by_its_present_id() {
    let with_name = |key: &str| {
        let mut compose = pinned(database(&[key]), "b");
        compose["volumes"][key] = json!({"name": "pgdata"});
        compose
    };
    let shop = Shop::with(&with_name("old"), &json!({})).await;
    shop.write("shop/old", "rows");
    shop.delete(true).await;
    shop.apply(&with_name("data"), &json!({})).await;
    shop.write("shop/data", "new");

    let deleted = shop.volume("shop/old");
    let refusal = deleted.start_undelete(&UndeleteOptions::new()).await.unwrap_err();
    assert!(refusal.to_string().contains("shop/data"), "{refusal}");

    let options = UndeleteOptions::new().with_allowed([Hazard::VolumeReplaced]);
    let done = shop.finish(deleted.start_undelete(&options).await).await;
    assert_eq!(done.volumes[0].id, "shop/data");
    assert_eq!(shop.read("shop/data"), "rows");
}

/// Returns the compose file of a database on `b` and a web server on `c`, each with a volume.
fn spread_over_b_and_c() -> Value {
    let mut compose = pinned(database(&["data"]), "b");
    let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
    compose["services"]["web"] =
        json!({"image": "nginx:1", "volumes": ["uploads:/uploads"], "deploy": on_c});
    compose["volumes"]["uploads"] = json!({});
    compose
}

#[tokio::test(start_paused = true)]
async fn nothing_fills_a_volume_whose_deletion_waits_for_a_node() {
    let mut shop = Shop::with(&spread_over_b_and_c(), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.back_up("shop/data").await;
    let other = pinned(database(&["data"]), "b");
    shop.try_apply("stage", &other, &json!({}), &[]).await.unwrap();
    shop.settle().await;

    shop.lose(&host_name(2)).await;
    shop.client().delete(&name("shop"), true).await.unwrap();

    let data = shop.volume("shop/data");
    let refusals = [
        shop.import("shop/data", archive(&[("file", "new")]), &ImportOptions::new()).await,
        data.start_clone_from("stage/data", &CloneOptions::new()).await,
        data.start_restore(&RestoreOptions::new()).await,
    ];
    for refusal in refusals {
        let refusal = refusal.unwrap_err().to_string();
        assert!(refusal.contains("shop/data is still being deleted"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_leaves_the_volume_of_a_host_that_joins_while_it_waits() {
    let mut shop = Shop::start_with_seed(FOUR_HOSTS).await;
    shop.apply(&spread_over_b_and_c(), &json!({})).await;
    shop.write("shop/data", "rows");
    let (_, directory) = shop.locate("shop/data");
    let b = host_name(1);
    shop.lose(&b).await;
    shop.give_up(&b).await;
    shop.wait_until("three voters", |_| shop.site.is_whole()).await;

    shop.lose(&host_name(2)).await;
    shop.client().delete(&name("shop"), true).await.unwrap();
    shop.site.join(1).await.unwrap();
    shop.wait_until("the found volume", |state| state.volume(&"jaco_shop_data".into()).is_some())
        .await;

    shop.site.switch_on(2).await;
    shop.wait_until("the deletion", |state| state.deployment(&name("shop")).is_none()).await;
    shop.skip(9 * DAY).await;
    assert_eq!(fs::read_to_string(directory.join("file")).unwrap(), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_volume_with_another_key_does_not_start_empty_beside_its_trash_unnoticed() {
    let with_key = |key: &str| {
        let mut compose = database(&[key]);
        compose["volumes"][key] = json!({"name": "tables"});
        compose
    };
    let shop = Shop::with(&with_key("data"), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(true).await;

    assert_warns(&shop.apply(&with_key("files"), &json!({})).await, "earlier data of that name");
}

#[tokio::test(start_paused = true)]
async fn an_undeleted_volume_is_not_credited_with_a_backup_that_has_left_with_its_node() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    let node = shop.back_up("shop/data").await.node.unwrap();
    shop.delete(true).await;
    shop.lose(&node).await;
    shop.site.destroy_disk(shop.site.find_host(&node)).await;
    shop.give_up(&node).await;
    shop.join(&node).await;

    shop.finish(shop.volume("shop/data").start_undelete(&UndeleteOptions::new()).await).await;
    let exposure = shop.site.state().assess_volumes().remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point(), None);
}

#[tokio::test(start_paused = true)]
async fn restored_data_that_returns_from_the_trash_counts_no_backup_that_was_removed() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    let backup = shop.back_up("shop/data").await;
    shop.restore("shop/data").await;
    shop.delete(true).await;

    shop.volume("shop/data").remove_backup(&backup.backup_id()).await.unwrap();
    shop.finish(shop.volume("shop/data").start_undelete(&UndeleteOptions::new()).await).await;

    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point(), None);
}

#[tokio::test(start_paused = true)]
async fn an_import_that_no_service_has_mounted_keeps_its_backups_in_the_trash() {
    let shop = Shop::start().await;
    let rows = archive(&[("file", "rows")]);
    shop.finish(shop.import("shop/data", rows, &ImportOptions::new()).await).await;
    let backup = shop.back_up("shop/data").await;
    shop.delete(true).await;
    shop.wait_until("the trash", |state| state.volumes().next().is_none()).await;

    shop.finish(shop.volume("shop/data").start_undelete(&UndeleteOptions::new()).await).await;

    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point().unwrap().taken_at, backup.taken_at);
}
