//! Measures the largest packet that passes through the tunnel to a peer and back.
//!
//! Sends packets that may not be fragmented, up to the full MTU of the mesh, to the responder of the peer. The
//! responder returns some of them at full length and only acknowledges the others, which tells in which direction
//! packets are lost. If a path drops large packets without an ICMP error, connections open and then hang.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use jaco_model::model::{Check, Finding};
use rustix::net::sockopt::{
    Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery, set_ip_mtu_discover, set_ipv6_mtu_discover,
};
use tokio::{
    net::UdpSocket,
    time::{Instant, timeout_at},
};

use super::{
    DesiredMesh, DesiredPeer, own_address,
    wire::{EthernetFrame, FRAME_BYTES, FrameKind},
};
use crate::MeshKey;

/// Time limit for all answers.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1800);
/// Time after which missing packets are sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(300);
/// The number of sizes to try between [`MIN_MESH_MTU`] and the MTU of the mesh.
const MAX_INTERMEDIATE_SIZES: u32 = 10;
/// The smallest MTU of a mesh, see [`crate::mesh::mtu`].
const MIN_MESH_MTU: u32 = 1280;
/// Sizes below the minimum, which show how small packets must be.
const SMALL_SIZES: [u32; 2] = [576, 128];

/// The largest packets that arrived, in bytes inside the tunnel.
#[derive(Debug, Default, PartialEq, Eq)]
struct ReceivedSizes {
    /// The largest packet that arrived at the peer.
    there: Option<u32>,
    /// The largest packet that arrived at the peer and came back.
    back: Option<u32>,
}

/// Checks that packets of the full MTU reach one peer and come back.
pub(super) async fn check(mesh: &DesiredMesh, key: &MeshKey, peer: &DesiredPeer) -> Finding {
    let skipped = |why: String| Finding::skipped(Check::PathMtu, &peer.name, why);
    let Some(own) = own_address(mesh, peer.address) else {
        let address = peer.address;
        return skipped(format!("this node has no mesh address of the same family as {address}"));
    };
    let to = SocketAddr::new(peer.address, mesh.probe_port);
    match measure(own, to, mesh.config.mtu).await {
        Ok(arrived) => {
            let endpoint = mesh.config.peers.get(key).and_then(|peer| peer.endpoint);
            judge(mesh.config.mtu, peer, endpoint, &arrived)
        }
        Err(error) => {
            skipped(format!("no packet can be sent: {error}: see the checks mesh and route"))
        }
    }
}

/// Makes a socket send packets that may not be fragmented, whatever path MTU the kernel knows.
pub(super) fn forbid_fragmentation(socket: &UdpSocket, own: IpAddr) -> io::Result<()> {
    match own {
        IpAddr::V4(_) => set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::PROBE)?,
        IpAddr::V6(_) => set_ipv6_mtu_discover(socket, Ipv6PathMtuDiscovery::PROBE)?,
    }
    Ok(())
}

/// Returns the size of the IP and UDP headers.
fn headers(own: IpAddr) -> u32 {
    if own.is_ipv4() { 28 } else { 48 }
}

/// Returns the sizes to try, the largest first.
fn sizes(mtu: u32) -> Vec<u32> {
    let step = (mtu.saturating_sub(MIN_MESH_MTU) / MAX_INTERMEDIATE_SIZES).max(20);
    let between = (1..MAX_INTERMEDIATE_SIZES).map(|n| mtu.saturating_sub(n * step));
    let between = between.take_while(|size| *size > MIN_MESH_MTU);
    let rest = [MIN_MESH_MTU].into_iter().chain(SMALL_SIZES).filter(|size| *size < mtu);
    [mtu].into_iter().chain(between).chain(rest).collect()
}

/// Sends packets of all sizes until the largest has come back or the time limit is over.
async fn measure(own: IpAddr, to: SocketAddr, mtu: u32) -> io::Result<ReceivedSizes> {
    let socket = UdpSocket::bind(SocketAddr::new(own, 0)).await?;
    forbid_fragmentation(&socket, own)?;
    socket.connect(to).await?;
    let end = Instant::now() + PROBE_TIMEOUT;
    let mut arrived = ReceivedSizes::default();
    let mut asked = BTreeMap::new();
    let mut answer = vec![0; usize::from(u16::MAX)];
    // The full size nearly always passes at once. The other sizes are sent only if it does not.
    let mut sizes_now = vec![mtu, SMALL_SIZES[1]];
    while Instant::now() < end {
        let open = |size: &u32, largest: Option<u32>| largest.is_none_or(|largest| *size > largest);
        for size in std::mem::replace(&mut sizes_now, sizes(mtu)) {
            let kinds = [(FrameKind::Echo, arrived.back), (FrameKind::Ping, arrived.there)];
            for (kind, largest) in kinds {
                if open(&size, largest) {
                    let frame = EthernetFrame::new(kind, rand::random());
                    asked.insert(frame.number, size);
                    let length = size.saturating_sub(headers(own)) as usize;
                    // A packet that the interface refuses counts as lost. If the queue was full, the next round sends
                    // it again.
                    let _lost = socket.send(&frame.padded(length)).await;
                }
            }
        }
        let round = end.min(Instant::now() + RESEND_INTERVAL);
        while let Ok(received) = timeout_at(round, socket.recv(&mut answer)).await {
            // Nothing listens on that port: the probe reports it.
            let Ok(received) = received else { continue };
            let Some(frame) = EthernetFrame::read(&answer[..received]) else { continue };
            let Some(size) = asked.get(&frame.number).copied() else { continue };
            arrived.there = arrived.there.max(Some(size));
            if received > FRAME_BYTES {
                arrived.back = arrived.back.max(Some(size));
            }
            if arrived.back == Some(mtu) {
                return Ok(arrived);
            }
        }
    }
    Ok(arrived)
}

fn judge(
    mtu: u32,
    peer: &DesiredPeer,
    endpoint: Option<SocketAddr>,
    arrived: &ReceivedSizes,
) -> Finding {
    let name = &peer.name;
    if arrived.back == Some(mtu) {
        return Finding::ok(Check::PathMtu, name);
    }
    let Some(there) = arrived.there else {
        let why = "no packet of any size gets through: see the check probe";
        return Finding::skipped(Check::PathMtu, name, why);
    };
    let back = arrived.back.unwrap_or_default();
    let lost = if there == mtu {
        format!("packets of {mtu} bytes get to {name} and are lost on the way back")
    } else {
        format!("packets of {mtu} bytes are lost on the way to {name}")
    };
    let cause = format!("{lost}; {back} get through in both directions");
    // The overhead of WireGuard, see `mesh_mtu`.
    let around = if endpoint.is_some_and(|endpoint| endpoint.is_ipv6()) { 80 } else { 60 };
    let fix = format!(
        "something between the hosts drops large packets and does not say so: \
         allow ICMP \"fragmentation needed\" and \"packet too big\" there, or set the real MTU on \
         the interface towards {name}, about {} (`ip link set dev … mtu`): the mesh adapts to it",
        back + around
    );
    Finding::failed(Check::PathMtu, name, cause, fix)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    #[test]
    fn the_full_size_is_tried_first_and_sizes_fall() {
        for mtu in [1280, 1281, 1380, 1420, 8940] {
            let sizes = sizes(mtu);
            assert_eq!(sizes[0], mtu);
            assert!(sizes.is_sorted_by(|a, b| a > b), "{sizes:?}");
            assert!(sizes.len() <= 14 && sizes.ends_with(&[576, 128]), "{sizes:?}");
        }
    }

    #[test]
    fn the_direction_and_what_passes_are_told() {
        let peer =
            DesiredPeer { name: "node-b".parse().unwrap(), address: "10.243.0.2".parse().unwrap() };
        let judged = |there, back| judge(1420, &peer, None, &ReceivedSizes { there, back }).outcome;
        assert_eq!(judged(Some(1420), Some(1420)), FindingOutcome::Ok);
        assert!(matches!(judged(None, None), FindingOutcome::Skipped { .. }));
        let FindingOutcome::Failed { cause, fix } = judged(Some(1340), Some(1340)) else {
            panic!("the packet was not lost");
        };
        let desired = "packets of 1420 bytes are lost on the way to node-b; 1340 get through in both directions";
        assert_eq!(cause, desired);
        assert!(fix.contains("about 1400"), "{fix}");
        let FindingOutcome::Failed { cause, .. } = judged(Some(1420), Some(1280)) else {
            panic!("the packet was not lost");
        };
        assert!(
            cause.starts_with("packets of 1420 bytes get to node-b and are lost on the way back"),
            "{cause}"
        );
    }
}
