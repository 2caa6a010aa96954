//! Asks every node whether it still sends clients' requests to a replica of this node, before the replica is
//! stopped.
//!
//! This module decides nothing: [`DrainingReplicas`](jaco_state::assignment::DrainingReplicas) decides which replicas keep running, and
//! for how long.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_control::rpc::{Membership, OwnServing, Peers, ask_if_drained, is_drained};
use jaco_model::model::{EndpointMode, Node, NodeCondition};
use jaco_state::assignment::DrainRequest;

/// Time for a replica to accept the last connections that were sent to it. Closing its listener would reset them.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The same for a replica whose own address clients may have cached for the second that a DNS answer is valid.
const DNS_CACHE_DELAY: Duration = Duration::from_millis(1_100);
/// Time for the nodes to stop sending new connections, however short the grace period is.
const REROUTE_TIMEOUT: Duration = Duration::from_secs(5);

/// Access to the ingress of this node and of the other nodes.
#[derive(Clone)]
pub(crate) struct DrainProbe {
    pub(crate) serving: Arc<dyn OwnServing>,
    pub(crate) peers: Arc<dyn Peers>,
}

impl DrainProbe {
    /// Waits until no node sends requests to the replica and none is in progress. Nodes that do not answer are ignored.
    pub(crate) async fn wait_until_drained(
        &self,
        membership: &Membership,
        index: u64,
        leaving: DrainRequest,
    ) -> DrainRequest {
        let state = membership.state.newest();
        let wait_for = |addresses| {
            let nodes = state.nodes().filter(|node| node.condition != NodeCondition::Down);
            join_all(nodes.map(|node| async move {
                while !self.is_drained_on(membership, node, index, addresses).await {}
            }))
        };
        if !wait_within(leaving.grace.to_std(), wait_for(&leaving.addresses), wait_for(&[])).await {
            tracing::info!(replica = %leaving.id,
                "stopping a replica with requests in progress: the grace period has ended");
        }
        let service =
            state.replica(&leaving.id).and_then(|replica| state.service_of_replica(replica));
        let is_cached = service.is_some_and(|s| s.schedule.endpoint != EndpointMode::Vip);
        tokio::time::sleep(if is_cached { DNS_CACHE_DELAY } else { ACCEPT_DELAY }).await;
        leaving
    }

    async fn is_drained_on(
        &self,
        membership: &Membership,
        node: &Node,
        index: u64,
        addresses: &[IpAddr],
    ) -> bool {
        if node.id == membership.id {
            return is_drained(&*self.serving, addresses, index).await;
        }
        let answer = ask_if_drained(&*self.peers, node, addresses, index).await;
        answer.unwrap_or_else(|error| {
            tracing::debug!(%error,
                "cannot ask a node whether it still sends requests to a replica");
            true
        })
    }
}

/// Returns whether a replica was `drained` within its grace period. If not, still waits until new connections are `rerouted`.
async fn wait_within(grace: Duration, drained: impl Future, rerouted: impl Future) -> bool {
    let is_drained = tokio::time::timeout(grace, drained).await.is_ok();
    if !is_drained {
        let _ = tokio::time::timeout(REROUTE_TIMEOUT.saturating_sub(grace), rerouted).await;
    }
    is_drained
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_short_grace_period_does_not_shorten_the_wait_for_other_nodes() {
        for (seconds, expected) in
            [([0, 60, 2], 2), ([0, 60, 60], 5), ([10, 60, 2], 10), ([10, 3, 2], 3)]
        {
            let began = Instant::now();
            let [grace, drained, rerouted] = seconds.map(Duration::from_secs);
            wait_within(grace, sleep(drained), sleep(rerouted)).await;
            assert_eq!(began.elapsed().as_secs(), expected, "{seconds:?}");
        }
    }
}
