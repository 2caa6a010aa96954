//! Tells the agent which containers its node has killed behind its back.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use jaco_model::sync::LockExt as _;

/// The containers whose end is not their own failure, so that their restart policy does not apply.
#[derive(Debug, Clone, Default)]
pub struct KilledContainers(Arc<Mutex<BTreeSet<String>>>);

impl KilledContainers {
    /// Records that the node is about to kill a container.
    pub fn add(&self, id: &str) {
        self.0.lock_anyway().insert(id.to_owned());
    }

    /// Returns whether the node has killed a container that has ended, and forgets it.
    pub(super) fn take(&self, id: &str) -> bool {
        self.0.lock_anyway().remove(id)
    }
}
