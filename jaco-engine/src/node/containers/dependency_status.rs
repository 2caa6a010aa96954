//! Publishes the status of the services that this node's replicas depend on.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{model::DependencyStatus, sync::replace_if_different};
use jaco_state::assignment::depend::{dependency_status, is_known_as_lost};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Time after which every other node has reported its replicas or counts as down: the length of a lease, and some time to
/// look at the containers.
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// Updates the status from every newest state, until the state machine stops.
///
/// If all nodes were down at the same time, the state still shows replicas as running that have ended. So after the start
/// of this node, what the state showed then does not count until the other nodes have had time to report.
pub(super) async fn sync_dependency_status(
    membership: Arc<Membership>,
    status: &watch::Sender<Option<Arc<DependencyStatus>>>,
) {
    let mut state = membership.state.subscribe();
    let first = state.newest();
    let mut outdated = (!is_known_as_lost(&first, membership.id)).then_some(first);
    let reported_at = Instant::now() + REPORT_TIMEOUT;
    loop {
        let next = dependency_status(&state.newest(), membership.id, outdated.as_deref());
        let next = Some(Arc::new(next));
        status.send_if_modified(|present| replace_if_different(present, next));
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = sleep_until(reported_at), if outdated.is_some() => outdated = None,
        }
    }
}
