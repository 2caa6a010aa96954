//! The peers of a node, and the changes between two sets of them. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use ipnet::IpNet;

use super::MeshKey;
use crate::NetError;

/// Another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshPeer {
    /// The address of its WireGuard socket; absent until it is known.
    pub endpoint: Option<SocketAddr>,
    /// Its mesh address and the blocks of its containers.
    pub allowed: BTreeSet<IpNet>,
    /// Interval of packets that keep a NAT mapping open.
    pub keepalive: Option<Duration>,
}

/// The complete configuration of the mesh interface except for the private key. It replaces the previous one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeshConfig {
    /// Addresses of the interface.
    pub addresses: BTreeSet<IpNet>,
    /// The UDP port.
    pub listen_port: u16,
    /// The largest packet inside the tunnels.
    pub mtu: u32,
    /// The other nodes.
    pub peers: BTreeMap<MeshKey, MeshPeer>,
}

/// The status of a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The address to which packets are sent now: the configured one, or the one from which the last packet came.
    pub endpoint: Option<SocketAddr>,
    /// Time since the last handshake; `None` if there was none.
    pub last_handshake: Option<Duration>,
    /// Received bytes, including those of WireGuard itself.
    pub received: u64,
    /// Sent bytes, including those of WireGuard itself.
    pub sent: u64,
}

/// The lifetime of session keys in WireGuard. A peer without a newer handshake is not connected.
const SESSION_TIMEOUT: Duration = Duration::from_secs(180);

impl PeerStatus {
    /// Returns true if the peer had a handshake recently enough to exchange packets.
    #[must_use]
    pub fn connected(&self) -> bool {
        self.last_handshake.is_some_and(|age| age < SESSION_TIMEOUT)
    }
}

/// A change of one peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerChange {
    /// Adds or replaces the peer.
    Set(MeshKey, MeshPeer),
    /// Removes the peer.
    Remove(MeshKey),
}

impl MeshConfig {
    /// Checks that no two peers have the same addresses.
    ///
    /// # Errors
    /// [`NetError::OverlappingPeers`] for the first pair in order.
    pub fn check(&self) -> Result<(), NetError> {
        let mut all: Vec<(IpNet, MeshKey)> = Vec::new();
        for (key, peer) in &self.peers {
            all.extend(peer.allowed.iter().map(|prefix| (prefix.trunc(), *key)));
        }
        all.sort_by_key(|(prefix, _)| (prefix.network(), prefix.prefix_len()));
        let mut widest: Option<(IpNet, MeshKey)> = None;
        for (prefix, second) in all {
            match widest {
                Some((outer, first)) if outer.contains(&prefix) => {
                    if first != second {
                        return Err(NetError::OverlappingPeers { prefix, first, second });
                    }
                }
                _ => widest = Some((prefix, second)),
            }
        }
        Ok(())
    }
}

/// Returns the peers to configure: those of `desired`, but with learned endpoints where these are better.
///
/// - A peer without a configured endpoint keeps the learned one.
/// - A connected peer keeps its endpoint, unless the configured one has changed since the last call, which had
///   `applied`. After a start, `applied` is unknown.
/// - Any other peer gets the configured endpoint.
#[must_use]
pub fn settle(
    desired: &BTreeMap<MeshKey, MeshPeer>,
    applied: Option<&BTreeMap<MeshKey, MeshPeer>>,
    held: &BTreeMap<MeshKey, PeerStatus>,
) -> BTreeMap<MeshKey, MeshPeer> {
    let settled = |key: &MeshKey, peer: &MeshPeer| {
        let allowed = peer.allowed.iter().map(IpNet::trunc).collect();
        let status = held.get(key);
        let learned = status.and_then(|status| status.endpoint);
        let before = applied.and_then(|peers| peers.get(key));
        let reconfigured = before.is_some_and(|before| before.endpoint != peer.endpoint);
        let roams = status.is_some_and(PeerStatus::connected) && !reconfigured;
        let endpoint = if roams { learned.or(peer.endpoint) } else { peer.endpoint.or(learned) };
        MeshPeer { endpoint, allowed, keepalive: peer.keepalive }
    };
    desired.iter().map(|(key, peer)| (*key, settled(key, peer))).collect()
}

/// Returns the changes from `old` to `new`. Removals come first, so that a block that moves from one peer to another
/// never belongs to both.
#[must_use]
pub fn changes(
    old: &BTreeMap<MeshKey, MeshPeer>,
    new: &BTreeMap<MeshKey, MeshPeer>,
) -> Vec<PeerChange> {
    let removed = old.keys().filter(|key| !new.contains_key(*key)).copied();
    let set = new.iter().filter(|(key, peer)| old.get(*key) != Some(*peer));
    removed
        .map(PeerChange::Remove)
        .chain(set.map(|(key, peer)| PeerChange::Set(*key, peer.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(allowed: &str) -> MeshPeer {
        let allowed = [allowed.parse().unwrap()].into();
        MeshPeer { endpoint: None, allowed, keepalive: Some(Duration::from_secs(25)) }
    }

    #[test]
    fn only_differences_become_changes_and_removals_come_first() {
        let key = |n| MeshKey([n; 32]);
        let old = [(key(1), peer("10.0.1.0/24")), (key(9), peer("10.0.9.0/24"))].into();
        let new = [(key(1), peer("10.0.1.0/24")), (key(2), peer("10.0.9.0/24"))].into();
        let expected =
            vec![PeerChange::Remove(key(9)), PeerChange::Set(key(2), peer("10.0.9.0/24"))];
        assert_eq!(changes(&old, &new), expected);
        assert_eq!(changes(&new, &new), []);
    }

    /// Returns the endpoint after `settle`, for a peer with a desired, a previously applied and a current endpoint.
    fn settled(desired: Option<&str>, applied: Option<&str>, held: &PeerStatus) -> String {
        let at = |endpoint: Option<&str>| {
            let endpoint = endpoint.map(|e| e.parse().unwrap());
            BTreeMap::from([(MeshKey([1; 32]), MeshPeer { endpoint, ..peer("10.0.1.0/24") })])
        };
        let held = BTreeMap::from([(MeshKey([1; 32]), held.clone())]);
        let applied = applied.map(|endpoint| at(Some(endpoint)));
        let settled = settle(&at(desired), applied.as_ref(), &held);
        let endpoint = settled[&MeshKey([1; 32])].endpoint;
        endpoint.map_or("none".to_owned(), |e| e.to_string())
    }

    #[test]
    fn where_a_peer_was_heard_from_counts() {
        let here = "192.0.2.1:1";
        let there = "192.0.2.2:2";
        let heard = "198.51.100.9:9";
        let mut held = PeerStatus { endpoint: Some(heard.parse().unwrap()), ..Default::default() };
        assert_eq!(settled(None, None, &held), heard, "the learned endpoint is kept");
        assert_eq!(settled(Some(here), Some(here), &held), here, "the peer is not connected");

        held.last_handshake = Some(Duration::from_secs(100));
        assert_eq!(
            settled(Some(here), Some(here), &held),
            heard,
            "the peer is connected elsewhere"
        );
        assert_eq!(settled(Some(here), None, &held), heard, "the same after a restart");
        assert_eq!(settled(Some(there), Some(here), &held), there, "the peer moved");
        assert_eq!(settled(None, Some(here), &held), heard);

        held.last_handshake = Some(Duration::from_secs(200));
        assert_eq!(settled(Some(here), Some(here), &held), here, "the peer is no longer connected");
        assert_eq!(settled(None, None, &PeerStatus::default()), "none");
    }

    #[test]
    fn a_block_with_two_owners_is_refused() {
        let mut config = MeshConfig::default();
        config.peers.insert(MeshKey([1; 32]), peer("10.0.0.0/16"));
        config.peers.insert(MeshKey([2; 32]), peer("10.0.4.0/24"));
        assert!(matches!(config.check(), Err(NetError::OverlappingPeers { .. })));
    }
}
