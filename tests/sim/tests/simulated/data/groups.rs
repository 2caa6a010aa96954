//! Tests which volumes a backup, a restore, a clone and an export take together.

use jaco_client::{CloneOptions, ExportOptions, MoveOptions, PromoteOptions};
use jaco_model::model::VolumeRef;
use jaco_runtime::testing::Op;
use jaco_state::state::Transfer;

use super::*;

/// Returns a database with two volumes, a site with uploads, and a service that reads both.
fn with_reader() -> Value {
    let mut compose = database(&["data", "wal"]);
    compose["volumes"]["uploads"] = json!({});
    compose["services"]["web"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
    compose["services"]["saver"] =
        json!({"image": "app:1", "volumes": ["data:/data:ro", "uploads:/uploads:ro"]});
    compose
}

fn list_ids(backup: &VolumeBackup) -> Vec<&str> {
    backup.volumes.iter().map(|stored| stored.volume.id.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_reader_does_not_tie_the_database_to_the_uploads() {
    for settings in [json!({}), json!({"data": {"copy": "1h"}})] {
        let shop = Shop::with(&with_reader(), &settings).await;
        shop.write("shop/uploads", "old");
        assert_eq!(list_ids(&shop.back_up("shop/wal").await), ["shop/data", "shop/wal"]);
        assert_eq!(list_ids(&shop.back_up("shop/uploads").await), ["shop/uploads"]);

        shop.write("shop/data", "new");
        shop.write("shop/uploads", "new");
        shop.restore("shop/uploads").await;
        assert_eq!([shop.read("shop/data"), shop.read("shop/uploads")], ["new", "old"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_without_the_log_of_the_database_is_a_hazard() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    shop.apply(&database(&["data", "wal"]), &json!({})).await;

    let data = shop.volume("shop/data");
    let refusal = data.start_restore(&RestoreOptions::new()).await.unwrap_err();
    assert_eq!(refusal.hazards(), [Hazard::VolumeLeftOut]);

    shop.apply(&database(&["data", "wal"]), &json!({"wal": {"backup": "off"}})).await;
    shop.restore("shop/data").await;
}

#[tokio::test(start_paused = true)]
async fn a_clone_takes_the_volumes_of_the_writer_unless_it_is_limited() {
    let shop = Shop::with(&with_reader(), &json!({})).await;
    shop.try_apply("stage", &with_reader(), &json!({}), &[]).await.unwrap();
    shop.settle().await;
    for key in ["data", "wal", "uploads"] {
        shop.write(&format!("shop/{key}"), key);
    }
    let read_all = || ["stage/data", "stage/wal", "stage/uploads"].map(|id| shop.read(id));

    let data = shop.volume("stage/data");
    let only = data.start_clone_from("shop/data", &CloneOptions::new().with_only(true)).await;
    assert!(only.as_ref().unwrap().accepted().warnings[0].contains("not stage/wal"));
    shop.finish(only).await;
    assert_eq!(read_all(), ["data", "", ""]);

    shop.finish(data.start_clone_from("shop/data", &CloneOptions::new()).await).await;
    assert_eq!(read_all(), ["data", "wal", ""]);
}

#[tokio::test(start_paused = true)]
async fn an_export_names_the_other_volumes_of_the_writer_or_takes_them() {
    let shop = Shop::with(&with_reader(), &json!({})).await;
    let data = shop.volume("shop/data");

    let single = data.start_export(&ExportOptions::new()).await.unwrap();
    assert!(single.transfer().unwrap().accepted().warnings[0].contains("shop/wal"));
    let group = shop.finish(data.start_group_export(&ExportOptions::new()).await).await;
    assert_eq!(VolumeRef::join(&group.volumes), "shop/data, shop/wal");
}

#[tokio::test(start_paused = true)]
async fn a_tmpfs_is_left_out_of_the_backup_and_named() {
    let mut compose = database(&["data", "scratch"]);
    compose["volumes"]["scratch"] = json!({"driver_opts": {"type": "tmpfs", "device": "tmpfs"}});
    let shop = Shop::with(&compose, &json!({"data": {"backup": "@daily"}})).await;
    assert_eq!(list_ids(&shop.list_backups("shop/data").await[0]), ["shop/data"]);

    let started = shop.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await;
    assert!(started.as_ref().unwrap().accepted().warnings[0].contains("leaves out shop/scratch"));
    shop.finish(started).await;
    shop.restore("shop/data").await;
}

#[tokio::test(start_paused = true)]
async fn a_tmpfs_blocks_neither_a_move_nor_a_recovery_on_another_node() {
    let mut compose = database(&["data", "scratch"]);
    compose["volumes"]["scratch"] = json!({"driver_opts": {"type": "tmpfs", "device": "tmpfs"}});
    let mut shop = Shop::with(&compose, &json!({"data": {"copy": "1h"}})).await;
    shop.write("shop/data", "rows");
    shop.back_up("shop/data").await;

    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.volume("shop/data")
        .start_restore(&RestoreOptions::new())
        .await
        .unwrap()
        .wait()
        .await
        .unwrap();
    shop.site.switch_on(shop.site.find_host(&node)).await;
    shop.settle().await;
    assert_ne!(shop.node_of("shop/data"), node);

    shop.skip(DAY).await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    let promotion = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;
    promotion.unwrap().wait().await.unwrap();
    shop.site.switch_on(shop.site.find_host(&node)).await;
    shop.settle().await;
    assert_ne!(shop.node_of("shop/data"), node);

    shop.finish(shop.volume("shop/data").start_move(&MoveOptions::new()).await).await;
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_bound_to_a_directory_is_backed_up_and_the_directory_stays() {
    for is_node_lost in [false, true] {
        let disk = tempfile::tempdir().unwrap();
        let file = disk.path().join("file");
        let mut compose = database(&["data", "wal"]);
        compose["volumes"]["wal"] =
            json!({"driver_opts": {"type": "none", "o": "bind", "device": disk.path()}});
        let mut shop = Shop::with(&compose, &json!({})).await;
        let data = shop.volume("shop/data");

        fs::write(&file, "old").unwrap();
        assert_eq!(list_ids(&shop.back_up("shop/data").await), ["shop/data", "shop/wal"]);
        fs::write(&file, "new").unwrap();

        let refusal = data.start_move(&MoveOptions::new()).await.unwrap_err();
        assert!(refusal.to_string().contains("shop/wal is bound to"), "{refusal}");
        let refusal = data.start_restore(&RestoreOptions::new()).await.unwrap_err();
        assert_eq!(refusal.hazards(), [Hazard::VolumeRecreated]);

        let node = shop.node_of("shop/data");
        if is_node_lost {
            shop.lose(&node).await;
        }
        let options = RestoreOptions::new().with_allowed([Hazard::VolumeRecreated]);
        shop.volume("shop/data").start_restore(&options).await.unwrap().wait().await.unwrap();
        if is_node_lost {
            shop.site.switch_on(shop.site.find_host(&node)).await;
        }
        shop.wait_until("the end", |state| state.transfers().all(Transfer::has_ended)).await;
        shop.settle().await;

        assert_eq!(shop.read("shop/wal"), "old");
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
    }
}

#[tokio::test(start_paused = true)]
async fn volumes_stay_together_while_an_outdated_container_writes_to_them() {
    let shop = Shop::with(&database(&["data", "wal"]), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.write("shop/wal", "log");
    shop.back_up("shop/data").await;

    for host in shop.site.cluster.hosts() {
        host.engine().delay(Op::Pull, Duration::from_hours(1));
    }
    let next = images::with_image(database(&["data"]), "postgres:15.1");
    shop.try_apply("shop", &next, &json!({}), &[Hazard::VolumeDetached]).await.unwrap();
    sleep(Duration::from_secs(10)).await;

    let plan = shop.volume("shop/data").plan_restore(&RestoreOptions::new()).await.unwrap();
    assert_eq!(VolumeRef::join(&plan.volumes), "shop/data, shop/wal");
}
