//! Reports when this node has applied everything that the leader had committed at the node's start. Before
//! that, no task may stop, remove or restart anything because of the state.

use std::sync::Arc;

use jaco_control::rpc::Membership;
use tokio::sync::watch;

/// Sets `caught_up` once, and keeps the channel open until the node stops.
pub(crate) async fn report_caught_up(membership: Arc<Membership>, caught_up: watch::Sender<bool>) {
    if membership.raft.caught_up().await.is_ok() {
        tracing::info!(index = membership.state.newest().index(), "caught up with the cluster");
        caught_up.send_replace(true);
    }
    // Other tasks watch this channel, so it must stay open.
    caught_up.closed().await;
}
