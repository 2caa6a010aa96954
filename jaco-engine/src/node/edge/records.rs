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
    /// True if the last check has found records that this cluster had not written.
    was_overwritten: bool,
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
            was_overwritten: false,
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
                    self.record_overwrite(false);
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
        self.record_overwrite(found != addresses && found != view.state().edge().records);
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

    fn record_overwrite(&mut self, is_overwritten: bool) {
        self.report.update(|report| report.has_dns_rival = is_overwritten && self.was_overwritten);
        self.was_overwritten = is_overwritten;
    }

    fn record_result(&mut self, failure: Option<String>, delay: Duration) {
        self.has_failed = failure.is_some();
        self.due_at = Instant::now() + delay;
        self.report.update(|report| report.dns_failure = failure);
    }
}
