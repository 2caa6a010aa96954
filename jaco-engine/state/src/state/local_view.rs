//! Adds what a node sees of its own containers to a state that it cannot update without a quorum.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{Observation, Replica, ReplicaId};

use super::State;

impl State {
    /// Returns this state with other observations of some replicas. It is for reading only.
    #[must_use]
    pub fn with_observations(&self, observations: &BTreeMap<ReplicaId, Observation>) -> Self {
        let mut view = self.clone();
        for (id, observed) in observations {
            if let Some(row) = self.replica(id).filter(|row| row.generation == observed.generation)
            {
                let row = Replica { observed: observed.clone(), ..Replica::clone(row) };
                view.replicas.put(id.clone(), Arc::new(row));
            }
        }
        view
    }
}
