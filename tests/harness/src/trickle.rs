//! Sends a datagram every few milliseconds from one network to another and counts the ones that arrive.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::{HarnessError, NetworkProbe, Result};

/// The time between two datagrams.
const SEND_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum time until the last datagrams arrive.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(300);

/// Sends datagrams until it is stopped.
#[derive(Debug)]
pub struct DatagramStream {
    stop: Arc<AtomicBool>,
    sender: JoinHandle<io::Result<u32>>,
    receiver: JoinHandle<io::Result<Vec<Instant>>>,
}

/// The result of sending datagrams.
#[derive(Debug)]
pub struct DatagramReport {
    /// The number of sent datagrams.
    pub sent: u32,
    /// The arrival time of each datagram that arrived.
    pub came: Vec<Instant>,
}

impl DatagramStream {
    /// Starts to send from `from` to `at`, an address in `to`.
    ///
    /// # Errors
    /// The port of `at` is in use in `to`.
    pub fn begin(from: &NetworkProbe, to: &NetworkProbe, at: SocketAddr) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let sends = from.udp(0)?;
        let receives = to.udp(at.port())?;
        let stopped = Arc::clone(&stop);
        let sender = thread::spawn(move || {
            let mut sent = 0;
            while !stopped.load(Ordering::Relaxed) {
                // A firewall can refuse the datagram at once. It then counts as lost.
                let _ = sends.send_to(b"trickle", at);
                sent += 1;
                thread::park_timeout(SEND_INTERVAL);
            }
            Ok(sent)
        });
        let stopped = Arc::clone(&stop);
        let receiver = thread::spawn(move || receive(&receives, &stopped));
        Ok(Self { stop, sender, receiver })
    }

    /// Stops sending and returns the result.
    ///
    /// # Errors
    /// The receiving socket failed.
    pub fn end(self) -> Result<DatagramReport> {
        self.stop.store(true, Ordering::Relaxed);
        let panicked = || io::Error::other("a thread panicked");
        let broken = |error| HarnessError::file("send datagrams through", "the network")(error);
        let sent = self.sender.join().unwrap_or_else(|_| Err(panicked())).map_err(broken)?;
        let came = self.receiver.join().unwrap_or_else(|_| Err(panicked())).map_err(broken)?;
        Ok(DatagramReport { sent, came })
    }
}

fn receive(socket: &UdpSocket, stopped: &AtomicBool) -> io::Result<Vec<Instant>> {
    socket.set_nonblocking(false)?;
    socket.set_read_timeout(Some(RECEIVE_TIMEOUT))?;
    let mut came = Vec::new();
    loop {
        match socket.recv(&mut [0; 64]) {
            Ok(_) => came.push(Instant::now()),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock) => {
                if stopped.load(Ordering::Relaxed) {
                    return Ok(came);
                }
            }
            Err(error) => return Err(error),
        }
    }
}
