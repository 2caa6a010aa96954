//! Exchanges ARP or NDP messages on one interface.

use std::{
    io,
    net::{IpAddr, SocketAddrV6},
    os::fd::{AsRawFd as _, OwnedFd},
};

use nix::{
    ifaddrs::getifaddrs,
    sys::socket::{LinkAddr, bind, setsockopt, sockopt},
};
use rustix::{
    io::Errno,
    net::{
        AddressFamily, SendFlags, SocketFlags, SocketType, eth, ipproto, send, sendto, socket_with,
        sockopt::set_ipv6_multicast_loop,
    },
};
use tokio::{net::UdpSocket, time::timeout};

use super::{
    FloatingError, MacAddress, PROBE_TIMEOUT,
    packets::{NeighbourMessage, read_claim},
};

/// Neighbours accept only messages that no router has forwarded.
const HOP_LIMIT: i32 = 255;
const MAX_MESSAGE_BYTES: usize = 256;
/// More messages than fit into the queue of a socket.
const MAX_QUEUED_MESSAGES: usize = 4096;

/// An Ethernet interface that is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EthernetLink {
    pub(super) index: u32,
    pub(super) name: String,
    pub(super) mac: MacAddress,
}

/// A socket for the messages about one address.
#[derive(Debug)]
pub(super) struct NeighbourSocket {
    pub(super) link: EthernetLink,
    pub(super) address: IpAddr,
    /// A raw socket. Tokio has no type for it, but receives from it like from any datagram socket.
    socket: UdpSocket,
    /// A second interface of this host on the same network also answers for its addresses.
    own_macs: Vec<MacAddress>,
}

impl NeighbourSocket {
    pub(super) fn open(link: EthernetLink, address: IpAddr) -> Result<Self, FloatingError> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let opened = if address.is_ipv4() {
            socket_with(AddressFamily::PACKET, SocketType::RAW, flags, Some(eth::ARP))
        } else {
            socket_with(AddressFamily::INET6, SocketType::RAW, flags, Some(ipproto::ICMPV6))
        };

        match opened {
            Ok(socket) => Ok(Self::bind(socket, link, address)?),
            Err(Errno::PERM | Errno::ACCESS | Errno::AFNOSUPPORT) => Err(FloatingError::Forbidden),
            Err(other) => Err(FloatingError::Socket(other.into())),
        }
    }

    fn bind(socket: OwnedFd, link: EthernetLink, address: IpAddr) -> io::Result<Self> {
        let links: Vec<LinkAddr> =
            getifaddrs()?.filter_map(|entry| entry.address?.as_link_addr().copied()).collect();

        if address.is_ipv4() {
            let own = links.iter().find(|other| other.ifindex() == link.index as usize);
            bind(socket.as_raw_fd(), own.ok_or(Errno::NODEV)?)?;
        } else {
            setsockopt(&socket, sockopt::BindToDevice, &link.name.clone().into())?;
            setsockopt(&socket, sockopt::Ipv6MulticastHops, &HOP_LIMIT)?;
            set_ipv6_multicast_loop(&socket, false)?;
        }

        let own_macs = links.iter().filter_map(LinkAddr::addr).map(MacAddress).collect();
        Ok(Self { link, address, socket: UdpSocket::from_std(socket.into())?, own_macs })
    }

    pub(super) fn announce(&self) -> io::Result<()> {
        self.send(&NeighbourMessage::from_announcement(self.link.mac, self.address))
    }

    pub(super) async fn probe(&self) -> io::Result<Option<MacAddress>> {
        self.send(&NeighbourMessage::from_probe(self.link.mac, self.address))?;
        match timeout(PROBE_TIMEOUT, self.wait_for_claim()).await {
            Ok(claim) => claim.map(Some),
            Err(_) => Ok(None),
        }
    }

    fn send(&self, message: &NeighbourMessage) -> io::Result<()> {
        self.discard_queue();
        match message.group {
            None => send(&self.socket, &message.bytes, SendFlags::empty())?,
            Some(group) => {
                let to = SocketAddrV6::new(group, 0, 0, self.link.index);
                sendto(&self.socket, &message.bytes, SendFlags::empty(), &to)?
            }
        };
        Ok(())
    }

    /// Discards earlier claims, and the error that remains after the interface has been down.
    fn discard_queue(&self) {
        for _ in 0..MAX_QUEUED_MESSAGES {
            if rustix::io::read(&self.socket, &mut [0; 1]) == Err(Errno::AGAIN) {
                break;
            }
        }
    }

    async fn wait_for_claim(&self) -> io::Result<MacAddress> {
        let mut message = [0; MAX_MESSAGE_BYTES];
        loop {
            let length = self.socket.recv(&mut message).await?;
            if let Some(machine) = read_claim(&message[..length], self.address)
                && !self.own_macs.contains(&machine)
            {
                return Ok(machine);
            }
        }
    }
}
