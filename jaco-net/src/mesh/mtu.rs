//! Computes the MTU of the mesh. Pure.
//!
//! Input is the MTU of the path to each peer, from the routing table. Output is the MTU of the mesh interface, which
//! the bridges of the containers use, too.

use std::net::IpAddr;

/// The smallest MTU of the mesh. IPv6 requires it, and every path of the Internet supports it.
pub const MIN_MTU: u32 = 1280;
/// The assumed MTU of an unknown path.
const ETHERNET_MTU: u32 = 1500;
/// Size of the UDP header, the header of a WireGuard data message and its authentication tag.
const TUNNEL_OVERHEAD: u32 = 8 + 16 + 16;

/// The path to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Path {
    /// The address of the peer.
    pub endpoint: IpAddr,
    /// The largest packet that reaches the peer without fragmentation.
    pub mtu: u32,
}

/// Returns the number of bytes that WireGuard adds to a packet to this address.
#[must_use]
pub fn overhead(endpoint: IpAddr) -> u32 {
    let header = match endpoint.to_canonical() {
        IpAddr::V4(_) => 20,
        IpAddr::V6(_) => 40,
    };
    header + TUNNEL_OVERHEAD
}

/// Returns the MTU with which a packet to any peer fits into one datagram.
///
/// This is the MTU of the narrowest path, because an interface has a single MTU, and a packet that is too large for a
/// path may be lost without an ICMP error.
#[must_use]
pub fn mesh_mtu(paths: impl IntoIterator<Item = Path>) -> u32 {
    let inside = |path: Path| path.mtu.saturating_sub(overhead(path.endpoint));
    let narrowest = paths.into_iter().map(inside).min();
    // Without peers, the MTU fits both address families.
    narrowest.unwrap_or(ETHERNET_MTU - 40 - TUNNEL_OVERHEAD).max(MIN_MTU)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mtu(paths: &[(&str, u32)]) -> u32 {
        mesh_mtu(paths.iter().map(|(to, mtu)| Path { endpoint: to.parse().unwrap(), mtu: *mtu }))
    }

    #[test]
    fn the_overhead_is_that_of_the_family() {
        assert_eq!(mtu(&[("192.0.2.1", 1500)]), 1440);
        assert_eq!(mtu(&[("2001:db8::1", 1500)]), 1420);
        assert_eq!(mtu(&[("::ffff:192.0.2.1", 1500)]), 1440);
    }

    #[test]
    fn jumbo_frames_and_overlays_are_used_as_they_are() {
        assert_eq!(mtu(&[("192.0.2.1", 9000), ("192.0.2.2", 9000)]), 8940);
        assert_eq!(mtu(&[("192.0.2.1", 1450)]), 1390);
    }

    #[test]
    fn the_narrowest_path_counts() {
        assert_eq!(mtu(&[("192.0.2.1", 9000), ("192.0.2.2", 1450), ("2001:db8::1", 1500)]), 1390);
    }

    #[test]
    fn it_is_never_below_what_ipv6_needs_and_has_a_value_without_peers() {
        assert_eq!(mtu(&[("192.0.2.1", 576)]), 1280);
        assert_eq!(mtu(&[("192.0.2.1", 0)]), 1280);
        assert_eq!(mtu(&[]), 1420);
    }
}
