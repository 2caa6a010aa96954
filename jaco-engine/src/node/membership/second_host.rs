//! Refuses to run on a second host with a copy of a node's data directory.
//!
//! The other members are asked before the node takes part in the cluster, so a copy changes nothing: neither the
//! addresses of the node, nor its tunnels, nor its containers. If no leader answers, the heartbeats find out later.

use std::{net::SocketAddr, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use jaco_control::control::{HEARTBEAT, LEASE};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeName,
    pb,
};
use jaco_raft::raft::{Member, Peer, PeerAnswer, PeerQuery};
use tokio::time::{Instant, sleep};

use super::session::heartbeat;
use crate::node::consensus::Consensus;

/// Maximum time for the members to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the members whether another host runs as this node, and returns its address. `addresses` are those of this
/// host: operator API and raft. If they have changed, waits until the leader knows for certain.
pub(super) async fn find_other_host(
    consensus: &Consensus,
    addresses: (SocketAddr, SocketAddr),
) -> Option<String> {
    let id = consensus.raft.id();
    let state = consensus.raft.state().newest();
    let has_moved = state.node(id)?.facts.api_addr != addresses.0;
    let members = state.nodes().map(|node| Peer { id: node.id, member: Member::of(node) });
    // Another host may answer at the former address of this node.
    let others = members.filter(|peer| !state.is_former_member(peer.id));
    let others: Vec<Peer> = others.filter(|peer| peer.id != id || has_moved).collect();
    let deadline = Instant::now() + LEASE * 2;
    loop {
        let reply = ask_leader(consensus, &others, addresses).await?;
        if reply.other_host.is_some() {
            return reply.other_host;
        }
        if !has_moved || !reply.unconfirmed || Instant::now() >= deadline {
            return None;
        }
        sleep(HEARTBEAT).await;
    }
}

/// Returns the answer of the leader, or of another host that runs as this node.
async fn ask_leader(
    consensus: &Consensus,
    others: &[Peer],
    addresses: (SocketAddr, SocketAddr),
) -> Option<pb::HeartbeatReply> {
    let ask = |peer| {
        let heartbeat = heartbeat(consensus.start, addresses, None);
        consensus.raft.ask_at(peer, PeerQuery::Heartbeat(heartbeat), ANSWER_TIMEOUT)
    };
    let mut answers: FuturesUnordered<_> = others.iter().map(ask).collect();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(PeerAnswer::Heartbeat(reply)) if reply.members.is_empty() => return Some(reply),
            // It does not lead, or does not answer.
            _ => {}
        }
    }
    None
}

/// Returns the error of every request to a host that was refused.
pub(super) fn refusal(node: &NodeName, here: SocketAddr, other_host: &str) -> ApiError {
    let message = format!(
        "{node} runs on another host, at {other_host}; this host, at {here}, \
         has a copy of its data directory and was refused"
    );
    let hint = "to add this host to the cluster, stop jacod, empty its data directory, \
                give it another `node_name`, start jacod and run `jaco node join`; \
                to replace the other host, stop that one and restart jacod here";
    ApiError::new(ErrorCode::NodeAlreadyMember, message).with("hint", hint)
}
