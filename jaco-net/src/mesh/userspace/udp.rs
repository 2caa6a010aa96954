//! The UDP socket of the mesh.
//!
//! Input is encrypted packets; output is datagrams. Where the kernel can split them, many datagrams to one destination
//! are sent with one call. The socket stays open when the key changes, so that no other program can take the port.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::AsRawFd as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use gotatun::{
    packet::Packet,
    udp::{
        UdpSend, UdpTransportFactory, UdpTransportFactoryParams,
        socket::{UdpSocket, UdpSocketFactory},
    },
};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use tokio::{io::Interest, sync::watch};

use super::{failure_signal::TunnelFailure, udp_receiver::UdpReceiver};

/// Size of the socket buffers. The system may limit it.
const SOCKET_BUFFER_BYTES: usize = 7 << 20;
/// Maximum number of datagrams that the kernel splits from one call.
const MAX_SEGMENTS: usize = 64;
/// Maximum number of bytes in one call: less than the largest datagram, whatever the headers.
const MAX_SEND_BYTES: usize = 65000;

/// Held by every owner of the socket, as its last field. The channel closes when the port is free again.
pub(super) type PortGuard = watch::Receiver<()>;

/// The socket, once it is bound.
pub(super) struct UdpPort {
    bound: Option<(u16, UdpSocket)>,
    /// True while the kernel splits datagrams.
    segmenting: Arc<AtomicBool>,
    failure: TunnelFailure,
    guard: PortGuard,
}

impl UdpPort {
    /// Creates an unbound socket that reports to `failure` when it breaks.
    pub(super) fn new(failure: TunnelFailure, guard: PortGuard) -> Self {
        Self { bound: None, segmenting: Arc::new(AtomicBool::new(true)), failure, guard }
    }
}

impl UdpTransportFactory for UdpPort {
    type Send = UdpSender;
    type Recv = UdpReceiver;

    async fn bind(
        &mut self,
        params: &UdpTransportFactoryParams,
    ) -> io::Result<(UdpSender, UdpReceiver)> {
        let socket = match &self.bound {
            Some((port, socket)) if *port == params.port => socket.clone(),
            _ => {
                self.bound = None;
                let mut sockets = UdpSocketFactory {
                    recv_buffer_size: Some(SOCKET_BUFFER_BYTES),
                    send_buffer_size: Some(SOCKET_BUFFER_BYTES),
                };
                let (socket, _) = sockets.bind(params).await?;
                self.bound = Some((params.port, socket.clone()));
                socket
            }
        };
        let segmenting = Arc::clone(&self.segmenting);
        let sender = UdpSender { socket: socket.clone(), segmenting, _guard: self.guard.clone() };
        Ok((sender, UdpReceiver::new(socket, self.failure.clone(), self.guard.clone())))
    }
}

/// Sends datagrams.
#[derive(Clone)]
pub(super) struct UdpSender {
    socket: UdpSocket,
    segmenting: Arc<AtomicBool>,
    _guard: PortGuard,
}

impl UdpSend for UdpSender {
    type SendManyBuf = <UdpSocket as UdpSend>::SendManyBuf;

    async fn send_to(&self, packet: Packet, to: SocketAddr) -> io::Result<()> {
        self.socket.send_to(packet, to).await
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        self.socket.max_number_of_packets_to_send()
    }

    async fn send_many_to(
        &self,
        buffer: &mut Self::SendManyBuf,
        packets: &mut Vec<(Packet, SocketAddr)>,
    ) -> io::Result<()> {
        if !self.segmenting.load(Ordering::Relaxed) {
            return self.socket.send_many_to(buffer, packets).await;
        }
        let mut sent = 0;
        while sent < packets.len() {
            let run = run_length(&packets[sent..]);
            match self.send_run(&packets[sent..sent + run]).await {
                Ok(()) => sent += run,
                // The kernel cannot split datagrams on this path, for example on an interface without checksum offload.
                Err(error) if run > 1 && matches!(error.raw_os_error(), Some(5 | 22)) => {
                    self.segmenting.store(false, Ordering::Relaxed);
                    packets.drain(..sent);
                    return self.socket.send_many_to(buffer, packets).await;
                }
                // The path is narrower than the smallest MTU of the mesh, and the kernel fragments only single datagrams.
                Err(error) if run > 1 && error.raw_os_error() == Some(nix::libc::EMSGSIZE) => {
                    packets.drain(..sent);
                    return self.socket.send_many_to(buffer, packets).await;
                }
                // These datagrams count as lost. The next ones may still get through.
                Err(error) => {
                    tracing::trace!(%error, "datagrams of the mesh were lost");
                    sent += run;
                }
            }
        }
        packets.clear();
        Ok(())
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        UdpSend::local_addr(&self.socket)
    }
}

impl UdpSender {
    /// Sends datagrams to one destination. All have the same size, but the last may be smaller.
    async fn send_run(&self, run: &[(Packet, SocketAddr)]) -> io::Result<()> {
        let Some((first, to)) = run.first() else { return Ok(()) };
        let to = SockaddrStorage::from(*to);
        let size = u16::try_from(first.len()).unwrap_or(u16::MAX);
        let mut pieces = [IoSlice::new(&[]); MAX_SEGMENTS];
        for ((packet, _), piece) in run.iter().zip(&mut pieces) {
            *piece = IoSlice::new(packet);
        }
        let pieces = &pieces[..run.len()];
        let control = [ControlMessage::UdpGsoSegments(&size)];
        let control = if run.len() > 1 { &control[..] } else { &[] };
        let socket = self.socket.socket();
        let send = || {
            let fd = socket.as_raw_fd();
            Ok(sendmsg(fd, pieces, control, MsgFlags::MSG_DONTWAIT, Some(&to))?)
        };
        socket.async_io(Interest::WRITABLE, send).await?;
        Ok(())
    }
}

/// Returns how many of the first packets one call can send: those with the same destination and size, where the last
/// may be smaller.
fn run_length(packets: &[(Packet, SocketAddr)]) -> usize {
    let Some((first, to)) = packets.first() else { return 0 };
    let size = first.len();
    let mut bytes = first.len();
    let mut count = 1;
    for (packet, other) in &packets[1..] {
        bytes += packet.len();
        if count == MAX_SEGMENTS || bytes > MAX_SEND_BYTES || other != to || packet.len() > size {
            break;
        }
        count += 1;
        if packet.len() < size {
            break;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(packets: &[(usize, u16)]) -> Vec<usize> {
        let packet = |(size, port): &(usize, u16)| {
            let to = SocketAddr::from(([192, 0, 2, 1], *port));
            (Packet::copy_from(&vec![0; *size][..]), to)
        };
        let packets: Vec<_> = packets.iter().map(packet).collect();
        let mut runs = Vec::new();
        let mut rest = &packets[..];
        while !rest.is_empty() {
            runs.push(run_length(rest));
            rest = &rest[run_length(rest)..];
        }
        runs
    }

    #[test]
    fn a_run_is_of_one_destination_and_size() {
        assert_eq!(runs(&[(1452, 1), (1452, 1), (1452, 1)]), [3]);
        assert_eq!(runs(&[(1452, 1), (96, 1), (1452, 1)]), [2, 1], "a small one ends a run");
        assert_eq!(runs(&[(96, 1), (1452, 1)]), [1, 1]);
        assert_eq!(runs(&[(96, 1), (96, 2), (96, 1)]), [1, 1, 1]);
        assert_eq!(runs(&[]), [0; 0]);
    }

    #[test]
    fn a_run_is_no_longer_than_the_kernel_takes() {
        assert_eq!(runs(&[(100, 1); 70]), [64, 6]);
        assert_eq!(runs(&[(8992, 1); 10]), [7, 3]);
    }
}
