//! Asks every node whether it still sends clients' requests to a replica of this node, before the replica is
//! stopped.
//!
//! This module decides nothing: [`DrainingReplicas`](crate::assignment::DrainingReplicas) decides which replicas keep running, and
//! for how long.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_api::model::{EndpointMode, Node, NodeCondition};

use crate::{
    assignment::DrainRequest,
    rpc::{Membership, OwnServing, Peers, ask_if_drained, is_drained},
};

/// Time for a replica to accept the last connections that were sent to it. Closing its listener would reset them.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The same for a replica whose own address clients may have cached for the second that a DNS answer is valid.
const DNS_CACHE_DELAY: Duration = Duration::from_millis(1_100);

/// Access to the ingress of this node and of the other nodes.
#[derive(Clone)]
pub(crate) struct DrainProbe {
    pub(crate) serving: Arc<dyn OwnServing>,
    pub(crate) peers: Arc<dyn Peers>,
}

impl DrainProbe {
    /// Waits until no node sends requests to the replica and none is in progress, but not longer than the
    /// replica's stop grace period. Nodes that do not answer are ignored.
    pub(crate) async fn wait_until_drained(
        &self,
        membership: &Membership,
        index: u64,
        leaving: DrainRequest,
    ) -> DrainRequest {
        let state = membership.state.newest();
        let nodes = state.nodes().filter(|node| node.condition != NodeCondition::Down);
        let checks = nodes.map(|node| async {
            while !self.is_drained_on(membership, node, index, &leaving).await {}
        });
        let service = state.replica(&leaving.id).and_then(|replica| state.service_of(replica));
        let is_cached = service.is_some_and(|s| s.schedule.endpoint != EndpointMode::Vip);
        let drained = async {
            join_all(checks).await;
            tokio::time::sleep(if is_cached { DNS_CACHE_DELAY } else { ACCEPT_DELAY }).await;
        };
        let grace = leaving.grace.to_std();
        if tokio::time::timeout(grace, drained).await.is_err() {
            tracing::info!(replica = %leaving.id,
                "stopping a replica with requests in progress: the grace period has ended");
        }
        leaving
    }

    async fn is_drained_on(
        &self,
        membership: &Membership,
        node: &Node,
        index: u64,
        leaving: &DrainRequest,
    ) -> bool {
        if node.id == membership.id {
            return is_drained(&*self.serving, &leaving.addresses, index).await;
        }
        let answer = ask_if_drained(&*self.peers, node, &leaving.addresses, index).await;
        answer.unwrap_or_else(|error| {
            tracing::debug!(%error,
                "cannot ask a node whether it still sends requests to a replica");
            true
        })
    }
}
