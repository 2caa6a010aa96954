//! Checks the network of this node after a start. The node is not ready before the checks have passed.
//!
//! One check needs a network for containers: whether the host's firewall lets them ask for names. It runs as soon as
//! there is one, and a node that fails it is no longer ready.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::model::{NodeCondition, NodeName, NodeNetworkConfig};
use jaco_raft::retry::Backoff;
use jaco_runtime::reconcile::EngineStatus;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{doctor::NodeDoctor, self_test_state::find_failure};

/// Time for the network to come up before failures are reported.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Result of the network checks since the start of jacod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum NetworkCheck {
    /// The checks have not passed yet.
    #[default]
    Pending,
    /// Checks still fail after the grace period, for this reason.
    Failing(String),
    /// All required checks have passed. Member tasks repair later failures, and `jaco doctor` reports them.
    Passed,
}

/// Checks the network, and knows when to repeat the checks.
pub(crate) struct NetworkChecker {
    pub(crate) doctor: NodeDoctor,
    /// The expected network is unknown until the node has the current state of its cluster.
    pub(crate) caught_up: watch::Receiver<bool>,
    /// The container engine creates bridges when it starts, so the checks are repeated then.
    pub(crate) engine: watch::Receiver<EngineStatus>,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
}

/// Repeats the checks until they pass, then keeps the result until the node stops.
pub(crate) async fn check_network(
    membership: Arc<Membership>,
    mut checker: NetworkChecker,
    result_sender: watch::Sender<NetworkCheck>,
) {
    if checker.caught_up.wait_for(|caught_up| *caught_up).await.is_err() {
        return;
    }
    let report_from = Instant::now() + STARTUP_GRACE_PERIOD;
    let mut pauses = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
    loop {
        checker.engine.borrow_and_update();
        let findings = checker.doctor.check_network_after_start().await;
        let Some(reason) = find_failure(&findings, &peers(&membership)) else { break };
        if Instant::now() >= report_from {
            report_failure(&result_sender, reason);
        }
        tokio::select! {
            () = sleep(pauses.pause()) => {}
            Ok(()) = checker.engine.changed() => {}
        }
    }
    tracing::info!("the network checks of this node have passed");
    result_sender.send_replace(NetworkCheck::Passed);
    check_first_query(&mut checker, &result_sender).await;
    result_sender.closed().await;
}

/// Asks for a name as a container does, as soon as that is possible, until there is an answer.
async fn check_first_query(
    checker: &mut NetworkChecker,
    result_sender: &watch::Sender<NetworkCheck>,
) {
    let has_network = |config: &Option<Arc<NodeNetworkConfig>>| {
        config.as_ref().is_some_and(|config| config.networks.values().any(|n| n.local.is_some()))
    };
    if checker.network_config.wait_for(has_network).await.is_err() {
        return;
    }
    let mut pauses = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
    let mut failing_since = None;
    loop {
        if let Some(finding) = checker.doctor.check_names().await {
            let Some(reason) = find_failure(&[finding], &BTreeMap::new()) else { break };
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= STARTUP_GRACE_PERIOD {
                report_failure(result_sender, reason);
            }
        }
        sleep(pauses.pause()).await;
    }
    if failing_since.is_some() {
        tracing::info!("containers of this node can resolve names");
        result_sender.send_replace(NetworkCheck::Passed);
    }
}

fn report_failure(result_sender: &watch::Sender<NetworkCheck>, reason: String) {
    let failing = NetworkCheck::Failing(reason);
    let is_new = result_sender.send_if_modified(|current| {
        let differs = *current != failing;
        current.clone_from(&failing);
        differs
    });
    if let (true, NetworkCheck::Failing(reason)) = (is_new, failing) {
        tracing::warn!(reason, "the network checks of this node fail");
    }
}

/// Returns the other members that have a mesh interface, and whether each one is up.
fn peers(membership: &Membership) -> BTreeMap<NodeName, bool> {
    let state = membership.state.newest();
    let others = state.nodes().filter(|node| node.id != membership.id);
    others
        .filter(|node| node.facts.mesh.is_some() && node.mesh_address.is_some())
        .map(|node| (node.name.clone(), node.condition != NodeCondition::Down))
        .collect()
}
