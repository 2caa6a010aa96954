//! Tests standing copies after an apply has changed which volumes belong together.

use jaco_client::PromoteOptions;

use super::*;

impl Shop {
    /// Loses the node of `shop/data`, and follows the advice to promote its copy.
    async fn lose_and_promote(&mut self) {
        self.lose(&self.node_of("shop/data")).await;
        sleep(Duration::from_secs(90)).await;
        let problems = format!("{:?}", self.client().problems().await.unwrap());
        assert!(problems.contains("jaco volume promote shop/"), "{problems}");

        self.finish(self.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_follows_an_added_or_removed_volume_without_waiting_for_its_interval() {
    let hourly = json!({"data": {"copy": "1h"}});
    let alone = database(&["data"]);
    let both = database(&["data", "wal"]);

    for (before, after) in [(&alone, &both), (&both, &alone)] {
        let mut shop = Shop::with(before, &hourly).await;
        shop.write("shop/data", "row");
        shop.apply(after, &hourly).await;
        shop.settle().await;

        shop.lose_and_promote().await;

        assert_eq!(shop.read("shop/data"), "row");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_with_a_volume_that_is_no_longer_used_is_promoted_without_it() {
    let mut shop = Shop::with(&database(&["data", "wal"]), &json!({"wal": {"copy": "10s"}})).await;
    shop.write("shop/data", "row");
    shop.write("shop/wal", "log");
    sleep(Duration::from_secs(20)).await;
    shop.confirm(&database(&["data"]), &json!({}), Hazard::VolumeDetached).await;

    shop.lose_and_promote().await;

    assert_eq!(shop.read("shop/data"), "row");
    shop.find_copy_with("log").await;
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_copy_that_lacks_an_added_volume_shows_the_way_out() {
    let hourly = json!({"data": {"copy": "1h"}});
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "row");
    shop.apply(&database(&["data"]), &hourly).await;
    let copy = shop.find_copy_with("row").await;
    let node = shop.node_of("shop/data");
    shop.try_apply("shop", &database(&["data", "wal"]), &hourly, &[]).await.unwrap();
    shop.wait_until("the new volume", |state| state.volume(&"jaco_shop_wal".into()).is_some())
        .await;
    shop.lose(&node).await;

    let data = shop.volume("shop/data");
    let promotion = data.start_promotion(&PromoteOptions::new()).await;
    let restore = data.start_restore(&RestoreOptions::new().with_copy(copy.id.clone())).await;
    for refusal in [promotion, restore].map(|result| format!("{:?}", result.unwrap_err())) {
        assert!(refusal.contains("the copy lacks shop/wal"), "{refusal}");
        assert!(refusal.contains(&format!("jaco node remove {node} --force")), "{refusal}");
    }

    shop.give_up(&node).await;
    sleep(Duration::from_secs(10)).await;
    shop.finish(data.start_promotion(&PromoteOptions::new()).await).await;
    assert_eq!(shop.read("shop/data"), "row");
}
