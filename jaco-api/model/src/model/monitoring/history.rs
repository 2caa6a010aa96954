//! The usage that nodes record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Span, Timestamp};

/// The steps in which nodes record usage, each with the time for which they keep it.
pub const USAGE_RESOLUTIONS: [(Span, Span); 3] = [
    (Span::secs(15), Span::secs(3600)),
    (Span::secs(300), Span::secs(86_400)),
    (Span::secs(3600), Span::secs(7 * 86_400)),
];

/// Averages over one step. All of them can be added across nodes and services.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsagePoint {
    /// Busy CPU cores.
    pub cpu: f32,
    /// Bytes of memory, without caches that can be freed.
    pub memory: f32,
    /// Bytes per second that containers have received.
    pub received: f32,
    /// Bytes per second that containers have sent.
    pub sent: f32,
    /// Requests per second through routes.
    pub requests: f32,
    /// Responses per second with a 5xx status.
    pub errors: f32,
    /// Seconds per second that were spent on requests.
    pub request_time: f32,
}

impl From<[f32; 7]> for UsagePoint {
    fn from([cpu, memory, received, sent, requests, errors, request_time]: [f32; 7]) -> Self {
        Self { cpu, memory, received, sent, requests, errors, request_time }
    }
}

impl std::ops::AddAssign for UsagePoint {
    fn add_assign(&mut self, other: Self) {
        self.cpu += other.cpu;
        self.memory += other.memory;
        self.received += other.received;
        self.sent += other.sent;
        self.requests += other.requests;
        self.errors += other.errors;
        self.request_time += other.request_time;
    }
}

impl UsagePoint {
    /// Returns the values in the order of the fields.
    #[must_use]
    pub fn to_array(self) -> [f32; 7] {
        [
            self.cpu,
            self.memory,
            self.received,
            self.sent,
            self.requests,
            self.errors,
            self.request_time,
        ]
    }

    /// Multiplies all values.
    #[must_use]
    pub fn scale(self, factor: f32) -> Self {
        self.to_array().map(|value| value * factor).into()
    }

    /// Returns the mean duration of a request in seconds, if there was one.
    #[must_use]
    pub fn latency(&self) -> Option<f32> {
        if self.requests > 0.0 { Some(self.request_time / self.requests) } else { None }
    }
}

/// The usage of a node, a service or a deployment.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageSeries {
    /// A point for each step; absent if nothing was recorded.
    pub points: Vec<Option<UsagePoint>>,
    /// The thousandths of cores that the node has, or that one replica may use.
    pub cpu_limit_millis: Option<u64>,
    /// The memory that the node has, or that one replica may use.
    pub memory_limit_bytes: Option<u64>,
}

impl UsageSeries {
    /// Adds the points of another series with the same steps.
    pub fn add_points(&mut self, points: &[Option<UsagePoint>]) {
        self.points.resize(points.len(), None);

        for (own, other) in self.points.iter_mut().zip(points) {
            // A step stays empty only if neither series has recorded it.
            if let Some(other) = other {
                *own.get_or_insert_default() += *other;
            }
        }
    }

    /// Returns the mean of the recorded points, or zero if there are none.
    #[must_use]
    pub fn mean(&self) -> UsagePoint {
        let mut sum = UsagePoint::default();
        let mut count = 0_usize;
        for point in self.points.iter().flatten() {
            sum += *point;
            count += 1;
        }

        sum.scale(1.0 / count.max(1) as f32)
    }
}

/// The usage of nodes and services over the same steps.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageHistory {
    /// The beginning of the first step.
    pub start: Timestamp,
    /// The length of a step.
    pub step: Span,
    /// The series of each node.
    pub nodes: BTreeMap<String, UsageSeries>,
    /// The series of each `deployment/service`, or of each deployment.
    pub services: BTreeMap<String, UsageSeries>,
    /// The nodes whose share is missing, because they are down or too old.
    pub missing_nodes: Vec<String>,
    /// The requests to each `deployment/domain`, if they were asked for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sites: BTreeMap<String, UsageSeries>,
    /// The share of each node's fullest disk that is used now. It comes with `sites`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<String, f32>,
}
