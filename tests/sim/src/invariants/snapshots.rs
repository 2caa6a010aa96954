//! Checks that a snapshot and the log after it result in the same state as the log alone.

use std::sync::Arc;

use jaco_engine::testing::replay::{EntryContent, ReplayedEntry};
use jaco_state::state::{State, snapshot};

use super::{Broken, Invariant};

/// The number of entries between two snapshots.
const SNAPSHOT_INTERVAL: u64 = 16;

/// A state that is regularly written to a snapshot and read back.
#[derive(Default)]
pub(super) struct Snapshots {
    shadow: Arc<State>,
}

impl Invariant for Snapshots {
    fn name(&self) -> &'static str {
        "snapshot + log = log alone"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        let index = step.index;
        let next = match &step.content {
            EntryContent::Command { envelope, outcome } => {
                let (next, same) = self.shadow.apply(index, envelope);
                if same != *outcome {
                    return Err(format!("entry {index} comes to {same:?}, not {outcome:?}"));
                }
                next
            }
            EntryContent::Blank | EntryContent::Members { .. } => self.shadow.at_index(index),
        };
        self.shadow = Arc::new(next);
        if !index.is_multiple_of(SNAPSHOT_INTERVAL) {
            return Ok(());
        }
        if !self.shadow.has_same_snapshot(&step.after) {
            return Err(format!("the states at {index} differ"));
        }
        let read = snapshot::read(&snapshot::write(&self.shadow))
            .map_err(|e| format!("at {index}: {e}"))?;
        self.shadow = Arc::new(read);
        Ok(())
    }
}
