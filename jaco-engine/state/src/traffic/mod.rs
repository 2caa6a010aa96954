//! Judges routes, published ports and new versions by what their clients get.
//!
//! In: the reports in the nodes' heartbeats, each with the second of its arrival on a monotonic
//! clock. Out: the entrances that fail, and the comparisons for rollouts. Only the leader keeps this
//! history, in memory. This module must not read a clock.

mod entrances;
mod series;
#[cfg(test)]
mod tests;
mod trials;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    model::{DeploymentName, Digest, NodeId, ProblemSubject, RequestOutcomes, ServiceName},
    pb,
};

use self::series::OutcomeSeries;
pub use self::trials::{RequestTrial, RequestTrials, TrialVerdict, find_judged_version};

/// The number of seconds for which a series is kept after its last request. The old version of a
/// service is the measure for the new one, which may take long to start.
const MAX_SERIES_AGE: u64 = 900;
/// The number of seconds after its last heartbeat for which a node's failed checks count.
const MAX_CHECK_AGE: u64 = 10;

/// The replicas of a service that have one container document.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceVersion {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The service.
    pub service: ServiceName,
    /// The digest of the container document.
    pub container: Digest,
}

/// What the clients of one node have got since its previous report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficReport {
    /// By route or published port.
    pub entrances: BTreeMap<ProblemSubject, RequestOutcomes>,
    /// By version.
    pub versions: BTreeMap<ServiceVersion, RequestOutcomes>,
    /// The routes whose checks keep failing, with the last reason.
    pub failed_checks: BTreeMap<ProblemSubject, String>,
    /// The routes whose checks have passed.
    pub passed_checks: Vec<ProblemSubject>,
}

/// The checks that one node has reported as failing.
#[derive(Debug)]
struct FailedChecks {
    second: u64,
    reasons: BTreeMap<ProblemSubject, String>,
}

/// The recent reports of all nodes.
#[derive(Debug, Default)]
pub struct TrafficHistory {
    entrances: BTreeMap<ProblemSubject, OutcomeSeries>,
    versions: BTreeMap<ServiceVersion, OutcomeSeries>,
    failed_checks: BTreeMap<NodeId, FailedChecks>,
    /// The second of the last check that has passed, unless one has failed since.
    passed_checks: BTreeMap<ProblemSubject, u64>,
    /// The entrances that had requests although they were closed, when they were last judged.
    closed: BTreeSet<ProblemSubject>,
}

impl TrafficHistory {
    /// Adds the report of a node.
    pub fn record(&mut self, node: NodeId, report: TrafficReport, second: u64) {
        for (entrance, outcomes) in report.entrances {
            self.entrances.entry(entrance).or_default().add(second, outcomes);
        }
        for (version, outcomes) in report.versions {
            self.versions.entry(version).or_default().add(second, outcomes);
        }

        self.passed_checks.extend(report.passed_checks.into_iter().map(|route| (route, second)));
        for route in report.failed_checks.keys() {
            self.passed_checks.remove(route);
        }
        self.failed_checks.insert(node, FailedChecks { second, reasons: report.failed_checks });
    }

    /// Forgets what is too old to matter.
    pub fn prune(&mut self, second: u64) {
        let oldest = second.saturating_sub(MAX_SERIES_AGE);
        self.entrances.retain(|_, series| series.last_second() >= oldest);
        self.versions.retain(|_, series| series.last_second() >= oldest);
        self.passed_checks.retain(|_, passed_at| *passed_at >= oldest);
        self.failed_checks.retain(|_, checks| checks.second + MAX_CHECK_AGE >= second);
    }
}

fn write_outcomes(outcomes: RequestOutcomes) -> pb::RequestOutcomes {
    let RequestOutcomes { served, errors, timeouts } = outcomes;
    pb::RequestOutcomes { served, errors, timeouts }
}

fn read_outcomes(message: pb::RequestOutcomes) -> RequestOutcomes {
    let pb::RequestOutcomes { served, errors, timeouts } = message;
    RequestOutcomes { served, errors, timeouts }
}

impl From<TrafficReport> for pb::TrafficReport {
    fn from(report: TrafficReport) -> Self {
        let mut message = Self::default();
        for (entrance, outcomes) in report.entrances {
            message.entrances.insert(entrance.to_string(), write_outcomes(outcomes));
        }
        for (version, outcomes) in report.versions {
            message.versions.push(pb::VersionOutcomes {
                deployment: version.deployment.to_string(),
                service: version.service.to_string(),
                container: version.container.0.to_vec(),
                outcomes: Some(write_outcomes(outcomes)),
            });
        }
        for (route, reason) in report.failed_checks {
            message.failed_checks.insert(route.to_string(), reason);
        }
        message.passed_checks = report.passed_checks.iter().map(ToString::to_string).collect();
        message
    }
}

/// Leaves out the entries that only a later release can read.
impl From<pb::TrafficReport> for TrafficReport {
    fn from(message: pb::TrafficReport) -> Self {
        let read_entrance = |(id, outcomes): (String, _)| {
            Some((ProblemSubject::from_id(&id)?, read_outcomes(outcomes)))
        };
        let read_version = |row: pb::VersionOutcomes| {
            let version = ServiceVersion {
                deployment: row.deployment.parse().ok()?,
                service: row.service.parse().ok()?,
                container: Digest(row.container.try_into().ok()?),
            };
            Some((version, read_outcomes(row.outcomes?)))
        };
        let read_check = |(id, reason): (String, _)| Some((ProblemSubject::from_id(&id)?, reason));
        let passed = message.passed_checks.iter().filter_map(|id| ProblemSubject::from_id(id));

        Self {
            passed_checks: passed.collect(),
            entrances: message.entrances.into_iter().filter_map(read_entrance).collect(),
            versions: message.versions.into_iter().filter_map(read_version).collect(),
            failed_checks: message.failed_checks.into_iter().filter_map(read_check).collect(),
        }
    }
}
