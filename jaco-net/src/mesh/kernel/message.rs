//! Encodes changes for the kernel's WireGuard and decodes its state. Pure.
//!
//! Input is changes of peers, or the attributes of a dump. Output is attributes, split so that each message fits, or
//! the state of the interface.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use ipnet::IpNet;
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute,
    WireguardPeer, WireguardPeerAttribute, WireguardPeerFlags,
};

use crate::mesh::{MeshKey, MeshPeer, PeerChange, PeerStatus, PrivateKey};

/// Maximum number of prefixes in one message. An attribute is limited to 64 KiB; 500 prefixes take at most 20 KiB.
const MAX_PREFIXES_PER_MESSAGE: usize = 500;
/// Maximum number of peers in one message. Each takes about 150 bytes.
const MAX_PEERS_PER_MESSAGE: usize = 100;

/// The state of the interface that WireGuard knows. The rest comes from rtnetlink.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct WireguardState {
    pub(super) public_key: Option<MeshKey>,
    pub(super) listen_port: u16,
    pub(super) peers: BTreeMap<MeshKey, MeshPeer>,
    pub(super) statuses: BTreeMap<MeshKey, PeerStatus>,
}

/// Builds the messages that change the interface; none if nothing differs.
///
/// Pass the key only if it changes: the messages contain it in the clear and are not wiped from memory.
pub(super) fn build_requests(
    key: Option<&PrivateKey>,
    port: Option<u16>,
    changes: &[PeerChange],
    held: &BTreeMap<MeshKey, MeshPeer>,
) -> Vec<Vec<WireguardAttribute>> {
    let mut first = Vec::new();
    first.extend(key.map(|key| WireguardAttribute::PrivateKey(*key.expose())));
    first.extend(port.map(WireguardAttribute::ListenPort));
    let mut requests = Vec::new();
    if !first.is_empty() {
        requests.push(first);
    }
    let mut peers = Vec::new();
    let mut prefixes = 0;
    for (peer, more) in changes.iter().flat_map(|change| split_change(change, held)) {
        if peers.len() >= MAX_PEERS_PER_MESSAGE || prefixes + more > MAX_PREFIXES_PER_MESSAGE {
            requests.push(vec![WireguardAttribute::Peers(std::mem::take(&mut peers))]);
            prefixes = 0;
        }
        peers.push(peer);
        prefixes += more;
    }
    if !peers.is_empty() {
        requests.push(vec![WireguardAttribute::Peers(peers)]);
    }
    requests
}

/// Splits one change so that its prefixes fit into messages. Returns each part with its number of prefixes.
fn split_change(
    change: &PeerChange,
    held: &BTreeMap<MeshKey, MeshPeer>,
) -> Vec<(WireguardPeer, usize)> {
    let (key, peer) = match change {
        PeerChange::Remove(key) => {
            return vec![(
                WireguardPeer(vec![key_of(*key), flag(WireguardPeerFlags::RemoveMe)]),
                0,
            )];
        }
        PeerChange::Set(key, peer) => (*key, peer),
    };
    let before = held.get(&key);
    let mut first = vec![key_of(key), flag(WireguardPeerFlags::ReplaceAllowedIps)];
    let keepalive =
        peer.keepalive.map_or(0, |pause| pause.as_secs().try_into().unwrap_or(u16::MAX));
    first.push(WireguardPeerAttribute::PersistentKeepalive(keepalive));
    // An unchanged endpoint is left out, because the peer may have moved since it was read.
    let endpoint = peer.endpoint.filter(|_| before.is_none_or(|b| b.endpoint != peer.endpoint));
    first.extend(endpoint.map(WireguardPeerAttribute::Endpoint));

    let allowed: Vec<WireguardAllowedIp> = peer.allowed.iter().map(allowed_ip).collect();
    let mut chunks = allowed.chunks(MAX_PREFIXES_PER_MESSAGE);
    let chunk = chunks.next().unwrap_or_default();
    first.push(WireguardPeerAttribute::AllowedIps(chunk.to_vec()));
    let mut pieces = vec![(WireguardPeer(first), chunk.len())];
    for chunk in chunks {
        let more = vec![
            key_of(key),
            flag(WireguardPeerFlags::UpdateOnly),
            WireguardPeerAttribute::AllowedIps(chunk.to_vec()),
        ];
        pieces.push((WireguardPeer(more), chunk.len()));
    }
    pieces
}

fn key_of(key: MeshKey) -> WireguardPeerAttribute {
    WireguardPeerAttribute::PublicKey(key.0)
}

fn flag(flag: WireguardPeerFlags) -> WireguardPeerAttribute {
    WireguardPeerAttribute::Flags(flag)
}

fn allowed_ip(prefix: &IpNet) -> WireguardAllowedIp {
    let family = match prefix {
        IpNet::V4(_) => WireguardAddressFamily::Ipv4,
        IpNet::V6(_) => WireguardAddressFamily::Ipv6,
    };
    WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(family),
        WireguardAllowedIpAttr::IpAddr(prefix.network()),
        WireguardAllowedIpAttr::Cidr(prefix.prefix_len()),
    ])
}

/// Parses a dump. `now` is the time since 1970; the kernel reports handshakes on the same clock.
pub(super) fn parse_state(attributes: &[WireguardAttribute], now: Duration) -> WireguardState {
    let mut held = WireguardState::default();
    for attribute in attributes {
        match attribute {
            WireguardAttribute::PublicKey(key) => held.public_key = Some(MeshKey(*key)),
            WireguardAttribute::ListenPort(port) => held.listen_port = *port,
            WireguardAttribute::Peers(peers) => {
                for peer in peers.iter() {
                    add_peer(&mut held, peer, now);
                }
            }
            _ => {}
        }
    }
    held
}

/// Adds a peer. A peer with many prefixes comes in several parts, which are merged.
fn add_peer(held: &mut WireguardState, peer: &WireguardPeer, now: Duration) {
    let key = peer.iter().find_map(|attribute| match attribute {
        WireguardPeerAttribute::PublicKey(key) => Some(MeshKey(*key)),
        _ => None,
    });
    let Some(key) = key else { return };
    let entry = held.peers.entry(key).or_insert_with(|| MeshPeer {
        endpoint: None,
        allowed: BTreeSet::new(),
        keepalive: None,
    });
    let status = held.statuses.entry(key).or_default();
    for attribute in peer.iter() {
        match attribute {
            WireguardPeerAttribute::Endpoint(endpoint) => {
                entry.endpoint = Some(*endpoint);
                status.endpoint = Some(*endpoint);
            }
            WireguardPeerAttribute::PersistentKeepalive(seconds) => {
                let pause = Duration::from_secs((*seconds).into());
                entry.keepalive = (*seconds > 0).then_some(pause);
            }
            WireguardPeerAttribute::AllowedIps(prefixes) => {
                entry.allowed.extend(prefixes.iter().filter_map(prefix_of));
            }
            WireguardPeerAttribute::LastHandshake(time) => {
                let since = Duration::from_secs(time.seconds.try_into().unwrap_or(0));
                status.last_handshake = (!since.is_zero()).then(|| now.saturating_sub(since));
            }
            WireguardPeerAttribute::RxBytes(bytes) => status.received = *bytes,
            WireguardPeerAttribute::TxBytes(bytes) => status.sent = *bytes,
            _ => {}
        }
    }
}

fn prefix_of(allowed: &WireguardAllowedIp) -> Option<IpNet> {
    let mut address: Option<IpAddr> = None;
    let mut length = None;
    for attribute in allowed.iter() {
        match attribute {
            WireguardAllowedIpAttr::IpAddr(ip) => address = Some(*ip),
            WireguardAllowedIpAttr::Cidr(cidr) => length = Some(*cidr),
            _ => {}
        }
    }
    IpNet::new(address?, length?).ok()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use netlink_packet_wireguard::WireguardTimeSpec;

    use super::*;

    fn peer(endpoint: Option<SocketAddr>, prefixes: u32) -> MeshPeer {
        let prefix = |n: u32| IpNet::new(Ipv4Addr::from((10 << 24) + (n << 8)).into(), 24).unwrap();
        let keepalive = Some(Duration::from_secs(25));
        MeshPeer { endpoint, allowed: (0..prefixes).map(prefix).collect(), keepalive }
    }

    /// Returns the state that the kernel has after these requests.
    fn apply_requests(requests: &[Vec<WireguardAttribute>]) -> WireguardState {
        parse_state(&requests.concat(), Duration::from_secs(1000))
    }

    #[test]
    fn what_is_told_is_what_is_read() {
        let endpoint = Some("192.0.2.1:51820".parse().unwrap());
        let peers = BTreeMap::from([
            (MeshKey([1; 32]), peer(endpoint, 3)),
            (MeshKey([2; 32]), MeshPeer { keepalive: None, ..peer(None, 0) }),
        ]);
        let changes = crate::mesh::changes(&BTreeMap::new(), &peers);
        let requests = build_requests(None, Some(51820), &changes, &BTreeMap::new());
        assert_eq!(requests.len(), 2);
        let held = apply_requests(&requests);
        assert_eq!((held.peers, held.listen_port), (peers, 51820));
    }

    #[test]
    fn nothing_to_change_is_nothing_to_say() {
        assert_eq!(build_requests(None, None, &[], &BTreeMap::new()), Vec::<Vec<_>>::new());
    }

    #[test]
    fn a_thousand_peers_and_a_peer_with_thousands_of_blocks_fit_into_messages() {
        let many = (0..1000u32).map(|n| {
            let mut key = [0; 32];
            key[..4].copy_from_slice(&n.to_be_bytes());
            (MeshKey(key), peer(None, 2))
        });
        let mut peers: BTreeMap<_, _> = many.collect();
        peers.insert(MeshKey([9; 32]), peer(None, 4000));
        let changes = crate::mesh::changes(&BTreeMap::new(), &peers);
        let requests = build_requests(None, None, &changes, &BTreeMap::new());
        for request in &requests {
            use netlink_packet_core::Emitable as _;
            assert!(request.as_slice().buffer_len() < 1 << 15, "{}", request.len());
        }
        assert_eq!(apply_requests(&requests).peers, peers);
    }

    #[test]
    fn an_endpoint_that_stays_is_not_told_again() {
        let endpoint = Some("192.0.2.1:51820".parse().unwrap());
        let before = BTreeMap::from([(MeshKey([1; 32]), peer(endpoint, 1))]);
        let after = BTreeMap::from([(MeshKey([1; 32]), peer(endpoint, 2))]);
        let changes = crate::mesh::changes(&before, &after);
        let reported = apply_requests(&build_requests(None, None, &changes, &before));
        assert_eq!(reported.peers[&MeshKey([1; 32])].endpoint, None);
        assert_eq!(reported.peers[&MeshKey([1; 32])].allowed.len(), 2);
    }

    #[test]
    fn handshakes_have_an_age_unless_there_was_none() {
        let at = |seconds| {
            let time = WireguardTimeSpec { seconds, nano_seconds: 0 };
            let peer = WireguardPeer(vec![
                key_of(MeshKey([1; 32])),
                WireguardPeerAttribute::LastHandshake(time),
            ]);
            let held = apply_requests(&[vec![WireguardAttribute::Peers(vec![peer])]]);
            held.statuses[&MeshKey([1; 32])].last_handshake
        };
        assert_eq!(at(0), None);
        assert_eq!(at(990), Some(Duration::from_secs(10)));
        assert_eq!(at(2000), Some(Duration::ZERO), "the clock was set back");
    }
}
