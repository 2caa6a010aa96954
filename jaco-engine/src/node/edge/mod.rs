//! Leads clients to this node, or away from it.
//!
//! In: the newest state, the lease and the departure of the daemon. Out: the floating address on this
//! host, the DNS records, the responses to health checks, and this node's report about them.
//! [`jaco_state::edge`] makes the decisions.

mod address;
mod hook;
mod host;
mod records;
mod report;
mod view;
mod withdrawal;

use std::{error::Error, sync::Arc};

use jaco_control::rpc::Membership;
use tokio::sync::watch;

use self::{
    address::AddressKeeper, host::NodeEdge, records::RecordPublisher, report::LocalReport,
    view::EdgeView, withdrawal::Withdrawal,
};
use super::{parts::NodeParts, tasks::BackgroundTasks};

/// Starts the tasks of the edge.
pub(super) fn start(
    node: &NodeParts,
    membership: &Arc<Membership>,
    caught_up: &watch::Receiver<bool>,
    background: &BackgroundTasks,
) {
    let ingress = &node.dependencies.node_ingress;
    let edge = Arc::new(NodeEdge::new(&node.dependencies));
    ingress.edge.send_replace(Some(Arc::<NodeEdge>::downgrade(&edge)));

    let view =
        || EdgeView::new(Arc::clone(membership), caught_up.clone(), node.withdrawal.subscribe());
    let report = LocalReport::new(&edge);
    background.spawn(report.clone().submit_changes(view(), Arc::clone(&edge), ingress.clone()));

    let keeper = AddressKeeper::new(Arc::clone(&edge), ingress.ingress.clone(), report.clone());
    background.spawn(keeper.run(view()));
    if edge.has_dns_provider() {
        background.spawn(RecordPublisher::new(Arc::clone(&edge), report.clone()).run(view()));
    }
    if edge.has_ingress() {
        let withdrawal = Withdrawal::new(ingress, report);
        background.spawn(withdrawal.run(view(), node.withdrawal.delay()));
    }
}

/// Formats an error with its causes.
fn describe(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
