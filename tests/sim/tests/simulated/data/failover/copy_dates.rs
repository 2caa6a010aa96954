//! Tests that a copy has all writes up to its time, which a failover announces.

use std::time::Duration;

use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{Timestamp, VolumeCopy};
use tokio::time::sleep;

use super::{Shop, database, failing_over};

const WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// The latency of a link on which a fault can overtake a report.
const SLOW: Duration = Duration::from_millis(400);

/// A standing copy with an update whose report is on its way.
struct LateReport {
    shop: Shop,
    /// The row of the copy before that update.
    copy: VolumeCopy,
    leader: usize,
    /// The time that messages take from the source to the leader.
    delay: Duration,
}

impl LateReport {
    async fn send(delay: Duration) -> Self {
        let shop = Shop::with(&database(&["data"]), &failing_over()).await;
        shop.write_and_copy("shop/data", "old").await;
        let copy = shop.find_copy_with("old").await;
        let source = shop.node_of("shop/data");

        let is_third = |at: &usize| ![&source, &copy.node].contains(&&host_name(*at));
        let leader = shop.site.hosts().find(is_third).unwrap();
        shop.client().transfer_leader(Some(&host_name(leader))).await.unwrap();
        shop.site.cluster.network().delay(source.as_str(), host_name(leader).as_str(), delay);

        while shop.read_copy(&copy) == "old" {
            shop.write("shop/data", &shop.site.now().0.to_string());
            sleep(WRITE_INTERVAL).await;
        }
        Self { shop, copy, leader, delay }
    }

    async fn assert_copy_is_dated_before_first_missing_write(&self) {
        let Self { shop, copy, delay, .. } = self;
        let last_write = Timestamp(shop.read_copy(copy).parse().unwrap());
        let is_reported = |copy: &VolumeCopy| copy.attempted_at > last_write;
        shop.wait_until("the report", |state| state.copy(&copy.id).is_some_and(is_reported)).await;

        let state = shop.site.state();
        let copy = state.copy(&copy.id).unwrap();
        let taken_at = copy.taken_at.unwrap();
        assert!(copy.attempted_at.since(last_write) >= *delay, "the report was not late");
        assert!(taken_at <= last_write.after(WRITE_INTERVAL), "{taken_at} is after {last_write}");

        // A follower needs a few round trips to learn that an entry is committed.
        let tolerance = (*delay + WRITE_INTERVAL) * 6;
        assert!(last_write.since(taken_at) < tolerance, "{taken_at} is long before {last_write}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_has_the_time_of_its_pause() {
    LateReport::send(WRITE_INTERVAL).await.assert_copy_is_dated_before_first_missing_write().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_network_does_not_make_a_copy_look_newer() {
    LateReport::send(SLOW).await.assert_copy_is_dated_before_first_missing_write().await;
}

#[tokio::test(start_paused = true)]
async fn an_election_does_not_make_a_copy_look_newer() {
    let mut report = LateReport::send(SLOW).await;

    report.shop.site.cluster.crash(report.leader).await;

    report.assert_copy_is_dated_before_first_missing_write().await;
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_does_not_make_a_copy_look_newer() {
    let report = LateReport::send(SLOW).await;

    report.shop.site.cluster.set_frozen(report.leader, true);

    report.assert_copy_is_dated_before_first_missing_write().await;
}
