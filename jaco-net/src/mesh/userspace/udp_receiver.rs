//! Receives the datagrams of the mesh.
//!
//! gotatun has a receiver too, but its buffer takes 25 MiB, and its pool keeps the packets of the
//! largest burst for good, which adds up to 16 MiB.

use std::{
    collections::VecDeque,
    io::{self, IoSliceMut},
    net::SocketAddr,
    os::fd::AsRawFd as _,
};

use gotatun::{
    packet::{Packet, PacketBufPool},
    udp::{UdpRecv, socket::UdpSocket},
};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg};
use tokio::io::Interest;

use super::{failure_signal::TunnelFailure, udp::PortGuard};

/// The most that the kernel returns for one call, as one datagram or as several that it has joined.
const MAX_RECEIVE_BYTES: usize = 64 << 10;

pub(super) struct UdpReceiver {
    socket: UdpSocket,
    buffer: Box<[u8]>,
    /// Space for the control message with the size of joined datagrams.
    control: Vec<u8>,
    /// The rest of the datagrams from the last call.
    received: VecDeque<(Packet, SocketAddr)>,
    failure: TunnelFailure,
    _guard: PortGuard,
}

impl UdpReceiver {
    pub(super) fn new(socket: UdpSocket, failure: TunnelFailure, guard: PortGuard) -> Self {
        if let Err(error) = socket.enable_udp_gro() {
            tracing::debug!(%error, "the kernel delivers the datagrams of the mesh one by one");
        }
        Self {
            socket,
            buffer: vec![0; MAX_RECEIVE_BYTES].into(),
            control: nix::cmsg_space!(i32),
            received: VecDeque::new(),
            failure,
            _guard: guard,
        }
    }

    /// Waits for datagrams from one sender, and queues them. Empty datagrams are dropped.
    async fn receive(&mut self) -> io::Result<()> {
        let socket = self.socket.socket();
        let receive = || {
            let mut buffers = [IoSliceMut::new(&mut self.buffer)];
            let control = Some(&mut self.control[..]);
            let message =
                recvmsg(socket.as_raw_fd(), &mut buffers, control, MsgFlags::MSG_DONTWAIT)?;
            let Some(source) = message.address.as_ref().and_then(read_address) else {
                return Ok(());
            };

            let length = message.bytes;
            let segment_bytes = message.cmsgs()?.find_map(|control| match control {
                ControlMessageOwned::UdpGroSegments(size) => usize::try_from(size).ok(),
                _ => None,
            });
            let segment_bytes = segment_bytes.filter(|size| *size > 0).unwrap_or(MAX_RECEIVE_BYTES);
            for datagram in self.buffer[..length].chunks(segment_bytes) {
                self.received.push_back((Packet::copy_from(datagram), source));
            }
            Ok(())
        };
        socket.async_io(Interest::READABLE, receive).await
    }
}

impl UdpRecv for UdpReceiver {
    type RecvManyBuf = ();

    async fn recv_from(&mut self, _: &mut PacketBufPool) -> io::Result<(Packet, SocketAddr)> {
        loop {
            if let Some(datagram) = self.received.pop_front() {
                return Ok(datagram);
            }
            self.receive().await.inspect_err(|_| self.failure.report())?;
        }
    }
}

fn read_address(stored: &SockaddrStorage) -> Option<SocketAddr> {
    let mut address = match stored.as_sockaddr_in() {
        Some(ipv4) => SocketAddr::from(*ipv4),
        None => SocketAddr::from(*stored.as_sockaddr_in6()?),
    };
    // A socket for both families shows IPv4 senders as IPv6 addresses.
    address.set_ip(address.ip().to_canonical());
    Some(address)
}

#[cfg(test)]
mod tests {
    use gotatun::udp::socket::SockOpt;
    use jaco_test_machine::reserve_address;
    use nix::sys::socket::{setsockopt, sockopt::UdpGsoSegment};
    use tokio::sync::watch;

    use super::*;

    #[tokio::test]
    async fn datagrams_arrive_whole_and_take_only_their_own_size() {
        let socket = UdpSocket::bind(reserve_address(), SockOpt::default()).unwrap();
        let sender = std::net::UdpSocket::bind(reserve_address()).unwrap();
        sender.connect(socket.local_addr().unwrap()).unwrap();
        let mut receiver = UdpReceiver::new(
            socket,
            TunnelFailure::new(watch::Sender::new(0)),
            watch::channel(()).1,
        );

        let largest = vec![7; 65_507];
        sender.send(&[]).unwrap();
        sender.send(&largest).unwrap();
        setsockopt(&sender, UdpGsoSegment, &4).unwrap();
        sender.send(b"one two end").unwrap();

        for sent in [&largest[..], b"one ", b"two ", b"end"] {
            let (mut packet, from) = receiver.recv_from(&mut PacketBufPool::new(0)).await.unwrap();
            assert_eq!((&packet[..], from), (sent, sender.local_addr().unwrap()));
            assert_eq!(packet.buf_mut().capacity(), sent.len());
        }
    }

    #[test]
    fn a_sender_has_the_address_of_its_own_family() {
        for (shown, own) in
            [("[::ffff:192.0.2.1]:7", "192.0.2.1:7"), ("[fe80::1%2]:7", "[fe80::1%2]:7")]
        {
            let stored = SockaddrStorage::from(shown.parse::<SocketAddr>().unwrap());
            assert_eq!(read_address(&stored).unwrap().to_string(), own);
        }
    }
}
