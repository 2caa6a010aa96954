//! Tests failovers whose target cannot take the data.

use std::fs;

use jaco_client::{PromoteOptions, RestoreOptions, StatusQuery};
use jaco_model::model::{
    ClusterProblem, DiskFault, DiskFaultKind, NodeDisk, NodeName, TransferPhase, VolumeCopy,
};
use jaco_runtime::{
    ContainerRuntime as _,
    container::{DiskSpace, VolumeRequest},
    testing::{FakeRuntime, Op},
};
use serde_json::json;
use tokio::time::sleep;

use super::{Shop, database, failing_over, seconds};

impl Shop {
    /// Starts a database that fails over, and returns the node of its standing copy too.
    async fn with_standby() -> (Self, NodeName) {
        let shop = Self::with(&database(&["data"]), &failing_over()).await;
        shop.write_and_copy("shop/data", "copied").await;
        let target = shop.find_copy_with("copied").await.node;
        (shop, target)
    }

    fn engine_of(&self, node: &NodeName) -> FakeRuntime {
        self.site.cluster.host(self.site.find_host(node)).engine().clone()
    }

    /// Leaves this percentage of the disk of a node's volumes free, and waits until that is known.
    async fn leave_free(&self, node: &NodeName, percentage: u64) {
        let available_bytes = percentage << 20;
        let space = DiskSpace { used_bytes: (100 << 20) - available_bytes, available_bytes };
        self.engine_of(node).set_volume_disk(space);
        self.wait_until("the report of the disk", |state| {
            state.node_named(node).unwrap().is_ready_without_space() == (percentage < 5)
        })
        .await;
    }

    /// Gives a disk of a node a fault, and waits until that is known.
    async fn break_disk(&self, node: &NodeName, disk: NodeDisk, kind: DiskFaultKind) {
        let fault = Some(DiskFault { disk, kind });
        self.engine_of(node).set_disk_fault(fault);
        self.wait_until("the report of the disk", |state| {
            state.node_named(node).unwrap().disk_fault() == fault
        })
        .await;
    }

    async fn describe_status(&self) -> String {
        format!("{:?}", self.client().status(&StatusQuery::default()).await.unwrap())
    }

    async fn find_problem(&self, title: &str) -> ClusterProblem {
        let problems = self.client().problems().await.unwrap();
        let found = problems.iter().find(|problem| problem.title == title).cloned();
        found.unwrap_or_else(|| panic!("no problem is titled {title:?}: {problems:#?}"))
    }

    /// Starts a failover whose installation does not end, and lets its source return.
    async fn stall_failover(&self, target: &NodeName) {
        let source = self.engine_of(&self.node_of("shop/data"));
        // The wait between two looks at the state must not miss the phase.
        self.engine_of(target).delay(Op::CreateVolume, seconds(2));
        source.disconnect();
        self.wait_until("the installation", |state| {
            let mut failovers =
                state.transfers().filter(|transfer| transfer.operation.is_failover());
            failovers.any(|transfer| transfer.phase == TransferPhase::Installing)
        })
        .await;

        self.engine_of(target).delay(Op::CreateVolume, seconds(400));
        source.reconnect();
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_of_volumes_is_critical_on_the_node_of_the_data() {
    let (shop, _) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");

    shop.leave_free(&source, 0).await;

    let problem = shop.find_problem(&format!("{source} is running out of disk space")).await;
    assert!(problem.is_critical && problem.cause.contains("disk for volumes"), "{problem:?}");
}

#[tokio::test(start_paused = true)]
async fn a_database_waits_for_its_node_while_the_disk_of_its_target_is_full() {
    let (mut shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    shop.leave_free(&target, 0).await;
    let problem = shop.find_problem("shop/data cannot fail over").await;
    assert!(problem.cause.contains("disk for volumes"), "{problem:?}");

    shop.write("shop/data", "newer");
    shop.lose(&source).await;
    sleep(seconds(60)).await;
    let refusal = shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await;
    assert!(refusal.unwrap_err().to_string().contains("disk for volumes"));

    shop.site.switch_on(shop.site.find_host(&source)).await;
    shop.settle().await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (source, "newer".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_failover_begins_once_its_target_has_space_again() {
    let (mut shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    shop.leave_free(&target, 0).await;
    shop.lose(&source).await;
    sleep(seconds(60)).await;

    shop.leave_free(&target, 50).await;

    shop.wait_until_all_run_without(&source).await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (target, "copied".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_failover_that_is_stuck_is_an_effect_of_the_problem_of_its_target() {
    for verdict in ["is running out of disk space", "cannot run containers"] {
        let (shop, target) = Shop::with_standby().await;
        shop.stall_failover(&target).await;
        if verdict.contains("disk") {
            shop.leave_free(&target, 0).await;
        } else {
            shop.engine_of(&target).disconnect();
        }

        // The service's own symptom changes after five minutes.
        for time in [seconds(90), seconds(240)] {
            sleep(time).await;
            let problem = shop.find_problem(&format!("{target} {verdict}")).await;
            assert!(problem.effect_ids.contains("service/shop/db"), "{problem:#?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fault_of_a_disk_has_its_own_age_and_a_remedy_that_can_help() {
    use {DiskFaultKind::*, NodeDisk::*};
    let cases = [
        (Images, OutOfInodes, "jaco image prune"),
        (Volumes, OutOfInodes, "jaco node inspect"),
        (Images, Failed, "jaco node inspect"),
    ];

    for (disk, kind, command) in cases {
        let (shop, target) = Shop::with_standby().await;
        sleep(seconds(120)).await;
        let before = shop.site.now();
        shop.break_disk(&target, disk, kind).await;
        sleep(seconds(20)).await;

        let title = match kind {
            Failed => format!("A disk of {target} has failed"),
            _ => format!("{target} is running out of disk space"),
        };
        let problem = shop.find_problem(&title).await;
        assert!(problem.is_critical && problem.command.starts_with(command), "{problem:#?}");
        assert!(problem.since >= before, "{problem:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_standing_copy_leaves_a_disk_that_has_failed() {
    let (mut shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    shop.break_disk(&target, NodeDisk::Volumes, DiskFaultKind::Failed).await;
    shop.write_and_copy("shop/data", "newer").await;

    shop.lose(&source).await;

    shop.wait_until_all_run_without(&source).await;
    assert_ne!(shop.node_of("shop/data"), target);
    assert_eq!(shop.read("shop/data"), "newer");
}

#[tokio::test(start_paused = true)]
async fn the_outage_of_a_node_does_not_hide_why_there_is_no_failover() {
    let (mut shop, target) = Shop::with_standby().await;
    let copy = shop.find_copy_with("copied").await.id.clone();
    shop.lose(&shop.node_of("shop/data")).await;
    shop.leave_free(&target, 0).await;
    sleep(seconds(60)).await;

    let cause =
        format!("{target}: less than 5% of the container engine's disk for volumes is free");
    assert_eq!(shop.find_problem("shop/data cannot fail over").await.cause, cause);
    let status = shop.describe_status().await;
    assert!(status.contains("it cannot fail over: "), "{status}");

    // A clone would need the node that is down.
    let restore = RestoreOptions::new().with_copy(copy);
    let refusal = shop.volume("shop/data").start_restore(&restore).await.unwrap_err();
    assert!(refusal.hint().unwrap().contains("jaco volume export"), "{refusal:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failover_that_its_target_refuses_is_reported_until_an_attempt_succeeds() {
    let (mut shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    shop.lose(&source).await;

    // Only the target knows of this obstacle.
    let name = "jaco_shop_data".to_owned();
    let request = VolumeRequest { name: name.clone(), ..VolumeRequest::default() };
    shop.engine_of(&target).create_volume(&request).await.unwrap();
    let directory = shop.site.locate_host(shop.site.find_host(&target)).join(&name);
    fs::write(directory.join("foreign"), "").unwrap();

    sleep(seconds(30)).await;
    for _ in 0..20 {
        let problem = shop.find_problem("shop/data cannot fail over").await;
        assert!(problem.cause.contains("with other data"), "{problem:#?}");
        let status = shop.describe_status().await;
        assert!(
            status.contains("with other data") && !status.contains("it fails over"),
            "{status}"
        );
        sleep(seconds(7)).await;
    }

    shop.engine_of(&target).remove_volume(&name).await.unwrap();
    shop.wait_until_all_run_without(&source).await;
    let titles = shop.list_problem_titles().await;
    assert!(titles.iter().all(|title| !title.contains("cannot fail over")), "{titles:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_disk_of_the_data_has_the_standing_copy_as_its_remedy() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "5s"}})).await;
    shop.write_and_copy("shop/data", "copied").await;
    let source = shop.node_of("shop/data");
    let VolumeCopy { id: copy, node: target, .. } = shop.find_copy_with("copied").await;
    shop.break_disk(&source, NodeDisk::Volumes, DiskFaultKind::Failed).await;

    let problem = shop.find_problem(&format!("A disk of {source} has failed")).await;
    let command = format!("jaco volume restore shop/data --copy {copy}");
    assert!(
        problem.remedies.iter().any(|remedy| remedy.command.starts_with(&command)),
        "{problem:#?}"
    );

    let restore = RestoreOptions::new().with_copy(copy);
    shop.finish(shop.volume("shop/data").start_restore(&restore).await).await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (target, "copied".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_database_leaves_a_failed_disk_with_the_writes_that_it_can_read() {
    let (shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    shop.break_disk(&source, NodeDisk::Volumes, DiskFaultKind::Failed).await;
    shop.write("shop/data", "last");

    shop.wait_until_all_run_without(&source).await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (target, "last".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_database_leaves_a_failed_disk_that_cannot_be_read() {
    let (shop, target) = Shop::with_standby().await;
    let source = shop.node_of("shop/data");
    let (_, directory) = shop.locate("shop/data");
    fs::rename(&directory, directory.with_extension("unreadable")).unwrap();
    shop.break_disk(&source, NodeDisk::Images, DiskFaultKind::Failed).await;

    shop.wait_until_all_run_without(&source).await;
    assert_eq!((shop.node_of("shop/data"), shop.read("shop/data")), (target, "copied".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_copy_on_a_failed_disk_is_no_protection() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1h"}})).await;
    let exposure = async || shop.client().exposure().await.unwrap().volumes.remove(0);
    assert!(exposure().await.if_node_lost.recovery_point().is_some());

    for at in shop.site.hosts().filter(|at| *at != shop.locate("shop/data").0) {
        let node = shop.site.cluster.host(at).name();
        shop.break_disk(node, NodeDisk::Volumes, DiskFaultKind::Failed).await;
    }
    assert!(exposure().await.if_node_lost.recovery_point().is_none());
}
