//! Lets a node that starts without a quorum resume its containers, and see what they do.

use std::{collections::BTreeMap, fmt, panic::RefUnwindSafe, sync::Arc};

use jaco_model::{
    model::{Observation, ReplicaId},
    sync::replace_if_different,
};

use super::{engine::SharedEngine, report::ObservationStore};

/// The part of an agent that works before its assignment has caught up.
#[doc(hidden)]
#[derive(Clone)]
pub struct OfflineAgent {
    pub(super) engine: Arc<SharedEngine>,
    pub(super) observations: Arc<ObservationStore>,
}

/// The agent replaces a worker that panics, so a panic breaks nothing here either.
impl RefUnwindSafe for OfflineAgent {}
impl std::panic::UnwindSafe for OfflineAgent {}

impl fmt::Debug for OfflineAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OfflineAgent").finish_non_exhaustive()
    }
}

impl OfflineAgent {
    /// Sets whether the agent keeps the services running whose containers match the assignment.
    pub fn set_offline(&self, is_offline: bool) {
        self.engine
            .is_offline
            .send_if_modified(|current| replace_if_different(current, is_offline));
    }

    /// Returns what the agent has last seen of each replica.
    #[must_use]
    pub fn list_observations(&self) -> BTreeMap<ReplicaId, Observation> {
        self.observations.list()
    }
}
