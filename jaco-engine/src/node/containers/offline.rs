//! Resumes the services of a node that starts without a quorum.
//!
//! The node starts what it would have kept running in a partition. Without a quorum it cannot report,
//! so it adds what it sees to its own view of the state, which its names, its ingress and `status`
//! use.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{model::DependencyStatus, sync::replace_if_different};
use jaco_runtime::reconcile::OfflineAgent;
use jaco_state::assignment::depend::dependency_status;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::dependency_status::sync_dependency_status;

/// The time for which a node waits for its cluster, so that it does not start what has been moved
/// or stopped meanwhile.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that the first reports need to reach the state.
const REPORT_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Tells the agent which services may start, first without the cluster if necessary. Runs until
/// the state machine stops.
pub(crate) async fn guide_starts(
    membership: Arc<Membership>,
    agent: OfflineAgent,
    mut caught_up: watch::Receiver<bool>,
    dependencies: watch::Sender<Option<Arc<DependencyStatus>>>,
) {
    let mut catching_up =
        std::pin::pin!(async { caught_up.wait_for(|is_done| *is_done).await.is_ok() });
    let in_time = timeout(QUORUM_TIMEOUT, &mut catching_up).await.ok();

    let has_caught_up = if let Some(has_caught_up) = in_time {
        has_caught_up
    } else {
        tracing::warn!("this node has no quorum, so it starts its services as it last knew them");
        agent.set_offline(true);
        let has_caught_up = tokio::select! {
            has_caught_up = catching_up => has_caught_up,
            () = follow_containers(&membership, &agent, Some(&dependencies)) => false,
        };
        agent.set_offline(false);
        has_caught_up
    };
    if !has_caught_up {
        return;
    }

    tokio::select! {
        () = sync_dependency_status(Arc::clone(&membership), &dependencies) => {}
        () = show_unreported(&membership, &agent) => {}
    }
}

/// Publishes what the agent sees whenever the node has lost its quorum, and a little longer.
async fn show_unreported(membership: &Membership, agent: &OfflineAgent) {
    let lease_end = || membership.lease.borrow().fence_at();

    loop {
        let is_cut_off = Instant::now() >= lease_end();
        if is_cut_off || !membership.unreported.borrow().is_empty() {
            let reconnection = async {
                while Instant::now() >= lease_end() {
                    sleep(POLL_INTERVAL).await;
                }
                sleep(REPORT_TIME).await;
            };
            tokio::select! {
                () = reconnection => {}
                () = follow_containers(membership, agent, None) => {}
            }
            membership.unreported.send_replace(Default::default());
        }
        sleep_until(lease_end()).await;
    }
}

/// Publishes what the agent sees, and the dependencies that follow from it.
async fn follow_containers(
    membership: &Membership,
    agent: &OfflineAgent,
    dependencies: Option<&watch::Sender<Option<Arc<DependencyStatus>>>>,
) {
    loop {
        let observations = agent.list_observations();
        if let Some(dependencies) = dependencies {
            // Only what this node has seen since its start counts as running.
            let state = membership.state.newest();
            let view = state.with_observations(&observations);
            let next = Some(Arc::new(dependency_status(&view, membership.id, Some(&state))));
            dependencies.send_if_modified(|current| replace_if_different(current, next));
        }

        membership
            .unreported
            .send_if_modified(|current| replace_if_different(current, observations));
        sleep(POLL_INTERVAL).await;
    }
}
