//! Encodes the metrics of routes and certificates.

use std::{collections::HashMap, fmt};

use jaco_ingress::proxy::{BUCKETS_MS, RouteKey, RouteStats};
use prometheus_client::{
    encoding::{EncodeMetric as _, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter, exemplar::Exemplar},
    registry::Unit,
};

use super::{
    MetricsSnapshot,
    text::{MetricsEncoder, gauge_value},
};

/// Status classes, in the order of [`RouteStats::answers`].
const STATUS_CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

fn labels(route: &RouteKey) -> [(&str, &str); 4] {
    [
        ("domain", route.domain.as_str()),
        ("path", route.path.as_str()),
        ("deployment", route.deployment.as_str()),
        ("service", route.service.as_str()),
    ]
}

impl MetricsEncoder<'_> {
    /// Writes the metrics of every route that has served requests since the start of the node.
    pub(super) fn routes(&mut self, snapshot: &MetricsSnapshot) -> fmt::Result {
        let routes = &snapshot.routes;
        let help = "Requests of clients, by status class of the response";
        let mut family =
            self.0.encode_descriptor("ingress_requests", help, None, MetricType::Counter)?;
        for (route, stats) in routes {
            let [domain, path, deployment, service] = labels(route);
            for (class, count) in STATUS_CLASSES.iter().zip(stats.answers) {
                let set = [domain, path, deployment, service, ("class", class)];
                ConstCounter::new(count).encode(family.encode_family(&set)?)?;
            }
        }
        let help = "Time from the head of a request until its complete response was sent";
        let mut family = self.0.encode_descriptor(
            "ingress_request_duration",
            help,
            Some(&Unit::Seconds),
            MetricType::Histogram,
        )?;
        for (route, stats) in routes {
            let none: Option<&HashMap<usize, Exemplar<NoLabelSet, f64>>> = None;
            let sum = stats.duration_sum.as_secs_f64();
            let count = stats.durations.iter().sum();
            family.encode_family(&labels(route))?.encode_histogram(
                sum,
                count,
                &buckets(stats),
                none,
            )?;
        }
        let help = "Failed connections and requests to replicas, including retried ones";
        let errors = |stats: &RouteStats| stats.upstream_errors;
        self.route_counter("ingress_upstream_errors", help, snapshot, errors)?;
        let help = "Requests that were retried with another replica";
        self.route_counter("ingress_retries", help, snapshot, |stats| stats.retries)?;
        let help = "Requests in progress";
        let mut family =
            self.0.encode_descriptor("ingress_in_flight", help, None, MetricType::Gauge)?;
        for (route, stats) in routes {
            family.encode_family(&labels(route))?.encode_gauge(&gauge_value(stats.in_flight))?;
        }
        Ok(())
    }

    fn route_counter(
        &mut self,
        name: &str,
        help: &str,
        snapshot: &MetricsSnapshot,
        of: impl Fn(&RouteStats) -> u64,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (route, stats) in &snapshot.routes {
            ConstCounter::new(of(stats)).encode(family.encode_family(&labels(route))?)?;
        }
        Ok(())
    }

    /// Writes the expiry of each certificate. All nodes report the same values.
    pub(super) fn certificates<'c>(
        &mut self,
        all: impl Iterator<Item = (&'c String, &'c u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(
            "certificate_expiry_timestamp",
            "Expiry of a domain's certificate, in Unix time",
            Some(&Unit::Seconds),
            MetricType::Gauge,
        )?;
        for (domain, end) in all {
            family
                .encode_family(&[("domain", domain.as_str())])?
                .encode_gauge(&gauge_value(*end))?;
        }
        Ok(())
    }
}

/// Returns the number of requests per histogram bucket with the bucket's upper bound in seconds.
fn buckets(stats: &RouteStats) -> Vec<(f64, u64)> {
    #[expect(clippy::cast_precision_loss, reason = "the bounds are small")]
    let bounds = BUCKETS_MS.iter().map(|ms| *ms as f64 / 1000.0).chain([f64::INFINITY]);
    bounds.zip(stats.durations).collect()
}
