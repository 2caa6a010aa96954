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

impl Shop {
    /// Moves an external volume from `b` to `c`, and writes to it there.
    async fn leave_external_volume(&self) {
        self.client().set_setting("volume_backup_target", self.site.locate_share()).await.unwrap();
        let options = MoveOptions::new().with_target_node(host_name(2));
        self.finish(self.volume(DATA).start_move(&options).await).await;
        self.write(DATA, "newer rows");
    }

    async fn adopt_on(&self, host: usize) {
        self.client().adopt_volumes(&[DATA], &host_name(host)).await.unwrap();
        self.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_volume_that_a_move_has_left_does_not_pass_for_lost_data() {
    let (mut shop, _) = Shop::with_external_rows("acme/postgres:15").await;
    shop.leave_external_volume().await;
    shop.back_up(DATA).await;
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;

    shop.give_up(&host_name(1)).await;
    sleep(Duration::from_secs(10)).await;
    shop.site.join(1).await.unwrap();
    sleep(Duration::from_mins(1)).await;
    assert!(shop.site.state().replicas().all(|replica| !replica.is_running()));

    shop.restore(DATA).await;
    assert_eq!(shop.read(DATA), "newer rows");
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_the_volume_that_a_move_has_left_does_not_protect_the_moved_data() {
    let (shop, _) = Shop::with_external_rows("acme/postgres:15").await;
    shop.leave_external_volume().await;
    shop.adopt_on(1).await;
    assert_eq!(shop.read(DATA), "rows");
    shop.back_up(DATA).await;

    shop.adopt_on(2).await;

    assert_eq!(shop.read(DATA), "newer rows");
    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point(), None);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_does_not_start_on_the_volume_that_a_move_has_left() {
    let (mut shop, _) = Shop::with_external_rows("acme/postgres:15").await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.leave_external_volume().await;

    shop.restore_cluster(backup, &[]).await;
    shop.wait_for_reason("has changed since the backup").await;

    shop.adopt_on(2).await;
    assert_eq!(shop.read(DATA), "newer rows");
}
