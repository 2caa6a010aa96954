//! Compares the requests that the new and the old version of a service fail during a rollout.
//!
//! Each second of the new version is compared with the old version's requests at the same time, or
//! with its last ones. An outage that both versions share is therefore expected of the new one.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::{
    DeploymentName, Mode, Replica, RequestOutcomes, RolloutPhase, RouteDefinition, ServiceName,
    Timestamp,
};

use super::{
    ServiceVersion, TrafficHistory,
    series::{OutcomeSeries, WINDOW},
};
use crate::state::{State, StoredRevision, StoredService};

/// The number of requests that show a version to work.
const MIN_REQUESTS: u64 = 20;
/// The number of requests that a version must fail before it is blamed.
const MIN_FAILURES: u64 = 5;
/// The number of the old version's requests with which each second is compared.
const MIN_REFERENCE_REQUESTS: u64 = 5;
/// The share by which the new version's failures must exceed the expected ones.
const MARGIN: f64 = 0.05;
/// The number of standard deviations at which a difference is not put down to chance. It is high,
/// because a rollout is judged every second.
const CONFIDENCE: f64 = 3.5;
/// The same for the question whether the old version has had enough requests to be a measure.
const REFERENCE_CONFIDENCE: f64 = 3.0;
/// The numbers of requests since some seconds before the rollout, of which one makes a service busy.
const BUSY_LIMITS: [(u64, u64); 2] = [(10, WINDOW), (2, 5)];

/// The trials of the services that rollouts are changing.
pub type RequestTrials = BTreeMap<(DeploymentName, ServiceName), RequestTrial>;

/// The requests of two versions of a service.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RequestTrial {
    new: RequestOutcomes,
    old: RequestOutcomes,
    /// The share of the new version's requests that the old one would have failed.
    expected_share: f64,
    /// True if requests arrive often enough to be worth waiting for.
    is_busy: bool,
}

/// What a trial says about the new version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrialVerdict {
    /// Nothing speaks against it.
    Passed,
    /// It has had too few requests, and more are coming.
    Unproven,
    /// It fails more requests than expected, but that may be chance.
    Suspect,
    /// It fails clearly more requests than the old version.
    Worse,
}

impl RequestTrial {
    pub(super) fn new(
        new: &OutcomeSeries,
        old: &OutcomeSeries,
        began: u64,
        has_check: bool,
    ) -> Self {
        let mut expected_failures = 0.0;
        for (second, outcomes) in new.list(began..) {
            let reference = old.sum_around(second, MIN_REFERENCE_REQUESTS);
            expected_failures += outcomes.count_all() as f64 * reference.failure_share();
        }

        let reaches = |(requests, seconds): (u64, u64)| {
            old.sum(began.saturating_sub(seconds)..).count_all() >= requests
        };
        let is_busy = has_check || BUSY_LIMITS.into_iter().any(reaches);

        let new = new.sum(began..);
        let old = old.sum(..);
        let concurrent_share = expected_failures / new.count_all().max(1) as f64;
        Self { new, old, expected_share: concurrent_share.max(old.failure_share()), is_busy }
    }

    /// Judges the new version.
    #[must_use]
    pub fn judge(&self) -> TrialVerdict {
        let tolerated = self.expected_share + MARGIN;
        let failures = self.new.count_failures();
        let exceeds = !self.old.is_empty() && self.new.failure_share() > tolerated;

        if exceeds
            && failures >= MIN_FAILURES
            && bound_failure_share(self.new) > tolerated
            && measure_difference(self.new, self.old) >= REFERENCE_CONFIDENCE
        {
            TrialVerdict::Worse
        } else if exceeds && failures > 1 {
            TrialVerdict::Suspect
        } else if self.is_busy && self.new.count_all() < MIN_REQUESTS {
            TrialVerdict::Unproven
        } else {
            TrialVerdict::Passed
        }
    }
}

impl fmt::Display for RequestTrial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the new replicas have failed {} of {} requests, and the old ones {} of {}",
            self.new.count_failures(),
            self.new.count_all(),
            self.old.count_failures(),
            self.old.count_all()
        )
    }
}

/// Returns the lower end of Wilson's confidence interval for the share of failures.
fn bound_failure_share(outcomes: RequestOutcomes) -> f64 {
    let requests = outcomes.count_all() as f64;
    let failures = outcomes.count_failures() as f64;
    let square = CONFIDENCE * CONFIDENCE;
    let spread = CONFIDENCE * (failures * (requests - failures) / requests + square / 4.0).sqrt();
    (failures + square / 2.0 - spread) / (requests + square)
}

/// Returns the difference between two shares of failures in standard deviations (a z-test).
fn measure_difference(new: RequestOutcomes, old: RequestOutcomes) -> f64 {
    let pooled = [new, old].into_iter().sum::<RequestOutcomes>().failure_share();
    let weight = 1.0 / new.count_all() as f64 + 1.0 / old.count_all() as f64;
    (new.failure_share() - old.failure_share()) / (pooled * (1.0 - pooled) * weight).sqrt()
}

/// Returns the version for which the requests of a replica count. They count for none while the
/// replica is not healthy, or while a service that it depends on is down.
#[must_use]
pub fn find_judged_version(state: &State, replica: &Replica) -> Option<ServiceVersion> {
    let deployment = &replica.id.deployment;
    let is_down = |name: &ServiceName| {
        let planned = state.active_service(deployment, name).map(|planned| &planned.schedule);
        planned.is_some_and(|schedule| schedule.mode == Mode::Service && schedule.replicas > 0)
            && !state.has_healthy_replica(deployment, name)
    };

    let dependencies = &state.service_of_replica(replica)?.schedule.depends_on;
    if !replica.is_running() || dependencies.keys().any(is_down) {
        return None;
    }
    Some(ServiceVersion {
        deployment: deployment.clone(),
        service: replica.id.service.clone(),
        container: replica.container,
    })
}

/// Returns the old version of a service. For a new service, that is the one whose route it takes over.
fn find_predecessor<'a>(
    before: &'a StoredRevision,
    after: &StoredRevision,
    service: &ServiceName,
) -> Option<(&'a ServiceName, &'a StoredService)> {
    before.services.get_key_value(service).or_else(|| {
        let is_taken_over = |old: &&RouteDefinition| {
            let mut routes = after.routes.iter().filter(|new| new.service == *service);
            routes.any(|new| new.domain == old.domain && new.path == old.path)
        };
        before.services.get_key_value(&before.routes.iter().find(is_taken_over)?.service)
    })
}

impl TrafficHistory {
    /// Compares the versions of each service that a running rollout changes.
    #[must_use]
    pub fn list_trials(&self, state: &State, now: Timestamp, second: u64) -> RequestTrials {
        let no_requests = OutcomeSeries::default();
        let mut trials = RequestTrials::new();

        for row in state.deployments() {
            let name = &row.name;
            let rollout =
                row.rollout.as_ref().filter(|rollout| rollout.phase == RolloutPhase::Rolling);
            let Some(rollout) = rollout else { continue };
            let Some(before) = state.stored_revision(name, rollout.from) else { continue };
            let Some(after) = state.active_revision(name) else { continue };

            // The same version may have failed in an earlier attempt, for a reason that is gone.
            let began = second.saturating_sub(now.since(rollout.started_at).as_secs());

            for (service, new) in &after.services {
                let Some((old_service, old)) = find_predecessor(before, after, service) else {
                    continue;
                };
                if old_service == service && old.container == new.container {
                    continue;
                }

                let find_series = |service: &ServiceName, container| {
                    let deployment = name.clone();
                    let version =
                        ServiceVersion { deployment, service: service.clone(), container };
                    self.versions.get(&version).unwrap_or(&no_requests)
                };
                let mut routes = after.routes.iter().filter(|route| route.service == *service);
                let has_check = routes.any(|route| route.options.check.is_some());
                let new = find_series(service, new.container);
                let old = find_series(old_service, old.container);
                let trial = RequestTrial::new(new, old, began, has_check);
                trials.insert((name.clone(), service.clone()), trial);
            }
        }
        trials
    }
}
