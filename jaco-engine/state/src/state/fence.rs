//! Defines when a node stops by itself what must not run twice. The node, the scheduler, which plans, and the state
//! machine, which refuses, must give the same answer.

use std::time::Duration;

use jaco_model::model::{NodeCondition, NodeId};

use super::State;

/// Time that a node that is cut off lets its jobs run after it has stopped its singletons. Most network failures are
/// shorter, and an interrupted job has to begin again.
pub const JOB_FENCE_DELAY: Duration = Duration::from_secs(30);

/// Returns whether a node has stopped its singletons by itself because its lease has expired: it is down. A node whose
/// container engine does not answer still gets leases, so its containers may run. A node that is not a member runs
/// nothing.
#[must_use]
pub fn is_cut_off(state: &State, node: NodeId) -> bool {
    state.node(node).is_none_or(|n| n.condition == NodeCondition::Down)
}
