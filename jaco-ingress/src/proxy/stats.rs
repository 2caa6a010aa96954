//! Counts the requests of each route. The counters survive changes of the configuration.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use http::StatusCode;
use jaco_model::{
    model::{DeploymentName, ServiceName},
    sync::LockExt as _,
};

use super::outcomes::OutcomeCounters;
use crate::route::Route;

/// The upper bounds of the duration buckets, in milliseconds. The last bucket is unbounded.
pub const BUCKETS_MS: [u64; 12] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 5000, 30_000];

/// Identifies the route of a counter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RouteKey {
    /// The domain of the route.
    pub domain: String,
    /// The path of the route.
    pub path: String,
    /// The deployment of the service.
    pub deployment: DeploymentName,
    /// The service that gets the requests.
    pub service: ServiceName,
}

impl RouteKey {
    pub(super) fn from_route(route: &Route) -> Self {
        Self {
            domain: route.domain.clone(),
            path: route.path.clone(),
            deployment: route.deployment.clone(),
            service: route.service.clone(),
        }
    }
}

/// The counters of one route since the ingress started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteStats {
    /// Requests by status class of the response: 1xx (upgrades) first, 5xx last.
    pub answers: [u64; 5],
    /// Requests by duration, until the end of the response: one number for each bound in [`BUCKETS_MS`] and one for
    /// longer requests. The numbers are not cumulative.
    pub durations: [u64; BUCKETS_MS.len() + 1],
    /// The sum of all durations.
    pub duration_sum: Duration,
    /// Failed connects and exchanges with replicas, including those that were retried.
    pub upstream_errors: u64,
    /// Requests that were retried with another replica.
    pub retries: u64,
    /// Open requests.
    pub in_flight: u64,
}

/// The counters of one route. Those that every request changes come first, so that they share a cache line.
#[derive(Debug, Default)]
#[repr(C)]
pub(super) struct RouteCounters {
    started: AtomicU64,
    micros: AtomicU64,
    pub(super) outcomes: OutcomeCounters,
    answers: [AtomicU64; 5],
    durations: [AtomicU64; BUCKETS_MS.len() + 1],
    pub(super) upstream_errors: AtomicU64,
    pub(super) retries: AtomicU64,
}

impl RouteCounters {
    pub(super) fn begin(&self) {
        self.started.fetch_add(1, Relaxed);
    }

    pub(super) fn end(&self, status: StatusCode, duration: Duration) {
        let class = usize::from(status.as_u16() / 100).clamp(1, 5) - 1;
        self.answers[class].fetch_add(1, Relaxed);
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let bucket = BUCKETS_MS.partition_point(|bound| *bound <= millis);
        self.durations[bucket].fetch_add(1, Relaxed);
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.micros.fetch_add(micros, Relaxed);
    }

    fn snapshot(&self) -> RouteStats {
        let answers = std::array::from_fn(|i| self.answers[i].load(Relaxed));
        let ended: u64 = answers.iter().sum();
        RouteStats {
            answers,
            durations: std::array::from_fn(|i| self.durations[i].load(Relaxed)),
            duration_sum: Duration::from_micros(self.micros.load(Relaxed)),
            upstream_errors: self.upstream_errors.load(Relaxed),
            retries: self.retries.load(Relaxed),
            // The counters are not read at the same instant, so a request may be counted as ended but not yet as
            // started.
            in_flight: self.started.load(Relaxed).saturating_sub(ended),
        }
    }
}

/// The counters of every route that is configured or has an open request.
#[derive(Debug, Default)]
pub(super) struct CounterRegistry(Mutex<BTreeMap<RouteKey, Weak<RouteCounters>>>);

impl CounterRegistry {
    pub(super) fn counters(&self, key: &RouteKey) -> Arc<RouteCounters> {
        let mut known = self.0.lock_anyway();
        if let Some(kept) = known.get(key).and_then(Weak::upgrade) {
            return kept;
        }
        let new = Arc::new(RouteCounters::default());
        known.insert(key.clone(), Arc::downgrade(&new));
        new
    }

    pub(super) fn prune(&self) {
        let mut known = self.0.lock_anyway();
        known.retain(|_, counters| counters.strong_count() > 0);
    }

    pub(super) fn snapshot(&self) -> BTreeMap<RouteKey, RouteStats> {
        let known = self.0.lock_anyway();
        let all = known.iter().filter_map(|(key, c)| Some((key.clone(), c.upgrade()?.snapshot())));
        all.collect()
    }
}
