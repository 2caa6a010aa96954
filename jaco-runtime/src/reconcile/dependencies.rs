//! Decides how the services that a replica depends on affect its next start. Pure.
//!
//! Inputs: the status of these services in the cluster, and the time. Outputs: a wait after an outage of the host or the
//! container engine, so that services start in order, or an immediate attempt to start a replica that has failed.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{DependencyStatus, ReplicaId, Timestamp};

use crate::health::PROVEN;

/// Longest time that a replica waits for its dependencies after an outage. It ran with them before, so one that is broken
/// must not keep it down.
const MAX_WAIT_AFTER_OUTAGE: Duration = Duration::from_secs(300);

/// The runs of other services that a replica knows. Each has the time since which it is healthy, and the time from which it
/// is a reason to try a failed replica again. Runs from before the last attempt are not.
type KnownRuns = BTreeMap<ReplicaId, (Timestamp, Option<Duration>)>;

/// The state of a replica's dependencies since its last start.
#[derive(Debug, Clone, Default)]
pub(crate) struct DependencyMemory {
    /// The time at which the replica was found ended after an outage. Absent when it was started since.
    outage: Option<Duration>,
    /// The dependencies that must run first.
    unmet: Vec<String>,
    /// Absent until the first look after a start, or after a failure if the replica ended at once.
    known: Option<KnownRuns>,
    /// The time at which the replica is tried again if the other runs last until then.
    retry_at: Option<Duration>,
}

impl DependencyMemory {
    /// Records that the replica has ended with its host or container engine.
    pub(crate) fn mark_outage(&mut self, at: Duration) {
        *self = Self { outage: Some(at), ..Self::default() };
    }

    /// Records that the replica has failed. A dependency that has become healthy since its start causes a retry.
    pub(crate) fn mark_failure(&mut self) {
        *self = Self { known: self.known.take(), ..Self::default() };
    }

    /// Returns true until the replica is started again after an outage.
    pub(crate) fn is_after_outage(&self) -> bool {
        self.outage.is_some()
    }

    /// Returns the dependencies that the replica waits for, with the end of the wait.
    pub(crate) fn awaited(&self, at: Duration) -> Option<(&[String], Duration)> {
        let until = self.outage? + MAX_WAIT_AFTER_OUTAGE;
        (at < until && !self.unmet.is_empty()).then_some((self.unmet.as_slice(), until))
    }

    /// Returns the time at which the worker must look again, if the replica is tried again at `retry`.
    pub(crate) fn next_look(&self, retry: Duration) -> Duration {
        self.retry_at.map_or(retry, |earlier| earlier.min(retry))
    }

    /// Updates the status, which is `None` until it is known. Returns true when a failed replica that `waits` for its
    /// next attempt is tried at once, because another service has become healthy since.
    pub(crate) fn update(
        &mut self,
        replica: &ReplicaId,
        status: Option<&DependencyStatus>,
        waits: bool,
        at: Duration,
    ) -> bool {
        self.unmet = match status {
            _ if self.outage.is_none() => Vec::new(),
            Some(status) => status.unmet.get(replica).cloned().unwrap_or_default(),
            None => vec!["the state of the cluster".to_owned()],
        };
        self.retry_at = None;
        let Some(status) = status else {
            self.known = None;
            return false;
        };
        if !waits && self.known.is_some() {
            return false;
        }
        let before = self.known.take();
        let others = status
            .healthy
            .iter()
            .filter(|(id, _)| id.deployment == replica.deployment && id.service != replica.service);
        let known = others.map(|(id, run)| {
            // Two services that crash must not wake each other.
            let due = if run.restarted { at + PROVEN } else { at };
            let due = match &before {
                None => None,
                Some(before) => match before.get(id) {
                    Some((since, due)) if *since == run.since => *due,
                    _ => Some(due),
                },
            };
            (id.clone(), (run.since, due))
        });
        let known: KnownRuns = known.collect();
        let next = known.values().filter_map(|(_, due)| *due).min();
        let is_due = next.is_some_and(|due| due <= at);
        // If the next attempt fails as well, only later runs are a reason to try again.
        (self.known, self.retry_at) = if is_due { (None, None) } else { (Some(known), next) };
        is_due
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::HealthyRun;

    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns the status with these healthy replicas: id, start, and whether the container was restarted.
    fn status(healthy: &[(&str, u64, bool)]) -> DependencyStatus {
        let run = |(id, since, restarted): &(&str, u64, bool)| {
            let run = HealthyRun { since: Timestamp(*since), restarted: *restarted };
            (id.parse().unwrap(), run)
        };
        DependencyStatus { healthy: healthy.iter().map(run).collect(), ..Default::default() }
    }

    /// Returns the seconds at which a replica that failed at second 0 is tried at once.
    fn attempts(history: &[(u64, DependencyStatus)]) -> Vec<u64> {
        let app = "shop.app.1".parse().unwrap();
        let mut memory = DependencyMemory::default();
        let mut attempts = Vec::new();
        for (second, status) in history {
            if memory.update(&app, Some(status), true, at(*second)) {
                attempts.push(*second);
            }
        }
        attempts
    }

    #[test]
    fn a_failed_replica_is_tried_again_when_another_service_has_become_healthy() {
        let without = status(&[]);
        let with = status(&[("shop.db.1", 5, false)]);
        assert_eq!(attempts(&[(0, without.clone()), (5, with.clone()), (6, with.clone())]), [5]);
        assert_eq!(attempts(&[(0, with.clone()), (5, with.clone())]), [0; 0], "it failed with it");
        let later = status(&[("shop.db.1", 9, false)]);
        assert_eq!(attempts(&[(0, with), (8, without.clone()), (9, later)]), [9]);
        let others = status(&[("shop.app.2", 5, false), ("blog.db.1", 5, false)]);
        assert_eq!(attempts(&[(0, without), (5, others)]), [0; 0], "it does not need them");
    }

    #[test]
    fn a_service_that_has_become_healthy_during_an_attempt_is_a_reason_for_the_next_one() {
        let app = "shop.app.1".parse().unwrap();
        let without = status(&[]);
        let with = status(&[("shop.db.1", 5, false)]);
        for (at_start, is_tried) in [(&without, true), (&with, false)] {
            let mut memory = DependencyMemory::default();
            // It runs from second 0 to second 30.
            assert!(!memory.update(&app, Some(at_start), false, at(0)));
            assert!(!memory.update(&app, Some(&with), false, at(10)));
            memory.mark_failure();
            assert_eq!(memory.update(&app, Some(&with), true, at(30)), is_tried);
            assert!(!memory.update(&app, Some(&with), true, at(31)), "only once");
        }
    }

    #[test]
    fn a_service_that_was_restarted_counts_when_it_has_lasted() {
        let without = status(&[]);
        let with = status(&[("shop.db.1", 5, true)]);
        let lasts =
            [(0, without.clone()), (5, with.clone()), (14, with.clone()), (15, with.clone())];
        assert_eq!(attempts(&lasts), [15]);
        assert_eq!(
            attempts(&[(0, without.clone()), (5, with), (9, without.clone()), (15, without)]),
            [0; 0]
        );
    }

    #[test]
    fn after_an_outage_a_replica_waits_for_its_dependencies_within_a_limit() {
        let app = "shop.app.1".parse().unwrap();
        let mut memory = DependencyMemory::default();
        let mut waits = DependencyStatus::default();
        waits.unmet.insert("shop.app.1".parse().unwrap(), vec!["db to be healthy".to_owned()]);
        memory.update(&app, Some(&waits), false, at(1));
        assert_eq!(memory.awaited(at(1)), None, "it has not ended");
        memory.mark_outage(at(10));
        memory.update(&app, None, false, at(10));
        assert!(memory.awaited(at(10)).is_some(), "nothing is known yet");
        memory.update(&app, Some(&waits), false, at(11));
        let unmet = ["db to be healthy".to_owned()];
        assert_eq!(memory.awaited(at(11)), Some((unmet.as_slice(), at(310))));
        assert_eq!(memory.awaited(at(310)), None);
        memory.update(&app, Some(&DependencyStatus::default()), false, at(12));
        assert_eq!(memory.awaited(at(12)), None);
    }
}
