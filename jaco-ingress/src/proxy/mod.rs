//! The reverse proxy of one node.
//!
//! Input is an [`IngressConfig`], which is replaced as a whole while requests run, and listeners that the caller has
//! bound. Output is traffic, counters and one log event per request. The proxy must not know where its configuration
//! comes from, and must never delay a connection to wait for one.
//!
//! A request passes through three folders. `downstream` accepts the connections of clients, limits them and detects
//! their protocol. `request` finds the route of a request, checks access, rewrites headers and bodies, and builds the
//! response. `upstream` chooses a replica, sends the request over a pooled connection and retries after a failure. The
//! files beside them hold what these folders share, such as the served configuration (`live`), counters and limits.

mod deadline_timer;
mod downstream;
mod health;
mod limits;
mod live;
mod outcomes;
mod proxy_header;
mod relay;
mod request;
mod retirement;
mod stats;
mod tunnel;
mod upstream;
mod webhooks;
mod websocket;
mod workers;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::AtomicU16},
    time::Duration,
};

use arc_swap::ArcSwap;
use jaco_model::{model::NodeName, sync::LockExt as _};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use health::HealthEndpoint;
pub use limits::Limits;
#[doc(hidden)]
pub use outcomes::IngressOutcomes;
pub(crate) use outcomes::OutcomeCounters;
pub use proxy_header::ProxyHeader;
#[doc(hidden)]
pub use request::check::CheckFailure;
pub use stats::{BUCKETS_MS, RouteKey, RouteStats};
#[doc(hidden)]
pub use webhooks::WebhookReceiver;

#[cfg(feature = "testing")]
pub(crate) use proxy_header::{HeaderScan, read as read_proxy_header};
pub(crate) use tunnel::{TunnelStop, run_tunnel};
pub(crate) use upstream::endpoint::{
    EndpointRegistry, InFlight, UpstreamEndpoint, UpstreamReplicas,
};
#[cfg(feature = "testing")]
pub(crate) use upstream::http1::{Decoded, HeadCache, Http1Error, read as read_response};
pub(crate) use upstream::pool::configure_socket;
#[cfg(feature = "testing")]
pub(crate) use websocket::FrameTracker;

use self::{
    downstream::client_limits::ClientConnections, live::LiveConfig, retirement::Retirement,
    stats::CounterRegistry,
};
use crate::route::{IngressConfig, LeftOut, RoutePolicies};

/// The target of the `tracing` event for each request.
pub const ACCESS_LOG: &str = "jaco_ingress::access";

/// The port of HTTPS that a URL does not have to name.
const HTTPS_PORT: u16 = 443;

/// The transport security of a listener.
#[derive(Clone)]
pub enum Transport {
    /// Serves plain HTTP/1.1 and HTTP/2.
    Plain,
    /// Serves TLS. The ALPN protocols of the configuration decide between `h2` and `http/1.1`. A connection that agrees
    /// on `acme-tls/1` is closed after the handshake.
    Tls(Arc<rustls::ServerConfig>),
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "Plain",
            Self::Tls(_) => "Tls",
        })
    }
}

/// The state that all listeners of a node share.
struct IngressState {
    live: ArcSwap<LiveConfig>,
    /// Serializes updates of the configuration.
    update_lock: std::sync::Mutex<()>,
    endpoints: EndpointRegistry,
    counters: CounterRegistry,
    limits: Limits,
    connections: Arc<ClientConnections>,
    /// The port of the newest listener with TLS.
    https_port: AtomicU16,
    retirement: Retirement,
    health: HealthEndpoint,
    webhooks: std::sync::Mutex<Option<Arc<dyn WebhookReceiver>>>,
    hashes: request::hashes::HashVerifier,
    workers: workers::WorkerThreads,
}

/// The reverse proxy of a node. Clones share their state.
#[derive(Clone)]
pub struct Ingress {
    shared: Arc<IngressState>,
}

impl fmt::Debug for Ingress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ingress")
            .field("routes", &self.shared.live.load().table.len())
            .finish_non_exhaustive()
    }
}

impl Ingress {
    /// Creates a proxy without routes.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            shared: Arc::new(IngressState {
                live: ArcSwap::from_pointee(LiveConfig::new()),
                update_lock: std::sync::Mutex::default(),
                endpoints: EndpointRegistry::default(),
                counters: CounterRegistry::default(),
                workers: workers::WorkerThreads::new(limits.threads),
                limits,
                connections: Arc::default(),
                https_port: AtomicU16::new(HTTPS_PORT),
                retirement: Retirement::default(),
                health: HealthEndpoint::default(),
                webhooks: std::sync::Mutex::default(),
                hashes: request::hashes::HashVerifier::default(),
            }),
        }
    }

    /// Replaces the configuration. Open requests finish with the previous one. Returns the routes that are not served.
    /// Must be called within a tokio runtime.
    pub fn set(&self, config: IngressConfig) -> Vec<LeftOut> {
        let shared = &*self.shared;
        let _guard = shared.update_lock.lock_anyway();
        let previous = shared.live.load_full();
        let (live, left_out) =
            LiveConfig::from_config(config, &previous, &shared.endpoints, &shared.counters);
        shared.live.store(Arc::new(live));
        drop(previous);
        shared.endpoints.prune();
        shared.counters.prune();
        left_out
    }

    /// Works like [`set`](Self::set), after replacing the policy of each route whose domain and path
    /// are a key of `policies`. A key that matches no route is logged as a warning, so prefer
    /// setting [`policy`](crate::route::IngressRouteOptions::policy) in the route itself.
    #[must_use]
    pub fn set_with_policies(
        &self,
        mut config: IngressConfig,
        mut policies: RoutePolicies,
    ) -> Vec<LeftOut> {
        for route in &mut config.routes {
            if let Some(policy) = policies.remove(&(route.domain.clone(), route.path.clone())) {
                route.options.policy = policy;
            }
        }
        for (domain, path) in policies.keys() {
            tracing::warn!(domain, path, "a policy has no effect, because no route matches it");
        }
        self.set(config)
    }

    /// Avoids the replicas on nodes that have stopped responding, in routes that have others. Waiting requests move to those
    /// if they can be repeated. Call it again after [`set`](Self::set).
    pub fn avoid_nodes(&self, silent: &BTreeSet<NodeName>) {
        let live = self.shared.live.load();
        let routes = &live.config.routes;
        let services = routes.iter().map(|route| &route.upstreams[..]);
        let of_policies = routes.iter().flat_map(|route| route.options.policy.upstreams());
        self.shared.endpoints.avoid(services.chain(of_policies), silent);
    }

    /// Returns the current configuration.
    #[must_use]
    pub fn config(&self) -> Arc<IngressConfig> {
        Arc::clone(&self.shared.live.load().config)
    }

    /// Returns the counters of each route.
    #[must_use]
    pub fn stats(&self) -> BTreeMap<RouteKey, RouteStats> {
        self.shared.counters.snapshot()
    }

    /// Returns the upstreams that are ejected because this node could not connect to them.
    #[must_use]
    pub fn ejected(&self) -> BTreeSet<SocketAddr> {
        self.shared.endpoints.ejected()
    }

    /// Returns the number of open requests and tunnels from this node to each upstream, including upstreams that are no
    /// longer configured.
    #[must_use]
    pub fn in_flight(&self) -> BTreeMap<SocketAddr, usize> {
        self.shared.endpoints.in_flight()
    }

    /// Returns the number of open requests from this node to an address, on all its ports. Tunnels are not counted,
    /// because only their two ends decide when they close.
    #[must_use]
    pub fn requests(&self, address: IpAddr) -> usize {
        self.shared.endpoints.requests(address)
    }

    /// Sets the receiver of the webhooks of Git forges, on every domain.
    #[doc(hidden)]
    pub fn set_webhook_receiver(&self, receiver: Arc<dyn WebhookReceiver>) {
        *self.shared.webhooks.lock_anyway() = Some(receiver);
    }

    /// Returns the endpoint for the health checks of load balancers.
    #[doc(hidden)]
    #[must_use]
    pub fn health(&self) -> &HealthEndpoint {
        &self.shared.health
    }

    /// Sets whether HTTP/1.1 responses ask clients to close their connections, because their
    /// address is about to move to another node.
    #[doc(hidden)]
    pub fn set_handing_over(&self, is_handing_over: bool) {
        self.shared.retirement.set_handing_over(is_handing_over);
    }

    /// Prepares the end of all listeners, which accept connections all the same. Clients are led to new connections:
    /// HTTP/1.1 responses contain `Connection: close`, and HTTP/2 connections get GOAWAY. Waits up to `time` until the
    /// connections that were open have ended, except for tunnels such as WebSockets. This cannot be undone.
    ///
    /// Stop the listeners right after that. Then a long request has not kept new clients waiting, and hardly any client
    /// sends a request to a connection that is being closed.
    pub async fn retire_connections(&self, time: Duration) {
        self.shared.retirement.run(time).await;
    }

    /// Serves a listener until `stop` is cancelled. Then it accepts no more connections, gives open requests
    /// [`Limits::drain_time`] to finish, and returns. Tunnels such as WebSockets are closed at their next pause. Dropping
    /// the future closes all connections at once.
    pub async fn serve(
        &self,
        listener: TcpListener,
        transport: Transport,
        stop: CancellationToken,
    ) {
        downstream::connection::serve(Arc::clone(&self.shared), listener, transport, stop).await;
    }
}
