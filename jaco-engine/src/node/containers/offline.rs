//! Resumes the services of a node that starts without a quorum.
//!
//! The node starts what it would have kept running in a partition. It cannot report them, so it
//! adds what it sees to its own view of the state, which its names, its ingress and `status` use.

use std::{sync::Arc, time::Duration};

use jaco_api::{model::DependencyStatus, sync::replace_if_different};
use jaco_runtime::reconcile::OfflineAgent;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::dependency_status::sync_dependency_status;
use crate::{assignment::depend::dependency_status, rpc::Membership};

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
        std::pin::pin!(async { caught_up.wait_for(|is_done| *is_done).await.map(drop) });
    if let Ok(result) = timeout(QUORUM_TIMEOUT, &mut catching_up).await {
        if result.is_ok() {
            sync_dependency_status(membership, &dependencies).await;
        }
        return;
    }

    tracing::warn!("this node has no quorum, so it starts its services as it last knew them");
    agent.set_offline(true);
    tokio::select! {
        result = catching_up => if result.is_err() { return },
        () = follow_containers(&membership, &agent, Some(&dependencies)) => {}
    }
    agent.set_offline(false);

    let end_local_view = async {
        let _ = timeout(REPORT_TIME, follow_containers(&membership, &agent, None)).await;
        membership.unreported.send_replace(Default::default());
    };
    tokio::join!(sync_dependency_status(Arc::clone(&membership), &dependencies), end_local_view);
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
