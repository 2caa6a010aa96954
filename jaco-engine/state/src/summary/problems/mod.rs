//! Finds what is wrong with a cluster. Planned work, such as a rollout or a drain, is no problem.

mod cluster;
mod hold;
mod replicas;
mod services;
mod volumes;

use std::collections::BTreeSet;

pub use hold::ProblemHold;
use jaco_model::model::{
    ClusterProblem, DeploymentName, ProblemKind, ProblemSubject, Replica, Sealed, Timestamp,
};

use crate::state::State;

/// The number of effects that a problem lists before it only counts the others.
const MAX_EFFECTS: usize = 10;

/// A problem that may be an effect of another.
#[derive(Debug, Clone)]
pub struct Symptom {
    /// The problem.
    pub problem: ClusterProblem,
    /// The last output of the container that has failed.
    pub output: Option<Sealed>,
    subject: ProblemSubject,
    /// The subject of the problem from which it follows. That problem follows from no other.
    origin: Option<ProblemSubject>,
}

impl Symptom {
    /// Creates a problem of the whole cluster that is not critical.
    #[must_use]
    pub fn new(
        kind: ProblemKind,
        subject: ProblemSubject,
        title: String,
        since: Timestamp,
    ) -> Self {
        let mut problem = ClusterProblem::default();
        problem.kind = kind;
        problem.id = subject.to_string();
        problem.title = title;
        problem.since = since;

        Self { problem, output: None, subject, origin: None }
    }

    /// Adds its cause, and the command to run next.
    #[must_use]
    pub fn with_advice(mut self, cause: impl ToString, command: impl ToString) -> Self {
        self.problem.cause = cause.to_string();
        self.problem.command = command.to_string();
        self
    }

    /// Sets whether something is unavailable.
    #[must_use]
    pub fn critical_if(mut self, is_critical: bool) -> Self {
        self.problem.is_critical = is_critical;
        self
    }

    /// Sets the deployments that it affects. Only callers who may see one of them see the problem.
    fn affecting<'a>(mut self, deployments: impl IntoIterator<Item = &'a DeploymentName>) -> Self {
        self.problem.deployments = deployments.into_iter().cloned().collect();
        self
    }

    fn with_origin(self, origin: Option<ProblemSubject>) -> Self {
        Self { origin, ..self }
    }

    fn with_output(self, replica: Option<&Replica>) -> Self {
        Self { output: replica.and_then(|replica| replica.log_tail.clone()), ..self }
    }

    /// Returns the subject that an effect of this symptom must name as its origin.
    fn root(&self) -> ProblemSubject {
        self.origin.as_ref().unwrap_or(&self.subject).clone()
    }

    /// Adds the symptoms that follow from this one to its problem.
    fn absorb_effects(&mut self, effects: &[Symptom]) {
        let problem = &mut self.problem;
        for effect in effects {
            if effect.origin.as_ref() == Some(&self.subject) {
                problem.is_critical |= effect.problem.is_critical;
                problem.deployments.extend(effect.problem.deployments.iter().cloned());
                problem.effects.push(effect.problem.title.clone());
            }
        }

        // "and 1 more" would take the same room as the effect itself.
        let surplus = problem.effects.len().saturating_sub(MAX_EFFECTS);
        if surplus > 1 {
            problem.effects.truncate(MAX_EFFECTS);
            problem.effects.push(format!("and {surplus} more"));
        }
    }
}

/// Lists everything that is wrong, including the effects of other problems.
#[must_use]
pub fn find_symptoms(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut all = cluster::check_nodes(state);
    all.extend(services::check_deployments(state, now));
    all.extend(cluster::check_certificates(state, now));
    all.extend(cluster::check_targets(state));
    all.extend(volumes::check_volumes(state, now));
    all.extend(volumes::check_drills(state));

    // What goes wrong in a drill becomes its result.
    all.retain(|symptom| {
        let mut affected = symptom.problem.deployments.iter().peekable();
        affected.peek().is_none() || affected.any(|name| !state.is_drill(name))
    });
    all
}

/// Folds effects into their causes, and sorts the causes by urgency.
///
/// Nothing remains of deployments that are not visible.
pub fn fold_symptoms(
    mut all: Vec<Symptom>,
    is_visible: impl Fn(&DeploymentName) -> bool,
) -> Vec<Symptom> {
    all.retain_mut(|Symptom { problem, .. }| {
        let concerns_cluster = problem.deployments.is_empty();
        problem.deployments.retain(&is_visible);
        concerns_cluster || !problem.deployments.is_empty()
    });

    // Critical effects come first, so that a shortened list keeps them.
    all.sort_by_key(|symptom| !symptom.problem.is_critical);

    // An effect whose origin is hidden or over counts as a cause.
    let subjects: BTreeSet<_> = all.iter().map(|symptom| symptom.subject.clone()).collect();
    let is_effect =
        |symptom: &Symptom| symptom.origin.as_ref().is_some_and(|origin| subjects.contains(origin));
    let (effects, mut causes): (Vec<_>, Vec<_>) = all.into_iter().partition(is_effect);

    for cause in &mut causes {
        cause.absorb_effects(&effects);
    }

    // An effect may have made its cause critical.
    causes.sort_by_key(|symptom| !symptom.problem.is_critical);
    causes
}
