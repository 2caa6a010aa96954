//! Tests what an external volume remembers, which a deletion leaves in place.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_external_volume_remembers_its_image_after_its_deployment_is_deleted() {
    let (shop, compose) = Shop::with_external_rows("acme/postgres:16").await;
    shop.delete(true).await;

    let older = with_image(compose.clone(), "acme/postgres:15");
    for deployment in ["shop", "store"] {
        let result = shop.try_apply(deployment, &older, &json!({}), &[]).await;
        assert_asks(result, Hazard::ImageDowngraded, "acme/postgres:16");
    }
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn an_external_volume_that_was_left_keeps_its_rejected_builds() {
    let (shop, compose) = Shop::with_external_rows("acme/postgres:15").await;
    shop.ruin().await;
    shop.roll_back_with_data().await;
    shop.delete(true).await;

    assert_warns(&shop.apply(&compose, &json!({})).await, "keeps its digest");
    assert!(shop.has_build("good"));
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn an_external_volume_that_was_left_is_told_from_its_spare() {
    let (shop, compose) = Shop::with_external_rows("acme/postgres:15").await;
    shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    shop.write(DATA, "newer rows");
    shop.delete(true).await;

    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read(DATA), "newer rows");
    assert_eq!(shop.site.state().volume_records().filter(|record| record.spare).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_copy_avoids_the_host_that_has_returned_with_an_outdated_external_volume() {
    let (mut shop, compose) = Shop::with_external_rows("acme/postgres:15").await;
    let former = shop.node_of(DATA);
    shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    shop.write(DATA, "newer rows");
    shop.give_up(&former).await;
    sleep(Duration::from_secs(10)).await;
    shop.join(&former).await;
    shop.settle().await;

    shop.apply(&compose, &json!({"data": {"copy": "10s"}})).await;

    assert_eq!(shop.site.state().volume_records().filter(|record| record.spare).count(), 1);
    assert_ne!(shop.find_copy_with("newer rows").await.node, former);
}

#[tokio::test(start_paused = true)]
async fn an_external_volume_that_was_left_gets_a_safety_point() {
    let (shop, compose) = Shop::with_external_rows("acme/postgres:15").await;
    shop.delete(true).await;
    shop.publish("acme/postgres:15", "bad");
    shop.apply(&compose, &json!({})).await;
    shop.write(DATA, "ruins");

    shop.roll_back_with_data().await;
    assert!(shop.has_build("good"));
    assert_eq!(shop.read(DATA), "rows");
}
