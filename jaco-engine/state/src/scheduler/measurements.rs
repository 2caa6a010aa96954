//! Contains measurements of the leader that are not part of the replicated state.

use std::collections::BTreeMap;

use jaco_model::model::{Node, NodeId, Timestamp};

/// Additional input of a plan. Without it, all nodes count as equally loaded, and lost nodes count as lost since
/// the time that is in the state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Readings {
    /// Load of nodes, in thousandths. Decides between nodes that are otherwise equal.
    pub pressure: BTreeMap<NodeId, u32>,
    /// The time since which this leader has seen each lost node in its present condition. It is
    /// measured by a clock that does not jump, and expressed on the scale of the plan's `now`.
    pub lost_since: BTreeMap<NodeId, Timestamp>,
    /// The start of this leader's term, or the last jump of its clock. Before that, nodes may have
    /// been unable to report, or the time has not really passed.
    pub measuring_since: Timestamp,
}

impl Readings {
    /// Returns the pressure of a node; zero if it is unknown.
    pub(super) fn pressure(&self, node: NodeId) -> u32 {
        self.pressure.get(&node).copied().unwrap_or(0)
    }

    /// Returns the time since which a node counts as lost: the earlier of both times, so that neither
    /// another leader nor a clock that is set back restarts the wait.
    pub(super) fn lost_since(&self, node: &Node) -> Timestamp {
        let seen = self.lost_since.get(&node.id).copied();
        seen.map_or(node.condition_since, |seen| seen.min(node.condition_since))
    }

    /// Returns the time since which a node has certainly been lost: by this leader's own clock only, so
    /// that different clocks of leaders cannot shorten the wait.
    pub(super) fn certainly_lost_since(&self, node: &Node) -> Timestamp {
        self.lost_since.get(&node.id).copied().unwrap_or(node.condition_since)
    }
}
