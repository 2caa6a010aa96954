//! Tests that services do not return to a spare unnoticed.

use jaco_client::StatusQuery;
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};

use super::*;

/// Returns a database with `current` on `c`, and a spare on `b`. `placement` is its constraint.
async fn with_spare(placement: &str) -> Shop {
    let mut compose = pinned(database(&["data"]), "c");
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "current");
    compose["services"]["db"]["deploy"]["placement"]["constraints"] = json!([placement]);
    shop.apply(&compose, &json!({})).await;

    let request = VolumeRequest { name: "jaco_shop_data".to_owned(), ..VolumeRequest::default() };
    shop.site.cluster.host(1).engine().create_volume(&request).await.unwrap();
    shop.client().adopt_volumes(&["shop/data"], &host_name(1)).await.unwrap();
    shop.settle().await;
    shop.write("shop/data", "spare");
    shop.client().adopt_volumes(&["shop/data"], &host_name(2)).await.unwrap();
    shop.settle().await;
    shop
}

#[tokio::test(start_paused = true)]
async fn a_service_that_has_lost_its_data_avoids_the_node_with_a_spare() {
    let mut shop = with_spare("node.hostname != x").await;
    // Without the spare, `b` would be the better node.
    let busy = json!({"services": {"web": {
        "image": "nginx:1",
        "deploy": {"replicas": 3, "placement": {"constraints": ["node.hostname == a"]}},
    }}});
    shop.try_apply("blog", &busy, &json!({}), &[]).await.unwrap();
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;
    shop.settle().await;

    assert_eq!(shop.read("shop/data"), "");
}

#[tokio::test(start_paused = true)]
async fn a_service_that_can_only_run_on_a_spare_says_so() {
    let mut shop = with_spare("node.hostname != a").await;
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;
    shop.settle().await;

    assert_eq!(shop.read("shop/data"), "spare");
    let status = format!("{:?}", shop.client().status(&StatusQuery::default()).await.unwrap());
    assert!(status.contains("began on the spare of b: shop/data"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_spare_does_not_keep_a_service_from_the_data_of_its_returned_host() {
    let mut shop = with_spare("node.hostname != a").await;
    shop.client().set_setting("volume_backup_target", shop.site.locate_share()).await.unwrap();
    shop.back_up("shop/data").await;
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;
    shop.wait_until("the wait", |state| state.volume(&"jaco_shop_data".into()).is_some()).await;

    shop.join(&host_name(2)).await;
    shop.settle().await;

    assert_eq!(shop.read("shop/data"), "current");
}

#[tokio::test(start_paused = true)]
async fn the_volume_in_use_is_explained_before_its_spare() {
    let shop = with_spare("node.hostname != x").await;

    let explanations = shop.client().explain("shop/data").await.unwrap();

    assert!(explanations[0].placement[0].starts_with("it is on c"), "{explanations:?}");
    assert!(explanations[1].placement[0].starts_with("it is a spare on b"), "{explanations:?}");
}

#[tokio::test(start_paused = true)]
async fn adopted_data_is_recovered_although_it_is_smaller_than_its_predecessor() {
    let mut shop = with_spare("node.hostname != x").await;
    shop.client().set_setting("volume_backup_target", shop.site.locate_share()).await.unwrap();
    shop.client().set_setting("volume_backup_schedule", "@daily").await.unwrap();
    shop.settle().await;
    shop.client().adopt_volumes(&["shop/data"], &host_name(1)).await.unwrap();
    shop.settle().await;
    shop.settle().await;
    assert_eq!(shop.list_backups("shop/data").await.len(), 2, "the adoption makes one due");
    shop.lose(&host_name(1)).await;

    shop.restore("shop/data").await;

    assert_eq!(shop.read("shop/data"), "spare");
}
