//! Tracks each upstream address across changes of the configuration: its open requests, its connect failures and its
//! idle connections.
//!
//! This module must not decide which replicas are healthy: the configuration says that. It only ejects upstreams for a
//! while to which this node cannot connect.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use jaco_model::{
    delay::backoff,
    model::{NodeName, ReplicaId},
    sync::LockExt as _,
};
use sha2::{Digest as _, Sha256};
use tokio::{sync::Notify, time::Instant};

use super::{
    choose::{UpstreamCandidate, choose},
    pool::ConnectionPool,
};
use crate::{
    proxy::{OutcomeCounters, downstream::client_limits::mask_client_address, live::encode_hex},
    route::{Sticky, Upstream},
};

/// The number of consecutive connect failures after which an upstream is ejected.
const MAX_FAILURES: u32 = 2;
/// The shortest and longest ejection. The time doubles with each further failure.
const EJECTION_TIME_RANGE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The address of an upstream, with its state.
#[derive(Debug)]
pub(crate) struct UpstreamEndpoint {
    pub(crate) address: SocketAddr,
    pub(crate) pool: ConnectionPool,
    pub(crate) outcomes: OutcomeCounters,
    in_flight: AtomicUsize,
    /// The number of tunnels in `in_flight`.
    tunnels: AtomicUsize,
    failures: AtomicU32,
    /// The end of the ejection, in milliseconds after `since`. Zero if the upstream is not ejected.
    ejected_until: AtomicU64,
    since: Instant,
    /// True while its node is silent and another node can take its requests.
    is_avoided: AtomicBool,
    became_avoided: Notify,
}

impl UpstreamEndpoint {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            pool: ConnectionPool::default(),
            outcomes: OutcomeCounters::default(),
            in_flight: AtomicUsize::new(0),
            tunnels: AtomicUsize::new(0),
            failures: AtomicU32::new(0),
            ejected_until: AtomicU64::new(0),
            since: Instant::now(),
            is_avoided: AtomicBool::new(false),
            became_avoided: Notify::new(),
        }
    }

    pub(crate) fn mark_reachable(&self) {
        if self.failures.load(Relaxed) != 0 {
            self.failures.store(0, Relaxed);
            self.ejected_until.store(0, Relaxed);
        }
    }

    pub(crate) fn mark_unreachable(&self) {
        let failures = self.failures.fetch_add(1, Relaxed).saturating_add(1);
        if failures >= MAX_FAILURES {
            let (first, max) = EJECTION_TIME_RANGE;
            let pause = backoff(first, failures - MAX_FAILURES, max);
            self.ejected_until.store(millis(self.since.elapsed() + pause), Relaxed);
            tracing::debug!(upstream = %self.address, failures, ?pause, "upstream ejected");
        }
    }

    /// Runs an attempt that may be repeated elsewhere. Returns `None` if this upstream becomes avoided meanwhile.
    pub(crate) async fn unless_avoided<T>(
        &self,
        attempt: Pin<&mut impl Future<Output = T>>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            result = attempt => Some(result),
            () = self.became_avoided.notified() => None,
        }
    }

    fn is_ejected(&self) -> bool {
        let ejected_until = self.ejected_until.load(Relaxed);
        self.is_avoided.load(Relaxed)
            || (ejected_until != 0 && millis(self.since.elapsed()) < ejected_until)
    }
}

fn cookie_tag(replica: &ReplicaId) -> Box<str> {
    encode_hex(&Sha256::digest(replica.to_string())[..8]).into()
}

fn hash_seed(replica: &ReplicaId) -> u64 {
    let digest: [u8; 32] = Sha256::digest(replica.to_string()).into();
    let first = digest.first_chunk().expect("a digest has more than eight bytes");
    u64::from_be_bytes(*first)
}

/// Spreads similar numbers over the whole range (the finalizer of SplitMix64).
fn mix(mut number: u64) -> u64 {
    number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Counts a request or connection as open until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight(pub(crate) Arc<UpstreamEndpoint>);

impl InFlight {
    fn new(endpoint: &Arc<UpstreamEndpoint>) -> Self {
        endpoint.in_flight.fetch_add(1, Relaxed);
        Self(Arc::clone(endpoint))
    }
}

impl Clone for InFlight {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Relaxed);
    }
}

/// Counts an open request as a tunnel, which lasts until one of its ends closes it.
#[derive(Debug)]
pub(crate) struct TunnelGuard(InFlight);

impl TunnelGuard {
    pub(crate) fn new(in_flight: InFlight) -> Self {
        in_flight.0.tunnels.fetch_add(1, Relaxed);
        Self(in_flight)
    }
}

impl Drop for TunnelGuard {
    fn drop(&mut self) {
        self.0.0.tunnels.fetch_sub(1, Relaxed);
    }
}

/// A replica of one route. The fields that every request reads come first, so that they share a cache line.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct UpstreamReplica {
    pub(crate) endpoint: Arc<UpstreamEndpoint>,
    /// The name of the replica in cookies, which is the same on every node. `None` if the route does not use cookies.
    pub(crate) tag: Option<Box<str>>,
    /// The number that is hashed with a client's address to choose its replica. It is the same on every node.
    seed: u64,
    pub(crate) local: bool,
    pub(crate) id: ReplicaId,
    pub(crate) node: NodeName,
}

/// The replicas of one route that can get new requests.
#[derive(Debug, Default)]
pub(crate) struct UpstreamReplicas(Box<[UpstreamReplica]>);

impl UpstreamReplicas {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &UpstreamReplica> {
        self.0.iter()
    }

    /// Chooses a replica that is not in `tried`, and counts an open request for it.
    ///
    /// If all remaining replicas are ejected, one is chosen all the same: a new connect is better evidence than an old
    /// failure.
    pub(crate) fn choose(&self, tried: &[SocketAddr]) -> Option<(&UpstreamReplica, InFlight)> {
        if let [only] = &*self.0 {
            let untried = !tried.contains(&only.endpoint.address);
            return untried.then(|| (only, InFlight::new(&only.endpoint)));
        }
        let candidates = |all: bool| -> Vec<UpstreamCandidate> {
            let one = |(index, replica): (usize, &UpstreamReplica)| {
                let endpoint = &replica.endpoint;
                let fits = !tried.contains(&endpoint.address) && (all || !endpoint.is_ejected());
                fits.then(|| UpstreamCandidate {
                    index,
                    in_flight: endpoint.in_flight.load(Relaxed),
                    local: replica.local,
                })
            };
            self.0.iter().enumerate().filter_map(one).collect()
        };
        let random = rand::random();
        let index =
            choose(&candidates(false), random).or_else(|| choose(&candidates(true), random))?;
        let replica = &self.0[index];
        Some((replica, InFlight::new(&replica.endpoint)))
    }

    /// Chooses the replica of a client from those that are not in `tried`, by rendezvous hashing. When a replica goes,
    /// only its own clients move.
    pub(crate) fn choose_for_client(
        &self,
        client: IpAddr,
        tried: &[SocketAddr],
    ) -> Option<(&UpstreamReplica, InFlight)> {
        let client = match mask_client_address(client) {
            IpAddr::V4(v4) => u64::from(u32::from(v4)),
            // The lower half is zero, because the address is masked.
            IpAddr::V6(v6) => u64::try_from(u128::from(v6) >> 64).unwrap_or_default(),
        };
        let untried = || self.0.iter().filter(|r| !tried.contains(&r.endpoint.address));
        let weight = |replica: &&UpstreamReplica| mix(mix(client) ^ replica.seed);
        let reachable = untried().filter(|r| !r.endpoint.is_ejected()).max_by_key(weight);
        let replica = reachable.or_else(|| untried().max_by_key(weight))?;
        Some((replica, InFlight::new(&replica.endpoint)))
    }

    /// Returns the replica for which `fits` returns true, unless it is ejected.
    pub(crate) fn find_reachable(
        &self,
        fits: impl Fn(&UpstreamReplica) -> bool,
    ) -> Option<(&UpstreamReplica, InFlight)> {
        let replica = self.0.iter().find(|replica| fits(replica))?;
        let reachable = !replica.endpoint.is_ejected();
        reachable.then(|| (replica, InFlight::new(&replica.endpoint)))
    }
}

/// Keeps the state of every upstream address that is in use, across changes of the configuration.
#[derive(Debug, Default)]
pub(crate) struct EndpointRegistry(Mutex<BTreeMap<SocketAddr, Weak<UpstreamEndpoint>>>);

impl EndpointRegistry {
    /// Returns the replicas that can get new requests.
    pub(crate) fn replicas(
        &self,
        upstreams: &[Upstream],
        sticky: Option<Sticky>,
    ) -> UpstreamReplicas {
        let mut known = self.0.lock_anyway();
        let mut endpoint = |address: SocketAddr| {
            let kept = known.get(&address).and_then(Weak::upgrade);
            kept.unwrap_or_else(|| {
                let new = Arc::new(UpstreamEndpoint::new(address));
                known.insert(address, Arc::downgrade(&new));
                new
            })
        };
        let replica = |upstream: &Upstream| UpstreamReplica {
            endpoint: endpoint(upstream.address),
            id: upstream.replica.clone(),
            node: upstream.node.clone(),
            local: upstream.local,
            tag: (sticky == Some(Sticky::Cookie)).then(|| cookie_tag(&upstream.replica)),
            seed: hash_seed(&upstream.replica),
        };
        UpstreamReplicas(upstreams.iter().filter(|u| !u.draining).map(replica).collect())
    }

    /// Avoids the upstreams on silent nodes, except in groups that have no others.
    pub(crate) fn avoid<'a>(
        &self,
        groups: impl IntoIterator<Item = &'a [Upstream]>,
        silent: &BTreeSet<NodeName>,
    ) {
        let is_silent = |upstream: &Upstream| silent.contains(&upstream.node);
        let groups =
            groups.into_iter().filter(|group| group.iter().any(|u| !u.draining && !is_silent(u)));
        let avoided: BTreeSet<_> =
            groups.flatten().filter(|u| is_silent(u)).map(|u| u.address).collect();
        for endpoint in self.0.lock_anyway().values().filter_map(Weak::upgrade) {
            let is_avoided = avoided.contains(&endpoint.address);
            if !endpoint.is_avoided.swap(is_avoided, Relaxed) && is_avoided {
                endpoint.became_avoided.notify_waiters();
            }
        }
    }

    /// Removes upstreams that are neither configured nor in use.
    pub(crate) fn prune(&self) {
        let mut known = self.0.lock_anyway();
        known.retain(|_, endpoint| endpoint.strong_count() > 0);
    }

    /// Returns the upstreams that are ejected.
    pub(crate) fn ejected(&self) -> BTreeSet<SocketAddr> {
        let known = self.0.lock_anyway();
        let all = known.values().filter_map(Weak::upgrade);
        all.filter(|endpoint| endpoint.is_ejected()).map(|endpoint| endpoint.address).collect()
    }

    /// Returns the number of open requests and tunnels per address.
    pub(crate) fn in_flight(&self) -> BTreeMap<SocketAddr, usize> {
        let known = self.0.lock_anyway();
        let all = known.values().filter_map(Weak::upgrade);
        all.map(|e| (e.address, e.in_flight.load(Relaxed))).collect()
    }

    /// Returns the number of open requests to `address` on all its ports, without tunnels.
    pub(crate) fn requests(&self, address: IpAddr) -> usize {
        let known = self.0.lock_anyway();
        let own = known.values().filter_map(Weak::upgrade).filter(|e| e.address.ip() == address);
        // The two counters are not read at the same instant, so a tunnel that ends meanwhile may be in only one of
        // them.
        own.map(|e| e.in_flight.load(Relaxed).saturating_sub(e.tunnels.load(Relaxed))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstream(port: u16, draining: bool) -> Upstream {
        Upstream {
            address: ([127, 0, 0, 1], port).into(),
            replica: ReplicaId {
                deployment: "shop".parse().expect("a deployment name"),
                service: "web".parse().expect("a service name"),
                slot: jaco_model::model::Slot::Index(1),
            },
            node: "one".parse().expect("a node name"),
            local: false,
            draining,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_cannot_be_reached_is_passed_over_for_a_while() {
        let endpoints = EndpointRegistry::default();
        let replicas = endpoints.replicas(&[upstream(1, false), upstream(2, false)], None);
        let first = Arc::clone(&replicas.0[0].endpoint);
        let ports = || -> Vec<u16> {
            let port = |_| replicas.choose(&[]).expect("a replica").0.endpoint.address.port();
            (0..64).map(port).collect()
        };
        first.mark_unreachable();
        assert!(ports().contains(&1), "one failure may be chance");
        first.mark_unreachable();
        assert!(!ports().contains(&1));
        tokio::time::advance(Duration::from_millis(1100)).await;
        assert!(ports().contains(&1), "it is tried again");
        first.mark_unreachable();
        tokio::time::advance(Duration::from_millis(1100)).await;
        assert!(!ports().contains(&1), "the pause grows");
        first.mark_reachable();
        assert!(ports().contains(&1));
    }

    #[tokio::test]
    async fn when_all_are_passed_over_they_are_tried() {
        let endpoints = EndpointRegistry::default();
        let replicas = endpoints.replicas(&[upstream(1, false), upstream(2, false)], None);
        for replica in &replicas.0 {
            (0..5).for_each(|_| replica.endpoint.mark_unreachable());
        }
        let (first, _) = replicas.choose(&[]).expect("one of the two");
        let tried = [first.endpoint.address];
        let (second, _) = replicas.choose(&tried).expect("the other one");
        assert_ne!(second.endpoint.address, tried[0]);
    }

    #[tokio::test]
    async fn a_draining_one_gets_nothing_new_and_keeps_what_it_has() {
        let endpoints = EndpointRegistry::default();
        let before = endpoints.replicas(&[upstream(1, false), upstream(2, false)], None);
        let (_, held) =
            before.find_reachable(|r| r.endpoint.address.port() == 1).expect("the first");
        let after = endpoints.replicas(&[upstream(1, true), upstream(2, false)], None);
        drop(before);
        endpoints.prune();
        for _ in 0..64 {
            assert_eq!(after.choose(&[]).expect("a replica").0.endpoint.address.port(), 2);
        }
        assert_eq!(endpoints.in_flight()[&([127, 0, 0, 1], 1).into()], 1);
        let requests = || endpoints.requests([127, 0, 0, 1].into());
        assert_eq!(requests(), 1);
        let held = TunnelGuard::new(held);
        assert_eq!(requests(), 0, "a tunnel does not end by itself");
        drop(held);
        assert_eq!(requests(), 0);
        endpoints.prune();
        assert_eq!(endpoints.in_flight().len(), 1);
    }
}
