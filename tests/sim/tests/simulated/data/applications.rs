//! Tests restores of whole applications, also after the loss of all hosts.

use jaco_client::{DeploymentRestoreOptions, ErrorCode, ProtectOptions};
use jaco_model::model::BackupTarget;

use super::*;

/// Returns a database and a file server, which share no volume.
fn two_services() -> Value {
    let mut compose = database(&["data"]);
    compose["services"]["files"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
    compose["volumes"]["uploads"] = json!({});
    compose
}

fn only_lost() -> DeploymentRestoreOptions {
    DeploymentRestoreOptions::new().with_only_lost(true)
}

impl Shop {
    async fn restore_all(&self, options: &DeploymentRestoreOptions) -> Vec<VolumeTransfer> {
        let started = self.client().start_deployment_restore(&name("shop"), options).await;
        let mut accepted = Vec::new();
        for restore in started.unwrap() {
            accepted.push(restore.accepted().clone());
            restore.wait_at_most(WAIT_TIMEOUT).await.unwrap();
        }
        self.settle().await;
        accepted
    }

    async fn write_and_back_up(&self, ids: &[&str], content: &str) -> VolumeBackup {
        let mut backups = Vec::new();
        for id in ids {
            self.write(id, content);
            backups.push(self.back_up(id).await);
        }
        backups.pop().unwrap()
    }

    fn holds_clients(&self) -> bool {
        self.site.state().awaits_recovery(&name("shop"))
    }

    /// Backs up the state to a shared directory, destroys all hosts, and forms the cluster again.
    async fn rebuild_cluster(&mut self) {
        let backup = self.site.back_up_cluster().unwrap();
        self.restore_cluster(backup, &[0, 1, 2]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_volumes_return_to_one_time_behind_the_maintenance_page() {
    let shop = Shop::with(&two_services(), &json!({})).await;
    let both = ["shop/data", "shop/uploads"];
    let monday = shop.write_and_back_up(&both, "monday").await;
    shop.write_and_back_up(&both, "tuesday").await;

    let options = DeploymentRestoreOptions::new().with_latest_time(monday.taken_at);
    let planned = shop.client().plan_deployment_restore(&name("shop"), &options).await.unwrap();
    assert_eq!((planned.len(), shop.holds_clients()), (2, false));

    shop.client().start_deployment_restore(&name("shop"), &options).await.unwrap();
    assert!(shop.holds_clients());
    shop.settle().await;
    assert_eq!(both.map(|id| shop.read(id)), ["monday"; 2]);
    assert!(!shop.holds_clients());
}

#[tokio::test(start_paused = true)]
async fn a_volume_without_a_backup_stays_as_it_is() {
    let shop = Shop::with(&two_services(), &json!({})).await;
    let options = DeploymentRestoreOptions::new();
    let refusal = shop.client().start_deployment_restore(&name("shop"), &options).await;
    assert_eq!(refusal.unwrap_err().code(), Some(ErrorCode::TransferFailed));

    shop.write_and_back_up(&["shop/data"], "saved").await;
    shop.write("shop/uploads", "unsaved");
    let accepted = shop.restore_all(&options).await;
    assert_eq!(accepted[0].warnings, ["shop/uploads has no backup, and stays as it is"]);
    assert_eq!(shop.read("shop/uploads"), "unsaved");
}

#[tokio::test(start_paused = true)]
async fn only_lost_data_is_replaced() {
    let target = tempfile::tempdir().unwrap();
    let mut shop = Shop::with(&two_services(), &json!({})).await;
    let path = target.path().to_str().unwrap();
    shop.client().set_setting("volume_backup_target", path).await.unwrap();
    let both = ["shop/data", "shop/uploads"];
    shop.write_and_back_up(&both, "saved").await;
    both.iter().for_each(|id| shop.write(id, "newer"));
    assert_eq!(shop.restore_all(&only_lost()).await, []);

    shop.lose(&shop.node_of("shop/data")).await;
    shop.restore_all(&only_lost()).await;
    assert_eq!(both.map(|id| shop.read(id)), ["saved", "newer"]);
}

#[tokio::test(start_paused = true)]
async fn one_call_brings_back_an_application_after_the_loss_of_all_hosts() {
    let directory = tempfile::tempdir().unwrap();
    let target = BackupTarget::Directory(directory.path().display().to_string());
    let mut compose = two_services();
    compose["services"]["cache"] = json!({"image": "app:1", "volumes": ["cache:/cache"]});
    compose["volumes"]["cache"] = json!({});
    let mut shop = Shop::with(&compose, &json!({"cache": {"backup": "off"}})).await;
    let both = ["shop/data", "shop/uploads"];
    both.iter().for_each(|id| shop.write(id, "saved"));
    shop.client().protect(&target, &ProtectOptions::new()).await.unwrap();
    shop.settle().await;
    shop.settle().await;

    shop.rebuild_cluster().await;
    assert!(shop.holds_clients());
    assert!(shop.site.state().replicas().all(|replica| !replica.is_running()));
    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("jaco volume restore shop --lost"), "{problems}");

    shop.restore_all(&only_lost()).await;
    assert_eq!(both.map(|id| shop.read(id)), ["saved"; 2]);
    assert_eq!((shop.read("shop/cache").as_str(), shop.holds_clients()), ("", false));
}

#[tokio::test(start_paused = true)]
async fn lost_data_without_a_backup_starts_empty_only_if_that_is_confirmed() {
    let target = tempfile::tempdir().unwrap();
    let mut shop = Shop::with(&two_services(), &json!({})).await;
    let path = target.path().to_str().unwrap();
    shop.client().set_setting("volume_backup_target", path).await.unwrap();
    shop.write_and_back_up(&["shop/data"], "saved").await;
    shop.rebuild_cluster().await;

    let refusal = shop.client().start_deployment_restore(&name("shop"), &only_lost()).await;
    assert_eq!(refusal.unwrap_err().hazards(), [Hazard::VolumeLeftOut]);
    shop.restore_all(&only_lost().with_allowed([Hazard::VolumeLeftOut])).await;
    assert_eq!(["shop/data", "shop/uploads"].map(|id| shop.read(id)), ["saved", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_service_that_waits_for_a_restore_is_a_problem_at_once() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write_and_back_up(&["shop/data"], "saved").await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;
    sleep(Duration::from_secs(3)).await;

    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("jaco volume restore shop"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_files_does_not_claim_the_dumped_volume_in_its_standing_copy() {
    let volumes = json!({"data": {"copy": "1h", "backup": {"dump": "echo rows"}}});
    let shop = Shop::with(&database(&["data", "conf"]), &volumes).await;

    let started = shop.volume("shop/conf").start_backup(&VolumeBackupOptions::new()).await;
    assert_eq!(started.unwrap().accepted().archived, ["jaco_shop_conf"]);
}

#[tokio::test(start_paused = true)]
async fn a_failure_or_a_cancellation_leaves_the_other_volumes_as_they_are() {
    let both = ["shop/data", "shop/uploads"];
    for cancelled in [None, Some(both[0]), Some(both[1])] {
        let volumes = json!({"uploads": {"backup": {"dump": "echo rows", "load": "sleep 10"}}});
        let shop = Shop::with(&two_services(), &volumes).await;
        shop.write_and_back_up(&both, "saved").await;
        both.iter().for_each(|id| shop.write(id, "newer"));

        let options = DeploymentRestoreOptions::new();
        shop.client().start_deployment_restore(&name("shop"), &options).await.unwrap();
        if let Some(id) = cancelled {
            sleep(Duration::from_secs(2)).await;
            shop.volume(id).cancel_transfer().await.unwrap();
        }
        shop.settle().await;
        assert_eq!(both.map(|id| shop.read(id)), ["newer"; 2], "{cancelled:?}");
        assert!(!shop.holds_clients());
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_a_restore_has_replaced_is_not_recommended_after_a_loss() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1h"}})).await;
    shop.write_and_back_up(&["shop/data"], "saved").await;
    shop.write("shop/data", "mistake");
    shop.skip(Duration::from_hours(2)).await;
    shop.restore("shop/data").await;
    let standing = shop.find_copy_with("saved").await;
    shop.client().remove_copy(standing.id.clone()).await.unwrap();
    shop.lose(&shop.node_of("shop/data")).await;

    let planned = shop.client().plan_deployment_restore(&name("shop"), &only_lost()).await.unwrap();
    for copy in shop.client().volume_copies().await.unwrap() {
        let is_named = planned[0].warnings.iter().any(|warning| warning.contains(copy.id.as_str()));
        assert!(!is_named || shop.read_copy(&copy) == "saved", "{:?}", planned[0].warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_never_had_a_backup_does_not_block_the_others_while_a_node_is_down() {
    let mut shop = Shop::with(&pinned(two_services(), "a"), &json!({})).await;
    let backup = shop.write_and_back_up(&["shop/data"], "saved").await;
    shop.write("shop/data", "newer");
    let busy = [host_name(0), backup.node.unwrap()];
    let lost = shop.site.hosts().map(host_name).find(|node| !busy.contains(node)).unwrap();
    let has_uploads = shop.node_of("shop/uploads") == lost;
    shop.lose(&lost).await;

    let allowed = has_uploads.then_some(Hazard::VolumeLeftOut);
    shop.restore_all(&DeploymentRestoreOptions::new().with_allowed(allowed)).await;
    assert_eq!(shop.read("shop/data"), "saved");
}

#[tokio::test(start_paused = true)]
async fn a_lost_volume_without_a_backup_starts_empty_beside_the_restored_one() {
    let mut compose = two_services();
    compose["services"]["saver"] =
        json!({"image": "app:1", "volumes": ["data:/in:ro", "uploads:/out:ro"]});
    let mut shop = Shop::with(&compose, &json!({})).await;
    shop.write_and_back_up(&["shop/data"], "saved").await;
    shop.lose(&shop.node_of("shop/data")).await;

    let refusal = shop.client().start_deployment_restore(&name("shop"), &only_lost()).await;
    assert_eq!(refusal.unwrap_err().hazards(), [Hazard::VolumeLeftOut]);
    shop.restore_all(&only_lost().with_allowed([Hazard::VolumeLeftOut])).await;
    assert_eq!(["shop/data", "shop/uploads"].map(|id| shop.read(id)), ["saved", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_on_a_node_that_is_down_is_given_up_only_with_its_node() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    let node = shop.write_and_back_up(&["shop/data"], "saved").await.node.unwrap();
    let options = jaco_client::MoveOptions::new().with_target_node(node.clone());
    shop.finish(shop.volume("shop/data").start_move(&options).await).await;
    shop.lose(&node).await;

    let options = only_lost().with_allowed([Hazard::VolumeLeftOut]);
    let refusal = shop.client().start_deployment_restore(&name("shop"), &options).await;
    let refusal = format!("{:?}", refusal.unwrap_err());
    assert!(refusal.contains(&format!("`jaco node remove {node} --force`")), "{refusal}");
}
