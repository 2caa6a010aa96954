//! Tests that no command passes other data off as the volume that was asked for.

use jaco_client::{
    ForgetVolumeOptions, MoveOptions, PromoteOptions, RemoveVolumeOptions, UndeleteOptions,
};
use jaco_model::model::VolumeState;
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};

use super::*;

impl Shop {
    /// Returns a database whose data was restored. The rejected data is its only copy.
    async fn with_rejected_copy() -> (Self, VolumeCopy) {
        let mut compose = database(&["data"]);
        compose["services"]["db"]["restart"] = json!("always");
        let shop = Self::with(&compose, &json!({})).await;
        shop.write("shop/data", "good");
        shop.back_up("shop/data").await;
        shop.write("shop/data", "rejected");
        shop.restore("shop/data").await;

        let rejected = shop.find_copy_with("rejected").await;
        (shop, rejected)
    }

    /// Returns a database that has returned to an older backup than the one with rejected data.
    async fn with_rejected_backup() -> Self {
        let shop = Self::with(&database(&["data"]), &json!({})).await;
        shop.write("shop/data", "good");
        let good = shop.back_up("shop/data").await;
        shop.write("shop/data", "rejected");
        shop.back_up("shop/data").await;

        let options = RestoreOptions::new().with_latest_time(good.taken_at);
        shop.finish(shop.volume("shop/data").start_restore(&options).await).await;
        shop
    }
}

#[tokio::test(start_paused = true)]
async fn an_undelete_takes_an_older_copy_only_if_that_is_named() {
    let compose = database(&["data"]);
    let mut shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "before the move");
    shop.finish(shop.volume("shop/data").start_move(&MoveOptions::new()).await).await;
    shop.write("shop/data", "after the move");
    let node = shop.node_of("shop/data");
    shop.delete(true).await;
    shop.lose(&node).await;
    shop.give_up(&node).await;
    let older = shop.client().trash().await.unwrap().remove(0);

    let data = shop.volume("shop/data");
    let refusal = data.start_undelete(&UndeleteOptions::new()).await.unwrap_err();
    assert!(refusal.to_string().contains("it was a previous copy"), "{refusal}");
    assert!(format!("{refusal:?}").contains(&format!("--copy {}", older.id)), "{refusal:?}");

    let named = UndeleteOptions::new().with_copy(Some(older.id.clone()));
    shop.finish(data.start_undelete(&named).await).await;
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/data"), "before the move");
}

#[tokio::test(start_paused = true)]
async fn a_promotion_does_not_bring_back_what_a_restore_has_replaced() {
    let (shop, rejected) = Shop::with_rejected_copy().await;
    let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine();
    engine.remove_behind(&engine.containers()[0].id);
    engine.remove_volume("jaco_shop_data").await.unwrap();
    shop.wait_until("the loss", |state| state.volume_records().all(|record| !record.has_data()))
        .await;
    sleep(Duration::from_secs(90)).await;

    let promotion = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;
    let refusal = format!("{:?}", promotion.unwrap_err());
    assert!(refusal.contains(&format!("--copy {}", rejected.id)), "{refusal}");

    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("uses the last backup"), "{problems}");
    assert!(!problems.contains("uses the copy"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn replaced_data_is_not_promoted_after_a_forced_removal() {
    let (mut shop, rejected) = Shop::with_rejected_copy().await;
    shop.finish(shop.volume("shop/data").start_move(&MoveOptions::new()).await).await;
    // The move has left a copy of the restored data.
    let moved = shop.find_copy_with("good").await;
    shop.volume(&moved.id).purge(&RemoveVolumeOptions::new()).await.unwrap();
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;

    let promotion = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;

    let refusal = format!("{:?}", promotion.unwrap_err());
    assert!(refusal.contains(&format!("--copy {}", rejected.id)), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn replaced_data_is_not_promoted_after_its_volume_is_forgotten() {
    let (shop, rejected) = Shop::with_rejected_copy().await;
    shop.delete(false).await;
    let data = shop.volume("shop/data");
    data.forget(&ForgetVolumeOptions::new()).await.unwrap();

    let promotion = data.start_promotion(&PromoteOptions::new()).await;

    let refusal = format!("{:?}", promotion.unwrap_err());
    assert!(refusal.contains(&format!("--copy {}", rejected.id)), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_recovery_skips_the_backups_of_replaced_data() {
    let mut shop = Shop::with_rejected_backup().await;
    shop.lose(&shop.node_of("shop/data")).await;

    let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await.unwrap();
    let warnings = started.accepted().warnings.join("\n");
    started.wait().await.unwrap();
    shop.settle().await;

    assert!(warnings.contains("a newer backup of shop/data has other data"), "{warnings}");
    assert_eq!(shop.read("shop/data"), "good");
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_brings_replaced_data_back_says_so() {
    let shop = Shop::with_rejected_backup().await;

    let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await;
    let warnings = started.as_ref().unwrap().accepted().warnings.join("\n");
    shop.finish(started).await;

    assert!(warnings.contains("set aside from shop/data; `--at "), "{warnings}");
    assert_eq!(shop.read("shop/data"), "rejected");
}

#[tokio::test(start_paused = true)]
async fn the_trash_of_a_host_that_returns_can_be_restored() {
    let compose = database(&["data"]);
    let mut shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "deleted");
    let node = shop.node_of("shop/data");
    shop.delete(true).await;
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.join(&node).await;
    shop.wait_until("the copy", |state| state.copies().count() == 1).await;

    let found = shop.find_copy_with("deleted").await;
    let options = RestoreOptions::new().with_copy(found.id.clone());
    shop.finish(shop.volume("shop/data").start_restore(&options).await).await;
    shop.apply(&compose, &json!({})).await;

    assert_eq!(shop.read("shop/data"), "deleted");
}

#[tokio::test(start_paused = true)]
async fn the_place_of_lost_data_is_not_listed_as_a_volume_in_use() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.wait_until("the placeholder", |state| state.volume(&"jaco_shop_data".into()).is_some())
        .await;

    let volumes = shop.client().volume_details(false).await.unwrap();

    assert_eq!(Vec::from_iter(volumes.iter().map(|volume| volume.state)), [VolumeState::Missing]);
}

#[tokio::test(start_paused = true)]
async fn a_spare_does_not_share_the_trash_of_a_volume_that_was_in_use() {
    let mut compose = pinned(database(&["data"]), "b");
    let on_b = compose["services"]["db"]["deploy"].clone();
    compose["services"]["web"] =
        json!({"image": "nginx:1", "volumes": ["uploads:/uploads"], "deploy": on_b});
    compose["volumes"]["uploads"] = json!({});
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "spare");
    compose["services"]["db"]["deploy"] = json!({});
    shop.apply(&compose, &json!({})).await;

    let request = VolumeRequest { name: "jaco_shop_data".to_owned(), ..VolumeRequest::default() };
    shop.site.cluster.host(2).engine().create_volume(&request).await.unwrap();
    shop.client().adopt_volumes(&["shop/data"], &host_name(2)).await.unwrap();
    shop.settle().await;
    shop.delete(true).await;

    let trash = shop.client().trash().await.unwrap();
    let spare =
        trash.iter().find(|copy| copy.node == "b" && copy.find_volume("shop/data").is_some());
    assert_eq!(spare.unwrap().reason.as_deref(), Some("it was a spare"), "{trash:#?}");
    assert!(!spare.unwrap().was_in_use);
}
