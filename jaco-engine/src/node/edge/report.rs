//! Collects what the tasks of the edge observe, and reports it to the cluster.

use std::{sync::Arc, time::Duration};

use jaco_raft::retry::Backoff;
use jaco_state::{command::UpdateEdge, state::EdgeReport};
use tokio::{sync::watch, time::sleep};

use super::{NodeEdge, view::EdgeView};
use crate::node::ingress::served::NodeIngress;

/// The interval at which the host's public addresses are detected.
const DETECTION_INTERVAL: Duration = Duration::from_secs(30);

/// This node's report. Each task of the edge has a clone, and writes its own fields.
#[derive(Clone)]
pub(super) struct LocalReport(watch::Sender<EdgeReport>);

impl LocalReport {
    pub(super) fn new(edge: &NodeEdge) -> Self {
        Self(watch::Sender::new(EdgeReport {
            has_ingress: edge.has_ingress(),
            has_dns_provider: edge.has_dns_provider(),
            ..EdgeReport::default()
        }))
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut EdgeReport)) {
        self.0.send_if_modified(|report| {
            let before = report.clone();
            change(report);
            *report != before
        });
    }

    /// Submits the report whenever the state has another one.
    pub(super) async fn submit_changes(
        self,
        mut view: EdgeView,
        edge: Arc<NodeEdge>,
        ingress: NodeIngress,
    ) {
        // The first report ends the previous daemon's departure, so the listeners must be open.
        if edge.has_ingress() {
            let _ = ingress.index.subscribe().wait_for(Option::is_some).await;
        }

        let mut changes = self.0.subscribe();
        let mut detections = tokio::time::interval(DETECTION_INTERVAL);
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
        self.detect_addresses(&edge).await;
        loop {
            let report = changes.borrow_and_update().clone();
            if is_due(&view, &report) {
                if let Err(error) = view.submit(UpdateEdge::Report(view.id(), report)).await {
                    tracing::debug!(%error, "cannot report whether this node takes traffic");
                    sleep(backoff.pause()).await;
                    continue;
                }
                backoff.reset();
            }

            tokio::select! {
                biased;
                _ = detections.tick() => self.detect_addresses(&edge).await,
                _ = changes.changed() => {}
                () = view.changed() => {}
            }
        }
    }

    async fn detect_addresses(&self, edge: &NodeEdge) {
        match edge.list_public_addresses().await {
            Ok(found) => self.update(|report| report.public_addresses = found),
            Err(error) => tracing::warn!(%error, "cannot list the public addresses of this host"),
        }
    }
}

fn is_due(view: &EdgeView, report: &EdgeReport) -> bool {
    let state = view.state();
    let is_known = match state.edge().reports.get(&view.id()) {
        Some(known) => known == report,
        None => *report == EdgeReport::default(),
    };
    let is_member = state.node(view.id()).is_some();
    !is_known && is_member && view.has_caught_up()
}
