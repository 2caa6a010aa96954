//! Ends the quarantine of blocks of addresses once every member has confirmed that their bridge is gone.
//!
//! The confirmations come with the heartbeats and stay in the leader's memory: a new leader gets them again within a
//! second. A member that is down has confirmed nothing, because its bridges may still exist. Nothing is written while
//! nothing is in quarantine.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{NodeCondition, NodeId, Subnet, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, ReleaseSubnets},
    state::State,
};

use super::super::{driver::Task, propose::Propose, sessions::Sessions};

/// Interval between checks while something is in quarantine. The state does not show the confirmations.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of blocks in one entry of the log.
const MAX_BLOCKS: usize = 256;

/// Releases the blocks whose quarantine is over.
pub(in crate::control) struct Subnets {
    sessions: Sessions,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
}

impl Subnets {
    pub(in crate::control) fn new(
        sessions: Sessions,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { sessions, propose, clock }
    }
}

/// Returns the raft index up to which the networks of every member are as assigned. Returns `None` while a member has
/// not reported it.
fn find_confirmed_index(state: &State, reported: impl Fn(NodeId) -> Option<u64>) -> Option<u64> {
    let of = |node: &Arc<jaco_model::model::Node>| match node.condition {
        NodeCondition::Down => None,
        _ => reported(node.id),
    };
    state.nodes().map(of).try_fold(u64::MAX, |least, reported| Some(least.min(reported?)))
}

#[async_trait]
impl Task for Subnets {
    fn name(&self) -> &'static str {
        "subnets"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        if !state.has_quarantine() {
            return Ok(None);
        }
        let reported = |node| self.sessions.of(node)?.load.networks;
        if let Some(index) = find_confirmed_index(&state, reported) {
            let over = state.quarantined_until(index).take(MAX_BLOCKS);
            let subnets: Vec<_> = over.map(|row| Subnet::clone(row)).collect();
            if !subnets.is_empty() {
                tracing::debug!(blocks = subnets.len(), index, "the quarantine is over");
                let command = Command::ReleaseSubnets(ReleaseSubnets { subnets });
                self.propose.propose(None, command).await?;
            }
        }
        Ok(Some(self.clock.now().after(POLL_INTERVAL)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_raft::testing::world::World;

    #[test]
    fn the_slowest_member_counts_and_one_that_is_down_has_confirmed_nothing() {
        let mut world = World::new(&["a", "b", "c"]);
        let reported = |node: NodeId| Some(10 * node.0);
        assert_eq!(find_confirmed_index(world.state(), reported), Some(10));
        let silent = |node: NodeId| reported(node).filter(|reported| *reported != 20);
        assert_eq!(find_confirmed_index(world.state(), silent), None);
        world.node_condition("c", NodeCondition::Down);
        assert_eq!(find_confirmed_index(world.state(), reported), None);
        world.node_condition("c", NodeCondition::Degraded);
        assert_eq!(
            find_confirmed_index(world.state(), reported),
            Some(10),
            "it has reported nevertheless"
        );
    }
}
