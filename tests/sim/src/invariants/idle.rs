//! Checks that a converged cluster writes nothing, except to close the problems of earlier faults.

use std::sync::Arc;

use jaco_state::state::State;

use super::{Broken, Invariant};
use crate::world::World;

/// A problem is recorded, recovers and is closed.
const ENTRIES_PER_PROBLEM: usize = 3;

#[derive(Default)]
pub(super) struct Idle {
    /// The newest state since the cluster has converged.
    last: Option<Arc<State>>,
    /// The ids of the problems whose records have changed since then, once for each change.
    changed: Vec<String>,
}

impl Invariant for Idle {
    fn name(&self) -> &'static str {
        "idle writes nothing"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn settled(&mut self, world: &World) {
        self.last = Some(world.newest_state());
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        let Some(last) = &mut self.last else { return Ok(()) };
        let now = world.newest_state();
        let written = now.index().saturating_sub(last.index()) as usize;
        if written == 0 {
            return Ok(());
        }

        let changed = list_changed_records(last, &now);
        if written > changed.len() {
            return Err(format!("{written} entries were written at rest"));
        }
        self.changed.extend(changed);
        *last = now;

        let count = |id: &String| self.changed.iter().filter(|other| *other == id).count();
        match self.changed.iter().find(|id| count(id) > ENTRIES_PER_PROBLEM) {
            Some(id) => Err(format!("the record of {id} keeps changing at rest")),
            None => Ok(()),
        }
    }
}

fn list_changed_records(old: &State, new: &State) -> Vec<String> {
    let old = old.monitoring();
    let new = new.monitoring();
    let added = new.open.keys().filter(|id| !old.open.contains_key(*id));
    let changed = old.open.keys().filter(|id| old.open.get(*id) != new.open.get(*id));

    let mut ids: Vec<_> = added.chain(changed).cloned().collect();
    ids.extend((old.wrong_clocks != new.wrong_clocks).then(|| "the clocks".to_owned()));
    // A time without a leader is recorded only after its end.
    let closed = new.closed.iter().filter(|problem| !old.closed.contains(problem));
    ids.extend(
        closed
            .filter(|problem| !old.open.contains_key(&problem.id))
            .map(|problem| problem.id.clone()),
    );
    ids
}
