//! Tests failovers whose target cannot take the data.

use jaco_api::model::{ClusterProblem, NodeName, TransferKind, TransferPhase};
use jaco_client::PromoteOptions;
use jaco_runtime::{
    container::DiskSpace,
    testing::{FakeRuntime, Op},
};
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
            let mut failovers = state.transfers().filter(|own| own.kind == TransferKind::Failover);
            failovers.any(|own| own.phase == TransferPhase::Installing)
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
