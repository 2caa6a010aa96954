//! Tests restores that fail while they give a volume its new data.

use jaco_model::model::TransferPhase;

use super::*;

/// Puts a file where a restore needs the directory for the previous data, and returns its path.
fn obstruct(shop: &Shop, restore: &StartedTransfer) -> PathBuf {
    let mut path = shop.site.locate_copy(&shop.node_of("shop/data"), restore.id().as_str());
    path.pop();
    fs::write(&path, "").unwrap();
    path
}

#[tokio::test(start_paused = true)]
async fn a_restore_gives_up_while_the_volume_still_has_its_data() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    shop.write("shop/data", "kept");

    let started = shop.volume("shop/data").start_restore(&RestoreOptions::new()).await.unwrap();
    let id = started.id().as_str();
    obstruct(&shop, &started);

    shop.settle().await;
    assert_eq!(shop.site.state().transfer(id).unwrap().phase, TransferPhase::Failed);
    assert_eq!(shop.read("shop/data"), "kept");
}

#[tokio::test(start_paused = true)]
async fn a_restore_keeps_trying_once_it_has_unbound_a_volume_from_its_directory() {
    let disk = tempfile::tempdir().unwrap();
    fs::write(disk.path().join("file"), "rows").unwrap();
    let mut compose = database(&["data"]);
    compose["volumes"]["data"] =
        json!({"driver_opts": {"type": "none", "o": "bind", "device": disk.path()}});
    let shop = Shop::with(&compose, &json!({})).await;
    shop.back_up("shop/data").await;

    let options = RestoreOptions::new().with_allowed([Hazard::VolumeRecreated]);
    let started = shop.volume("shop/data").start_restore(&options).await.unwrap();
    let obstacle = obstruct(&shop, &started);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(
        shop.site.state().transfer(started.id().as_str()).unwrap().phase,
        TransferPhase::Installing
    );

    fs::remove_file(obstacle).unwrap();
    shop.finish(Ok(started)).await;
    assert_eq!(shop.read("shop/data"), "rows");
}
