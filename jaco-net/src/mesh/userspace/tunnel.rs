//! The protocol: peers, sessions and keys of the WireGuard in this process.
//!
//! Input is the desired state of the interface; output is packets between the [TUN interface](super::tun) and the [UDP
//! socket](super::udp). An unchanged peer keeps its session. A new key ends every session and changes nothing else.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use gotatun::{
    device::{Device, DeviceBuilder, Peer},
    x25519,
};
use jaco_model::sync::replace_if_different;
use tokio::sync::watch;

use super::{
    failure_signal::TunnelFailure,
    tun::{self, TunReader, TunWriter},
    udp::UdpPort,
};
use crate::{
    NetError,
    mesh::{MeshConfig, MeshKey, MeshPeer, PeerChange, PeerStatus, PrivateKey, changes},
};

/// Time limit for the library's tasks to release the UDP port.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The running protocol.
pub(super) struct Tunnel {
    device: Device<(UdpPort, TunWriter, TunReader)>,
    mtu: watch::Sender<u16>,
    failure: TunnelFailure,
    /// True if the socket is open. The library opens it only with the first peer.
    listening: bool,
    /// Closes when the UDP port is free again.
    port_owners: watch::Sender<()>,
}

/// The configuration and the status of each peer.
pub(super) type Peers = BTreeMap<MeshKey, (MeshPeer, PeerStatus)>;

impl Tunnel {
    /// Creates the interface and the protocol behind it, without peers. `changed` is notified when either fails.
    pub(super) async fn open(
        name: &str,
        key: &PrivateKey,
        config: &MeshConfig,
        changed: watch::Sender<u64>,
    ) -> Result<Self, NetError> {
        let failure = TunnelFailure::new(changed);
        let (mtu, known) = watch::channel(mtu_to_u16(config.mtu));
        let (writer, reader) = tun::open(name, known, failure.clone())?;
        let (port_owners, guard) = watch::channel(());
        let device = DeviceBuilder::new()
            .with_udp(UdpPort::new(failure.clone(), guard))
            .with_ip_pair(writer, reader)
            .with_private_key(x25519_secret(key))
            .with_listen_port(config.listen_port)
            .build()
            .await
            .map_err(|source| NetError::Refused { what: "interface", source: Box::new(source) })?;
        Ok(Self { device, mtu, failure, listening: false, port_owners })
    }

    /// Returns true while packets are read from the interface and from the network.
    pub(super) fn is_alive(&self) -> bool {
        !self.failure.is_reported()
    }

    pub(super) async fn port(&self) -> u16 {
        self.device.read(async |device| device.listen_port()).await
    }

    pub(super) async fn peers(&self) -> Peers {
        self.device.peers().await.into_iter().map(|held| peer_of(&held.peer, &held.stats)).collect()
    }

    /// Applies this key, port and set of peers. After an error, the tunnel must not be used again.
    pub(super) async fn change(
        &mut self,
        key: &PrivateKey,
        config: &MeshConfig,
        peers: &BTreeMap<MeshKey, MeshPeer>,
    ) -> Result<(), NetError> {
        self.mtu.send_if_modified(|mtu| replace_if_different(mtu, mtu_to_u16(config.mtu)));
        let held = self.peers().await.into_iter().map(|(key, (peer, _))| (key, peer)).collect();
        let changes = changes(&held, peers);
        let port = config.listen_port;
        // The key comes before the peers, because a new peer copies it.
        let written = self.device.write(async |device| {
            device.set_private_key(x25519_secret(key)).await;
            device.set_listen_port(port);
            for change in &changes {
                match change {
                    PeerChange::Remove(key) => {
                        device.remove_peer(&x25519_key(*key)).await;
                    }
                    PeerChange::Set(key, peer) => match held.get(key) {
                        None => {
                            device.add_peer(new_peer(*key, peer));
                        }
                        Some(before) => {
                            let change = |held: &mut _| update(held, before, peer);
                            device.modify_peer(&x25519_key(*key), change).await;
                        }
                    },
                }
            }
        });
        written.await.map_err(refused)?;
        if !self.listening && !peers.is_empty() {
            // The library opens its socket only when it is built with peers or resumed.
            self.device.suspend().await;
            self.device.resume().await.map_err(refused)?;
            self.listening = true;
        }
        Ok(())
    }

    /// Stops the protocol and frees its UDP port.
    pub(super) async fn stop(self) {
        self.device.stop().await;
        // The library drops its socket later, in other tasks. Until then, the next tunnel could not bind the port.
        if tokio::time::timeout(CLOSE_TIMEOUT, self.port_owners.closed()).await.is_err() {
            tracing::warn!("the UDP port of the stopped mesh is still in use");
        }
    }
}

fn refused(source: gotatun::device::Error) -> NetError {
    NetError::Refused { what: "peers", source: Box::new(source) }
}

/// Converts an MTU. Interfaces of this kind are limited to the largest IP packet.
fn mtu_to_u16(mtu: u32) -> u16 {
    mtu.try_into().unwrap_or(u16::MAX)
}

/// Returns the key in the type of the protocol's library, which wipes it when dropped.
fn x25519_secret(key: &PrivateKey) -> x25519::StaticSecret {
    x25519::StaticSecret::from(*key.expose())
}

fn x25519_key(key: MeshKey) -> x25519::PublicKey {
    x25519::PublicKey::from(key.0)
}

fn keepalive_seconds(pause: Option<Duration>) -> Option<u16> {
    pause.map(|pause| pause.as_secs().try_into().unwrap_or(u16::MAX)).filter(|pause| *pause > 0)
}

fn new_peer(key: MeshKey, peer: &MeshPeer) -> Peer {
    let mut new = Peer::new(x25519_key(key));
    new.endpoint = peer.endpoint;
    new.keepalive = keepalive_seconds(peer.keepalive);
    // The library has its own type for prefixes, with the same text format.
    new.allowed_ips =
        peer.allowed.iter().filter_map(|prefix| prefix.to_string().parse().ok()).collect();
    new
}

fn update(held: &mut gotatun::device::configure::PeerMut, before: &MeshPeer, peer: &MeshPeer) {
    held.set_keepalive(keepalive_seconds(peer.keepalive));
    if before.allowed != peer.allowed {
        held.clear_allowed_ips();
        let allowed = new_peer(MeshKey([0; 32]), peer).allowed_ips;
        held.add_allowed_ips(allowed);
    }
    // An unchanged endpoint is not set, because the peer may have moved since it was read.
    if before.endpoint != peer.endpoint {
        held.set_endpoint(peer.endpoint);
    }
}

fn peer_of(
    peer: &Peer,
    stats: &gotatun::device::configure::Stats,
) -> (MeshKey, (MeshPeer, PeerStatus)) {
    let prefix = |n: &_| format!("{n}").parse().ok();
    let held = MeshPeer {
        endpoint: peer.endpoint.map(canonical),
        allowed: peer.allowed_ips.iter().filter_map(prefix).collect(),
        keepalive: peer.keepalive.map(|seconds| Duration::from_secs(seconds.into())),
    };
    let status = PeerStatus {
        endpoint: held.endpoint,
        last_handshake: stats.last_handshake,
        received: stats.rx_bytes as u64,
        sent: stats.tx_bytes as u64,
    };
    (MeshKey(peer.public_key.to_bytes()), (held, status))
}

/// Converts an IPv4-mapped IPv6 address, which the dual-stack socket may report, to IPv4.
fn canonical(endpoint: SocketAddr) -> SocketAddr {
    SocketAddr::new(endpoint.ip().to_canonical(), endpoint.port())
}
