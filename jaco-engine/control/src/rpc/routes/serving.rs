//! Reports what a node serves to clients, and whether replicas are drained.
//!
//! [`OwnServing`] is a trait for the part of the node that has the proxy and the listeners.

use std::{net::IpAddr, sync::Arc, time::Duration};

use jaco_model::{
    error::ApiError,
    model::{Listener, Node, ServedDomain},
    pb::{self, relay_client::RelayClient},
};

use crate::rpc::{Api, Membership, OwnEdge, Peers, nodes::ask::with_time_limit, relay::relayed};

/// Time limit for a node to report what it serves.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time that a node waits for replicas to be drained before it reports that they are not.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between the checks for that.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Reports what this node serves to clients. The answers are in memory: no method waits.
pub trait OwnServing: Send + Sync {
    /// Returns the listeners by name: where each one listens, or why it does not.
    fn listeners(&self) -> Vec<Listener>;
    /// Returns what it serves for a domain. The empty domain has the routes for every name.
    fn domain(&self, domain: &str) -> ServedDomain;
    /// Returns true if these addresses are drained: a state of this index or a later one is in force that sends no
    /// clients to them, by a route, a port or a name, and none of their requests is in progress there. Tunnels and layer 4 connections are not waited
    /// for: they end when one of their ends closes them.
    fn led_away(&self, addresses: &[IpAddr], index: u64) -> bool;
    /// Returns the node's access to floating addresses and DNS records. By default, it has none.
    #[doc(hidden)]
    fn edge(&self) -> Option<Arc<dyn OwnEdge>> {
        None
    }
}

/// Waits for a limited time until these addresses are drained on this node. Returns true if they are.
pub async fn is_drained(own: &dyn OwnServing, addresses: &[IpAddr], index: u64) -> bool {
    let waiting = async {
        while !own.led_away(addresses, index) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(DRAIN_TIMEOUT, waiting).await.is_ok()
}

/// Asks another node whether these addresses are drained there.
pub async fn ask_if_drained(
    peers: &dyn Peers,
    node: &Node,
    addresses: &[IpAddr],
    index: u64,
) -> Result<bool, ApiError> {
    let asked = async {
        let mut client = RelayClient::new(peers.channel(node)?);
        let addresses = addresses.iter().map(IpAddr::to_string).collect();
        let answer = client.led_away(pb::RelayLedAway { addresses, index }).await;
        Ok(answer.map_err(|status| relayed(&node.name, status))?.into_inner().led_away)
    };
    with_time_limit(ANSWER_TIMEOUT, node, asked).await
}

/// Returns what this node serves: the listeners alone, or a domain too.
pub(in crate::rpc) fn of_this_node(api: &Api, domain: Option<&str>) -> ServedDomain {
    match domain {
        Some(domain) => api.serving.domain(domain),
        None => ServedDomain { listeners: api.serving.listeners(), ..ServedDomain::default() },
    }
}

/// Returns what a node serves: this one or another member.
pub(in crate::rpc) async fn of_node(
    api: &Api,
    membership: &Membership,
    node: &Node,
    domain: Option<&str>,
) -> Result<ServedDomain, ApiError> {
    if node.id == membership.id {
        return Ok(of_this_node(api, domain));
    }
    let asked = async {
        let mut client = RelayClient::new(api.peers.channel(node)?);
        let answer = client.serving(pb::RelayServing { domain: domain.map(str::to_owned) }).await;
        let served = answer.map_err(|status| relayed(&node.name, status))?.into_inner();
        served.try_into().map_err(ApiError::from)
    };
    with_time_limit(ANSWER_TIMEOUT, node, asked).await
}
