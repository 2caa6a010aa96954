//! Tests when data gets a safety point, how long that lasts, and what a rollback to it restores.

use super::*;

#[tokio::test(start_paused = true)]
async fn kept_data_gets_a_safety_point_before_it_meets_another_image() {
    let shop = Shop::with_rows().await;
    shop.delete(false).await;
    shop.publish("acme/postgres:15", "bad");
    shop.apply(&database_of(&["data"]), &json!({})).await;
    shop.write(DATA, "ruins");

    shop.roll_back_with_data().await;
    assert!(shop.has_build("good"));
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn kept_data_gets_a_safety_point_before_it_meets_a_renamed_service() {
    for (image, is_same_program) in [("acme/postgres:16", true), ("acme/converter:1", false)] {
        let shop = Shop::with_rows().await;
        shop.delete(false).await;
        let mut compose = with_image(database(&["data"]), image);
        compose["services"] = json!({"store": compose["services"]["db"]});
        shop.apply(&compose, &json!({})).await;
        shop.write(DATA, "ruins");
        let file = shop.locate(DATA).1.join("file");

        let options = DataRollbackOptions::new();
        let done = shop.client().rollback_with_data(&name("shop"), &options).await.unwrap();
        shop.settle().await;
        assert_eq!(fs::read_to_string(&file).unwrap(), "rows");
        assert!(shop.has_build("good"));
        assert_eq!(shop.site.state().replicas().count(), usize::from(is_same_program));
        let is_announced = done.warnings.iter().any(|own| own.message.contains("no service"));
        assert_eq!(is_announced, !is_same_program);
    }
}

#[tokio::test(start_paused = true)]
async fn kept_data_gets_a_safety_point_although_an_unused_volume_knows_the_image() {
    let shop = Shop::with_rows().await;
    let newer = |key| with_image(database(&[key]), "acme/postgres:16");
    shop.confirm(&newer("other"), &json!({}), Hazard::VolumeDetached).await;
    shop.delete(false).await;

    let allowed = [Hazard::VolumeDetached];
    shop.try_apply("shop", &newer("data"), &json!({}), &allowed).await.unwrap();
    shop.settle().await;
    shop.write(DATA, "ruins");

    shop.roll_back_with_data().await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_safety_point_outlives_its_deployment() {
    let shop = Shop::with_rows().await;
    shop.ruin().await;
    shop.delete(false).await;
    shop.apply(&database_of(&["data"]), &json!({})).await;

    let options = DataRollbackOptions::new().with_revision(1);
    shop.client().rollback_with_data(&name("shop"), &options).await.unwrap();
    shop.settle().await;
    assert!(shop.has_build("good"));
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_with_data_sets_aside_the_volumes_that_were_added() {
    let shop = Shop::with_rows().await;
    let newer = with_image(database_of(&["data", "wal"]), "acme/postgres:16");
    shop.apply_saved(&newer).await;
    shop.write("shop/wal", "log of the undone version");
    shop.roll_back_with_data().await;
    assert_eq!(shop.find_copy_with("log of the undone version").await.expires_at, None);

    shop.try_apply("shop", &newer, &json!({}), &[Hazard::VolumeDetached]).await.unwrap();
    shop.settle().await;
    assert_eq!([shop.read(DATA), shop.read("shop/wal")], ["rows", ""]);
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_an_added_volume_is_set_aside_if_the_volume_has_vanished() {
    let mut shop = Shop::with_rows().await;
    let volumes = json!({"wal": {"copy": "10s"}});
    let jaco = json!({"deployment": "shop", "safety_point": true, "volumes": volumes}).to_string();
    let compose = with_image(database_of(&["data", "wal"]), "acme/postgres:16").to_string();
    shop.client().apply(Apply { jaco, compose, ..Apply::default() }).await.unwrap();
    shop.settle().await;
    shop.write("shop/wal", "log");
    sleep(Duration::from_secs(30)).await;
    let (host, _) = shop.locate("shop/wal");
    shop.client().stop(&name("shop")).await.unwrap();
    shop.settle().await;
    shop.site.cluster.host(host).engine().remove_volume("jaco_shop_wal").await.unwrap();

    shop.roll_back_with_data().await;
    shop.skip(9 * DAY).await;

    let copy = shop.site.state().find_newest_copy("jaco_shop_wal").cloned().unwrap();
    let file = shop.site.locate_copy(&copy.node, &copy.id).join("jaco_shop_wal/file");
    assert_eq!(fs::read_to_string(file).unwrap(), "log");
}

#[tokio::test(start_paused = true)]
async fn a_first_apply_saves_data_whose_image_is_unknown() {
    let shop = Shop::start().await;
    let request = VolumeRequest { name: "tables".to_owned(), ..VolumeRequest::default() };
    shop.site.cluster.host(1).engine().create_volume(&request).await.unwrap();
    fs::write(shop.site.locate_host(1).join("tables/file"), "rows").unwrap();
    let mut compose = database_of(&["data"]);
    compose["volumes"]["data"] = json!({"name": "tables", "external": true});

    shop.apply_saved(&compose).await;
    shop.write(DATA, "ruins");

    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn an_earlier_image_keeps_the_volume_that_only_the_new_one_declares() {
    let shop = Shop::start().await;
    for host in shop.site.cluster.hosts() {
        host.engine().image_declares("wiki:2", "/data");
    }
    let first = json!({"services": {"wiki": {"image": "wiki:1", "volumes": ["/data"]}}});
    shop.apply(&first, &json!({})).await;
    shop.write(DATA, "pages");
    shop.delete(false).await;
    shop.apply(&json!({"services": {"wiki": {"image": "wiki:2"}}}), &json!({})).await;

    shop.roll_back_with_data().await;

    assert_eq!(shop.read(DATA), "pages");
}

#[tokio::test(start_paused = true)]
async fn later_applies_do_not_shorten_the_expiry_of_a_safety_point() {
    let nightly = json!({"data": {"backup": "0 3 * * *"}});
    let mut shop = Shop::with(&database_of(&["data"]), &nightly).await;
    shop.write(DATA, "before the damage");
    shop.apply(&with_image(database_of(&["data"]), "acme/postgres:16"), &nightly).await;
    let first = shop.find_copy_with("before the damage").await;
    shop.write(DATA, "damaged");

    for major in 17..21 {
        shop.apply(
            &with_image(database_of(&["data"]), &format!("acme/postgres:{major}")),
            &nightly,
        )
        .await;
    }
    let promised = first.expires_at.unwrap().since(shop.site.now());
    shop.skip(promised.saturating_sub(Duration::from_mins(1))).await;
    assert_eq!(shop.find_copy_with("before the damage").await.id, first.id);

    shop.skip(DAY).await;
    shop.settle().await;
    assert_eq!(shop.site.state().copy(&first.id), None, "only the newest three are extended");
    let copies = Vec::from_iter(shop.site.state().copies().cloned());
    assert_eq!(
        copies.iter().filter(|copy| copy.role == CopyRole::Previous).count(),
        3,
        "{copies:#?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_needed_safety_point_that_is_removed_goes_to_the_trash() {
    let shop = Shop::with_rows().await;
    shop.ruin().await;
    shop.client().remove_copy(shop.find_copy_with("rows").await.id).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read_copy(&shop.client().trash().await.unwrap()[0]), "rows");
}
