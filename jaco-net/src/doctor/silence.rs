//! Notices within a second that another node has stopped responding over the mesh.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};

use super::wire::{EthernetFrame, FRAME_BYTES, FrameKind};

/// The number of pings in a row that a silent node has not answered.
const MAX_UNANSWERED: u32 = 3;

/// Pings the probe responder of one node. It counts pings instead of time, so a pause of this node blames nobody.
#[derive(Debug)]
pub struct SilenceDetector {
    socket: UdpSocket,
    unanswered: u32,
}

impl SilenceDetector {
    /// The time between two calls of [`check`](Self::check). A node is silent after at most four of them, which leaves time to
    /// redirect a connection before the kernel repeats its first packet after a second.
    pub const INTERVAL: Duration = Duration::from_millis(200);

    /// Opens a socket from this node's mesh address to a responder.
    ///
    /// # Errors
    /// The address or the route does not exist yet.
    pub fn open(own: IpAddr, responder: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind((own, 0))?;
        socket.set_nonblocking(true)?;
        socket.connect(responder)?;
        Ok(Self { socket, unanswered: 0 })
    }

    /// Reads the responses, sends the next ping, and returns whether the node is silent. Does not block.
    pub fn check(&mut self) -> bool {
        // A refusal comes from the kernel of a host whose daemon restarts. Its containers still respond.
        let is_response = |received: io::Result<usize>| {
            received.err().is_none_or(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        };
        while is_response(self.socket.recv(&mut [0; FRAME_BYTES])) {
            self.unanswered = 0;
        }
        // A ping that cannot be sent counts as lost.
        let _ = self.socket.send(&EthernetFrame::new(FrameKind::Ping, 0).bytes());
        self.unanswered = self.unanswered.saturating_add(1);
        self.unanswered > MAX_UNANSWERED
    }
}

#[cfg(test)]
mod tests {
    use jaco_test_machine::reserve_address;

    use super::*;

    #[test]
    fn a_node_is_silent_from_its_third_missed_ping_until_it_responds_or_refuses() {
        let peer = UdpSocket::bind(reserve_address()).unwrap();
        let address = peer.local_addr().unwrap();
        let mut detector = SilenceDetector::open(address.ip(), address).unwrap();
        for _ in 0..2 {
            assert_eq!([(); 5].map(|()| detector.check()), [false, false, false, true, true]);
            peer.send_to(b"pong", detector.socket.local_addr().unwrap()).unwrap();
        }
        drop(peer);
        assert_eq!([(); 5].map(|()| detector.check()), [false; 5]);
    }
}
