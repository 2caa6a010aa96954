//! Lets a rollout wait for the requests that show whether the new version of a service works.
//!
//! In: a service with its replicas, and the comparison of its versions. Out: the time until which
//! its new replicas have not settled, or the reason why the rollout has failed.

use std::time::Duration;

use jaco_model::model::{FailureAction, Timestamp};

use super::{input::ServiceInput, pass::Pass, restart::ReplicaProgress};
use crate::traffic::{RequestTrial, TrialVerdict};

/// The longest wait for enough requests, from the time at which the first new replica runs.
const UNPROVEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The same if the requests so far are worrying.
const SUSPECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests do not change the state, so nothing else wakes the scheduler for them.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl ServiceInput<'_> {
    /// Returns the comparison of its versions, if the rollout must heed it.
    pub(super) fn find_trial<'p>(&self, pass: &Pass<'p>) -> Option<&'p RequestTrial> {
        let trials = pass.trials.filter(|trials| !trials.is_empty())?;
        let is_heeded = !self.planned.schedule.ignores_requests
            && self.update().failure_action != FailureAction::Continue;
        trials.get(&(self.deployment.name.clone(), self.name.clone())).filter(|_| is_heeded)
    }

    /// Returns the reason if the new replicas fail clearly more requests than the old ones.
    pub(super) fn find_failed_trial(&self, pass: &Pass<'_>) -> Option<String> {
        let trial = self.find_trial(pass).filter(|trial| trial.judge() == TrialVerdict::Worse)?;
        Some(format!("{}: {trial}", self.name))
    }

    /// Keeps a replica from settling while the requests do not show that its version works.
    pub(super) fn await_requests(
        &self,
        pass: &Pass<'_>,
        found: ReplicaProgress,
    ) -> ReplicaProgress {
        if found != ReplicaProgress::Settled {
            return found;
        }
        let timeout = match self.find_trial(pass).map(RequestTrial::judge) {
            None | Some(TrialVerdict::Passed) => return found,
            Some(TrialVerdict::Unproven) => UNPROVEN_TIMEOUT,
            Some(TrialVerdict::Suspect | TrialVerdict::Worse) => SUSPECT_TIMEOUT,
        };

        let first = self.current.iter().filter_map(|replica| replica.running_since).min();
        let end: Option<Timestamp> = first.map(|since| since.after(timeout));
        if end.is_some_and(|end| pass.now < end) { ReplicaProgress::UnderWay(end) } else { found }
    }
}
