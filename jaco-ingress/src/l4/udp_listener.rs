//! Receives datagrams on all addresses of a host, and responds from the address that was asked.
//!
//! The kernel would choose the host's primary address, and a client of any other address would
//! discard the response.

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::AsRawFd as _,
};

use nix::{
    libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    },
};
use tokio::{io::Interest, net::UdpSocket};

/// The two ends of a client's datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct UdpClient {
    pub(super) address: SocketAddr,
    /// The address of this host that must respond. `None` leaves it to the kernel.
    local: Option<IpAddr>,
}

pub(super) struct UdpListener(UdpSocket);

impl UdpListener {
    pub(super) fn new(socket: UdpSocket) -> Self {
        // A socket for both families needs both options.
        let mut result = setsockopt(&socket, sockopt::Ipv4PacketInfo, &true);
        if socket.local_addr().is_ok_and(|address| address.is_ipv6()) {
            result = result.and(setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true));
        }
        if let Err(error) = result {
            tracing::warn!(%error, "a UDP port can respond only from the host's primary address");
        }
        Self(socket)
    }

    /// Waits for a datagram, and returns its length with its client.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, UdpClient)> {
        let mut control = nix::cmsg_space!(in_pktinfo, in6_pktinfo);
        let receive = || {
            let mut buffers = [IoSliceMut::new(buffer)];
            let socket = self.0.as_raw_fd();
            let message = recvmsg(socket, &mut buffers, Some(&mut control), MsgFlags::empty())?;

            let address = message.address.and_then(read_address);
            let address = address.ok_or(io::ErrorKind::InvalidData)?;
            let local = message.cmsgs()?.find_map(read_local_address);
            Ok((message.bytes, UdpClient { address, local }))
        };
        self.0.async_io(Interest::READABLE | Interest::ERROR, receive).await
    }

    /// Sends a datagram, unless that would block.
    pub(super) fn try_send(&self, datagram: &[u8], client: UdpClient) -> io::Result<usize> {
        let to = SockaddrStorage::from(client.address);
        let send = |control: &[ControlMessage<'_>]| {
            let buffers = [IoSlice::new(datagram)];
            Ok(sendmsg(self.0.as_raw_fd(), &buffers, control, MsgFlags::empty(), Some(&to))?)
        };

        match client.local {
            None => send(&[]),
            Some(IpAddr::V4(local)) => send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr { s_addr: u32::from_ne_bytes(local.octets()) },
                ipi_addr: in_addr { s_addr: 0 },
            })]),
            Some(IpAddr::V6(local)) => send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_ifindex: 0,
                ipi6_addr: in6_addr { s6_addr: local.octets() },
            })]),
        }
    }
}

fn read_address(address: SockaddrStorage) -> Option<SocketAddr> {
    match address.as_sockaddr_in() {
        Some(address) => Some((*address).into()),
        None => Some((*address.as_sockaddr_in6()?).into()),
    }
}

fn read_local_address(message: ControlMessageOwned) -> Option<IpAddr> {
    match message {
        // For a broadcast, this field has an address from which the host can respond.
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()).into())
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            let address = Ipv6Addr::from(info.ipi6_addr.s6_addr);
            let is_special = address.is_multicast()
                || address.is_unicast_link_local()
                || address.to_ipv4_mapped().is_some();
            if is_special { None } else { Some(address.into()) }
        }
        _ => None,
    }
}
