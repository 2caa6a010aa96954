//! Records the operations of a run with their results, so that invariants can ask what an operator has permitted.
//!
//! An operation counts from its start, because the cluster may act before the response arrives. It stops counting when it
//! is refused.

use std::{collections::BTreeSet, time::Duration};

use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{Availability, DeploymentPhase};
use jaco_state::state::State;

use crate::{
    scenario::{Deployment, Layout, Operation},
    world::operate::Answer,
};

/// Maximum time from a response until the simulator sees the effect in the state.
const STATE_DELAY: Duration = Duration::from_secs(1);
/// Maximum time from an operation with an unknown result until its entry is committed.
const COMMIT_DELAY: Duration = Duration::from_secs(60);

/// An operation with its result.
#[derive(Debug)]
pub struct RecordedOperation {
    /// The operation.
    pub operation: Operation,
    /// The time of its start.
    pub began: Duration,
    /// The result and its time.
    pub answer: Option<(Answer, Duration)>,
}

impl RecordedOperation {
    /// Returns whether it is certain that the operation had no effect.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self.answer, Some((Answer::Refused(_), _)))
    }

    /// Returns whether the operation may still take effect, or the cluster is still carrying it out.
    fn is_under_way(&self, now: Duration, state: &State) -> bool {
        let may_appear = match &self.answer {
            None => true,
            Some((Answer::Refused(_), _)) => return false,
            Some((Answer::Failed(_), at)) => now < *at + COMMIT_DELAY,
            Some((_, at)) => now < *at + STATE_DELAY,
        };
        may_appear
            || match self.operation {
                Operation::Delete(deployment, _) => {
                    matches!(phase_of(state, deployment), Some(DeploymentPhase::Deleting { .. }))
                }
                Operation::Avail(host, ..) => state
                    .node_named(&host_name(host))
                    .is_some_and(|node| node.availability == Availability::Leaving),
                _ => false,
            }
    }
}

/// All operations of a run. Their numbers begin with 1.
#[derive(Debug, Default)]
pub struct OperationLog {
    operations: Vec<RecordedOperation>,
    under_way: BTreeSet<usize>,
}

impl OperationLog {
    /// Records the start of an operation and returns its number.
    pub(in crate::world) fn begin(&mut self, operation: Operation, began: Duration) -> usize {
        self.operations.push(RecordedOperation { operation, began, answer: None });
        self.under_way.insert(self.operations.len());
        self.operations.len()
    }

    /// Records the result of an operation.
    pub(in crate::world) fn finish(&mut self, number: usize, answer: Answer, now: Duration) {
        self.operations[number - 1].answer = Some((answer, now));
    }

    /// Drops the operations that are complete from those [under way](Self::under_way).
    pub(in crate::world) fn retire_completed(&mut self, now: Duration, state: &State) {
        self.under_way.retain(|number| self.operations[number - 1].is_under_way(now, state));
    }

    /// Returns an operation by its number.
    #[must_use]
    pub fn operation(&self, number: usize) -> &RecordedOperation {
        &self.operations[number - 1]
    }

    /// Returns the numbers of the operations that may still take effect, or that the cluster is carrying out.
    #[must_use]
    pub fn under_way(&self) -> &BTreeSet<usize> {
        &self.under_way
    }

    /// Returns the layouts that the cluster may have accepted for a deployment, with the times of their applies.
    pub fn layouts_of(&self, deployment: Deployment) -> impl Iterator<Item = (&Layout, Duration)> {
        let accepted = self.operations.iter().filter(|recorded| !recorded.is_refused());
        accepted.filter_map(move |recorded| match &recorded.operation {
            Operation::ApplyLayout(of, layout) if *of == deployment => {
                Some((layout, recorded.began))
            }
            _ => None,
        })
    }
}

/// Returns the phase of a deployment, if it exists.
#[must_use]
pub fn phase_of(state: &State, deployment: Deployment) -> Option<DeploymentPhase> {
    state.deployments().find(|row| row.name.as_str() == deployment.name()).map(|row| row.phase)
}
