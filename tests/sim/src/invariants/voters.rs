//! Checks that the number of voters is odd and at most seven. Two voters are only allowed while the last
//! node transfers the leadership before it leaves, or because it is a witness.

use jaco_engine::testing::replay::{EntryContent, ReplayedEntry};
use jaco_model::model::Availability;

use super::{Broken, Invariant};

pub(super) struct Voters;

impl Invariant for Voters {
    fn name(&self) -> &'static str {
        "voters odd and at most seven"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        let EntryContent::Members { voters, all } = &step.content else { return Ok(()) };
        let Some(next) = voters.last() else { return Err("there are no voters".to_owned()) };
        let leaves =
            |id| step.after.node(id).is_none_or(|n| n.availability == Availability::Leaving);
        let hands_over =
            next.len() == 2 && next.iter().any(|id| leaves(*id) || step.after.is_witness(*id));
        if !next.is_subset(all) || next.len() > 7 || next.len() % 2 == 0 && !hands_over {
            return Err(format!("entry {} makes {next:?} of {all:?} vote", step.index));
        }
        Ok(())
    }
}
