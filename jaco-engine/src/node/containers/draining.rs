//! Asks every node whether it still sends clients' requests to a replica of this node, before the replica is
//! stopped.
//!
//! This module decides nothing: [`DrainingReplicas`](jaco_state::assignment::DrainingReplicas) decides which replicas keep running, and
//! for how long.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_control::rpc::{Membership, OwnServing, Peers, ask_if_drained, is_drained};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{EndpointMode, Node, NodeCondition},
};
use jaco_state::assignment::DrainRequest;
use tokio::time::{Instant, sleep, timeout};

/// Time for a replica to accept the last connections that were sent to it. Closing its listener would reset them.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The same for a replica whose own address clients may have cached for the second that a DNS answer is valid.
const DNS_CACHE_DELAY: Duration = Duration::from_millis(1_100);
/// Time for the nodes to stop sending new connections, however short the grace period is.
const REROUTE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for them to confirm that after a long grace period.
const MIN_REROUTE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a node that is up, but does not respond, is asked again.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Access to the ingress of this node and of the other nodes.
#[derive(Clone)]
pub(crate) struct DrainProbe {
    pub(crate) serving: Arc<dyn OwnServing>,
    pub(crate) peers: Arc<dyn Peers>,
}

impl DrainProbe {
    /// Waits until no node that is up sends requests to the replica and none is in progress.
    pub(crate) async fn wait_until_drained(
        &self,
        membership: &Membership,
        index: u64,
        leaving: DrainRequest,
    ) -> DrainRequest {
        let state = membership.state.newest();
        let replica = &leaving.id;
        let wait_for = |addresses| {
            join_all(state.members().map(move |node| async move {
                let ask = || self.is_drained_on(membership, node, index, addresses);
                if let Err(error) = wait_for_confirmation(ask).await {
                    tracing::warn!(%replica, node = %node.name, %error,
                        "cannot ask a node whether it still sends requests to a stopping replica");
                }
            }))
        };

        let grace = leaving.grace.to_std();
        match wait_within(grace, wait_for(&leaving.addresses), wait_for(&[])).await {
            DrainOutcome::Drained => {}
            DrainOutcome::Rerouted => tracing::info!(%replica,
                "stopping a replica with requests in progress: the grace period has ended"),
            DrainOutcome::Unconfirmed => tracing::warn!(%replica,
                "stopping a replica although a node may still send it new requests: \
                 not all nodes have confirmed the change in time"),
        }

        let service = state.replica(replica).and_then(|replica| state.service_of_replica(replica));
        let is_cached = service.is_some_and(|s| s.schedule.endpoint != EndpointMode::Vip);
        sleep(if is_cached { DNS_CACHE_DELAY } else { ACCEPT_DELAY }).await;
        leaving
    }

    async fn is_drained_on(
        &self,
        membership: &Membership,
        node: &Node,
        index: u64,
        addresses: &[IpAddr],
    ) -> Result<bool, ApiError> {
        if node.id == membership.id {
            return Ok(is_drained(&*self.serving, addresses, index).await);
        }
        let state = membership.state.newest();
        if state.node(node.id).is_none_or(|node| node.condition == NodeCondition::Down) {
            return Ok(true);
        }
        ask_if_drained(&*self.peers, node, addresses, index).await
    }
}

/// Asks a node until it confirms. Fails if it refuses the question, or stays silent for too long.
///
/// Silence is not a confirmation: the node that is too busy to respond is also the last one to
/// change its routes.
async fn wait_for_confirmation<F>(ask: impl Fn() -> F) -> Result<(), ApiError>
where
    F: Future<Output = Result<bool, ApiError>>,
{
    let mut responded_at = Instant::now();
    loop {
        match ask().await {
            Ok(true) => return Ok(()),
            Ok(false) => responded_at = Instant::now(),
            Err(error) if error.code != ErrorCode::NodeUnreachable => return Err(error),
            Err(error) if responded_at.elapsed() >= SILENCE_TIMEOUT => return Err(error),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// What is known about a replica's clients when the wait for them ends.
#[derive(Debug, PartialEq, Eq)]
enum DrainOutcome {
    Drained,
    /// It gets no new connections, but has requests in progress.
    Rerouted,
    Unconfirmed,
}

/// Waits until a replica is `drained`. After its grace period, only waits until new connections are
/// `rerouted`.
async fn wait_within(grace: Duration, drained: impl Future, rerouted: impl Future) -> DrainOutcome {
    if timeout(grace, drained).await.is_ok() {
        return DrainOutcome::Drained;
    }
    let remaining = REROUTE_TIMEOUT.saturating_sub(grace).max(MIN_REROUTE_TIMEOUT);
    match timeout(remaining, rerouted).await {
        Ok(_) => DrainOutcome::Rerouted,
        Err(_) => DrainOutcome::Unconfirmed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_short_grace_period_does_not_shorten_the_wait_for_other_nodes() {
        for (seconds, expected) in [
            ([0, 60, 2], (2, DrainOutcome::Rerouted)),
            ([0, 60, 60], (5, DrainOutcome::Unconfirmed)),
            ([10, 60, 2], (10, DrainOutcome::Rerouted)),
            ([10, 60, 60], (11, DrainOutcome::Unconfirmed)),
            ([10, 3, 2], (3, DrainOutcome::Drained)),
        ] {
            let began = Instant::now();
            let [grace, drained, rerouted] = seconds.map(Duration::from_secs);
            let outcome = wait_within(grace, sleep(drained), sleep(rerouted)).await;
            assert_eq!((began.elapsed().as_secs(), outcome), expected, "{seconds:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_does_not_respond_has_not_confirmed() {
        // The error, the second until which it lasts, and the result with its second.
        for (code, until, expected) in [
            (ErrorCode::NodeUnreachable, 4, (true, 4)),
            (ErrorCode::NodeUnreachable, 60, (false, 10)),
            (ErrorCode::VersionMismatch, 60, (false, 0)),
        ] {
            let began = Instant::now();
            let ask = || async move {
                let has_recovered = began.elapsed().as_secs() >= until;
                if has_recovered { Ok(true) } else { Err(ApiError::new(code, "it fails")) }
            };
            let is_confirmed = wait_for_confirmation(ask).await.is_ok();
            assert_eq!((is_confirmed, began.elapsed().as_secs()), expected, "{code:?} {until}");
        }
    }
}
