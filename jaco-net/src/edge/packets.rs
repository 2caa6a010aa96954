//! Writes and reads the messages of ARP (RFC 5227) and of neighbour discovery (RFC 4861). Pure.
//!
//! For IPv4, a message is an Ethernet frame. For IPv6, it is an ICMPv6 message, to which the kernel
//! adds the checksum and the headers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::MacAddress;

/// The EtherType of ARP, and the types and lengths of Ethernet and IPv4 addresses.
const ARP_HEADER: [u8; 8] = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4];
const ARP_REQUEST: [u8; 2] = [0, 1];
const BROADCAST: [u8; 6] = [0xff; 6];

const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The flag that makes neighbours replace what they have cached.
const OVERRIDE: u8 = 0x20;
const SOURCE_OPTION: u8 = 1;
const TARGET_OPTION: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const SOLICITED_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);

/// A message to the neighbours.
pub(super) struct NeighbourMessage {
    pub(super) bytes: Vec<u8>,
    /// The multicast group of an IPv6 message.
    pub(super) group: Option<Ipv6Addr>,
}

impl NeighbourMessage {
    /// Asks which machine has an address.
    pub(super) fn from_probe(own: MacAddress, address: IpAddr) -> Self {
        match address {
            // Without a sender's address, no cache changes.
            IpAddr::V4(address) => write_arp(own, Ipv4Addr::UNSPECIFIED, address),
            IpAddr::V6(address) => {
                let head = [SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
                let bytes = [&head[..], &address.octets(), &[SOURCE_OPTION, 1], &own.0].concat();
                let group = SOLICITED_NODES.to_bits() | (address.to_bits() & 0xff_ffff);
                Self { bytes, group: Some(group.into()) }
            }
        }
    }

    /// States that this machine has an address.
    pub(super) fn from_announcement(own: MacAddress, address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => write_arp(own, address, address),
            IpAddr::V6(address) => {
                let head = [ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0];
                let bytes = [&head[..], &address.octets(), &[TARGET_OPTION, 1], &own.0].concat();
                Self { bytes, group: Some(ALL_NODES) }
            }
        }
    }
}

fn write_arp(own: MacAddress, sender: Ipv4Addr, target: Ipv4Addr) -> NeighbourMessage {
    let head = [&BROADCAST[..], &own.0, &ARP_HEADER, &ARP_REQUEST].concat();
    let bytes = [&head[..], &own.0, &sender.octets(), &[0; 6], &target.octets()].concat();
    NeighbourMessage { bytes, group: None }
}

/// Returns the machine that claims an address in a message.
pub(super) fn read_claim(message: &[u8], address: IpAddr) -> Option<MacAddress> {
    match address {
        IpAddr::V4(address) => {
            // Requests and replies both name their sender.
            let arp = message.get(2 * BROADCAST.len()..)?.strip_prefix(&ARP_HEADER)?;
            let (machine, rest) = arp.get(ARP_REQUEST.len()..)?.split_first_chunk()?;
            rest.starts_with(&address.octets()).then_some(MacAddress(*machine))
        }
        IpAddr::V6(address) => {
            let ([ADVERTISEMENT, ..], rest) = message.split_first_chunk::<8>()? else {
                return None;
            };
            let mut options = rest.strip_prefix(&address.octets())?;
            loop {
                // The length of an option is in units of eight bytes.
                match options {
                    [TARGET_OPTION, 1, rest @ ..] => return Some(MacAddress(*rest.first_chunk()?)),
                    [_, length @ 1..=255, ..] => {
                        options = options.get(usize::from(*length) * 8..)?
                    }
                    _ => return None,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_whole_announcement_claims_its_address(own: [u8; 6], address: IpAddr, noise: Vec<u8>) {
            prop_assume!(!address.is_unspecified());
            let own = MacAddress(own);
            let announcement = NeighbourMessage::from_announcement(own, address).bytes;
            prop_assert_eq!(read_claim(&announcement, address), Some(own));

            let probe = NeighbourMessage::from_probe(own, address).bytes;
            prop_assert_eq!(read_claim(&probe, address), None);
            for length in 0..32 {
                prop_assert_eq!(read_claim(&announcement[..length], address), None);
                read_claim(&[&announcement[..length], &noise].concat(), address);
            }
        }
    }
}
