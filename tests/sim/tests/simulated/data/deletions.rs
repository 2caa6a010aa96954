//! Tests deletions that a node cannot finish.

use std::sync::Arc;

use jaco_client::MoveOptions;
use jaco_model::model::{ContainerSpec, Mount, ProblemKind};
use jaco_runtime::{
    RuntimeError,
    container::{ContainerRequest, ContainerRuntime as _, VolumeRequest},
    testing::Op,
};
use jaco_state::state::Transfer;

use super::*;

/// Longer than a deletion may take.
const STUCK_TIME: Duration = Duration::from_mins(6);

async fn list_stuck(shop: &Shop) -> Vec<String> {
    let mut problems = shop.client().problems().await.unwrap();
    problems.retain(|problem| problem.kind == ProblemKind::DeletionStuck);
    problems.into_iter().map(|problem| problem.title).collect()
}

/// Describes a container that somebody has started by hand on the shop's volume.
fn describe_stranger() -> ContainerRequest {
    let mounts = vec![Mount::volume("jaco_shop_data", "/data")];
    let spec = ContainerSpec { image: "postgres:15".to_owned(), mounts, ..Default::default() };
    ContainerRequest {
        name: "stranger".to_owned(),
        labels: Default::default(),
        spec: Arc::new(spec),
        networks: Vec::new(),
        files: Vec::new(),
        lead: None,
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_a_foreign_container_keeps_is_reported_until_it_is_gone() {
    for is_purged in [false, true] {
        let shop = Shop::with(&pinned(database(&["data"]), "b"), &json!({})).await;
        let engine = shop.site.cluster.host(1).engine();
        let stranger = engine.foreign(describe_stranger()).await.unwrap();

        if is_purged {
            shop.client().purge(&name("shop")).await.unwrap();
        } else {
            shop.client().delete(&name("shop"), true).await.unwrap();
        }
        sleep(Duration::from_mins(2)).await;
        assert_eq!(list_stuck(&shop).await, Vec::<String>::new());
        sleep(STUCK_TIME - Duration::from_mins(2)).await;
        assert_eq!(list_stuck(&shop).await, ["b has not deleted shop/data"]);

        engine.remove_behind(&stranger);
        sleep(Duration::from_mins(1)).await;
        assert_eq!(shop.client().problems().await.unwrap(), []);
        assert!(shop.site.state().deployment(&name("shop")).is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_copy_that_stays_on_its_disk_is_reported() {
    let shop = Shop::with(&pinned(database(&["data"]), "b"), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(true).await;
    let trash = shop.client().trash().await.unwrap().remove(0);

    // A directory that is locked cannot be deleted.
    let data = shop.site.locate_copy(&trash.node, &trash.id);
    let lock = fs::File::open(data.parent().unwrap()).unwrap();
    lock.lock().unwrap();
    shop.volume("shop/data").purge(&Default::default()).await.unwrap();
    sleep(STUCK_TIME).await;
    assert_eq!(list_stuck(&shop).await, ["b has not deleted copies that were removed"]);

    drop(lock);
    shop.wait_until("the deletion", |state| state.tombstones_on(&trash.node).count() == 0).await;
    assert_eq!(list_stuck(&shop).await, Vec::<String>::new());
    assert!(!data.exists());
}

#[tokio::test(start_paused = true)]
async fn a_retired_volume_that_returns_without_labels_does_not_block_its_node() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    let source = shop.node_of("shop/data");
    let at = shop.site.find_host(&source);
    let target = host_name((at + 1) % 3);

    // The power fails while the engine removes the emptied volume.
    let engine = shop.site.cluster.host(at).engine().clone();
    engine.delay(Op::RemoveVolume, Duration::from_secs(15));
    shop.volume("shop/data")
        .start_move(&MoveOptions::new().with_target_node(target))
        .await
        .unwrap();
    shop.wait_until("the removal", |_| engine.count(Op::RemoveVolume) > 0).await;
    shop.site.switch_off(at).await;

    // The engine has forgotten the labels, but finds the directory again.
    engine.delay(Op::RemoveVolume, Duration::ZERO);
    let unlabelled = VolumeRequest { name: "jaco_shop_data".into(), ..VolumeRequest::default() };
    engine.remove_volume(&unlabelled.name).await.unwrap();
    engine.create_volume(&unlabelled).await.unwrap();
    engine.delay(Op::RemoveVolume, Duration::from_secs(5));
    shop.site.switch_on(at).await;
    shop.wait_until("the end", |state| state.transfers().all(Transfer::has_ended)).await;

    let back = MoveOptions::new().with_target_node(source.clone());
    shop.finish(shop.volume("shop/data").start_move(&back).await).await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (source, "rows".to_owned()));
}

/// Lets the engine of `b` refuse its next removals of volumes.
fn refuse_removals(shop: &Shop, count: usize) {
    for _ in 0..count {
        let busy = RuntimeError::Conflict { message: "the volume is in use".to_owned() };
        shop.site.cluster.host(1).engine().fail_next(Op::RemoveVolume, busy);
    }
}

/// Creates a volume on `b` by hand, and returns the path of a file in it.
async fn create_foreign_volume(shop: &Shop, name: &str) -> PathBuf {
    let request = VolumeRequest { name: name.to_owned(), ..VolumeRequest::default() };
    shop.site.cluster.host(1).engine().create_volume(&request).await.unwrap();
    let file = shop.site.locate_host(1).join(name).join("file");
    fs::write(&file, "foreign").unwrap();
    file
}

#[tokio::test(start_paused = true)]
async fn an_adopted_volume_goes_to_the_trash_and_its_removal_is_repeated() {
    let shop = Shop::start().await;
    create_foreign_volume(&shop, "pgdata").await;
    let mut compose = database(&["data"]);
    compose["volumes"]["data"] = json!({"name": "pgdata"});
    shop.apply(&compose, &json!({})).await;
    shop.delete(true).await;

    refuse_removals(&shop, 4);
    shop.volume("shop/data").remove(&Default::default()).await.unwrap();
    shop.wait_until("the removal", |state| state.volume(&"pgdata".into()).is_none()).await;
    assert_eq!(shop.read_copy(&shop.client().trash().await.unwrap()[0]), "foreign");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_leaves_a_namesake_that_the_cluster_has_not_created() {
    let shop = Shop::with(&pinned(database(&["data"]), "b"), &json!({})).await;
    shop.delete(false).await;
    shop.site.cluster.host(1).engine().remove_volume("jaco_shop_data").await.unwrap();
    let file = create_foreign_volume(&shop, "jaco_shop_data").await;

    shop.delete(true).await;
    assert!(file.exists());
    assert_eq!(shop.client().trash().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn an_emptied_volume_that_the_engine_keeps_loses_its_mark() {
    let shop = Shop::with(&pinned(database(&["data"]), "b"), &json!({})).await;
    shop.write("shop/data", "rows");
    let mark = shop.site.locate_host(1).join(".jaco_shop_data.lineage");
    assert!(mark.exists());

    refuse_removals(&shop, 100);
    shop.client().delete(&name("shop"), true).await.unwrap();
    shop.wait_until("the trash", |state| state.copies().any(|copy| shop.read_copy(copy) == "rows"))
        .await;
    assert!(!mark.exists());
}

#[tokio::test(start_paused = true)]
async fn the_removal_of_a_failed_loader_is_repeated() {
    let backup = json!({"dump": "echo rows", "load": ["sh", "-c", "sleep 5; false"]});
    let shop =
        Shop::with(&pinned(database(&["data"]), "b"), &json!({"data": {"backup": backup}})).await;
    shop.back_up("shop/data").await;
    let engine = shop.site.cluster.host(1).engine();
    let has_scratch = || engine.volume_names().iter().any(|name| name.contains("_load_"));

    shop.volume("shop/data").start_restore(&RestoreOptions::new()).await.unwrap();
    shop.wait_until("the loader", |_| has_scratch()).await;
    refuse_removals(&shop, 20);
    shop.wait_until("its removal", |_| !has_scratch()).await;
}
