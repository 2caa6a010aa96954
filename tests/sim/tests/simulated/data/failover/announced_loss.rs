//! Tests that the loss which a failover announces is corrected if it was too short, and only then.

use std::{
    fs::{self, File},
    net::TcpListener,
    path::Path,
    time::{Duration, SystemTime},
};

use futures::TryStreamExt as _;
use jaco_client::{AuditQuery, ForgetVolumeOptions, MoveOptions, PromoteOptions, StatusQuery};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{
    CopyRole, NodeName, NotificationChannel, NotificationKind, ProblemKind, QueuedMessage,
};
use jaco_raft::clock::Clock as _;
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};
use jaco_sim::fault::FaultKind;
use jaco_test_machine::reserve_address;
use serde_json::json;
use tokio::time::sleep;

use super::{CheckedDatabase, Shop, database, failing_over, seconds};

impl Shop {
    /// Waits for a failover from a host, and lets its old server write a minute later.
    async fn write_long_after_failover(&self, at: usize, volume: &Path) {
        self.wait_until_all_run_without(&host_name(at)).await;
        sleep(seconds(60)).await;
        assert_eq!(self.count_running_on(at), 1, "nothing has fenced it");

        let file = File::create(volume.join("late")).unwrap();
        file.set_modified(self.site.cluster.host(at).clock().file_time()).unwrap();
    }

    /// Waits for the return of a failover's source, and checks that every report
    /// admits a loss of more than a minute.
    async fn assert_loss_is_corrected(&self) {
        self.wait_until("the return", |state| {
            state.transfers().all(|transfer| transfer.has_ended())
        })
        .await;
        self.settle().await;

        let state = self.site.state();
        let failover = state.transfers().find(|transfer| transfer.operation.is_failover()).unwrap();
        let report = failover.reason.clone().unwrap();
        assert!(report.contains("up to 1m ") && report.contains("kept running"), "{report}");

        let events = self.client().audit_log(&AuditQuery::default()).await.unwrap();
        let events: Vec<_> = events.try_collect().await.unwrap();
        let problems = self.client().problems().await.unwrap();
        let open = Vec::from_iter(problems.iter().filter(|problem| problem.recovered_at.is_none()));
        let status = self.client().status(&StatusQuery::default()).await.unwrap();
        for shown in [format!("{events:?}"), format!("{open:?}"), format!("{status:?}")] {
            assert!(shown.contains(&report), "{shown}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_includes_what_is_written_under_a_frozen_daemon_without_a_watchdog() {
    let mut database = CheckedDatabase::start().await;
    database.world.has_watchdog = false;

    for time in [4, 22, 40, 70].map(seconds) {
        database.go_through(database.aim(FaultKind::FrozenDaemon, time)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_promotion_that_nothing_has_fenced_corrects_its_loss() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "5s"}})).await;
    shop.write_and_copy("shop/data", "row").await;
    let (at, volume) = shop.locate("shop/data");

    shop.site.set_isolated(at, true);
    shop.wait_until("the outage", |state| state.is_down(&host_name(at))).await;
    let elsewhere = shop.site.cluster.client((at + 1) % 3).volume("shop/data");
    elsewhere.start_promotion(&PromoteOptions::new()).await.unwrap();
    shop.write_long_after_failover(at, &volume).await;
    shop.site.set_isolated(at, false);

    shop.assert_loss_is_corrected().await;
}

/// Announces a failover, lets `change` alter the old data, and lets its node return. Returns the
/// causes in all messages about the failover.
async fn list_announced_losses(change: impl FnOnce(&Path, SystemTime)) -> Vec<String> {
    let mut shop = Shop::with(&database(&["data"]), &failing_over()).await;
    // The target never responds, so the messages stay in its queue.
    let target = TcpListener::bind(reserve_address()).unwrap();
    let url = format!("http://{}", target.local_addr().unwrap());
    let channel = NotificationChannel::new(NotificationKind::Slack, url);
    shop.client().add_notification_target("ops", channel).await.unwrap();
    shop.write_and_copy("shop/data", "row").await;
    let (at, volume) = shop.locate("shop/data");

    shop.site.cluster.crash(at).await;
    shop.wait_until_all_run_without(&host_name(at)).await;
    sleep(seconds(120)).await;
    change(&volume, shop.site.cluster.host(at).clock().file_time());
    shop.site.switch_on(at).await;
    sleep(seconds(300)).await;

    let state = shop.site.state();
    let outbox = &state.monitoring().targets["ops"].outbox;
    let problems =
        outbox.iter().filter_map(QueuedMessage::as_problem).map(|message| &message.problem);
    let failovers = problems.filter(|problem| problem.kind == ProblemKind::Failover);
    let causes = Vec::from_iter(failovers.map(|problem| problem.cause.clone()));

    let mut records = state.monitoring().open.values().map(|record| &record.problem);
    let record = records.find(|problem| problem.kind == ProblemKind::Failover).unwrap();
    assert_eq!(Some(&record.cause), causes.last(), "the history has the last version");
    causes
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_loss_is_announced_once() {
    let losses = list_announced_losses(|_, _| {}).await;

    assert_eq!(losses.len(), 1, "{losses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_loss_is_announced_again() {
    let losses = list_announced_losses(|volume, now| {
        File::create(volume.join("late")).unwrap().set_modified(now).unwrap();
    })
    .await;

    assert_eq!(losses.len(), 2, "{losses:?}");
    assert!(losses[1].contains("because it kept running there"), "{losses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_cannot_be_checked_is_announced_as_such() {
    let losses = list_announced_losses(|volume, _| {
        fs::create_dir_all(volume.join("d/".repeat(300))).unwrap();
    })
    .await;

    assert_eq!(losses.len(), 2, "{losses:?}");
    assert!(losses[1].contains("or more if it kept running there"), "{losses:?}");
}

#[tokio::test(start_paused = true)]
async fn late_writes_are_reported_after_a_reboot_and_with_a_wrong_clock() {
    let mut shop = Shop::with(&database(&["data"]), &failing_over()).await;
    shop.write_and_copy("shop/data", "row").await;
    let (at, volume) = shop.locate("shop/data");

    // The daemon is gone, and no service manager fences or restarts it.
    shop.site.cluster.crash(at).await;
    shop.site.cluster.host(at).set_clock_ahead(-90_000);
    shop.write_long_after_failover(at, &volume).await;
    shop.site.switch_off(at).await;
    sleep(seconds(300)).await;
    shop.site.switch_on(at).await;

    shop.assert_loss_is_corrected().await;
}

#[tokio::test(start_paused = true)]
async fn late_writes_to_a_volume_that_stays_in_place_are_reported() {
    let mut compose = database(&["data"]);
    compose["volumes"]["data"] = json!({"external": true, "name": "existing"});
    let mut shop = Shop::start().await;
    let request = VolumeRequest { name: "existing".to_owned(), ..VolumeRequest::default() };
    shop.site.cluster.host(0).engine().create_volume(&request).await.unwrap();
    shop.apply(&compose, &failing_over()).await;
    shop.write_and_copy("shop/data", "row").await;
    let (at, volume) = shop.locate("shop/data");

    shop.site.cluster.crash(at).await;
    shop.write_long_after_failover(at, &volume).await;
    shop.site.switch_on(at).await;

    shop.assert_loss_is_corrected().await;
    assert!(volume.join("late").exists());

    // There is no diverged copy whose removal could end the problem.
    shop.skip(Duration::from_hours(25)).await;
    let titles = shop.list_problem_titles().await;
    assert!(!titles.iter().any(|title| title.contains("has failed over")), "{titles:?}");
}

#[tokio::test(start_paused = true)]
async fn a_second_failover_from_a_node_does_not_bring_back_the_report_of_the_first() {
    for is_external in [false, true] {
        let mut shop = Shop::start().await;
        let mut compose = database(&["data"]);
        if is_external {
            compose["volumes"]["data"] = json!({"external": true, "name": "existing"});
            let request = VolumeRequest { name: "existing".to_owned(), ..VolumeRequest::default() };
            shop.site.cluster.host(0).engine().create_volume(&request).await.unwrap();
        }
        shop.apply(&compose, &failing_over()).await;
        let node = shop.node_of("shop/data");

        shop.fail_over_from(&node).await;
        shop.remove_old_data(&node).await;
        let back = MoveOptions::new().with_target_node(node.clone());
        shop.finish(shop.volume("shop/data").start_move(&back).await).await;
        shop.fail_over_from(&node).await;

        let mut titles = shop.list_problem_titles().await;
        titles.retain(|title| title.contains("has failed over"));
        assert_eq!(titles, [format!("shop/data has failed over from {node}")], "{is_external}");
    }
}

impl Shop {
    async fn fail_over_from(&mut self, node: &NodeName) {
        self.write_and_copy("shop/data", &self.site.now().to_string()).await;
        self.lose(node).await;
        self.wait_until_all_run_without(node).await;
    }

    /// Lets the source of a failover return, and removes the diverged copy or the spare there.
    async fn remove_old_data(&mut self, node: &NodeName) {
        let at = self.site.find_host(node);
        self.site.switch_on(at).await;
        self.wait_until("the return", |state| {
            state.transfers().all(|transfer| transfer.has_ended())
        })
        .await;

        let state = self.site.state();
        if let Some(diverged) = state.copies().find(|copy| copy.role == CopyRole::Diverged) {
            self.client().remove_copy(diverged.id.clone()).await.unwrap();
        } else {
            self.site.cluster.host(at).engine().remove_volume("existing").await.unwrap();
            let spare = ForgetVolumeOptions::new().with_node(node.clone());
            self.volume("shop/data").forget(&spare).await.unwrap();
        }
        self.settle().await;
    }
}
