//! Finds what is wrong with a cluster.
//!
//! [`find_symptoms`] lists what the state shows now. [`consult_records`] adds what the records of
//! open problems know, and [`fold_symptoms`] groups effects under their causes. The
//! [`ProblemTracker`] keeps the records. Planned work may explain a symptom, but does not hide it.

mod authentication;
mod clocks;
mod cluster;
mod deletions;
mod digests;
mod edge;
mod entrances;
mod nodes;
mod records;
mod replicas;
mod repos;
mod rollouts;
mod schedules;
mod services;
mod successors;
#[cfg(test)]
mod tests;
mod tracker;
mod updates;
mod volumes;

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

pub use clocks::ClockHistory;
pub use digests::DigestHistory;
use jaco_model::model::{
    ClusterProblem, DeploymentName, ProblemKind, ProblemSubject, Remedy, Replica, Sealed,
    Timestamp, is_deceptive,
};
pub(crate) use nodes::find_recovered_deployment;
pub use records::{consult_records, list_ended};
pub use tracker::{HOLD_TIME, ProblemTracker};

use crate::state::State;

/// The number of effects that a problem lists before it only counts the others.
const MAX_EFFECTS: usize = 10;
/// The number of remedies that a problem lists.
const MAX_REMEDIES: usize = 6;

/// A problem that may be an effect of another.
#[derive(Debug, Clone)]
pub struct Symptom {
    /// The problem. Its remedies have not been checked yet.
    pub problem: ClusterProblem,
    /// The last output of the container that has failed.
    pub output: Option<Sealed>,
    subject: ProblemSubject,
    /// The subject of the problem from which it follows. That problem follows from no other.
    origin: Option<ProblemSubject>,
    /// The time for which it must last to be a problem, because ordinary work looks the same.
    grace: Duration,
    /// True if it is listed, but sends no message.
    is_quiet: bool,
    /// True if it corrects what has been said about the problem under another title.
    is_correction: bool,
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
        Self::from_problem(problem, subject)
    }

    fn from_problem(problem: ClusterProblem, subject: ProblemSubject) -> Self {
        Self {
            problem,
            output: None,
            subject,
            origin: None,
            grace: Duration::ZERO,
            is_quiet: false,
            is_correction: false,
        }
    }

    /// Adds its cause, and the first remedy.
    #[must_use]
    pub fn with_advice(mut self, cause: impl ToString, remedy: impl Into<Remedy>) -> Self {
        // A cause may quote a container.
        self.problem.cause = cause.to_string().replace(is_deceptive, " ");
        self.with_remedies([remedy.into()])
    }

    /// Adds further remedies.
    #[must_use]
    pub fn with_remedies(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        for remedy in remedies {
            if self.problem.remedies.iter().all(|known| known.action != remedy.action) {
                self.problem.remedies.push(remedy);
            }
        }
        self.problem.remedies.truncate(MAX_REMEDIES);

        let first = self.problem.remedies.first();
        self.problem.command = first.map(|remedy| remedy.command.clone()).unwrap_or_default();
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

    fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    fn with_output(self, replica: Option<&Replica>) -> Self {
        Self { output: replica.and_then(|replica| replica.log_tail.clone()), ..self }
    }

    /// Returns whether its subject has not recovered.
    fn is_failing(&self) -> bool {
        self.problem.recovered_at.is_none()
    }

    /// Returns whether it makes an earlier version of its problem wrong.
    fn corrects(&self, earlier: &ClusterProblem) -> bool {
        self.is_correction && self.problem.title != earlier.title
    }

    /// Returns whether it makes its subject unavailable now.
    fn is_outage(&self) -> bool {
        self.problem.is_critical && self.is_failing()
    }

    /// Returns the subject that an effect of this symptom must name as its origin.
    fn root(&self) -> ProblemSubject {
        self.origin.as_ref().unwrap_or(&self.subject).clone()
    }

    /// Adds the symptoms that follow from this one to its problem.
    fn absorb_effects(mut self, effects: &[Symptom]) -> Self {
        let mut recoveries = Vec::new();
        let problem = &mut self.problem;
        for effect in effects.iter().filter(|effect| effect.origin.as_ref() == Some(&self.subject))
        {
            problem.is_critical |= effect.problem.is_critical;
            problem.deployments.extend(effect.problem.deployments.iter().cloned());
            problem.effects.push(effect.problem.title.clone());
            problem.effect_ids.insert(effect.problem.id.clone());

            if let (ProblemSubject::Node(node), ProblemSubject::Service { deployment, service }) =
                (&self.subject, &effect.subject)
            {
                let remedies = effect.problem.remedies.iter();
                for remedy in
                    remedies.filter(|remedy| find_recovered_deployment(&remedy.action).is_some())
                {
                    // A host that is only cut off keeps running its containers.
                    let effect = format!(
                        "for {deployment}/{service}, once {node} is off: {}",
                        remedy.effect
                    );
                    recoveries.push(Remedy::new(remedy.action.clone(), effect));
                }
            }
        }

        // "and 1 more" would take the same room as the effect itself.
        let surplus = problem.effects.len().saturating_sub(MAX_EFFECTS);
        if surplus > 1 {
            problem.effects.truncate(MAX_EFFECTS);
            problem.effects.push(format!("and {surplus} more"));
        }

        self.with_remedies(recoveries)
    }
}

/// Lists everything that looks wrong, including the effects of other problems.
#[must_use]
pub fn find_symptoms(state: &State, now: Timestamp) -> Vec<Symptom> {
    let of_deployments = services::check_deployments(state, now);
    let mut all = nodes::check_nodes(state, &of_deployments, now);
    all.extend(of_deployments);
    all.extend(clocks::check_clocks(state, now));
    all.extend(digests::check_digests(state, now));
    all.extend(deletions::check_deletions(state, now));
    all.extend(cluster::check_certificates(state, now));
    all.extend(cluster::check_targets(state));
    all.extend(cluster::check_versions(state, now));
    all.extend(edge::check_edge(state, now));
    all.extend(repos::check_repos(state, now));
    all.extend(volumes::check_volumes(state, now));
    all.extend(volumes::check_drills(state));

    // What goes wrong in a drill becomes its result.
    all.retain(|symptom| {
        let mut affected = symptom.problem.deployments.iter().peekable();
        affected.peek().is_none() || affected.any(|name| !state.is_drill(name))
    });

    // Nobody depends on a preview, so its problems are never critical.
    for Symptom { problem, .. } in &mut all {
        let is_preview = |name| state.preview(name).is_some();
        problem.is_preview |=
            !problem.deployments.is_empty() && problem.deployments.iter().all(is_preview);
        problem.is_critical &= !problem.is_preview;
    }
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

    // An effect that has recovered needs nobody's attention.
    all.retain(|symptom| symptom.is_failing() || symptom.origin.is_none());

    // Urgent effects come first, so that a shortened list keeps them.
    let urgency = |symptom: &Symptom| {
        let problem = &symptom.problem;
        Reverse((symptom.is_failing(), !problem.is_preview, problem.is_critical))
    };
    all.sort_by_key(urgency);

    // An effect whose origin is hidden or has recovered counts as a cause.
    let failing = all.iter().filter(|symptom| symptom.is_failing());
    let subjects: BTreeSet<_> = failing.map(|symptom| symptom.subject.clone()).collect();
    let is_effect =
        |symptom: &Symptom| symptom.origin.as_ref().is_some_and(|origin| subjects.contains(origin));
    let (effects, causes): (Vec<_>, Vec<_>) = all.into_iter().partition(is_effect);

    // An effect may have made its cause critical.
    let mut causes: Vec<_> =
        causes.into_iter().map(|cause| cause.absorb_effects(&effects)).collect();
    causes.sort_by_key(urgency);
    causes
}
