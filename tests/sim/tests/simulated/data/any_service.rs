//! Tests changes of a service that is no known database, and that would start it without its data.

use jaco_client::CloneOptions;

use super::*;

const ANONYMOUS: &str = "shop/wiki.1:/data";

fn describe(service: &str, mount: &str) -> Value {
    json!({"services": {service: {"image": "app:1", "volumes": [mount]}}, "volumes": {"data": {}}})
}

impl Shop {
    /// Starts a service, and writes to its volume.
    async fn with_pages(mount: &str) -> Self {
        let shop = Self::with(&describe("wiki", mount), &json!({})).await;
        shop.write("shop/data", "pages");
        shop
    }

    async fn assert_detaches(&self, compose: &Value, part: &str) {
        let result = self.try_apply("shop", compose, &json!({}), &[]).await;
        assert_asks(result, Hazard::VolumeDetached, part);
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_with_data_becomes_global_only_after_a_question() {
    for mount in ["data:/data", "/data"] {
        let shop = Shop::with_pages(mount).await;
        let mut global = describe("wiki", mount);
        global["services"]["wiki"]["deploy"] = json!({"mode": "global"});

        shop.assert_detaches(&global, "wiki is global").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_without_data_is_renamed_and_becomes_global_without_a_question() {
    for mount in ["data:/data", "/data"] {
        let shop = Shop::with(&describe("wiki", mount), &json!({})).await;
        let mut global = describe("notes", mount);
        global["services"]["notes"]["deploy"] = json!({"mode": "global"});

        shop.apply(&global, &json!({})).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_service_gets_its_anonymous_volume_through_a_clone() {
    for image in ["app:1", "postgres:15"] {
        let describe = |service: &str, mounts: &[&str]| {
            let services = json!({service: {"image": image, "volumes": mounts}});
            json!({"services": services, "volumes": {"data": {}}})
        };
        let shop = Shop::with(&describe("wiki", &["/data"]), &json!({})).await;
        shop.write("shop/data", "pages");
        shop.assert_detaches(&describe("notes", &["/data"]), "jaco volume clone").await;

        shop.apply(&describe("wiki", &["/data", "data:/new"]), &json!({})).await;
        let named = shop.volume("shop/data");
        shop.finish(named.start_clone_from(ANONYMOUS, &CloneOptions::new()).await).await;
        shop.apply(&describe("notes", &["data:/data"]), &json!({})).await;

        assert_eq!(shop.read("shop/data"), "pages");
    }
}

#[tokio::test(start_paused = true)]
async fn an_awaited_anonymous_volume_becomes_disposable_only_after_a_question() {
    let mut shop = Shop::with_pages("/data").await;
    shop.back_up(ANONYMOUS).await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;

    let cache = json!({"wiki:/data": {"disposable": true}});
    let result = shop.try_apply("shop", &describe("wiki", "/data"), &cache, &[]).await;

    assert_asks(result, Hazard::ProtectionWeakened, "becomes disposable");
}

#[tokio::test(start_paused = true)]
async fn a_service_asks_before_it_returns_without_the_volume_that_has_left_with_its_node() {
    let shop = Shop::with_pages("/data").await;
    shop.back_up(ANONYMOUS).await;
    let node = shop.node_of("shop/data");
    shop.delete(false).await;
    shop.client().remove_node(&node, false).await.unwrap();
    shop.wait_until("the removal", |state| state.node_named(&node).is_none()).await;

    shop.assert_detaches(&describe("wiki", "/data"), "wiki starts empty").await;
}

/// Starts a service whose anonymous volume has passed to another replica after its first backup.
/// Returns the new id of the volume too.
async fn inherit_volume() -> (Shop, String) {
    let shop = Shop::with_pages("/data").await;
    shop.back_up(ANONYMOUS).await;
    shop.confirm(&describe("notes", "/data"), &json!({}), Hazard::VolumeDetached).await;
    shop.client().rollback_with_warnings(&name("shop"), None, &[]).await.unwrap();
    shop.settle().await;

    let state = shop.site.state();
    let id = state.describe_volume(&"jaco.shop.wiki.1_data".into());
    assert_ne!(id, ANONYMOUS);
    (shop, id)
}

#[tokio::test(start_paused = true)]
async fn the_previous_id_of_an_anonymous_volume_restores_its_newest_backup() {
    let (shop, id) = inherit_volume().await;
    shop.write("shop/data", "more pages");
    shop.back_up(&id).await;
    shop.write("shop/data", "damage");

    shop.restore(ANONYMOUS).await;

    assert_eq!(shop.read("shop/data"), "more pages");
}

#[tokio::test(start_paused = true)]
async fn a_lost_anonymous_volume_gets_the_backup_that_has_its_previous_id() {
    let (mut shop, id) = inherit_volume().await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;

    shop.restore(&id).await;

    assert_eq!(shop.read("shop/data"), "pages");
}

#[tokio::test(start_paused = true)]
async fn the_restore_of_an_inherited_volume_asks_before_it_leaves_another_one_out() {
    let (shop, id) = inherit_volume().await;
    let mut compose = describe("wiki", "/data");
    compose["services"]["wiki"]["volumes"] = json!(["/data", "data:/index"]);
    shop.apply(&compose, &json!({})).await;

    let result = shop.volume(&id).start_restore(&RestoreOptions::new()).await;

    assert_asks(result, Hazard::VolumeLeftOut, "shop/data");
}

#[tokio::test(start_paused = true)]
async fn a_renamed_deployment_is_told_of_the_data_that_its_predecessor_awaits() {
    let mut shop = Shop::with_pages("data:/data").await;
    shop.back_up("shop/data").await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;
    shop.delete(false).await;

    let applied = shop.try_apply("store", &describe("wiki", "data:/data"), &json!({}), &[]).await;

    assert_warns(&applied.unwrap(), "shop/wiki has left its data in shop/data");
}
