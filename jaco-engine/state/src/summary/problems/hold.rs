//! Holds messages back until a problem has lasted, or has stayed away, for a minute.

use std::{collections::BTreeMap, time::Duration};

use super::{Symptom, fold_symptoms};
use crate::{command::UpdateMonitoring, state::MonitoringState};

const HOLD_TIME: Duration = Duration::from_secs(60);

/// A difference between the current and the announced problems, with the id of the problem.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProblemChange {
    Began(String),
    Ended(String),
}

/// Remembers since when each problem differs from what was announced.
///
/// Every node keeps one, so that a new leader need not start over.
#[derive(Debug, Default)]
pub struct ProblemHold {
    first_seen: BTreeMap<ProblemChange, Duration>,
}

impl ProblemHold {
    /// Returns the announcements that are due. `now` is a monotonic time.
    pub fn update(
        &mut self,
        state: &MonitoringState,
        symptoms: Vec<Symptom>,
        now: Duration,
    ) -> Vec<UpdateMonitoring> {
        // A change that is no longer listed is forgotten, so its time starts over if it returns.
        let previous = std::mem::take(&mut self.first_seen);

        let mut due = Vec::new();
        for (change, announcement) in list_changes(state, symptoms) {
            let since = previous.get(&change).copied().unwrap_or(now);
            self.first_seen.insert(change, since);

            if now >= since + HOLD_TIME {
                due.push(announcement);
            }
        }
        due
    }
}

/// Lists the problems that have ended or begun, each with the command that announces it.
fn list_changes(
    state: &MonitoringState,
    symptoms: Vec<Symptom>,
) -> Vec<(ProblemChange, UpdateMonitoring)> {
    let mut changes = Vec::new();

    // This looks at the symptoms before they are folded: a problem that has become the effect of
    // another is not over.
    for id in state.announced.keys() {
        if symptoms.iter().all(|symptom| symptom.problem.id != *id) {
            changes.push((ProblemChange::Ended(id.clone()), UpdateMonitoring::Resolve(id.clone())));
        }
    }

    for Symptom { problem, .. } in fold_symptoms(symptoms, |_| true) {
        if !state.announced.contains_key(&problem.id) {
            let change = ProblemChange::Began(problem.id.clone());
            changes.push((change, UpdateMonitoring::Announce(problem)));
        }
    }

    changes
}
