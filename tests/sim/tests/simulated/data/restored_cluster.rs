//! Tests clusters that are restored from a backup which is older than their data.

use jaco_client::{MoveOptions, PromoteOptions};
use jaco_model::model::{ClusterProblem, OperatorAction, ProblemKind};
use jaco_runtime::{ContainerRuntime as _, container::Labels};

use super::*;

const DATA: &str = "shop/data";
const ALL_HOSTS: &[usize] = &[0, 1, 2];
/// The time in which nodes have looked at their disks, and problems have begun or ended.
const NOTICE_TIME: Duration = Duration::from_secs(90);

impl Shop {
    /// Returns a database on `c` with a backup of `old` on the file server.
    async fn with_shared_backup() -> Self {
        let shop = Self::with(&pinned(database(&["data"]), "c"), &json!({})).await;
        shop.apply(&database(&["data"]), &json!({})).await;
        shop.client().set_setting("volume_backup_target", shop.site.locate_share()).await.unwrap();
        shop.write(DATA, "old");
        shop.back_up(DATA).await;
        shop
    }

    /// Backs up the cluster, loses `c`, and restores its database on `b`.
    async fn with_replaced_data() -> (Self, ClusterBackup) {
        let mut shop = Self::with_shared_backup().await;
        let backup = shop.site.back_up_cluster().unwrap();
        shop.lose(&host_name(2)).await;
        shop.restore_with(RestoreOptions::new().with_target_node(host_name(1))).await;
        shop.write(DATA, "new");
        (shop, backup)
    }

    /// Returns a restored cluster that runs on `old`, while only a backup has `new`.
    async fn with_succeeding_backup() -> (Self, VolumeBackup) {
        let (mut shop, backup) = Self::with_replaced_data().await;
        let newest = shop.back_up(DATA).await;
        shop.restore_cluster(backup, &[0, 1]).await;
        (shop, newest)
    }

    /// Returns a database on `c` with a standing copy.
    async fn with_standing_copy() -> Self {
        let shop = Self::with_shared_backup().await;
        shop.apply(&database(&["data"]), &json!({"data": {"copy": "30s"}})).await;
        shop
    }

    /// Lets the standing copy get `new`, and restores the cluster without the disk of `c`.
    async fn assert_copy_survives(&mut self, backup: ClusterBackup) {
        self.back_up(DATA).await;
        self.write(DATA, "new");
        sleep(NOTICE_TIME).await;
        self.find_copy_with("new").await;

        self.restore_cluster(backup, &[2]).await;
        sleep(NOTICE_TIME).await;
        let problems = format!("{:?}", self.client().problems().await.unwrap());
        assert!(problems.contains("uses the copy on"), "{problems}");
        assert!(!problems.contains("--lost` brings it back"), "{problems}");

        self.finish(self.volume(DATA).start_promotion(&PromoteOptions::new()).await).await;
        assert_eq!(self.read(DATA), "new");
    }

    async fn restore_with(&self, options: RestoreOptions) {
        self.finish(self.volume(DATA).start_restore(&options).await).await;
    }

    async fn list_failovers(&self) -> Vec<ClusterProblem> {
        sleep(NOTICE_TIME).await;
        let mut problems = self.client().problems().await.unwrap();
        problems.retain(|problem| problem.kind == ProblemKind::Failover);
        problems
    }

    /// Checks that a problem names the holder of `new`, and that its advice brings that back.
    async fn assert_advice_recovers(&self, holder: &str) {
        let problems = self.list_failovers().await;
        assert_eq!(self.read(DATA), "old");
        let titles = Vec::from_iter(problems.iter().map(|problem| problem.title.clone()));
        assert_eq!(titles, [format!("{holder} has writes that shop/data lacks")]);

        match problems[0].remedies[0].action.clone() {
            OperatorAction::RestoreBackup { backup, .. } => {
                self.restore_with(RestoreOptions::new().with_backup(backup)).await;
            }
            OperatorAction::RestoreCopy { copy, .. } => {
                self.restore_with(RestoreOptions::new().with_copy(copy)).await;
            }
            OperatorAction::Adopt { node, .. } => {
                self.client().adopt_volumes(&[DATA], &node).await.unwrap();
            }
            other => panic!("`{other}` recovers nothing"),
        }
        assert_eq!(self.list_failovers().await, []);
        assert_eq!(self.read(DATA), "new");
    }
}

#[tokio::test(start_paused = true)]
async fn newer_data_in_a_backup_is_reported_even_after_the_old_data_is_backed_up() {
    let (shop, _) = Shop::with_succeeding_backup().await;
    shop.back_up(DATA).await;
    shop.restore(DATA).await;

    shop.assert_advice_recovers("A backup").await;
}

#[tokio::test(start_paused = true)]
async fn newer_data_is_reported_after_several_replacements() {
    let (mut shop, backup) = Shop::with_replaced_data().await;
    shop.give_up(&host_name(2)).await;
    for _ in 0..2 {
        shop.back_up(DATA).await;
        shop.restore(DATA).await;
    }
    shop.back_up(DATA).await;
    shop.restore_cluster(backup, &[]).await;

    shop.assert_advice_recovers("b").await;
}

#[tokio::test(start_paused = true)]
async fn newer_data_in_a_copy_is_reported() {
    let (mut shop, backup) = Shop::with_replaced_data().await;
    shop.give_up(&host_name(2)).await;
    shop.finish(shop.volume(DATA).start_move(&MoveOptions::new()).await).await;
    shop.restore_cluster(backup, &[0]).await;

    shop.assert_advice_recovers("A copy on b").await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_was_created_again_counts_as_newer_data() {
    let (mut shop, backup) = Shop::with_replaced_data().await;
    shop.give_up(&host_name(2)).await;
    shop.delete(true).await;
    shop.apply(&database(&["data"]), &json!({})).await;
    shop.write(DATA, "new");
    shop.back_up(DATA).await;
    shop.restore_cluster(backup, &[0, 1]).await;

    shop.assert_advice_recovers("A backup").await;
}

#[tokio::test(start_paused = true)]
async fn the_report_ends_after_a_week_or_with_its_backup() {
    for is_removed in [false, true] {
        let (mut shop, newest) = Shop::with_succeeding_backup().await;
        assert_eq!(shop.list_failovers().await.len(), 1);

        if is_removed {
            shop.volume(DATA).remove_backup(&newest.id.as_str().into()).await.unwrap();
        } else {
            shop.skip(7 * DAY).await;
        }
        assert_eq!(shop.list_failovers().await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_was_replaced_in_place_is_not_reported() {
    let mut shop = Shop::with_shared_backup().await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.restore(DATA).await;
    shop.write(DATA, "new");
    shop.back_up(DATA).await;
    shop.restore(DATA).await;

    shop.restore_cluster(backup, &[]).await;

    assert_eq!(shop.list_failovers().await, []);
    assert_eq!(shop.read(DATA), "new");
}

#[tokio::test(start_paused = true)]
async fn newer_backups_count_as_protection() {
    let mut shop = Shop::with_shared_backup().await;
    let backup = shop.site.back_up_cluster().unwrap();
    let newest = shop.back_up(DATA).await;

    shop.restore_cluster(backup, ALL_HOSTS).await;

    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_all_lost.recovery_point().unwrap().taken_at, newest.taken_at);
}

#[tokio::test(start_paused = true)]
async fn the_advice_for_lost_data_names_the_backup_that_a_restore_takes() {
    let (mut shop, backup) = Shop::with_replaced_data().await;
    let newest = shop.back_up(DATA).await;
    shop.restore_cluster(backup, ALL_HOSTS).await;
    sleep(NOTICE_TIME).await;

    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains(&format!("backup, from {}", newest.taken_at)), "{problems}");
    shop.restore(DATA).await;
    assert_eq!(shop.read(DATA), "new");
    assert_eq!(shop.list_failovers().await, []);
}

#[tokio::test(start_paused = true)]
async fn copies_and_trash_that_were_lost_with_their_hosts_are_forgotten() {
    let (mut shop, _) = Shop::with_replaced_data().await;
    shop.site.switch_on(2).await;
    assert_eq!(shop.list_failovers().await.len(), 1);
    shop.restore(DATA).await;
    shop.try_apply("blog", &database(&["data"]), &json!({}), &[]).await.unwrap();
    shop.settle().await;
    shop.client().delete(&name("blog"), true).await.unwrap();
    sleep(NOTICE_TIME).await;
    assert_eq!(shop.site.state().copies().count(), 3, "diverged, previous and trash");

    shop.restore_cluster(shop.site.back_up_cluster().unwrap(), ALL_HOSTS).await;

    assert_eq!(shop.list_failovers().await, []);
    assert_eq!(shop.site.state().copies().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_host_without_its_data_directory_gets_the_networks_of_the_backup() {
    let compose = pinned(database(&["data"]), "c");
    let mut shop = Shop::with(&compose, &json!({})).await;
    let list_blocks = async |shop: &Shop| {
        let networks = shop.site.cluster.host(2).engine().networks(&Labels::new()).await.unwrap();
        Vec::from_iter(
            networks
                .iter()
                .map(|network| (network.name.clone(), network.labels[label::SUBNET].clone())),
        )
    };
    let expected = list_blocks(&shop).await;
    let backup = shop.site.back_up_cluster().unwrap();

    // Another deployment takes the block of `shop`.
    shop.delete(false).await;
    sleep(NOTICE_TIME).await;
    shop.try_apply("blog", &compose, &json!({}), &[]).await.unwrap();
    shop.settle().await;
    shop.apply(&compose, &json!({})).await;
    shop.restore_cluster(backup, &[]).await;
    shop.settle().await;

    assert_eq!(list_blocks(&shop).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_was_updated_since_the_backup_is_preferred_to_older_data() {
    let mut shop = Shop::with_standing_copy().await;

    shop.assert_copy_survives(shop.site.back_up_cluster().unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_was_incomplete_at_the_time_of_the_backup_is_found() {
    let mut shop = Shop::with_shared_backup().await;
    let copied = json!({"data": {"copy": "30s"}});
    shop.try_apply("shop", &database(&["data"]), &copied, &[]).await.unwrap();
    // The first update is too short for polling.
    let leader = shop.site.cluster.host(shop.site.cluster.leader().unwrap());
    let mut states = leader.membership().unwrap().state.subscribe();
    let begun = states.wait_until(|state| state.copies().any(|copy| copy.taken_at.is_none()));
    tokio::time::timeout(WAIT_TIMEOUT, begun).await.unwrap().unwrap();

    shop.assert_copy_survives(shop.site.back_up_cluster().unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_keeps_the_copy_that_was_made_after_the_first() {
    let mut shop = Shop::with_standing_copy().await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.restore_cluster(backup.clone(), &[0, 1]).await;
    sleep(NOTICE_TIME).await;

    shop.assert_copy_survives(backup).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_the_replaced_data_names_the_backup_of_its_successor() {
    let (shop, successor) = Shop::with_succeeding_backup().await;
    shop.back_up(DATA).await;

    let plan = shop.volume(DATA).plan_restore(&RestoreOptions::new()).await.unwrap();

    let option = format!("`--at {}`", successor.taken_at);
    assert!(plan.warnings.iter().any(|warning| warning.contains(&option)), "{:?}", plan.warnings);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_does_not_count_a_backup_that_was_deleted_since() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    let older = shop.back_up("shop/data").await;
    let newer = shop.back_up("shop/data").await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.volume("shop/data").remove_backup(&newer.backup_id()).await.unwrap();

    shop.restore_cluster(backup, &[]).await;
    sleep(Duration::from_mins(1)).await;
    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_node_lost.recovery_point().unwrap().taken_at, older.taken_at);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_does_not_count_its_only_backup_if_that_was_deleted_since() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.client().set_setting("volume_backup_target", shop.site.locate_share()).await.unwrap();
    let only = shop.back_up("shop/data").await;
    let backup = shop.site.back_up_cluster().unwrap();
    shop.volume("shop/data").remove_backup(&only.backup_id()).await.unwrap();

    shop.restore_cluster(backup, &[]).await;
    sleep(Duration::from_mins(1)).await;
    let exposure = shop.client().exposure().await.unwrap().volumes.remove(0);
    assert_eq!(exposure.if_all_lost.recovery_point(), None);
}
