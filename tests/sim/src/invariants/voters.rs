//! Checks that the number of voters is odd and at most seven. Two voters are only allowed while the last
//! node transfers the leadership before it leaves, or because it is a witness.

use std::collections::BTreeMap;

use jaco_engine::testing::replay::{EntryContent, ReplayedEntry};
use jaco_model::model::{Availability, NodeId};

use super::{Broken, Invariant};

/// The number of entries by which the leader's decision may precede the change of the voters.
const DECISION_LAG: u64 = 10;

#[derive(Default)]
pub(super) struct Voters {
    /// The last entry after which each node was leaving. An operator may take that back.
    leaving_at: BTreeMap<NodeId, u64>,
}

impl Invariant for Voters {
    fn name(&self) -> &'static str {
        "voters odd and at most seven"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        let leaving = step.after.nodes().filter(|node| node.availability == Availability::Leaving);
        self.leaving_at.extend(leaving.map(|node| (node.id, step.index)));

        let EntryContent::Members { voters, all } = &step.content else { return Ok(()) };
        let Some(next) = voters.last() else { return Err("there are no voters".to_owned()) };
        let is_recent = |at: &u64| step.index - at <= DECISION_LAG;
        let leaves =
            |id| step.after.node(id).is_none() || self.leaving_at.get(&id).is_some_and(is_recent);
        let hands_over =
            next.len() == 2 && next.iter().any(|id| leaves(*id) || step.after.is_witness(*id));
        if !next.is_subset(all) || next.len() > 7 || next.len() % 2 == 0 && !hands_over {
            return Err(format!("entry {} makes {next:?} of {all:?} vote", step.index));
        }
        Ok(())
    }
}
