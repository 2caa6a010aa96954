//! Decides when a problem is opened, announced and closed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_model::model::{
    ClusterProblem, DeploymentState, ProblemSubject, RevisionOrigin, RolloutPhase, Timestamp,
};

use super::{
    Symptom, fold_symptoms,
    records::{SubjectHealth, continue_record, is_established, list_without_symptom},
};
use crate::{
    command::ProblemChange,
    state::{OpenProblem, State},
    summary,
};

/// The time for which a problem must last before it is announced, and stay away before it is closed.
pub const HOLD_TIME: Duration = Duration::from_secs(60);
/// The time for which an effect must outlast its cause to get a record of its own.
const INDEPENDENCE_TIME: Duration = Duration::from_secs(30);
/// The number of effects that stay on record for a problem.
const MAX_RECORDED_EFFECTS: usize = 32;

/// The monotonic times at which a problem was first seen in its current conditions.
#[derive(Debug, Clone, Copy)]
struct ProblemTimers {
    /// Since then, it has had a symptom without a break.
    seen: Option<Duration>,
    /// Since then, it has failed by itself, perhaps with pauses.
    independent: Option<Duration>,
    /// True if it has been the effect of another problem since it last recovered.
    was_effect: bool,
    /// Since then, it has not failed.
    absent: Option<Duration>,
}

/// Times the problems of a cluster.
///
/// Every node keeps a tracker, so that a new leader need not start over.
#[derive(Debug, Default)]
pub struct ProblemTracker {
    timers: BTreeMap<String, ProblemTimers>,
}

impl ProblemTracker {
    /// Returns whether nothing is being timed.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.timers.is_empty()
    }

    /// Returns the changes that are due. `elapsed` is a monotonic time that stands still while
    /// `state` cannot be kept up to date.
    pub fn update(
        &mut self,
        state: &State,
        mut symptoms: Vec<Symptom>,
        now: Timestamp,
        elapsed: Duration,
    ) -> Vec<ProblemChange> {
        let monitoring = state.monitoring();
        self.start_timers(state, &symptoms, elapsed);

        symptoms.retain_mut(|symptom| {
            let id = &symptom.problem.id;
            let age = self.timers[id].seen.map(|seen| elapsed - seen).unwrap_or_default();
            let counts = is_established(state, symptom) || age >= symptom.grace;

            if let Some(recorded) = monitoring.find_open(id) {
                continue_record(symptom, recorded);
                return counts;
            }
            let first_seen = Timestamp(now.0.saturating_sub(age.as_millis() as u64));
            symptom.problem.since = symptom.problem.since.min(first_seen);
            counts && symptom.is_failing()
        });

        for (mut symptom, health) in list_without_symptom(state, &symptoms) {
            let problem = &mut symptom.problem;
            match health {
                SubjectHealth::Healthy => {
                    problem.recovered_at.get_or_insert(now);
                    problem.ended_at = None;
                }
                SubjectHealth::Gone => {
                    problem.ended_at.get_or_insert(now);
                    problem.recovered_at = None;
                }
                // Planned work neither ends a problem, nor brings it back.
                SubjectHealth::Unknown => {}
            }
            // Without a symptom, nothing shows that it still fails.
            symptom.is_quiet = true;
            symptoms.push(symptom);
        }

        let mut unfinished = symptoms.clone();
        unfinished.retain(|symptom| symptom.is_failing() && symptom.problem.ended_at.is_none());
        let causes = fold_symptoms(unfinished, |_| true);

        let mut changes = Vec::new();
        for symptom in &symptoms {
            let cause = causes.iter().find(|cause| cause.subject == symptom.subject);
            changes.extend(self.follow(state, symptom, cause, elapsed));
        }
        changes.extend(list_expired_silences(state, now));
        changes.extend(list_successful_deploys(state));
        changes
    }

    /// Starts the timers of new problems, and forgets the ones with neither a symptom nor a record.
    fn start_timers(&mut self, state: &State, symptoms: &[Symptom], elapsed: Duration) {
        let monitoring = state.monitoring();
        let present: BTreeSet<_> = symptoms.iter().map(|symptom| &symptom.problem.id).collect();
        let recorded = monitoring.open.keys().chain(monitoring.announced.keys());
        let ids: BTreeSet<_> = recorded.chain(present.iter().copied()).collect();

        let new = ProblemTimers {
            seen: None,
            independent: Some(elapsed),
            was_effect: false,
            absent: None,
        };
        let mut previous = std::mem::take(&mut self.timers);
        for id in ids {
            // A problem that has been closed begins anew.
            let is_valid = |timers: &ProblemTimers| {
                timers.absent.is_none() || monitoring.find_open(id).is_some()
            };
            let mut timers = previous.remove(id).filter(is_valid).unwrap_or(new);
            timers.seen = present.contains(id).then(|| timers.seen.unwrap_or(elapsed));
            self.timers.insert(id.clone(), timers);
        }
    }

    /// Returns the changes for one problem. `cause` is the same problem with its effects, unless it
    /// is an effect itself, or does not fail.
    fn follow(
        &mut self,
        state: &State,
        symptom: &Symptom,
        cause: Option<&Symptom>,
        elapsed: Duration,
    ) -> Vec<ProblemChange> {
        let monitoring = state.monitoring();
        let id = &symptom.problem.id;
        let recorded = monitoring.open.get(id);
        let Some(timers) = self.timers.get_mut(id) else { return Vec::new() };

        let is_over = !symptom.is_failing() || symptom.problem.ended_at.is_some();
        timers.absent = is_over.then(|| timers.absent.unwrap_or(elapsed));
        if !is_over {
            timers.independent = cause.map(|_| timers.independent.unwrap_or(elapsed));
            timers.was_effect |= cause.is_none();
        } else if std::mem::take(&mut timers.was_effect) {
            // An effect recovers a little after its cause. That is no start of a failure of its own.
            timers.independent = None;
        }

        // A symptom that has recovered is still being watched, as a crash loop is, and so is one that
        // may yet turn out to be more than planned work.
        let has_stayed_away = timers.absent.is_some_and(|since| elapsed >= since + HOLD_TIME);
        if has_stayed_away && timers.seen.is_none() {
            return vec![ProblemChange::Close(id.clone())];
        }

        let announced = monitoring.announced.get(id);
        let independent_for = timers.independent.map_or(Duration::ZERO, |since| elapsed - since);
        let recorded_origin = recorded.and_then(|record| record.origin.clone());
        let origin = match cause {
            _ if announced.is_some() => None,
            Some(_) if independent_for >= INDEPENDENCE_TIME => None,
            None if !is_over => symptom.origin.as_ref().map(ProblemSubject::to_string),
            _ => recorded_origin,
        };

        let mut changes = Vec::new();
        let record = build_record(symptom, cause, origin, recorded);
        if recorded
            .is_none_or(|earlier| differs(earlier, &record) || symptom.corrects(&earlier.problem))
        {
            changes.push(ProblemChange::Record(record));
        }

        let may_announce = independent_for >= HOLD_TIME
            && !symptom.is_quiet
            && !monitoring.targets.is_empty()
            && !monitoring.silences.contains_key(id);
        let Some(cause) = cause.filter(|_| may_announce) else { return changes };

        if announced.is_some_and(|announced| cause.corrects(announced)) {
            changes.push(ProblemChange::Correct(cause.problem.clone()));
        } else if announced.is_none_or(|announced| has_spread(&cause.problem, announced)) {
            changes.push(ProblemChange::Announce(cause.problem.clone()));
        }
        changes
    }
}

fn build_record(
    symptom: &Symptom,
    cause: Option<&Symptom>,
    origin: Option<String>,
    recorded: Option<&OpenProblem>,
) -> OpenProblem {
    // The record keeps only the ids of the effects, which can be filtered for each caller.
    let mut problem = symptom.problem.clone();
    problem.effect_ids =
        recorded.map(|earlier| earlier.problem.effect_ids.clone()).unwrap_or_default();
    for id in cause.iter().flat_map(|cause| &cause.problem.effect_ids) {
        if problem.effect_ids.len() < MAX_RECORDED_EFFECTS {
            problem.effect_ids.insert(id.clone());
        }
    }
    problem.remedies.retain(|remedy| remedy.action.is_inspection());
    problem.is_critical |= cause.is_some_and(|cause| cause.problem.is_critical);
    problem.is_critical |= recorded.is_some_and(|record| record.problem.is_critical);
    OpenProblem { problem, origin }
}

/// Returns whether a record must be replaced. Its words may change with every crash, which would
/// cost an entry in the log each time.
fn differs(old: &OpenProblem, new: &OpenProblem) -> bool {
    let summarize = |OpenProblem { problem, origin }: &OpenProblem| {
        (
            problem.is_critical,
            problem.recovered_at.is_some(),
            problem.ended_at.is_some(),
            origin.is_some(),
            problem.effect_ids.len(),
        )
    };
    summarize(old) != summarize(new) || old.problem.kind != new.problem.kind
}

/// Returns whether a problem may now pass the filters of further targets.
fn has_spread(problem: &ClusterProblem, announced: &ClusterProblem) -> bool {
    (problem.is_critical && !announced.is_critical)
        || !problem.deployments.is_subset(&announced.deployments)
}

fn list_expired_silences(state: &State, now: Timestamp) -> impl Iterator<Item = ProblemChange> {
    let expired = state.monitoring().silences.iter().filter(move |(_, until)| **until <= now);
    expired.map(|(id, until)| ProblemChange::ExpireSilence(id.clone(), *until))
}

fn list_successful_deploys(state: &State) -> Vec<ProblemChange> {
    let monitoring = state.monitoring();
    if !monitoring.wants_deploys() {
        return Vec::new();
    }

    let mut changes = Vec::new();
    for row in state.deployments().filter(|row| !state.is_drill(&row.name)) {
        let Some(revision) = state.revision_before_scaling(&row.name, row.revision) else {
            continue;
        };
        let has_succeeded = || {
            row.rollout.as_ref().is_none_or(|rollout| rollout.phase == RolloutPhase::Completed)
                && summary::deployment::status(state, row).state == DeploymentState::Active
        };
        if monitoring.notified_deploys.get(&row.name) != Some(&revision.at)
            && !matches!(revision.origin, RevisionOrigin::AutoRollback(_))
            && has_succeeded()
        {
            changes.push(ProblemChange::AnnounceDeploy(row.name.clone(), revision.number));
        }
    }
    changes
}
