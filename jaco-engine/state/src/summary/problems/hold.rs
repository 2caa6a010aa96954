//! Holds messages back until a problem has lasted, or has stayed away, for a minute.

use std::{collections::BTreeMap, time::Duration};

use super::{Symptom, fold_symptoms};
use crate::{command::UpdateMonitoring, state::MonitoringState};

const HOLD_TIME: Duration = Duration::from_secs(60);

/// Remembers since when each problem differs from what was announced. Every node keeps one, so that a new leader need not start over.
#[derive(Debug, Default)]
pub struct ProblemHold(BTreeMap<(String, bool), Duration>);

impl ProblemHold {
    /// Returns the announcements that are due. `now` is a monotonic time.
    pub fn update(
        &mut self,
        state: &MonitoringState,
        symptoms: Vec<Symptom>,
        now: Duration,
    ) -> Vec<UpdateMonitoring> {
        // A problem that has become the effect of another is not over.
        let ended = state
            .announced
            .keys()
            .filter(|id| symptoms.iter().all(|symptom| symptom.problem.id != **id));
        let mut changes: Vec<_> =
            ended.map(|id| ((id.clone(), true), UpdateMonitoring::Resolve(id.clone()))).collect();
        let new = fold_symptoms(symptoms, |_| true)
            .into_iter()
            .filter(|symptom| !state.announced.contains_key(&symptom.problem.id));
        changes.extend(new.map(|Symptom { problem, .. }| {
            ((problem.id.clone(), false), UpdateMonitoring::Announce(problem))
        }));
        self.0 = changes
            .iter()
            .map(|(key, _)| (key.clone(), *self.0.get(key).unwrap_or(&now)))
            .collect();
        changes
            .into_iter()
            .filter(|(key, _)| now >= self.0[key] + HOLD_TIME)
            .map(|(_, change)| change)
            .collect()
    }
}
