//! Counts requests by whether they show that a service works, for each route and each replica.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use http::StatusCode;
use jaco_model::model::{ReplicaId, RequestOutcomes};

use super::{Ingress, RouteKey};

/// The result of a request that says something about its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    Served,
    Error,
    Timeout,
}

impl RequestOutcome {
    /// Returns `None` if the client has asked for something that the service does not offer.
    pub(crate) fn from_status(status: StatusCode) -> Option<Self> {
        match status {
            StatusCode::NOT_IMPLEMENTED | StatusCode::HTTP_VERSION_NOT_SUPPORTED => None,
            StatusCode::GATEWAY_TIMEOUT => Some(Self::Timeout),
            _ if status.is_client_error() => None,
            _ if status.is_server_error() => Some(Self::Error),
            _ => Some(Self::Served),
        }
    }
}

/// The outcomes since they were last taken.
#[derive(Debug, Default)]
pub(crate) struct OutcomeCounters {
    served: AtomicU64,
    errors: AtomicU64,
    timeouts: AtomicU64,
}

impl OutcomeCounters {
    pub(crate) fn count(&self, outcome: RequestOutcome) {
        let counter = match outcome {
            RequestOutcome::Served => &self.served,
            RequestOutcome::Error => &self.errors,
            RequestOutcome::Timeout => &self.timeouts,
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts a connection that has reached a replica, or has not.
    pub(crate) fn count_connection(&self, is_connected: bool) {
        self.count(if is_connected { RequestOutcome::Served } else { RequestOutcome::Error });
    }

    pub(crate) fn take(&self) -> RequestOutcomes {
        RequestOutcomes {
            served: self.served.swap(0, Relaxed),
            errors: self.errors.swap(0, Relaxed),
            timeouts: self.timeouts.swap(0, Relaxed),
        }
    }
}

/// The outcomes of the routes and the replicas that have had requests.
#[derive(Debug, Default)]
pub struct IngressOutcomes {
    /// By route.
    pub routes: Vec<(RouteKey, RequestOutcomes)>,
    /// By replica. One with several ports may be listed several times.
    pub replicas: Vec<(ReplicaId, RequestOutcomes)>,
}

impl Ingress {
    /// Returns the outcomes since the previous call.
    #[doc(hidden)]
    #[must_use]
    pub fn take_outcomes(&self) -> IngressOutcomes {
        let mut taken = IngressOutcomes::default();
        for (key, route) in &self.shared.live.load().routes {
            let outcomes = route.counters.outcomes.take();
            if !outcomes.is_empty() {
                taken.routes.push((key.clone(), outcomes));
            }

            for replica in route.replicas.iter() {
                let outcomes = replica.endpoint.outcomes.take();
                if !outcomes.is_empty() {
                    taken.replicas.push((replica.id.clone(), outcomes));
                }
            }
        }
        taken
    }
}
