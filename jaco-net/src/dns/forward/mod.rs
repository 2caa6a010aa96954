//! Forwards queries to upstream DNS servers.
//!
//! Input is a query and the servers to ask. Output is the answer of one of them, byte for byte except for the parts
//! that only concern the two ends of a connection: IDs, flags, EDNS and the remaining TTLs. It must never invent an
//! answer: a server that cannot be reached is a failure, not a name that does not exist.

mod cache;
mod exchange;
mod race;
mod response;
mod shared_queries;
mod upstreams;

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{sync::Semaphore, time::Instant};

pub use upstreams::Forwarders;

pub(crate) use exchange::ExchangeFailure;
pub(crate) use response::ForwardedAnswer;
#[cfg(feature = "testing")]
pub(crate) use response::{UpstreamResponse, parse_response};
#[cfg(feature = "testing")]
pub(crate) use upstreams::nameservers;

use self::shared_queries::InFlightQueries;
use super::query::{HEADER_BYTES, Query};
use cache::{Cache, CacheLookup};
use race::UpstreamHealth;
use upstreams::Upstreams;

/// Maximum number of queries of this node that wait for upstreams. Each needs one socket for each upstream.
const MAX_CONCURRENT_QUERIES: usize = 512;

/// The parts of a query on which the answer depends.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct QueryKey {
    /// The question section, with its name in lower case.
    question: Box<[u8]>,
    recursion_desired: bool,
    checking_disabled: bool,
    authentic_data: bool,
    edns: bool,
    dnssec_ok: bool,
}

impl QueryKey {
    /// Returns the key of a query that arrived as `packet`.
    pub(crate) fn of(query: &Query, packet: &[u8]) -> Self {
        let mut question: Box<[u8]> =
            packet.get(HEADER_BYTES..query.end).unwrap_or_default().into();
        let name = question.len().saturating_sub(4);
        question[..name].make_ascii_lowercase();
        Self {
            question,
            recursion_desired: query.header.recursion_desired,
            checking_disabled: query.header.checking_disabled,
            authentic_data: query.header.authentic_data,
            edns: query.edns.is_some(),
            dnssec_ok: query.wants_dnssec(),
        }
    }
}

/// The result of a forwarded query.
#[derive(Debug, Clone)]
pub(crate) enum ForwardOutcome {
    /// An upstream gave this answer `age` seconds ago.
    Answered { answer: Arc<ForwardedAnswer>, age: u32 },
    /// No upstream answers. This is an earlier answer, which has expired.
    Stale { answer: Arc<ForwardedAnswer> },
    /// No upstream answers, and there is no earlier answer.
    Failed(Arc<ExchangeFailure>),
}

/// Queries upstreams, caches their answers, and sends equal queries only once at a time.
#[derive(Debug)]
pub(crate) struct Forwarder {
    upstreams: Upstreams,
    health: UpstreamHealth,
    cache: Cache,
    in_flight: InFlightQueries,
    permits: Semaphore,
}

impl Forwarder {
    pub(crate) fn new(forwarders: Forwarders, timeout: Duration) -> Self {
        Self {
            upstreams: Upstreams::new(forwarders),
            health: UpstreamHealth::new(timeout),
            cache: Cache::default(),
            in_flight: InFlightQueries::default(),
            permits: Semaphore::new(MAX_CONCURRENT_QUERIES),
        }
    }

    /// Returns the cached answer, if there is a valid one.
    pub(crate) fn known(&self, key: &QueryKey) -> Option<ForwardOutcome> {
        match self.cache.look_up(key, Instant::now()) {
            CacheLookup::Fresh { answer, age } => Some(ForwardOutcome::Answered { answer, age }),
            CacheLookup::Stale(_) | CacheLookup::Miss => None,
        }
    }

    /// Queries the upstreams except for our `own` addresses.
    pub(crate) async fn query(&self, key: QueryKey, own: &BTreeSet<SocketAddr>) -> ForwardOutcome {
        let key = Arc::new(key);
        let result = self.in_flight.join(&key, || async {
            // Another query may have filled the cache since the last look.
            if let CacheLookup::Fresh { answer, .. } = self.cache.look_up(&key, Instant::now()) {
                return Ok(answer);
            }
            let Ok(_permit) = self.permits.try_acquire() else {
                return Err(Arc::new(ExchangeFailure::Overloaded));
            };
            let upstreams = self.upstreams.current(own).await;
            let answer = race::run(upstreams, &key, &self.health).await.map_err(Arc::new)?;
            let answer = Arc::new(answer);
            self.cache.insert(&key, &answer, Instant::now());
            Ok(answer)
        });
        match result.await {
            Ok(answer) => ForwardOutcome::Answered { answer, age: 0 },
            Err(failure) => match self.cache.look_up(&key, Instant::now()) {
                CacheLookup::Stale(answer) => ForwardOutcome::Stale { answer },
                _ => ForwardOutcome::Failed(failure),
            },
        }
    }
}
