//! Tests that data keeps its protection and its writer through applies, renames and full disks.

use jaco_client::{
    ErrorCode, ForgetVolumeOptions, Manifest, MoveOptions, RemoveVolumeOptions, TaskOptions,
    UndeleteOptions,
};
use jaco_model::model::{CopyPolicy, CopyRole};
use jaco_runtime::container::DiskSpace;

use super::*;

const DATA: &str = "shop/data";

/// Returns the compose file of a database whose volume has another key.
pub(super) fn with_renamed_volume() -> Value {
    let db = json!({"image": "postgres:15", "volumes": ["data2:/data"]});
    json!({"services": {"db": db}, "volumes": {"data2": {}}})
}

impl Shop {
    async fn with_data(volumes: &Value) -> Self {
        let shop = Self::with(&database(&["data"]), volumes).await;
        shop.write(DATA, "rows");
        shop
    }

    fn find_rules(&self) -> CopyPolicy {
        let state = self.site.state();
        let volume = state.volume(&"jaco_shop_data".into()).unwrap();
        state.own_policy(&volume.deployment, &volume.name)
    }

    fn set_free_bytes(&self, at: usize, available_bytes: u64) {
        let space = DiskSpace { used_bytes: (10 << 30) - available_bytes, available_bytes };
        self.site.cluster.host(at).engine().set_volume_disk(space);
    }
}

#[tokio::test(start_paused = true)]
async fn disposable_needs_confirmation_and_a_rollback_takes_it_back() {
    let shop = Shop::with_data(&json!({"data": {"copy": "1m"}})).await;
    let disposable = json!({"data": {"disposable": true}});
    shop.confirm(&database(&["data"]), &disposable, Hazard::ProtectionWeakened).await;

    shop.client().rollback(&name("shop"), None).await.unwrap();
    let rules = shop.find_rules();
    assert!(!rules.is_disposable && rules.interval.is_some(), "{rules:?}");
}

#[tokio::test(start_paused = true)]
async fn data_that_has_become_disposable_is_still_kept_when_its_service_leaves() {
    let mut shop = Shop::with_data(&json!({})).await;
    let disposable = json!({"data": {"disposable": true}});
    shop.confirm(&database(&["data"]), &disposable, Hazard::ProtectionWeakened).await;

    let (at, _) = shop.locate(DATA);
    shop.lose(&host_name(at)).await;
    shop.wait_until("another node", |state| {
        state
            .replicas()
            .any(|replica| replica.is_running() && state.node_name(replica.node) != host_name(at))
    })
    .await;
    shop.site.switch_on(at).await;
    sleep(Duration::from_mins(2)).await;
    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn the_rules_of_a_renamed_deployment_apply() {
    let shop = Shop::with_data(&json!({})).await;
    let mut compose = database(&["data"]);
    compose["volumes"]["data"] = json!({"name": "jaco_shop_data"});
    shop.delete(false).await;

    shop.try_apply("store", &compose, &json!({"data": {"copy": "1m"}}), &[]).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read("store/data"), "rows");
    assert_eq!(shop.find_copy_with("rows").await.role, CopyRole::Standing);
    assert_eq!(shop.client().exposure().await.unwrap().volumes[0].volume.id, "store/data");
}

#[tokio::test(start_paused = true)]
async fn rules_for_the_volume_of_another_deployment_are_refused() {
    let shop = Shop::with_data(&json!({})).await;
    let reader = json!({"image": "app:1", "volumes": ["data:/data"]});
    let compose =
        json!({"services": {"reader": reader}, "volumes": {"data": {"name": "jaco_shop_data"}}});
    let result = shop.try_apply("blog", &compose, &json!({"data": {"copy": "1m"}}), &[]).await;
    assert_asks(result, Hazard::ProtectionWeakened, "the settings of shop apply");
}

#[tokio::test(start_paused = true)]
async fn a_renamed_volume_asks_whether_or_not_its_deployment_exists() {
    let shop = Shop::with_data(&json!({})).await;
    let result = shop.try_apply("shop", &with_renamed_volume(), &json!({}), &[]).await;
    assert_asks(result, Hazard::VolumeDetached, "db would no longer have shop/data");

    shop.delete(false).await;
    let result = shop.try_apply("shop", &with_renamed_volume(), &json!({}), &[]).await;
    assert_asks(result, Hazard::VolumeDetached, "name: jaco_shop_data");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_asks_before_it_starts_empty_beside_a_backup() {
    let mut shop = Shop::with(&pinned(database(&["data"]), "c"), &json!({})).await;
    shop.write(DATA, "rows");
    shop.back_up(DATA).await;
    shop.confirm(&pinned(with_renamed_volume(), "b"), &json!({}), Hazard::VolumeDetached).await;
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;

    let result = shop.client().rollback(&name("shop"), None).await;
    assert_asks(result, Hazard::VolumeDetached, "shop/data starts empty");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_refused_if_the_trash_would_not_last() {
    let shop = Shop::with_data(&json!({})).await;
    shop.set_free_bytes(shop.locate(DATA).0, 1 << 20);
    let error = shop.client().delete(&name("shop"), true).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Conflict), "{error}");

    shop.delete(false).await;
    let error = shop.volume(DATA).remove(&RemoveVolumeOptions::new()).await.unwrap_err();
    assert!(format!("{error:?}").contains("--purge"), "{error:?}");
    shop.client().purge(&name("shop")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_an_exhausted_disk_takes_the_trash_and_only_after_its_problem() {
    let shop = Shop::with_data(&json!({})).await;
    let (at, _) = shop.locate(DATA);
    shop.set_free_bytes(at, 600 << 20);
    shop.delete(true).await;
    sleep(Duration::from_mins(10)).await;
    assert_eq!(shop.client().trash().await.unwrap().len(), 1, "copies may fill it this far");

    shop.set_free_bytes(at, 1 << 20);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(shop.client().trash().await.unwrap().len(), 1);
    sleep(Duration::from_mins(10)).await;
    assert_eq!(shop.client().trash().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn an_undelete_names_all_that_it_may_replace_and_no_cache() {
    let mut compose = database(&["data"]);
    for (service, node) in [("cache", "b"), ("files", "c")] {
        let deploy = json!({"placement": {"constraints": [format!("node.hostname == {node}")]}});
        compose["services"][service] = json!({"image": "app:1", "volumes": [format!("{service}:/{service}")], "deploy": deploy});
        compose["volumes"][service] = json!({});
    }
    let compose = pinned(compose, "a");
    let rules = json!({"cache": {"disposable": true}});
    let shop = Shop::with(&compose, &rules).await;
    shop.delete(true).await;
    shop.apply(&compose, &rules).await;

    let result = shop.volume("shop/files").start_undelete(&UndeleteOptions::new()).await;
    assert_asks(result.map(drop), Hazard::VolumeReplaced, "shop/files, and also of shop/data if");
    shop.finish(shop.volume("shop/cache").start_undelete(&UndeleteOptions::new()).await).await;
}

#[tokio::test(start_paused = true)]
async fn an_undeleted_volume_has_its_backups_again() {
    let shop = Shop::with_data(&json!({})).await;
    let backup = shop.back_up(DATA).await;
    shop.delete(true).await;
    shop.finish(shop.volume(DATA).start_undelete(&UndeleteOptions::new()).await).await;
    shop.apply(&database(&["data"]), &json!({})).await;

    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point().unwrap().taken_at, backup.taken_at);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_refused_if_the_node_cannot_see_the_files() {
    let shop = Shop::with_data(&json!({})).await;
    let (_, directory) = shop.locate(DATA);
    let hidden = directory.with_extension("hidden");
    fs::rename(&directory, &hidden).unwrap();
    let error = shop.client().delete(&name("shop"), true).await.unwrap_err();
    assert!(format!("{error:?}").contains("--purge"), "{error:?}");

    fs::rename(&hidden, &directory).unwrap();
    shop.delete(true).await;
    shop.settle().await;
    assert_eq!(shop.read_copy(&shop.client().trash().await.unwrap()[0]), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_has_lost_its_labels_is_still_deleted() {
    for is_purged in [false, true] {
        let shop = Shop::with_data(&json!({})).await;
        let (at, directory) = shop.locate(DATA);
        shop.delete(false).await;
        let engine = shop.site.cluster.host(at).engine();
        engine.forget_volume_labels("jaco_shop_data");

        let options = RemoveVolumeOptions::new();
        if is_purged {
            shop.volume(DATA).purge(&options).await.unwrap();
        } else {
            shop.volume(DATA).remove(&options).await.unwrap();
        }
        shop.wait_until("the removal", |state| state.volumes().count() == 0).await;
        assert!(!directory.join("file").exists());
        assert_eq!(shop.client().trash().await.unwrap().is_empty(), is_purged);
    }
}

#[tokio::test(start_paused = true)]
async fn data_on_a_witness_has_a_move_as_its_remedy() {
    let mut shop = Shop::with_data(&json!({})).await;
    let node = shop.node_of(DATA);
    shop.back_up(DATA).await;
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.site.join_as(shop.site.find_host(&node), true).await.unwrap();
    sleep(Duration::from_mins(3)).await;

    let problems = shop.client().problems().await.unwrap();
    let mut remedies = problems.iter().flat_map(|problem| &problem.remedies);
    let is_move = |command: &str| command.starts_with("jaco volume move shop/data");
    assert!(remedies.any(|remedy| is_move(&remedy.command)), "{problems:#?}");
    shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_a_task_gets_scheduled_backups() {
    let mut shop = Shop::start().await;
    shop.client().set_setting("volume_backup_schedule", "0 3 * * *").await.unwrap();
    let tool = json!({"image": "app:1", "profiles": ["tools"], "volumes": ["data:/data"]});
    let services = json!({"web": {"image": "app:1"}, "tool": tool});
    let compose = json!({"services": services, "volumes": {"data": {}}});
    let manifest = Manifest::from_text("deployment: shop".to_owned(), compose.to_string());
    let client = shop.client();
    client.resolve(&manifest).await.unwrap().deploy(&client).await.unwrap().wait().await.unwrap();

    let mut options = TaskOptions::new(["true"]);
    options.detach = true;
    let _task = client.create_task(&name("shop"), &"tool".parse().unwrap(), options).await.unwrap();
    sleep(Duration::from_mins(1)).await;
    shop.skip(DAY).await;
    sleep(Duration::from_mins(1)).await;
    assert!(!shop.list_backups(DATA).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_service_keeps_its_volumes_together_if_one_is_forgotten() {
    const WAL: &str = "shop/wal";
    for is_node_lost in [false, true] {
        let mut shop = Shop::with(&database(&["data", "wal"]), &json!({})).await;
        shop.write(DATA, "rows");
        shop.back_up(DATA).await;
        let node = shop.node_of(DATA);
        if is_node_lost {
            shop.lose(&node).await;
            shop.give_up(&node).await;
        } else {
            shop.client().stop(&name("shop")).await.unwrap();
            shop.wait_until("the stop", |state| state.replicas().count() == 0).await;
        }

        shop.volume(WAL).forget(&ForgetVolumeOptions::new()).await.unwrap();
        sleep(Duration::from_secs(30)).await;
        if is_node_lost {
            shop.restore(DATA).await;
        } else {
            shop.client().start(&name("shop")).await.unwrap();
            shop.settle().await;
        }
        assert_eq!(shop.read(DATA), "rows");
        assert_eq!(shop.node_of(WAL), shop.node_of(DATA));
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_does_not_leave_one_volume_behind_if_the_other_is_forgotten() {
    let mut compose = database(&["data"]);
    let shop = Shop::with_data(&json!({})).await;
    compose["services"]["db"]["volumes"] = json!(["data:/data", "/wal"]);
    shop.apply(&compose, &json!({})).await;
    shop.write("shop/wal", "log");
    shop.client().stop(&name("shop")).await.unwrap();
    shop.wait_until("the stop", |state| state.replicas().count() == 0).await;

    shop.volume(DATA).forget(&ForgetVolumeOptions::new()).await.unwrap();
    shop.client().start(&name("shop")).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read("shop/wal"), "log");
}
