//! Tests what data remembers of its images, through deletions, rollbacks and restored clusters.

mod external;
mod safety_points;
mod undone;

use jaco_client::{CloneOptions, DataRollbackOptions, MoveOptions, UndeleteOptions, UpdateOptions};
use jaco_model::model::{CopyRole, Digest};
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest, testing::Op};

use super::*;

const DATA: &str = "shop/data";

pub(super) fn with_image(mut compose: Value, image: &str) -> Value {
    compose["services"]["db"]["image"] = json!(image);
    compose
}

/// Returns a database whose image is not an official one, whose tags the nodes would remember.
fn database_of(keys: &[&str]) -> Value {
    with_image(database(keys), "acme/postgres:15")
}

fn digest(build: &str) -> String {
    format!("sha256:{}", Digest::of(build.as_bytes()))
}

impl Shop {
    pub(super) fn publish(&self, image: &str, build: &str) {
        for host in self.site.cluster.hosts() {
            host.engine().move_tag(image, &digest(build));
        }
    }

    /// Returns whether the active revision has a build.
    fn has_build(&self, build: &str) -> bool {
        let state = self.site.state();
        let history = state.list_histories_of(&name("shop")).next().cloned().unwrap();
        history.writers.last().unwrap().image.ends_with(&digest(build))
    }

    async fn with_rows() -> Self {
        let shop = Self::start().await;
        shop.publish("acme/postgres:15", "good");
        shop.apply(&database_of(&["data"]), &json!({})).await;
        shop.write(DATA, "rows");
        shop
    }

    /// Returns the compose file too.
    async fn with_external_rows(image: &str) -> (Self, Value) {
        let shop = Self::start().await;
        let request = VolumeRequest { name: "tables".to_owned(), ..VolumeRequest::default() };
        shop.site.cluster.host(1).engine().create_volume(&request).await.unwrap();
        let mut compose = with_image(database(&["data"]), image);
        compose["volumes"]["data"] = json!({"name": "tables", "external": true});

        shop.publish(image, "good");
        shop.apply(&compose, &json!({})).await;
        shop.write(DATA, "rows");
        (shop, compose)
    }

    pub(super) async fn update(&self) {
        self.client().update_images(&name("shop"), &UpdateOptions::new()).await.unwrap();
        self.settle().await;
    }

    async fn ruin(&self) {
        self.publish("acme/postgres:15", "bad");
        self.update().await;
        self.write(DATA, "ruins");
    }

    async fn roll_back_with_data(&self) {
        self.client().rollback_with_data(&name("shop"), &DataRollbackOptions::new()).await.unwrap();
        self.settle().await;
    }

    async fn begin_saved_apply(&self, compose: &Value) {
        let jaco = json!({"deployment": "shop", "safety_point": true}).to_string();
        let files = Apply { jaco, compose: compose.to_string(), ..Apply::default() };
        self.client().apply(files).await.unwrap();
    }

    async fn apply_saved(&self, compose: &Value) {
        self.begin_saved_apply(compose).await;
        self.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_build_stays_away_from_kept_and_undeleted_data() {
    for with_volumes in [false, true] {
        let shop = Shop::with_rows().await;
        shop.ruin().await;
        shop.roll_back_with_data().await;
        shop.delete(with_volumes).await;
        if with_volumes {
            shop.finish(shop.volume(DATA).start_undelete(&UndeleteOptions::new()).await).await;
        }

        let pinned =
            with_image(database_of(&["data"]), &format!("acme/postgres:15@{}", digest("bad")));
        assert_asks(
            shop.try_apply("shop", &pinned, &json!({}), &[]).await,
            Hazard::ImageDowngraded,
            "rolled back",
        );
        assert_warns(&shop.apply(&database_of(&["data"]), &json!({})).await, "keeps its digest");
        assert!(shop.has_build("good"));
        assert_eq!(shop.read(DATA), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_database_asks_before_it_starts_on_newer_data() {
    let old = database_of(&["data"]);
    let shop = Shop::with_rows().await;
    shop.apply(&with_image(old.clone(), "acme/postgres:16"), &json!({})).await;

    let message = "to which acme/postgres:16 has written";
    assert_asks(
        shop.client().rollback(&name("shop"), None).await,
        Hazard::ImageDowngraded,
        message,
    );
    assert_asks(
        shop.try_apply("shop", &old, &json!({}), &[]).await,
        Hazard::ImageDowngraded,
        message,
    );
    shop.delete(false).await;
    shop.confirm(&old, &json!({}), Hazard::ImageDowngraded).await;
    assert!(shop.apply(&old, &json!({})).await.warnings.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_older_database_asks_before_it_gets_a_backup_or_a_copy_of_newer_data() {
    let shop = Shop::with_rows().await;
    shop.apply_saved(&with_image(database_of(&["data"]), "acme/postgres:16")).await;
    shop.write(DATA, "converted");
    shop.back_up(DATA).await;
    shop.roll_back_with_data().await;

    let copy = shop.find_copy_with("converted").await;
    let message = "files that acme/postgres:16 has written, but db runs acme/postgres:15";
    for options in [RestoreOptions::new(), RestoreOptions::new().with_copy(copy.id)] {
        let refused = shop.volume(DATA).start_restore(&options).await;
        assert_asks(refused.map(drop), Hazard::ImageDowngraded, message);
    }
    assert_eq!(shop.read(DATA), "rows");

    let options = RestoreOptions::new().with_allowed([Hazard::ImageDowngraded]);
    shop.finish(shop.volume(DATA).start_restore(&options).await).await;
    assert_eq!(shop.read(DATA), "converted");
}

#[tokio::test(start_paused = true)]
async fn a_database_on_an_anonymous_volume_asks_before_it_gets_newer_data() {
    let shop = Shop::with_rows().await;
    shop.apply_saved(&with_image(database_of(&["data"]), "acme/postgres:16")).await;
    let stage = json!({"services": {"db": {"image": "acme/postgres:15", "volumes": ["/data"]}}});
    shop.try_apply("stage", &stage, &json!({}), &[]).await.unwrap();
    shop.settle().await;

    let state = shop.site.state();
    let record = state.volume_records().find(|record| record.volume.deployment == name("stage"));
    let anonymous = shop.volume(&state.volume_id(record.unwrap()));
    let refused = anonymous.start_clone_from(DATA, &CloneOptions::new()).await;
    assert_asks(refused.map(drop), Hazard::ImageDowngraded, "apply stage with acme/postgres:16");
}

#[tokio::test(start_paused = true)]
async fn a_clone_asks_only_if_its_database_is_older_than_the_data() {
    let shop = Shop::with_rows().await;
    shop.apply_saved(&with_image(database_of(&["data"]), "acme/postgres:16")).await;
    shop.write(DATA, "converted");
    shop.try_apply("stage", &database_of(&["data"]), &json!({}), &[]).await.unwrap();
    shop.settle().await;

    let stage = shop.volume("stage/data");
    let refused = stage.start_clone_from(DATA, &CloneOptions::new()).await;
    assert_asks(refused.map(drop), Hazard::ImageDowngraded, "apply stage with acme/postgres:16");

    let earlier = CloneOptions::new().with_copy(shop.find_copy_with("rows").await.id);
    shop.finish(stage.start_clone_from(DATA, &earlier).await).await;
    assert_eq!(shop.read("stage/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_keeps_a_rejected_build_from_the_rescued_data() {
    let mut shop = Shop::with_rows().await;
    shop.ruin().await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.roll_back_with_data().await;

    shop.restore_cluster(backup, &[]).await;
    shop.wait_for_reason("has changed since the backup").await;
    sleep(Duration::from_mins(2)).await;
    assert!(
        format!("{:?}", shop.client().problems().await.unwrap())
            .contains("has changed since the backup")
    );

    shop.apply(&database_of(&["data"]), &json!({})).await;
    assert!(shop.has_build("good"));
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_starts_no_old_image_on_migrated_data() {
    let mut shop = Shop::with_rows().await;
    let backup = shop.site.back_up_cluster().unwrap();
    let newer = with_image(database_of(&["data"]), "acme/postgres:16");
    shop.apply(&newer, &json!({})).await;

    shop.restore_cluster(backup, &[]).await;
    shop.wait_for_reason("has changed since the backup").await;
    let result = shop.try_apply("shop", &database_of(&["data"]), &json!({}), &[]).await;
    assert_asks(result, Hazard::ImageDowngraded, "acme/postgres:16");

    shop.apply(&newer, &json!({})).await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn migrated_data_that_moves_in_a_restored_cluster_still_awaits_its_image() {
    let mut shop = Shop::with_rows().await;
    let backup = shop.site.back_up_cluster().unwrap();
    let newer = with_image(database_of(&["data"]), "acme/postgres:16");
    shop.apply(&newer, &json!({})).await;
    shop.restore_cluster(backup, &[]).await;
    shop.wait_for_reason("has changed since the backup").await;

    let started = shop.volume(DATA).start_move(&MoveOptions::new()).await.unwrap();
    let id = &started.accepted().id;
    shop.wait_until("the move", |state| state.transfer(id).unwrap().has_succeeded()).await;
    sleep(Duration::from_mins(1)).await;
    assert!(shop.site.state().replicas().all(|replica| !replica.is_running()));

    shop.apply(&newer, &json!({})).await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_ruined_data_does_not_protect_what_was_rescued_after_a_move() {
    let shop = Shop::with_rows().await;
    let good = shop.back_up(DATA).await;
    shop.ruin().await;
    shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    shop.back_up(DATA).await;
    shop.roll_back_with_data().await;

    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    let point = exposure.if_node_lost.recovery_point();
    assert!(point.is_none_or(|point| point.taken_at == good.taken_at), "{point:?}");
}

#[tokio::test(start_paused = true)]
async fn a_spare_that_a_restored_cluster_selects_is_checked_too() {
    let mut shop = Shop::with_rows().await;
    let backup = shop.site.back_up_cluster().unwrap();
    let moved = shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    shop.apply(&with_image(database_of(&["data"]), "acme/postgres:16"), &json!({})).await;

    shop.restore_cluster(backup, &[]).await;
    shop.client().adopt_volumes(&[DATA], &moved.to).await.unwrap();
    shop.wait_for_reason("has changed since the backup").await;
}

#[tokio::test(start_paused = true)]
async fn an_image_that_moves_its_volume_does_not_start_empty() {
    let shop = Shop::start().await;
    for host in shop.site.cluster.hosts() {
        host.engine().image_declares("wiki:1", "/data").image_declares("wiki:2", "/srv");
    }
    let wiki = |image: &str| json!({"services": {"wiki": {"image": image}}});
    shop.apply(&wiki("wiki:1"), &json!({})).await;
    shop.write(DATA, "pages");

    shop.try_apply("shop", &wiki("wiki:2"), &json!({}), &[]).await.unwrap();
    shop.wait_for_reason("would start without the data at /data").await;
    sleep(Duration::from_mins(10)).await;
    assert!(format!("{:?}", shop.client().problems().await.unwrap()).contains("/srv"));

    shop.client().rollback(&name("shop"), None).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read(DATA), "pages");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_the_backup_has_only_planned_is_not_created_beside_its_data() {
    for target in 0..3 {
        let mut shop = Shop::start().await;
        let set_delay = |shop: &Shop, delay| {
            for host in shop.site.cluster.hosts() {
                host.engine().delay(Op::CreateVolume, delay);
            }
        };
        set_delay(&shop, Duration::from_secs(5));
        shop.try_apply("shop", &database(&["data"]), &json!({}), &[]).await.unwrap();
        shop.wait_until("the plan", |state| state.volumes().count() == 1).await;
        let backup = shop.site.back_up_cluster().unwrap();
        set_delay(&shop, Duration::ZERO);
        shop.settle().await;
        shop.write(DATA, "rows");
        if shop.locate(DATA).0 != target {
            let options = MoveOptions::new().with_target_node(host_name(target));
            shop.finish(shop.volume(DATA).start_move(&options).await).await;
        }

        shop.restore_cluster(backup, &[]).await;
        shop.settle().await;
        assert_eq!(shop.read(DATA), "rows", "on host {target}");
    }
}

#[tokio::test(start_paused = true)]
async fn renamed_data_keeps_its_rejected_builds_and_gets_a_safety_point() {
    for is_rejected in [true, false] {
        let shop = Shop::with_rows().await;
        if is_rejected {
            shop.ruin().await;
            shop.roll_back_with_data().await;
        } else {
            shop.publish("acme/postgres:15", "bad");
        }
        shop.delete(false).await;

        let mut compose = database_of(&["data"]);
        compose["volumes"]["data"] = json!({"name": "jaco_shop_data"});
        let applied = shop.try_apply("store", &compose, &json!({}), &[]).await.unwrap();
        shop.settle().await;
        if is_rejected {
            assert_warns(&applied, "keeps its digest");
        } else {
            shop.write("store/data", "ruins");
            let options = DataRollbackOptions::new();
            shop.client().rollback_with_data(&name("store"), &options).await.unwrap();
            shop.settle().await;
        }
        assert_eq!(shop.read("store/data"), "rows");
    }
}
