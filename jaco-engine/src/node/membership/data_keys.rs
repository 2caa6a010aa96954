//! Makes the cluster's current data key available on this node. Fetches it from another member if it is
//! missing.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_raft::{
    enrol,
    raft::{Peer, PeerAnswer, PeerQuery},
    retry::Backoff,
};

/// Maximum time for another member to send its data keys.
const KEY_FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Follows the data key in the state until the state machine stops.
pub(crate) async fn sync_data_keys(membership: Arc<Membership>) {
    let mut state = membership.state.subscribe();
    let mut pauses = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
    let mut attempt = 0;
    loop {
        let wanted = state.newest().cluster().map(|cluster| cluster.data_key);
        if let Some(key) = wanted.filter(|key| membership.keyring.current() != Some(*key)) {
            if !membership.keyring.has(key) {
                fetch_keys(&membership, attempt).await;
                attempt += 1;
            }
            if membership.keyring.put_in_force(key).is_err() {
                tracing::warn!(
                    key,
                    "this node does not have the current data key yet; fetching it again"
                );
                tokio::time::sleep(pauses.pause()).await;
                continue;
            }
            pauses.reset();
        }
        if state.changed().await.is_err() {
            return;
        }
    }
}

/// Fetches the data keys from one of the other members, in turn.
async fn fetch_keys(membership: &Membership, attempt: usize) {
    let status = membership.raft.status().borrow().clone();
    let others: Vec<_> = status.members.iter().filter(|(id, _)| **id != membership.id).collect();
    let Some((id, seen)) = others.get(attempt % others.len().max(1)) else { return };
    let peer = Peer { id: **id, member: seen.member.clone() };
    let keys = match membership.raft.ask(&peer, PeerQuery::DataKeys, KEY_FETCH_TIMEOUT).await {
        Ok(PeerAnswer::DataKeys(reply)) => reply.keys,
        Ok(_) => return,
        Err(error) => {
            return tracing::warn!(node = %peer.member.name, %error, "cannot fetch data keys");
        }
    };
    for key in keys {
        let imported = enrol::data_key(key).map(|key| membership.keyring.import([key]));
        if !matches!(imported, Ok(Ok(()))) {
            tracing::warn!(?imported, node = %peer.member.name,
                "cannot import a data key from another node");
        }
    }
}
