//! Finds what is wrong with a cluster. Planned work, such as a rollout or a drain, is no problem.

mod cluster;
mod hold;
mod services;
mod volumes;

use std::collections::BTreeSet;

pub use hold::ProblemHold;
use jaco_model::model::{ClusterProblem, DeploymentName, ProblemKind, Replica, Sealed, Timestamp};

use crate::state::State;

const MAX_EFFECTS: usize = 10;

/// A problem that may be an effect of another.
#[derive(Debug, Clone, Default)]
pub struct Symptom {
    /// The problem.
    pub problem: ClusterProblem,
    /// The last output of the container that has failed.
    pub output: Option<Sealed>,
    /// The id of the problem from which it follows. That problem follows from no other.
    origin: Option<String>,
}

impl Symptom {
    /// Creates a problem of the whole cluster that is not critical.
    #[must_use]
    pub fn new(kind: ProblemKind, id: String, title: String, since: Timestamp) -> Self {
        let mut problem = ClusterProblem::default();
        problem.kind = kind;
        problem.id = id;
        problem.title = title;
        problem.since = since;
        Self { problem, ..Self::default() }
    }

    /// Adds its cause, and the command to run next.
    #[must_use]
    pub fn with_advice(mut self, cause: impl ToString, command: impl ToString) -> Self {
        self.problem.cause = cause.to_string();
        self.problem.command = command.to_string();
        self
    }

    /// Sets the deployments that it affects, and whether something is unavailable.
    #[must_use]
    pub fn with_impact<'a>(
        mut self,
        deployments: impl IntoIterator<Item = &'a DeploymentName>,
        is_critical: bool,
    ) -> Self {
        self.problem.deployments = deployments.into_iter().cloned().collect();
        self.problem.is_critical = is_critical;
        self
    }

    fn with_output(self, replica: Option<&Replica>) -> Self {
        Self { output: replica.and_then(|replica| replica.log_tail.clone()), ..self }
    }

    fn root(&self) -> String {
        self.origin.as_ref().unwrap_or(&self.problem.id).clone()
    }
}

/// Lists everything that is wrong, including the effects of other problems.
#[must_use]
pub fn find_symptoms(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut all = cluster::check_nodes(state);
    all.extend(services::check_deployments(state, now));
    all.extend(cluster::check_certificates(state, now).chain(cluster::check_targets(state)));
    all.extend(volumes::check_volumes(state, now));
    all
}

/// Folds effects into their causes, and sorts these by urgency. Nothing of other deployments than the visible ones remains.
pub fn fold_symptoms(
    mut all: Vec<Symptom>,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Vec<Symptom> {
    all.retain_mut(|Symptom { problem, .. }| {
        let is_general = problem.deployments.is_empty();
        problem.deployments.retain(&is_visible);
        is_general || !problem.deployments.is_empty()
    });
    let ids: BTreeSet<_> = all.iter().map(|symptom| symptom.problem.id.clone()).collect();
    all.sort_by_key(|symptom| !symptom.problem.is_critical);
    let (effects, mut causes): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|symptom| symptom.origin.as_ref().is_some_and(|id| ids.contains(id)));
    for Symptom { problem, .. } in &mut causes {
        for effect in effects.iter().filter(|effect| effect.origin.as_ref() == Some(&problem.id)) {
            problem.is_critical |= effect.problem.is_critical;
            problem.deployments.extend(effect.problem.deployments.iter().cloned());
            problem.effects.push(effect.problem.title.clone());
        }
        if let more @ 2.. = problem.effects.len().saturating_sub(MAX_EFFECTS) {
            problem.effects.splice(MAX_EFFECTS.., [format!("and {more} more")]);
        }
    }
    causes.sort_by_key(|symptom| !symptom.problem.is_critical);
    causes
}
