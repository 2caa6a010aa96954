//! Answers the probes of other nodes on the mesh addresses of this node, over UDP and TCP.
//!
//! Input is [`Serving`], which replaces the previous one; output is answers to members. The firewall keeps containers
//! away from the mesh addresses, and the mesh authenticates the source addresses of members. An answer is never longer
//! than its request. The responder must never answer a source that is not a member, and must only send pings to the
//! node that requested one.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use jaco_model::sync::replace_if_different;
use rustix::net::sockopt::{set_ip_freebind, set_ipv6_freebind};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket},
    sync::{Semaphore, watch},
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};

use super::{
    CHECK_TIMEOUT,
    path_mtu::forbid_fragmentation,
    probe::{probe_back_tcp, probe_back_udp},
    wire::{EthernetFrame, FRAME_BYTES, FrameKind},
};

/// Pause before another attempt to listen on an address.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of UDP requests, and of TCP streams, that are served at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The addresses to listen on, and the members to answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Serving {
    /// The mesh addresses of this node.
    pub addresses: BTreeSet<IpAddr>,
    /// The port, which is the same on all nodes.
    pub port: u16,
    /// The mesh addresses of the other members.
    pub members: BTreeSet<IpAddr>,
}

/// Answers the probes of other nodes. Dropping it closes every socket.
#[derive(Debug)]
pub struct ProbeResponder {
    serving: watch::Sender<Serving>,
    failed: watch::Receiver<BTreeMap<SocketAddr, Arc<io::Error>>>,
    task: JoinHandle<()>,
}

impl ProbeResponder {
    /// Starts without any address. Needs a tokio runtime.
    #[must_use]
    pub fn start() -> Self {
        let serving = watch::Sender::new(Serving::default());
        let (report, failed) = watch::channel(BTreeMap::new());
        let task = tokio::spawn(run_listeners(serving.subscribe(), report));
        Self { serving, failed, task }
    }

    /// Replaces the served addresses and members. An address may be set before it exists.
    pub fn set(&self, serving: Serving) {
        self.serving.send_if_modified(|old| replace_if_different(old, serving));
    }

    /// Returns the addresses that cannot be listened on, each with the last error. They are tried again.
    #[must_use]
    pub fn failed(&self) -> BTreeMap<SocketAddr, Arc<io::Error>> {
        self.failed.borrow().clone()
    }

    /// Closes every socket and waits until that is done.
    pub async fn stop(mut self) {
        self.serving = watch::Sender::default();
        // The task ends when its last sender is gone.
        let _ = (&mut self.task).await;
    }
}

impl Drop for ProbeResponder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Keeps a listener on every desired address.
async fn run_listeners(
    mut serving: watch::Receiver<Serving>,
    report: watch::Sender<BTreeMap<SocketAddr, Arc<io::Error>>>,
) {
    let mut listeners = BTreeMap::new();
    let mut running = JoinSet::new();
    loop {
        let desired: BTreeSet<SocketAddr> = {
            let serving = serving.borrow_and_update();
            serving
                .addresses
                .iter()
                .map(|address| SocketAddr::new(*address, serving.port))
                .collect()
        };
        listeners.retain(|at, listener: &mut tokio::task::AbortHandle| {
            let keep = desired.contains(at) && !listener.is_finished();
            if !keep {
                listener.abort();
            }
            keep
        });
        let mut failed = BTreeMap::new();
        for at in desired {
            if listeners.contains_key(&at) {
                continue;
            }
            match ProbeListener::open(at, serving.clone()) {
                Ok(listener) => {
                    listeners.insert(at, running.spawn(listener.serve()));
                }
                Err(error) => {
                    tracing::debug!(%at, %error, "cannot answer the doctors of other nodes yet");
                    failed.insert(at, Arc::new(error));
                }
            }
        }
        let retry = !failed.is_empty();
        report.send_replace(failed);
        tokio::select! {
            changed = serving.changed() => if changed.is_err() { break },
            Some(_) = running.join_next() => {}
            () = sleep(RETRY_DELAY), if retry => {}
        }
    }
    running.shutdown().await;
}

/// The sockets of one address.
struct ProbeListener {
    own: SocketAddr,
    udp: Arc<UdpSocket>,
    tcp: TcpListener,
    serving: watch::Receiver<Serving>,
    permits: Arc<Semaphore>,
}

impl ProbeListener {
    fn open(own: SocketAddr, serving: watch::Receiver<Serving>) -> io::Result<Self> {
        let (udp, tcp) = listen(own)?;
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
        Ok(Self { own, udp: Arc::new(udp), tcp, serving, permits })
    }

    /// Serves until a socket fails.
    async fn serve(self) {
        let error = tokio::select! {
            error = self.serve_datagrams() => error,
            error = self.serve_streams() => error,
        };
        tracing::warn!(at = %self.own, %error, "a socket for the doctors of other nodes failed");
    }

    fn is_member(&self, source: SocketAddr) -> bool {
        self.serving.borrow().members.contains(&source.ip())
    }

    /// Returns the address of the responder on the node of `source`.
    fn responder_of(&self, source: SocketAddr) -> SocketAddr {
        SocketAddr::new(source.ip(), self.own.port())
    }

    async fn serve_datagrams(&self) -> io::Error {
        let mut packet = vec![0; usize::from(u16::MAX)];
        let mut probing_back = JoinSet::new();
        loop {
            let (length, source) = match self.udp.recv_from(&mut packet).await {
                Ok(received) => received,
                // The error belongs to an answer that was sent, not to the socket.
                Err(error) if is_peer_error(&error) => continue,
                Err(error) => return error,
            };
            let frame = EthernetFrame::read(&packet[..length]).filter(|_| self.is_member(source));
            let Some(frame) = frame else { continue };
            let request_bytes = u16::try_from(length).unwrap_or(u16::MAX);
            let answer =
                EthernetFrame { kind: FrameKind::Pong, answered: false, request_bytes, ..frame };
            match frame.kind {
                // An answer that cannot be sent counts as lost.
                FrameKind::Ping => drop(self.udp.send_to(&answer.bytes(), source).await),
                FrameKind::Echo => drop(self.udp.send_to(&answer.padded(length), source).await),
                FrameKind::ProbeBack => {
                    let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
                        continue;
                    };
                    let udp = Arc::clone(&self.udp);
                    let own = self.own.ip();
                    let to = self.responder_of(source);
                    probing_back.spawn(async move {
                        let answered = probe_back_udp(own, to).await;
                        let reply =
                            EthernetFrame { kind: FrameKind::ProbeBackResult, answered, ..answer };
                        let _lost = udp.send_to(&reply.bytes(), source).await;
                        drop(permit);
                    });
                    while probing_back.try_join_next().is_some() {}
                }
                FrameKind::Pong | FrameKind::ProbeBackResult => {}
            }
        }
    }

    async fn serve_streams(&self) -> io::Error {
        let mut open = JoinSet::new();
        loop {
            let (stream, source) = match self.tcp.accept().await {
                Ok(accepted) => accepted,
                Err(error) if is_peer_error(&error) => continue,
                Err(error) => return error,
            };
            while open.try_join_next().is_some() {}
            if !self.is_member(source) || open.len() >= MAX_CONCURRENT_REQUESTS {
                continue;
            }
            let answering = answer_stream(stream, self.own.ip(), self.responder_of(source));
            open.spawn(timeout(CHECK_TIMEOUT, answering));
        }
    }
}

/// Answers the request of one stream.
async fn answer_stream(mut stream: TcpStream, own: IpAddr, to: SocketAddr) -> io::Result<()> {
    let mut question = [0; FRAME_BYTES];
    stream.read_exact(&mut question).await?;
    let Some(frame) = EthernetFrame::read(&question) else { return Ok(()) };
    let (kind, answered) = match frame.kind {
        FrameKind::Ping => (FrameKind::Pong, false),
        FrameKind::ProbeBack => (FrameKind::ProbeBackResult, probe_back_tcp(own, to).await),
        FrameKind::Echo | FrameKind::Pong | FrameKind::ProbeBackResult => return Ok(()),
    };
    stream.write_all(&EthernetFrame { kind, answered, ..frame }.bytes()).await?;
    stream.shutdown().await
}

fn listen(own: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let udp = datagram_socket(own)?;
    forbid_fragmentation(&udp, own.ip())?;
    let tcp = if own.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    freebind(&tcp, own)?;
    tcp.set_reuseaddr(true)?;
    tcp.bind(own)?;
    Ok((udp, tcp.listen(16)?))
}

fn datagram_socket(own: SocketAddr) -> io::Result<UdpSocket> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, socket_with};
    let family = if own.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(family, SocketType::DGRAM, flags, Some(ipproto::UDP))?;
    freebind(&socket, own)?;
    bind(&socket, &own)?;
    UdpSocket::from_std(socket.into())
}

/// Allows binding to an address before it exists, and keeps the socket if the address goes.
fn freebind(socket: impl std::os::fd::AsFd, own: SocketAddr) -> io::Result<()> {
    match own {
        SocketAddr::V4(_) => set_ip_freebind(socket, true)?,
        SocketAddr::V6(_) => set_ipv6_freebind(socket, true)?,
    }
    Ok(())
}

fn is_peer_error(error: &io::Error) -> bool {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted, WouldBlock,
    };
    let kinds = [ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted, WouldBlock];
    kinds.contains(&error.kind())
}
