//! Tests directories of a node, and disks that are not mounted.

use std::sync::{Arc, Mutex};

use jaco_client::{CloneOptions, DeploymentRestoreOptions, MoveOptions, PromoteOptions};
use jaco_manifest::{ResolveOptions, Source};
use jaco_model::{
    model::{CopyRole, TransferPhase},
    sync::LockExt as _,
};
use jaco_sim::world::data::manifest::resolve_in;
use tokio::runtime::Builder;

use super::*;

const DATA: &str = "shop/./data";
pub(super) const HOME: usize = 1;
const SLOW_PAUSE: Duration = Duration::from_millis(600);

fn is_copying(state: &State) -> bool {
    state.transfers().any(|transfer| transfer.phase == TransferPhase::Copying)
}

impl Shop {
    pub(super) fn locate_directory(&self) -> PathBuf {
        self.site.locate_project(HOME, "shop").join("data")
    }

    /// Resolves a service with `./data` on a node, or on another machine.
    fn resolve_on(&self, node: Option<NodeName>, image: &str, volumes: &Value) -> Apply {
        let compose = json!({"services": {"db": {"image": image, "volumes": ["./data:/data"]}}});
        self.resolve_project(node, compose, volumes)
    }

    pub(super) fn resolve_project(
        &self,
        node: Option<NodeName>,
        compose: Value,
        volumes: &Value,
    ) -> Apply {
        let jaco = json!({"deployment": "shop", "volumes": volumes});
        let sources = [("jaco.yaml", jaco), ("compose.yml", compose)]
            .map(|(name, text)| Source { name: name.to_owned(), text: text.to_string() });

        let mut options = ResolveOptions::default();
        options.node = node;
        let project = self.site.locate_project(HOME, "shop").display().to_string();
        resolve_in(project, false, sources, &options).unwrap().0
    }

    /// Applies a service with `./data` on its host.
    async fn apply_at_home(&self, image: &str, volumes: &Value) -> Result<Applied, Error> {
        fs::create_dir_all(self.locate_directory()).unwrap();
        let files = self.resolve_on(Some(host_name(HOME)), image, volumes);
        let applied = self.client().apply(files).await?;
        self.settle().await;
        Ok(applied)
    }

    async fn with_directory(image: &str, volumes: &Value) -> Self {
        let shop = Self::start().await;
        shop.apply_at_home(image, volumes).await.unwrap();
        shop.write(DATA, "rows");
        shop
    }

    /// Puts another directory with one file in the place of the data, as a new checkout does.
    async fn replace_directory(&mut self, file: &str) {
        self.site.switch_off(HOME).await;
        self.swap_directory(file);
        self.site.switch_on(HOME).await;
    }

    fn swap_directory(&self, file: &str) {
        let directory = self.locate_directory();
        fs::rename(&directory, directory.with_extension("old")).unwrap();
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join(file), "other").unwrap();
    }

    /// Returns while an update of the standing copy has checked the data, and waits for its pause.
    async fn with_update_under_way() -> Self {
        let shop = Self::with_directory("postgres:15", &json!({"./data": {"copy": "10s"}})).await;
        sleep(Duration::from_secs(30)).await;
        shop.wait_until("no update", |state| !is_copying(state)).await;

        let engine = shop.site.cluster.host(HOME).engine();
        for container in engine.containers() {
            engine.delay_pause(&container.id, SLOW_PAUSE);
        }
        shop.wait_until("an update", is_copying).await;
        sleep(POLL_INTERVAL).await;
        shop
    }

    /// Returns the reason for which the current update of the standing copy fails.
    async fn wait_for_failed_update(&self) -> String {
        let find_error = |state: &State| state.copies().find_map(|copy| copy.error.clone());
        self.wait_until("a failed update", |state| find_error(state).is_some()).await;
        find_error(&self.site.state()).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_mount_point_is_not_the_data_and_never_reaches_its_copy() {
    let mut shop = Shop::with_directory("postgres:15", &json!({"./data": {"copy": "10s"}})).await;
    sleep(Duration::from_secs(30)).await;

    shop.site.switch_off(HOME).await;
    shop.site.unmount_disk(HOME).await;
    shop.site.switch_on(HOME).await;
    shop.wait_for_reason("check that its disk is mounted").await;
    sleep(Duration::from_mins(2)).await;
    shop.find_copy_with("rows").await;
    assert!(format!("{:?}", shop.client().problems().await.unwrap()).contains(DATA));

    shop.site.switch_off(HOME).await;
    shop.site.mount_disk(HOME).await;
    shop.site.switch_on(HOME).await;
    shop.wait_until("a whole cluster", |_| shop.site.is_whole()).await;
    shop.settle().await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_directory_that_was_checked_out_again_can_be_promoted() {
    let mut shop = Shop::with_directory("app:1", &json!({"./data": {"copy": "10s"}})).await;
    sleep(Duration::from_secs(30)).await;
    shop.replace_directory(".gitkeep").await;
    shop.wait_for_reason("is no longer the directory").await;
    sleep(Duration::from_secs(30)).await;

    shop.finish(shop.volume(DATA).start_promotion(&PromoteOptions::new()).await).await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_replaced_during_an_update_never_reaches_its_copy() {
    let shop = Shop::with_update_under_way().await;
    shop.swap_directory("file");

    assert_eq!(shop.wait_for_failed_update().await, "shop/./data is missing on b");
    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_half_deleted_during_a_pause_never_reaches_its_copy() {
    let shop = Shop::with_update_under_way().await;
    fs::remove_file(shop.locate_directory().join("file")).unwrap();
    sleep(SLOW_PAUSE).await;
    fs::remove_dir(shop.locate_directory()).unwrap();

    shop.wait_for_failed_update().await;
    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_deleted_during_an_update_leaves_the_copy_too() {
    let shop = Shop::with_update_under_way().await;
    fs::remove_file(shop.locate_directory().join("file")).unwrap();

    shop.wait_until("the end of the update", |state| !is_copying(state)).await;
    assert_eq!(shop.find_copy_with("").await.error, None);
}

#[test]
fn a_directory_that_is_deleted_right_after_a_stop_never_reaches_its_copy() {
    let doomed = Arc::new(Mutex::new(Vec::<PathBuf>::new()));
    let queue = Arc::clone(&doomed);
    // A copy takes no simulated time, so the deletion advances whenever the nodes wait.
    let runtime = Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .on_thread_park(move || {
            if let Some(file) = queue.lock_anyway().pop() {
                fs::remove_file(file).unwrap();
            }
        })
        .build()
        .unwrap();

    runtime.block_on(async {
        let shop = Shop::with_directory("postgres:15", &json!({"./data": {"copy": "1m"}})).await;
        let directory = shop.locate_directory();
        let mut files = Vec::from_iter((0..2000).map(|number| directory.join(number.to_string())));
        files.iter().for_each(|file| fs::write(file, "").unwrap());
        files.push(directory.join("file"));
        sleep(Duration::from_secs(80)).await;

        shop.client().stop(&name("shop")).await.unwrap();
        *doomed.lock_anyway() = files;
        let error = shop.wait_for_failed_update().await;
        assert_eq!(error, "a program on the host is deleting the data");
        shop.find_copy_with("rows").await;
        doomed.lock_anyway().clear();
    });
}

#[tokio::test(start_paused = true)]
async fn a_database_starts_on_another_directory_once_that_is_adopted() {
    let mut shop = Shop::with_directory("postgres:15", &json!({})).await;
    shop.replace_directory("file").await;
    shop.wait_for_reason("jaco volume adopt shop/./data --node b").await;

    shop.client().adopt_volumes(&[DATA], &host_name(HOME)).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.read(DATA), "other");
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_directory_may_be_replaced_by_one_with_files() {
    let mut shop = Shop::with_directory("app:1", &json!({})).await;
    shop.replace_directory("file").await;
    shop.wait_until("a whole cluster", |_| shop.site.is_whole()).await;
    shop.settle().await;
    assert_eq!(shop.read(DATA), "other");
}

#[tokio::test(start_paused = true)]
async fn nothing_leads_back_to_a_directory_whose_data_has_moved() {
    let shop = Shop::with_directory("postgres:15", &json!({})).await;
    shop.finish(
        shop.volume(DATA).start_move(&MoveOptions::new().with_target_node(host_name(2))).await,
    )
    .await;
    shop.write(DATA, "newer rows");
    let twice = [("db".parse().unwrap(), 2)].into();
    assert_asks(shop.client().scale(&name("shop"), &twice).await, Hazard::VolumeShared, DATA);

    let applied = shop.apply_at_home("postgres:15", &json!({})).await.unwrap();
    assert_warns(&applied, "a transfer has replaced");
    assert!(!format!("{:?}", applied.warnings).contains("jaco cp"));

    shop.delete(true).await;
    let result = shop.apply_at_home("postgres:15", &json!({})).await;
    assert_asks(result, Hazard::VolumeDetached, "jaco volume undelete shop/./data");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_does_not_lead_back_to_a_directory_whose_moved_data_is_lost() {
    let mut shop = Shop::with_directory("postgres:15", &json!({})).await;
    let away = MoveOptions::new().with_target_node(host_name(2));
    shop.finish(shop.volume(DATA).start_move(&away).await).await;
    shop.write(DATA, "newer rows");
    shop.back_up(DATA).await;
    shop.lose(&host_name(2)).await;
    shop.give_up(&host_name(2)).await;
    shop.wait_for_reason(DATA).await;
    shop.delete(false).await;

    let files = shop.resolve_on(Some(host_name(HOME)), "postgres:15", &json!({}));
    shop.client().apply(files).await.unwrap();
    shop.wait_for_reason("jaco volume restore shop/./data").await;
    shop.restore(DATA).await;
    assert_eq!(shop.read(DATA), "newer rows");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_returns_after_its_failover_becomes_a_diverged_copy() {
    const DATA: &str = "shop/data";
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "10m"}})).await;
    let (at, _) = shop.locate(DATA);
    shop.write(DATA, "only here");

    shop.site.switch_off(at).await;
    shop.site.unmount_disk(at).await;
    shop.site.switch_on(at).await;
    shop.wait_for_reason("shop/data").await;
    sleep(Duration::from_secs(30)).await;
    let elsewhere = shop.volume(DATA).start_promotion(&PromoteOptions::new()).await;
    shop.finish(elsewhere).await;

    shop.site.switch_off(at).await;
    shop.site.mount_disk(at).await;
    shop.site.switch_on(at).await;
    let is_kept = |state: &State| state.copies().any(|copy| copy.role == CopyRole::Diverged);
    shop.wait_until("a diverged copy", is_kept).await;
    assert_eq!(shop.find_copy_with("only here").await.expires_at, None);
}

#[tokio::test(start_paused = true)]
async fn an_apply_keeps_a_directory_whose_restore_is_awaited() {
    let mut shop = Shop::with_directory("postgres:15", &json!({})).await;
    shop.back_up(DATA).await;
    shop.lose(&host_name(HOME)).await;
    shop.give_up(&host_name(HOME)).await;

    shop.client().apply(shop.resolve_on(None, "postgres:16", &json!({}))).await.unwrap();
    let options = DeploymentRestoreOptions::new().with_only_lost(true);
    let started = shop.client().start_deployment_restore(&name("shop"), &options).await;
    shop.finish(started.map(|mut restores| restores.remove(0))).await;

    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_a_deletion_has_left_remembers_its_image() {
    let shop = Shop::with_directory("postgres:16", &json!({})).await;
    shop.delete(true).await;
    assert_asks(shop.apply_at_home("postgres:15", &json!({})).await, Hazard::ImageDowngraded, DATA);

    let applied = shop.apply_at_home("postgres:16", &json!({})).await.unwrap();
    assert!(!format!("{applied:?}").contains("vanished"), "{applied:?}");
    shop.delete(true).await;
    fs::remove_dir_all(shop.locate_directory()).unwrap();
    let applied = shop.apply_at_home("postgres:15", &json!({})).await.unwrap();
    assert!(!applied.warnings.iter().any(|warning| warning.is_about_data()), "{applied:?}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_apply_does_not_recall_a_directory() {
    let shop = Shop::with_directory("postgres:16", &json!({})).await;
    shop.delete(true).await;
    shop.apply_at_home("postgres:15", &json!({})).await.unwrap_err();
    assert_eq!(shop.site.state().volumes().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_does_not_start_on_a_directory_that_a_transfer_has_replaced() {
    for is_moved in [true, false] {
        let mut shop = Shop::with_directory("postgres:15", &json!({})).await;
        shop.back_up(DATA).await;
        let backup = shop.site.back_up_cluster().unwrap();
        if is_moved {
            let options = MoveOptions::new().with_target_node(host_name(2));
            shop.finish(shop.volume(DATA).start_move(&options).await).await;
        } else {
            shop.restore(DATA).await;
        }
        shop.write(DATA, "newer rows");

        shop.restore_cluster(backup, &[]).await;
        shop.wait_for_reason("jaco volume clone").await;
        sleep(Duration::from_mins(2)).await;
        let problems = format!("{:?}", shop.client().problems().await.unwrap());
        let (_, hint) = problems.split_once("`jaco volume clone ").unwrap();
        let (source, _) = hint.split_once(' ').unwrap();

        let options = CloneOptions::new().with_allowed([Hazard::VolumeReplaced]);
        shop.finish(shop.volume(DATA).start_clone_from(source, &options).await).await;
        assert_eq!(shop.read(DATA), "newer rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_bound_to_an_empty_mount_point_is_not_the_data() {
    let mut shop = Shop::start().await;
    let directory = shop.locate_directory();
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("file"), "rows").unwrap();
    let mut compose = pinned(database(&["data"]), "b");
    let options = json!({"type": "none", "o": "bind", "device": directory});
    compose["volumes"]["data"] = json!({"driver_opts": options});
    shop.apply(&compose, &json!({"data": {"copy": "10s"}})).await;
    sleep(Duration::from_secs(30)).await;

    shop.replace_directory(".gitkeep").await;
    shop.wait_for_reason("is no longer the directory").await;
    sleep(Duration::from_mins(2)).await;
    shop.find_copy_with("rows").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_sidecar_takes_its_main_service_to_its_directory() {
    for exists in [false, true] {
        let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
        let mut compose = json!({"services": {"web": {"image": "app:1", "deploy": on_c}}});
        let shop = Shop::with(&compose, &json!({})).await;
        fs::create_dir_all(shop.site.locate_project(HOME, "shop")).unwrap();
        if exists {
            fs::create_dir(shop.locate_directory()).unwrap();
            fs::write(shop.locate_directory().join("file"), "rows").unwrap();
        }

        compose["services"]["web"]["deploy"] = json!({});
        compose["services"]["side"] =
            json!({"image": "app:1", "network_mode": "service:web", "volumes": ["./data:/data"]});
        let files = shop.resolve_project(Some(host_name(HOME)), compose, &json!({}));
        shop.client().apply(files).await.unwrap();
        shop.settle().await;

        assert_eq!(shop.node_of(DATA), host_name(HOME));
        assert_eq!(shop.read(DATA), if exists { "rows" } else { "" });
        assert_eq!(shop.site.state().volume_records().count(), 1);
    }
}
