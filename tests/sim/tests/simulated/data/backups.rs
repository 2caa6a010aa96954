//! Tests which backups stay, and which one a restore takes.

use jaco_client::{CloneOptions, ErrorCode, ErrorSubcode};

use super::*;

const HOUR: Duration = Duration::from_hours(1);

fn hourly(keep: u32) -> Value {
    json!({"backup": {"schedule": "@hourly", "keep": keep}})
}

impl Shop {
    async fn pass_hours(&mut self, count: u32) {
        for _ in 0..count {
            self.skip(HOUR).await;
        }
    }

    async fn count_backups(&self) -> usize {
        self.list_backups("shop/data").await.len()
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_volume_neither_prunes_nor_hides_the_backups_of_its_namesake() {
    let compose = database(&["data"]);
    let settings = json!({"data": hourly(1)});
    let mut shop = Shop::with(&pinned(compose.clone(), "b"), &settings).await;
    shop.write("shop/data", "rows");
    shop.pass_hours(1).await;
    let good = shop.list_backups("shop/data").await.pop().unwrap();
    shop.client().purge(&name("shop")).await.unwrap();
    shop.settle().await;

    let applied = shop.apply(&pinned(compose, "b"), &settings).await;
    assert_warns(&applied, "shop/data starts empty");
    shop.write("shop/data", "new");
    shop.pass_hours(2).await;

    let data = shop.volume("shop/data");
    let refusal = data.start_restore(&RestoreOptions::new()).await.unwrap_err();
    assert_eq!(refusal.subcode(), Some(ErrorSubcode::BackupAmbiguous));
    let options = RestoreOptions::new().with_backup(good.backup_id());
    shop.finish(data.start_restore(&options).await).await;
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_script_restores_the_backup_that_it_took_of_a_new_volume() {
    let compose = pinned(database(&["data"]), "b");
    let mut shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "rows of the first run");
    shop.back_up("shop/data").await;
    shop.client().purge(&name("shop")).await.unwrap();
    shop.skip(HOUR).await;

    shop.apply(&compose, &json!({})).await;
    shop.write("shop/data", "second");
    shop.back_up("shop/data").await;
    shop.write("shop/data", "spoilt");

    let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await;
    assert!(started.as_ref().unwrap().accepted().warnings[0].contains("is of a new volume"));
    shop.finish(started).await;
    assert_eq!(shop.read("shop/data"), "second");
}

#[tokio::test(start_paused = true)]
async fn the_rule_of_a_neighbour_leaves_the_default_rule_alone() {
    let settings = json!({"data": {"backup": "@hourly"}, "cache": hourly(1)});
    let mut shop = Shop::with(&database(&["data", "cache"]), &settings).await;
    shop.pass_hours(3).await;
    assert_eq!(shop.count_backups().await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_leaves_the_schedule_the_rule_and_the_copy_alone() {
    let mut compose = database(&["data"]);
    let mut shop = Shop::with(&compose, &json!({})).await;
    compose["services"]["db"]["image"] = json!("postgres:16");
    let mut settings = json!({"data": hourly(100)});
    settings["data"]["copy"] = json!("10m");
    shop.apply(&compose, &settings).await;

    let rollback = shop
        .client()
        .rollback_with_warnings(&name("shop"), None, &[Hazard::ImageDowngraded])
        .await
        .unwrap();
    assert!(format!("{rollback:?}").contains("settings of shop/data as they are"), "{rollback:?}");
    shop.settle().await;
    shop.write("shop/data", "rows");
    shop.pass_hours(9).await;

    assert_eq!(shop.count_backups().await, 10);
    shop.find_copy_with("rows").await;

    let allowed = [Hazard::ProtectionWeakened];
    let first = shop.try_apply("shop", &database(&["data"]), &json!({}), &allowed).await.unwrap();
    assert_warns(&first, "shop/data gets the settings of this jaco.yaml");
}

#[tokio::test(start_paused = true)]
async fn a_backup_after_the_deletion_has_the_same_rule_and_the_same_volumes() {
    let settings = json!({"data": hourly(100), "wal": hourly(100)});
    let mut shop = Shop::with(&database(&["data", "wal"]), &settings).await;
    shop.pass_hours(9).await;
    shop.delete(false).await;

    assert_eq!(shop.back_up("shop/data").await.volumes.len(), 2);
    assert_eq!(shop.count_backups().await, 11);
}

#[tokio::test(start_paused = true)]
async fn an_apply_that_weakens_protection_says_so() {
    let compose = database(&["data"]);
    let mut shop = Shop::with(&compose, &json!({"data": hourly(100)})).await;
    shop.pass_hours(2).await;

    let refusal = shop.try_apply("shop", &compose, &json!({"data": hourly(1)}), &[]).await;
    assert_eq!(refusal.unwrap_err().hazards(), [Hazard::ProtectionWeakened]);
    shop.write("shop/data", "rows");
    let applied = shop.confirm(&compose, &json!({}), Hazard::ProtectionWeakened).await;
    assert_warns(&applied, "loses its scheduled backups");
}

#[tokio::test(start_paused = true)]
async fn manual_and_kept_backups_outlast_the_schedule_until_a_command_deletes_them() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": hourly(1)})).await;
    let kept = shop.volume("shop/data").keep_backup(None).await.unwrap();
    let manual = shop.back_up("shop/data").await;
    shop.pass_hours(3).await;

    let backups = shop.list_backups("shop/data").await;
    assert_eq!([&backups[0].id, &backups[1].id], [&kept.id, &manual.id]);
    assert_eq!(backups.len(), 3);

    let data = shop.volume("shop/data");
    let refusal = data.remove_backup(&kept.backup_id()).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::Conflict));
    data.release_backup(&kept.backup_id()).await.unwrap();
    data.remove_backup(&kept.backup_id()).await.unwrap();
    data.remove_backup(&backups[2].backup_id()).await.unwrap();
    assert_eq!(shop.restore("shop/data").await.backup.unwrap().id, manual.id);
}

#[tokio::test(start_paused = true)]
async fn a_backup_from_the_future_is_not_the_newest() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let set_clocks = |days: i64| {
        for host in shop.site.cluster.hosts() {
            host.set_clock_ahead(days * 86_400_000);
        }
    };

    shop.write("shop/data", "monday");
    set_clocks(20);
    shop.back_up("shop/data").await;
    set_clocks(0);
    shop.write("shop/data", "tuesday");
    shop.back_up("shop/data").await;

    shop.restore("shop/data").await;
    assert_eq!(shop.read("shop/data"), "tuesday");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_restored_before_the_apply_is_mounted_whatever_its_name() {
    let mut compose = database(&["data"]);
    compose["volumes"]["data"] = json!({"name": "pgdata"});
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "rows");
    shop.back_up("shop/data").await;
    shop.delete(true).await;

    shop.restore("shop/data").await;
    for _ in 0..2 {
        shop.apply(&compose, &json!({})).await;
        assert_eq!(shop.read("shop/data"), "rows");
    }

    shop.delete(false).await;
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "rows");
}

/// Returns a database that was imported before its compose file gave the volume a `name`, and that
/// file. The volume has a backup.
async fn with_renamed_import() -> (Shop, Value) {
    let shop = Shop::start().await;
    let imported = archive(&[("file", "imported")]);
    shop.finish(shop.import("shop/data", imported, &ImportOptions::new()).await).await;

    let mut compose = database(&["data"]);
    compose["volumes"]["data"] = json!({"name": "pgdata"});
    shop.apply(&compose, &json!({})).await;
    shop.back_up("shop/data").await;
    (shop, compose)
}

#[tokio::test(start_paused = true)]
async fn a_volume_still_stands_for_its_name_after_the_loss_of_its_node() {
    let (mut shop, compose) = with_renamed_import().await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.restore("shop/data").await;

    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "imported");
}

#[tokio::test(start_paused = true)]
async fn a_volume_still_stands_for_its_name_when_its_host_outlives_the_deployment() {
    let (mut shop, compose) = with_renamed_import().await;
    let node = shop.node_of("shop/data");
    shop.delete(false).await;
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.join(&node).await;
    shop.settle().await;

    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "imported");
}

#[tokio::test(start_paused = true)]
async fn a_volume_still_stands_for_its_name_under_another_key() {
    let (shop, _) = with_renamed_import().await;

    let mut compose = database(&["files"]);
    compose["services"]["db"]["volumes"] = json!(["files:/data"]);
    compose["volumes"]["files"] = json!({"name": "pgdata"});
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "imported");
}

#[tokio::test(start_paused = true)]
async fn a_renamed_deployment_asks_before_it_returns_to_an_earlier_volume() {
    let on_volume = |name: &str| {
        let mut compose = pinned(database(&["data"]), "b");
        compose["volumes"]["data"] = json!({"name": name});
        compose
    };
    let shop = Shop::with(&on_volume("first"), &json!({})).await;
    shop.write("shop/data", "old");
    shop.confirm(&on_volume("second"), &json!({}), Hazard::VolumeDetached).await;
    shop.write("shop/data", "new");
    shop.delete(false).await;

    let renamed = shop.try_apply("store", &on_volume("first"), &json!({}), &[]).await;
    assert_asks(renamed, Hazard::VolumeDetached, "has since written to");
    shop.try_apply("store", &on_volume("second"), &json!({}), &[]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_node_with_the_newest_backup_leaves_once_there_is_another() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"backup": "@daily"}})).await;
    let node = shop.back_up("shop/data").await.node.unwrap();

    let refusal = shop.client().remove_node(&node, false).await.unwrap_err();
    assert!(refusal.to_string().contains("newest backups of shop/data"), "{refusal}");

    let draining = jaco_model::model::Availability::Draining;
    shop.client().set_availability(&node, draining, false).await.unwrap();
    assert_ne!(shop.back_up("shop/data").await.node.as_ref(), Some(&node));
    shop.client().remove_node(&node, false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_removed_volume_stays_in_its_backups_until_its_own_rule_lets_them_go() {
    let settings = json!({"data": hourly(1), "wal": hourly(100)});
    let mut shop = Shop::with(&database(&["data", "wal"]), &settings).await;
    shop.pass_hours(2).await;
    shop.apply(&database(&["data"]), &json!({"data": hourly(1)})).await;
    shop.pass_hours(3).await;
    assert_eq!(shop.list_backups("shop/wal").await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_stop_leaves_the_rule_and_the_copy_alone() {
    let mut settings = json!({"data": hourly(100)});
    settings["data"]["copy"] = json!("10m");
    let mut shop = Shop::with(&database(&["data"]), &settings).await;
    shop.write("shop/data", "rows");
    shop.pass_hours(9).await;

    shop.client().stop(&name("shop")).await.unwrap();
    shop.skip(9 * DAY).await;
    shop.back_up("shop/data").await;
    assert!(shop.count_backups().await >= 11);
    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_imported_or_cloned_before_the_apply_is_mounted_whatever_its_name() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "cloned");
    let clone = shop.volume("stage/data").start_clone_from("shop/data", &CloneOptions::new()).await;
    shop.finish(clone).await;
    let imported = archive(&[("file", "imported")]);
    shop.finish(shop.import("blog/data", imported, &ImportOptions::new()).await).await;

    for (deployment, content) in [("stage", "cloned"), ("blog", "imported")] {
        let mut compose = database(&["data"]);
        compose["volumes"]["data"] = json!({"name": format!("{deployment}-files")});
        shop.try_apply(deployment, &compose, &json!({}), &[]).await.unwrap();
        shop.settle().await;
        assert_eq!(shop.read(&format!("{deployment}/data")), content);
    }
}

#[tokio::test(start_paused = true)]
async fn the_warning_about_a_lost_file_says_whether_a_backup_has_lost_data() {
    let rows = String::from_iter((0..9_000_u64).map(|row| row.pow(3).to_string()));
    for (later, effect) in [(&*rows, "no backup has lost data"), ("", "1 older backup is damaged")]
    {
        let shop = Shop::with(&database(&["data"]), &json!({})).await;
        shop.write("shop/data", &rows);
        let repository = PathBuf::from(shop.back_up("shop/data").await.repository);
        let list = |path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        let packs = list(repository.join("data")).flat_map(list);
        fs::remove_file(packs.max_by_key(|pack| pack.metadata().unwrap().len()).unwrap()).unwrap();

        shop.write("shop/data", later);
        shop.back_up("shop/data").await;
        let gaps = format!("{:?}", shop.client().protection_gaps().await.unwrap());
        assert!(gaps.contains(effect), "{gaps}");
    }
}
