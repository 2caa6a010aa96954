//! Answers DNS queries from the zone, or forwards them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use hickory_proto::op::ResponseCode;
use tokio::{sync::watch, time::timeout};

use super::{
    Forwarders, QueryCounters, QueryOutcome, Zone,
    forward::{ExchangeFailure, ForwardOutcome, Forwarder, QueryKey},
    query::{InvalidQuery, Query, QueryTransport},
    reply::{self, ExtendedError},
};

/// The default time limit for an answer of a forwarder.
pub const FORWARDER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for finding out which container sent a query.
const CLIENT_IDENTITY_TIMEOUT: Duration = Duration::from_millis(1500);

/// The containers that have their own DNS servers for external names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerForwarders {
    /// The servers of each container, by each of its addresses.
    pub servers: BTreeMap<IpAddr, Vec<SocketAddr>>,
    /// True if such a container is about to start, so that its address is not known yet.
    pub starting: bool,
}

/// Answers queries, whatever socket they came from.
#[derive(Debug)]
pub struct Resolver {
    zone: ArcSwap<Zone>,
    /// Notified when the zone or the forwarders of containers change.
    changes: watch::Sender<()>,
    forwarder: Arc<Forwarder>,
    containers: ArcSwap<ContainerForwarderPool>,
    forwarder_timeout: Duration,
    /// The addresses of our own responders, which are never used as upstreams.
    own: ArcSwap<BTreeSet<SocketAddr>>,
    counters: Arc<QueryCounters>,
}

/// The forwarders of containers. Containers with the same servers share one forwarder and its cache.
#[derive(Debug, Default)]
struct ContainerForwarderPool {
    by_servers: BTreeMap<Vec<SocketAddr>, Arc<Forwarder>>,
    desired: ContainerForwarders,
}

/// The action that a packet requires.
pub(crate) enum PacketAction {
    /// The packet is not answered.
    Ignore,
    /// The reply was written.
    Reply,
    /// The answer is not available yet; see [`Resolver::finish`].
    Wait(Box<Pending>),
}

/// A query that cannot be answered immediately.
pub(crate) struct Pending {
    query: Query,
    packet: Box<[u8]>,
    max_bytes: u16,
    pending_on: PendingOn,
}

/// The event that a pending query waits for.
enum PendingOn {
    /// The answer of an upstream.
    Forwarder(Arc<Forwarder>, QueryKey),
    /// The identity of the container that sent the query.
    ClientIdentity(QueryOrigin),
}

/// The origin of a query.
#[derive(Debug, Clone, Copy)]
struct QueryOrigin {
    /// The gateway that received the query.
    at: IpAddr,
    source: SocketAddr,
    transport: QueryTransport,
    seed: u64,
}

impl Resolver {
    /// Answers from `zone` and forwards all other queries to `forwarders`.
    #[must_use]
    pub fn new(zone: Zone, forwarders: Forwarders) -> Arc<Self> {
        Self::with_timeout(zone, forwarders, FORWARDER_TIMEOUT)
    }

    /// Creates a resolver like [`Resolver::new`], with a time limit for each forwarder.
    #[must_use]
    pub fn with_timeout(
        zone: Zone,
        forwarders: Forwarders,
        forwarder_timeout: Duration,
    ) -> Arc<Self> {
        Self::with_counters(zone, forwarders, forwarder_timeout, Arc::default())
    }

    /// Creates a resolver like [`Resolver::with_timeout`] that counts the outcome of each query in `counters`.
    #[must_use]
    pub fn with_counters(
        zone: Zone,
        forwarders: Forwarders,
        forwarder_timeout: Duration,
        counters: Arc<QueryCounters>,
    ) -> Arc<Self> {
        Arc::new(Self {
            counters,
            zone: ArcSwap::from_pointee(zone),
            changes: watch::Sender::new(()),
            forwarder: Arc::new(Forwarder::new(forwarders, forwarder_timeout)),
            containers: ArcSwap::default(),
            forwarder_timeout,
            own: ArcSwap::default(),
        })
    }

    /// Replaces the zone. The next query is answered from it.
    pub fn swap(&self, zone: Zone) {
        self.zone.store(Arc::new(zone));
        self.changes.send_replace(());
    }

    /// Replaces the DNS servers of containers for external names.
    pub fn set_container_forwarders(&self, desired: ContainerForwarders) {
        let present = self.containers.load();
        if present.desired == desired {
            return;
        }
        let forwarder = |servers: &Vec<SocketAddr>| {
            let kept = present.by_servers.get(servers).cloned();
            let new = || Forwarder::new(Forwarders::Given(servers.clone()), self.forwarder_timeout);
            (servers.clone(), kept.unwrap_or_else(|| Arc::new(new())))
        };
        let by_servers = desired.servers.values().map(forwarder).collect();
        self.containers.store(Arc::new(ContainerForwarderPool { by_servers, desired }));
        self.changes.send_replace(());
    }

    /// Returns the forwarder for external names that `source` queries.
    fn forwarder_of(&self, source: IpAddr) -> Arc<Forwarder> {
        let own = self.containers.load();
        let servers = own.desired.servers.get(&source);
        let own = servers.and_then(|servers| own.by_servers.get(servers));
        Arc::clone(own.unwrap_or(&self.forwarder))
    }

    pub(crate) fn set_own(&self, own: BTreeSet<SocketAddr>) {
        self.own.store(Arc::new(own));
    }

    /// Returns true if `source` is behind the gateway `at`.
    pub(crate) fn serves(&self, at: IpAddr, source: IpAddr) -> bool {
        self.zone.load().view(at, source).is_some()
    }

    /// Handles a packet that arrived at the gateway `at`. It never blocks and never queries an upstream.
    pub(crate) fn handle_packet(
        &self,
        packet: &[u8],
        (at, source): (IpAddr, SocketAddr),
        transport: QueryTransport,
        seed: u64,
        out: &mut Vec<u8>,
    ) -> PacketAction {
        self.answer(packet, QueryOrigin { at, source, transport, seed }, true, out)
    }

    /// Handles a packet. If `may_wait` is true, the query may wait until the identity of its container is known.
    fn answer(
        &self,
        packet: &[u8],
        origin: QueryOrigin,
        may_wait: bool,
        out: &mut Vec<u8>,
    ) -> PacketAction {
        let QueryOrigin { at, source, transport, seed } = origin;
        let zone = self.zone.load();
        let Some(view) = zone.view(at, source.ip()) else {
            return PacketAction::Ignore;
        };
        if source.port() == 0 {
            return PacketAction::Ignore;
        }
        let query = match Query::read(packet) {
            Ok(query) => query,
            Err(InvalidQuery::Ignore) => return PacketAction::Ignore,
            Err(InvalidQuery::Header(metadata)) => {
                reply::write_header(metadata, out);
                self.counters.count(QueryOutcome::Refused);
                return PacketAction::Reply;
            }
        };
        let max_bytes = query.max_reply_bytes(transport);
        if let Some(code) = query.rejection_code() {
            reply::write_refusal(&query, code, None, max_bytes, out);
            self.counters.count(QueryOutcome::Refused);
            return PacketAction::Reply;
        }
        let pending = |query: Query, pending_on: PendingOn| {
            let packet = packet.into();
            PacketAction::Wait(Box::new(Pending { packet, max_bytes, query, pending_on }))
        };
        if may_wait && zone.needs_client_identity(view, &query.name) {
            return pending(query, PendingOn::ClientIdentity(origin));
        }
        let answer = zone.answer(view, &query.name, query.question.query_type(), seed);
        if reply::write_answer(&query, answer, max_bytes, out) {
            self.counters.count(QueryOutcome::Answered);
            return PacketAction::Reply;
        }
        if may_wait && view.is_unknown() && self.containers.load().desired.starting {
            return pending(query, PendingOn::ClientIdentity(origin));
        }
        let forwarder = self.forwarder_of(source.ip());
        let key = QueryKey::of(&query, packet);
        match forwarder.known(&key) {
            Some(outcome) => {
                write(&query, packet, max_bytes, &outcome, out);
                self.counters.count(QueryOutcome::Cached);
                PacketAction::Reply
            }
            None => pending(query, PendingOn::Forwarder(forwarder, key)),
        }
    }

    /// Waits until a query can be answered, and writes the answer.
    pub(crate) async fn finish(&self, pending: Pending, out: &mut Vec<u8>) {
        let Pending { query, packet, max_bytes, pending_on } = pending;
        let (query, (forwarder, key)) = match pending_on {
            PendingOn::Forwarder(forwarder, key) => (query, (forwarder, key)),
            PendingOn::ClientIdentity(origin) => {
                self.wait_for_client_identity(origin, &query).await;
                match self.answer(&packet, origin, false, out) {
                    PacketAction::Reply => return,
                    PacketAction::Wait(next) => match next.pending_on {
                        PendingOn::Forwarder(forwarder, key) => (next.query, (forwarder, key)),
                        PendingOn::ClientIdentity(_) => return self.fail(&query, max_bytes, out),
                    },
                    // The network of the client is gone.
                    PacketAction::Ignore => return self.fail(&query, max_bytes, out),
                }
            }
        };
        let own = self.own.load_full();
        let outcome = forwarder.query(key, &own).await;
        self.counters.count(match &outcome {
            ForwardOutcome::Answered { .. } => QueryOutcome::Forwarded,
            ForwardOutcome::Stale { .. } => QueryOutcome::Stale,
            ForwardOutcome::Failed(failure) if matches!(**failure, ExchangeFailure::Overloaded) => {
                QueryOutcome::Overloaded
            }
            ForwardOutcome::Failed(_) => QueryOutcome::Failed,
        });
        write(&query, &packet, max_bytes, &outcome, out);
    }

    /// Waits until the client is identified, or the answer no longer depends on its identity. Gives up after
    /// [`CLIENT_IDENTITY_TIMEOUT`].
    async fn wait_for_client_identity(
        &self,
        QueryOrigin { at, source, .. }: QueryOrigin,
        query: &Query,
    ) {
        let mut changes = self.changes.subscribe();
        let waits = || {
            let zone = self.zone.load();
            let starting = self.containers.load().desired.starting;
            zone.view(at, source.ip()).is_some_and(|view| {
                zone.needs_client_identity(view, &query.name) || starting && view.is_unknown()
            })
        };
        let known = async {
            while waits() {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        if timeout(CLIENT_IDENTITY_TIMEOUT, known).await.is_err() {
            tracing::debug!(source = %source.ip(), "cannot identify the container of a DNS query");
        }
    }

    fn fail(&self, query: &Query, max_bytes: u16, out: &mut Vec<u8>) {
        self.counters.count(QueryOutcome::Failed);
        reply::write_refusal(query, ResponseCode::ServFail, None, max_bytes, out);
    }

    /// Writes the error that too many queries are pending.
    pub(crate) fn reject_overloaded(&self, pending: &Pending, out: &mut Vec<u8>) {
        self.counters.count(QueryOutcome::Overloaded);
        let explanation = Some(ExtendedError::NotReady.option());
        let Pending { query, max_bytes, .. } = pending;
        reply::write_refusal(query, ResponseCode::ServFail, explanation, *max_bytes, out);
    }
}

fn write(
    query: &Query,
    packet: &[u8],
    max_bytes: u16,
    outcome: &ForwardOutcome,
    out: &mut Vec<u8>,
) {
    match outcome {
        ForwardOutcome::Answered { answer, age } => {
            answer.write(query, packet, Some(*age), None, max_bytes, out);
        }
        ForwardOutcome::Stale { answer } => {
            let explanation = Some(ExtendedError::StaleAnswer.option());
            answer.write(query, packet, None, explanation, max_bytes, out);
        }
        ForwardOutcome::Failed(failure) => {
            tracing::debug!(%failure, "a DNS query failed");
            let explanation = match &**failure {
                ExchangeFailure::Refused { explanation: Some(theirs), .. } => theirs.clone(),
                ExchangeFailure::Overloaded => ExtendedError::NotReady.option(),
                ExchangeFailure::Unreachable { .. } => ExtendedError::NetworkError.option(),
                _ => ExtendedError::NoReachableAuthority.option(),
            };
            reply::write_refusal(query, ResponseCode::ServFail, Some(explanation), max_bytes, out);
        }
    }
}
