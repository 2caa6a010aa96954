//! Ethernet frames with which a container finds its gateway and sends a query. Pure.
//!
//! Covers only ARP and UDP over IPv4. Received checksums are not verified, because the kernel leaves them out of packets
//! that stay on this host.

use std::net::{Ipv4Addr, SocketAddrV4};

/// The hardware address of an interface.
pub(super) type HardwareAddress = [u8; 6];

const BROADCAST: HardwareAddress = [0xff; 6];
const HEADER_BYTES: usize = 14;
const ARP: [u8; 2] = [0x08, 0x06];
const IPV4: [u8; 2] = [0x08, 0x00];
/// The formats of hardware and protocol addresses in ARP packets, followed by the operation.
const ARP_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
const ARP_REPLY: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 2];
const IP_HEADER_BYTES: usize = 20;
const UDP: u8 = 17;
const ICMP: u8 = 1;
const UDP_HEADER_BYTES: usize = 8;

/// A received frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReceivedFrame<'f> {
    Icmp {
        source: Ipv4Addr,
    },
    /// The interface with this hardware address has the address.
    ArpReply {
        hardware: HardwareAddress,
        address: Ipv4Addr,
    },
    /// A UDP packet.
    Datagram {
        source: SocketAddrV4,
        content: &'f [u8],
    },
}

impl<'f> ReceivedFrame<'f> {
    /// Parses a frame; `None` if it is of another kind.
    pub(super) fn read(frame: &'f [u8]) -> Option<Self> {
        let kind: &[u8; 2] = frame.get(HEADER_BYTES - 2..)?.first_chunk()?;
        let packet = frame.get(HEADER_BYTES..)?;
        match *kind {
            ARP if packet.starts_with(&ARP_REPLY) => {
                let sender = packet.get(ARP_REPLY.len()..)?;
                let hardware: &HardwareAddress = sender.first_chunk()?;
                let address = address_at(sender, hardware.len())?;
                Some(Self::ArpReply { hardware: *hardware, address })
            }
            IPV4 if packet.get(9) == Some(&ICMP) => {
                Some(Self::Icmp { source: address_at(packet, 12)? })
            }
            IPV4 if packet.get(9) == Some(&UDP) => {
                let header_bytes = 4 * usize::from(packet.first()? & 0x0f);
                let datagram = packet.get(header_bytes..)?;
                let number = |at: usize| {
                    datagram.get(at..)?.first_chunk().map(|bytes| u16::from_be_bytes(*bytes))
                };
                let source = SocketAddrV4::new(address_at(packet, 12)?, number(0)?);
                let content = datagram.get(UDP_HEADER_BYTES..number(4)?.into())?;
                Some(Self::Datagram { source, content })
            }
            _ => None,
        }
    }
}

fn address_at(bytes: &[u8], at: usize) -> Option<Ipv4Addr> {
    let address: &[u8; 4] = bytes.get(at..)?.first_chunk()?;
    Some(Ipv4Addr::from(*address))
}

/// Writes the question which interface has the address `target`.
pub(super) fn arp_request(own: HardwareAddress, source: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    let source = source.octets();
    let target = target.octets();
    [&BROADCAST[..], &own, &ARP, &ARP_REQUEST, &own, &source, &[0; 6], &target].concat()
}

/// Writes a UDP packet from the first to the second address.
pub(super) fn datagram(
    hardware: [HardwareAddress; 2],
    [source, destination]: [SocketAddrV4; 2],
    content: &[u8],
) -> Vec<u8> {
    let length =
        |headers: usize| u16::try_from(headers + content.len()).unwrap_or(u16::MAX).to_be_bytes();
    // No options and fragments, and a lifetime of 64 hops.
    let [high, low] = length(IP_HEADER_BYTES + UDP_HEADER_BYTES);
    let fixed = [0x45, 0, high, low, 0, 0, 0x40, 0, 64, UDP, 0, 0];
    let mut ip = [&fixed[..], &source.ip().octets(), &destination.ip().octets()].concat();
    let sum = checksum(&ip).to_be_bytes();
    ip[10..12].copy_from_slice(&sum);
    let ports = [source.port().to_be_bytes(), destination.port().to_be_bytes()].concat();
    let [from, to] = hardware;
    // A UDP checksum of zero means that there is none.
    let udp = [&ports[..], &length(UDP_HEADER_BYTES), &[0, 0], content].concat();
    [&to[..], &from, &IPV4, &ip, &udp].concat()
}

/// Returns the checksum of an IP header whose checksum is zero.
fn checksum(header: &[u8]) -> u16 {
    let words = header.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word)));
    let sum: u32 = words.sum();
    let carried = (sum & 0xffff) + (sum >> 16);
    let carried = (carried & 0xffff) + (carried >> 16);
    !u16::try_from(carried).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: HardwareAddress = [0xfe, 1, 2, 3, 4, 5];
    const GATEWAY: HardwareAddress = [2, 0x6a, 0x61, 0x63, 0x6f, 1];

    #[test]
    fn a_header_has_the_checksum_of_the_textbook() {
        let header = [
            0x45, 0, 0, 0x73, 0, 0, 0x40, 0, 0x40, 0x11, 0, 0, 0xc0, 0xa8, 0, 1, 0xc0, 0xa8, 0,
            0xc7,
        ];
        assert_eq!(checksum(&header), 0xb861);
    }

    #[test]
    fn what_is_sent_is_read_at_the_other_end() {
        let [source, destination]: [SocketAddrV4; 2] =
            ["10.244.0.200:5353", "10.244.0.1:53"].map(|address| address.parse().unwrap());
        let frame = datagram([OWN, GATEWAY], [source, destination], b"hello");
        assert_eq!((&frame[..6], &frame[6..12]), (&GATEWAY[..], &OWN[..]));
        let padded = [&frame[..], &[0; 9]].concat();
        for frame in [&frame, &padded] {
            let expected = ReceivedFrame::Datagram { source, content: b"hello" };
            assert_eq!(ReceivedFrame::read(frame), Some(expected));
        }
        for end in 0..frame.len() {
            assert_eq!(ReceivedFrame::read(&frame[..end]), None, "{end}");
        }
    }

    #[test]
    fn the_owner_of_an_address_says_so() {
        let [own, gateway] = [[10, 244, 0, 200], [10, 244, 0, 1]].map(Ipv4Addr::from);
        let request = arp_request(OWN, own, gateway);
        assert_eq!((request.len(), ReceivedFrame::read(&request)), (42, None));
        let mut reply = arp_request(GATEWAY, gateway, own);
        reply[21] = 2;
        let expected = ReceivedFrame::ArpReply { hardware: GATEWAY, address: gateway };
        assert_eq!(ReceivedFrame::read(&reply), Some(expected));
    }
}
