//! Forwards the TCP connections and UDP datagrams of published ports to replicas, byte for byte.
//!
//! Input is a [`Target`], which is replaced as a whole while connections run, and sockets that the caller has bound.
//! Output is traffic and counters. This module must not bind ports or decide which replicas are healthy.

mod tcp;
mod udp;
mod udp_listener;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use jaco_model::{
    model::{NodeName, RequestOutcomes},
    sync::LockExt as _,
};
use tokio::net::{TcpListener, UdpSocket};
use tokio_util::sync::CancellationToken;

use crate::{
    proxy::{EndpointRegistry, InFlight, OutcomeCounters, ProxyHeader, UpstreamReplicas},
    route::Upstream,
};

/// The target of one published port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The running and healthy replicas, and those that are being drained.
    pub upstreams: Vec<Upstream>,
    /// The longest silence in both directions before a connection or flow is closed.
    pub idle: Duration,
    /// The PROXY protocol header that tells TCP replicas the client's address, if they expect one.
    pub proxy_header: Option<ProxyHeader>,
}

impl Target {
    /// The idle time for TCP: five days, like that of the kernel's connection tracking. Programs such as databases keep
    /// silent connections, and the kernel detects earlier that a peer is gone.
    pub const TCP_IDLE: Duration = Duration::from_secs(5 * 24 * 3600);
    /// The idle time for UDP. It is longer than common keepalive intervals.
    pub const UDP_IDLE: Duration = Duration::from_secs(60);
}

/// The limits of one port.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// The largest number of concurrent connections or flows.
    pub flows: usize,
    /// The longest time to connect to a replica.
    pub connect_time: Duration,
    /// The time that open connections have to finish when the port stops.
    pub drain_time: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            flows: 16_384,
            connect_time: Duration::from_secs(3),
            drain_time: Duration::from_secs(30),
        }
    }
}

/// The counters of one port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PortStats {
    /// Connections or flows that were started.
    pub begun: u64,
    /// Connections or flows that no replica accepted or that exceeded the limit.
    pub refused: u64,
    /// Failed connects, including those that were retried with another replica.
    pub upstream_errors: u64,
    /// Bytes to replicas. For TCP, only connections that ended without an error are counted.
    pub bytes_in: u64,
    /// Bytes from replicas.
    pub bytes_out: u64,
}

#[derive(Debug, Default)]
struct PortCounters {
    begun: AtomicU64,
    refused: AtomicU64,
    upstream_errors: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    outcomes: OutcomeCounters,
}

/// A published port of this node. Clones share their state.
#[derive(Clone)]
pub struct Port {
    shared: Arc<PortState>,
}

struct PortState {
    live: ArcSwap<LiveTarget>,
    update_lock: std::sync::Mutex<()>,
    endpoints: EndpointRegistry,
    bounds: Bounds,
    counters: PortCounters,
    /// Closes TCP connections at their next pause.
    pause: CancellationToken,
}

struct LiveTarget {
    target: Target,
    replicas: UpstreamReplicas,
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Port").field("target", &self.shared.live.load().target).finish()
    }
}

impl Port {
    /// Creates a port that forwards to `target`. Must be called within a tokio runtime.
    #[must_use]
    pub fn new(target: Target, bounds: Bounds) -> Self {
        let endpoints = EndpointRegistry::default();
        let live = LiveTarget { replicas: endpoints.replicas(&target.upstreams, None), target };
        let shared = PortState {
            live: ArcSwap::from_pointee(live),
            update_lock: std::sync::Mutex::default(),
            endpoints,
            bounds,
            counters: PortCounters::default(),
            pause: CancellationToken::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Replaces the target of new connections and flows. Open TCP connections stay with their replica. A UDP flow moves
    /// when its replica is no longer a target.
    pub fn set(&self, target: Target) {
        let shared = &*self.shared;
        let _guard = shared.update_lock.lock_anyway();
        let replicas = shared.endpoints.replicas(&target.upstreams, None);
        shared.live.store(Arc::new(LiveTarget { target, replicas }));
        shared.endpoints.prune();
    }

    /// Avoids the replicas on nodes that have stopped responding, if there are others. Call it again after
    /// [`set`](Self::set).
    pub fn avoid_nodes(&self, silent: &BTreeSet<NodeName>) {
        self.shared.endpoints.avoid([&self.shared.live.load().target.upstreams[..]], silent);
    }

    /// Serves a TCP listener until `stop` is cancelled. Then it accepts no more connections, gives open ones
    /// [`Bounds::drain_time`] to finish, and returns. Dropping the future closes all connections at once.
    pub async fn serve_tcp(&self, listener: TcpListener, stop: CancellationToken) {
        tcp::serve(Arc::clone(&self.shared), listener, stop).await;
    }

    /// Closes all TCP connections at their next pause, or after a second. Stop the port first, because this also applies to
    /// new connections.
    pub fn close_connections(&self) {
        self.shared.pause.cancel();
    }

    /// Serves a UDP socket until `stop` is cancelled. Flows then end at once, because UDP does not tell when one is
    /// finished.
    pub async fn serve_udp(&self, socket: UdpSocket, stop: CancellationToken) {
        udp::serve(Arc::clone(&self.shared), socket, stop).await;
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> PortStats {
        let counters = &self.shared.counters;
        PortStats {
            begun: counters.begun.load(Relaxed),
            refused: counters.refused.load(Relaxed),
            upstream_errors: counters.upstream_errors.load(Relaxed),
            bytes_in: counters.bytes_in.load(Relaxed),
            bytes_out: counters.bytes_out.load(Relaxed),
        }
    }

    /// Returns how many connections or flows have reached a replica since the previous call, and
    /// how many have not.
    #[doc(hidden)]
    #[must_use]
    pub fn take_outcomes(&self) -> RequestOutcomes {
        self.shared.counters.outcomes.take()
    }

    /// Returns the upstreams that are ejected because this node could not connect to them.
    #[must_use]
    pub fn ejected(&self) -> BTreeSet<SocketAddr> {
        self.shared.endpoints.ejected()
    }

    /// Returns the number of open connections or flows from this port to each replica.
    #[must_use]
    pub fn in_flight(&self) -> BTreeMap<SocketAddr, usize> {
        self.shared.endpoints.in_flight()
    }
}

impl PortState {
    /// Chooses a replica that is not in `tried`, and counts an open connection for it.
    fn choose(&self, tried: &[SocketAddr]) -> Option<InFlight> {
        self.live.load().replicas.choose(tried).map(|(_, in_flight)| in_flight)
    }
}
