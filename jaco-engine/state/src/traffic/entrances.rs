//! Decides when a route or a published port begins and ceases to fail its clients.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{ProblemSubject, RequestOutcomes, Timestamp};

use super::{
    TrafficHistory,
    series::{OutcomeSeries, WINDOW},
};
use crate::{
    command::ProblemChange,
    state::{EntranceFailure, FailingEntrance, ServedEntrance, State},
};

/// The number of seconds in each of the periods into which the last minute is divided.
const PERIOD: u64 = 10;
/// The number of periods in which most requests must fail, so that a burst is no problem.
const MIN_FAILING_PERIODS: usize = 3;
/// The number of requests that must fail, so that a stray client is no problem.
const MIN_FAILURES: u64 = 5;
/// The share of failures from which a period counts as failing.
const FAILING_SHARE: f64 = 0.5;
/// The share of failures below which an entrance has recovered. It is lower, so that the problem
/// does not flap.
const RECOVERED_SHARE: f64 = 0.25;

/// Lists the periods with requests, the newest first, each with its first second.
fn list_periods(series: &OutcomeSeries, second: u64) -> Vec<(u64, RequestOutcomes)> {
    let ends = (0..WINDOW / PERIOD).filter_map(|age| second.checked_sub(age * PERIOD));
    let periods = ends.filter_map(|end| {
        let seconds = end.saturating_sub(PERIOD - 1)..=end;
        let (first, _) = series.list(seconds.clone()).next()?;
        Some((first, series.sum(seconds)))
    });
    periods.collect()
}

/// Returns the failure of most requests, with its first second.
fn find_failing_requests(series: &OutcomeSeries, second: u64) -> Option<(u64, EntranceFailure)> {
    let periods = list_periods(series, second);
    let is_failing =
        |(_, outcomes): &&(u64, RequestOutcomes)| outcomes.failure_share() >= FAILING_SHARE;
    periods.first().filter(is_failing)?;

    let (first, _) = periods.iter().rfind(is_failing)?;
    let (began, _) =
        series.list(first..).find(|(_, outcomes)| outcomes.failure_share() >= FAILING_SHARE)?;
    let total = series.sum(began..);
    let is_lasting = periods.iter().filter(is_failing).count() >= MIN_FAILING_PERIODS;
    if !is_lasting || total.count_failures() < MIN_FAILURES || total.failure_share() < FAILING_SHARE
    {
        return None;
    }

    let failed = total.count_failures();
    let all = total.count_all();
    let failure = if total.timeouts > total.errors {
        EntranceFailure::Timeouts { failed, all }
    } else {
        EntranceFailure::Errors { failed, all }
    };
    Some((began, failure))
}

impl TrafficHistory {
    /// Returns the changes that bring the failing entrances in the state up to date.
    #[must_use]
    pub fn judge_entrances(
        &mut self,
        state: &State,
        now: Timestamp,
        second: u64,
    ) -> Vec<ProblemChange> {
        let recorded = &state.monitoring().failing_entrances;
        let has_failed_check = self.failed_checks.values().any(|node| !node.reasons.is_empty());
        if recorded.is_empty() && self.entrances.is_empty() && !has_failed_check {
            return Vec::new();
        }

        let entrances = state.list_served_entrances();
        self.forget_closed(state, &entrances);

        let mut changes = Vec::new();
        for (id, known) in recorded {
            let entrance =
                ProblemSubject::from_id(id).and_then(|key| entrances.get_key_value(&key));
            let is_over = entrance.is_none_or(|(subject, entrance)| {
                self.has_recovered(subject, entrance, &known.failure, second)
            });
            if is_over {
                changes.push(ProblemChange::SetEntrance(id.clone(), None));
            }
        }

        for (subject, entrance) in &entrances {
            let id = subject.to_string();
            // An application in maintenance may be broken on purpose.
            if recorded.contains_key(&id) || state.is_closed_to_clients(entrance.deployment) {
                continue;
            }
            if let Some((began, failure)) = self.find_failure(state, subject, second) {
                let age = Duration::from_secs(second.saturating_sub(began));
                let since = Timestamp(now.0.saturating_sub(age.as_millis() as u64));
                changes
                    .push(ProblemChange::SetEntrance(id, Some(FailingEntrance { since, failure })));
            }
        }
        changes
    }

    /// Forgets the requests to entrances that are stopped, scaled to zero or in maintenance, so that
    /// they do not count once these open again. A problem that is known still waits for its requests.
    fn forget_closed(
        &mut self,
        state: &State,
        served: &BTreeMap<ProblemSubject, ServedEntrance<'_>>,
    ) {
        let is_known = |subject: &ProblemSubject| {
            state.monitoring().failing_entrances.contains_key(&subject.to_string())
        };
        let is_closed = |subject: &&ProblemSubject| match served.get(*subject) {
            Some(own) => state.is_closed_to_clients(own.deployment) && !is_known(subject),
            None => true,
        };
        let closed = self.entrances.keys().filter(is_closed).cloned().collect();

        // An entrance that has opened since the last look was closed for a part of that time.
        let were_closed = std::mem::replace(&mut self.closed, closed);
        for subject in were_closed.union(&self.closed) {
            self.entrances.remove(subject);
        }
    }

    fn find_failure(
        &self,
        state: &State,
        subject: &ProblemSubject,
        second: u64,
    ) -> Option<(u64, EntranceFailure)> {
        let of_clients = self.entrances.get(subject);
        of_clients.and_then(|series| find_failing_requests(series, second)).or_else(|| {
            let mut nodes = self.failed_checks.iter();
            let (node, reason) =
                nodes.find_map(|(node, checks)| Some((node, checks.reasons.get(subject)?)))?;
            let node = state.node_name(*node);
            Some((second, EntranceFailure::Check { node, reason: reason.clone() }))
        })
    }

    /// Returns whether health has been seen. A lack of requests shows nothing.
    fn has_recovered(
        &self,
        subject: &ProblemSubject,
        entrance: &ServedEntrance<'_>,
        failure: &EntranceFailure,
        second: u64,
    ) -> bool {
        if self.failed_checks.values().any(|node| node.reasons.contains_key(subject)) {
            return false;
        }

        if matches!(failure, EntranceFailure::Check { .. }) {
            return self.passed_checks.contains_key(subject) || entrance.check.is_none();
        }

        // A check asks for one path, so it says nothing about the requests that have failed.
        let series = self.entrances.get(subject);
        let newest = series.and_then(|series| list_periods(series, second).first().copied());
        newest.is_some_and(|(_, outcomes)| outcomes.failure_share() < RECOVERED_SHARE)
    }
}
