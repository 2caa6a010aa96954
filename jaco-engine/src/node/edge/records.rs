//! Keeps the DNS records equal to the nodes that may take traffic, while this node is their publisher.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use jaco_control::rpc::OwnEdge as _;
use jaco_model::model::Domain;
use jaco_raft::retry::Backoff;
use jaco_state::{
    command::UpdateEdge,
    edge::records::{is_fit, list_publishers, plan_records},
    state::State,
};
use tokio::time::{Instant, sleep};

use super::{
    NodeEdge,
    report::LocalReport,
    view::{EdgeView, NodeStreaks},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which unchanged records are read, to notice a revoked token or a manual change.
const VERIFY_INTERVAL: Duration = Duration::from_mins(1);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Two foreign changes within this time count as the work of a rival, which may run every hour.
const RECURRENCE_TIME: Duration = Duration::from_mins(65);

/// Decides whether something else keeps changing the records. Pure.
#[derive(Default)]
struct RivalDetector {
    overwritten_at: Option<Instant>,
    /// The time by which a rival's next change would have been noticed.
    expected_until: Option<Instant>,
}

impl RivalDetector {
    /// Takes a write that has `found` other records than it `wanted`, or the same. `known` are the
    /// cluster's previous ones. Returns whether there is a rival.
    fn observe_write(
        &mut self,
        [found, wanted, known]: [&BTreeSet<IpAddr>; 3],
        now: Instant,
    ) -> bool {
        // A name that the cluster has only just taken over has nobody's recent changes.
        if known.is_empty() {
            *self = Self::default();
            return false;
        }
        self.observe(found != wanted && found != known, now)
    }

    /// Takes the result of a verification, and returns whether there is a rival.
    fn observe(&mut self, is_overwritten: bool, now: Instant) -> bool {
        if is_overwritten {
            let period = self.overwritten_at.replace(now).map(|before| now - before);
            let period = period.filter(|period| *period <= RECURRENCE_TIME);
            // Each change is noticed up to one interval late, so the next period may seem longer.
            self.expected_until = period.map(|period| now + period + VERIFY_INTERVAL * 3 / 2);
        }
        self.expected_until.is_some_and(|until| now < until)
    }
}

/// The records that a name must have.
#[derive(PartialEq, Eq)]
struct WantedRecords {
    name: Domain,
    addresses: BTreeSet<IpAddr>,
}

pub(super) struct RecordPublisher {
    edge: Arc<NodeEdge>,
    report: LocalReport,
    streaks: NodeStreaks,
    backoff: Backoff,
    has_failed: bool,
    rival: RivalDetector,
    /// The time of the next attempt after a failure, or else of the next verification.
    due_at: Instant,
}

impl RecordPublisher {
    pub(super) fn new(edge: Arc<NodeEdge>, report: LocalReport) -> Self {
        let backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let streaks = NodeStreaks::default();
        Self {
            edge,
            report,
            streaks,
            backoff,
            has_failed: false,
            rival: RivalDetector::default(),
            due_at: Instant::now(),
        }
    }

    pub(super) async fn run(mut self, mut view: EdgeView) {
        loop {
            let state = view.state();
            match self.plan(&view, &state) {
                Some(wanted) => {
                    let has_changed = wanted.addresses != state.edge().records;
                    let is_due = Instant::now() >= self.due_at || (has_changed && !self.has_failed);
                    // A node that is cut off would undo the changes of the others.
                    if view.is_current(&state) && is_due {
                        self.publish(&view, wanted).await;
                    }
                }
                None => {
                    self.rival = RivalDetector::default();
                    self.record_rival(false);
                    self.record_result(None, Duration::ZERO);
                }
            }

            if state.edge().settings.dns_name.is_some() {
                sleep(POLL_INTERVAL).await;
            } else {
                view.changed().await;
            }
        }
    }

    /// Returns `None` if this node has nothing to publish.
    fn plan(&mut self, view: &EdgeView, state: &State) -> Option<WantedRecords> {
        // Every node keeps the times, because it may become the publisher.
        let steady = self.streaks.observe(state, |node| is_fit(state, node));
        let name = state.edge().settings.dns_name.as_ref()?.parse().ok()?;
        if !list_publishers(state).contains(&view.id()) {
            return None;
        }
        Some(WantedRecords { name, addresses: plan_records(state, &steady)? })
    }

    async fn publish(&mut self, view: &EdgeView, wanted: WantedRecords) {
        let WantedRecords { name, addresses } = wanted;
        let found = match self.edge.write_records(&name, &addresses).await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(%name, error = error.message, "cannot update the DNS records");
                let delay = self.backoff.pause();
                return self.record_result(Some(error.message), delay);
            }
        };
        let known = view.state().edge().records.clone();
        let has_rival = self.rival.observe_write([&found, &addresses, &known], Instant::now());
        self.record_rival(has_rival);
        self.backoff.reset();
        self.record_result(None, VERIFY_INTERVAL);

        if addresses != view.state().edge().records
            && let Err(error) =
                view.submit(UpdateEdge::RecordAddresses(name.to_string(), addresses)).await
        {
            tracing::warn!(%name, %error, "cannot record the change of the DNS records");
            // The state no longer shows what the provider has.
            self.due_at = Instant::now();
        }
    }

    fn record_rival(&self, has_rival: bool) {
        self.report.update(|report| report.has_dns_rival = has_rival);
    }

    fn record_result(&mut self, failure: Option<String>, delay: Duration) {
        self.has_failed = failure.is_some();
        self.due_at = Instant::now() + delay;
        self.report.update(|report| report.dns_failure = failure);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Verifies the records each minute, and returns the minutes in which a rival is reported.
    fn list_reported(overwritten: &[u64]) -> Vec<u64> {
        let began = Instant::now();
        let mut detector = RivalDetector::default();
        let observe = |minute: &u64| {
            detector.observe(overwritten.contains(minute), began + Duration::from_mins(*minute))
        };
        (0..200).filter(observe).collect()
    }

    #[test]
    fn a_rival_is_reported_from_its_second_change_until_the_next_one_stays_away() {
        assert_eq!(list_reported(&[3]), [0; 0]);
        assert_eq!(list_reported(&[3, 100]), [0; 0]);
        assert_eq!(list_reported(&[3, 4, 5]), Vec::from_iter(4..=7));
        assert_eq!(list_reported(&[0, 4, 9, 14]), Vec::from_iter(4..=20));
    }

    #[test]
    fn records_from_before_the_cluster_has_had_a_name_are_no_rival() {
        let [by_hand, wanted] =
            [1, 2].map(|host| BTreeSet::from([IpAddr::from([192, 0, 2, host])]));
        let mut detector = RivalDetector::default();

        for _name in 0..2 {
            assert!(!detector.observe_write([&by_hand, &wanted, &BTreeSet::new()], Instant::now()));
        }
    }
}
