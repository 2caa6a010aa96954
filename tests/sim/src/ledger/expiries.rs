//! Checks that each copy stays until the expiry that the cluster has shown for it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{CopyId, DeploymentName, NodeId, Timestamp, VolumeCopy};
use jaco_state::state::State;

use crate::invariants::{Checked, require};

/// The expiries that still bind the cluster, each with the node of its copy.
#[derive(Debug, Default)]
pub(crate) struct ExpiryLedger {
    promised: BTreeMap<CopyId, (Timestamp, NodeId)>,
    /// The deployments that are being purged.
    purged: BTreeSet<DeploymentName>,
}

impl ExpiryLedger {
    /// Lets a copy go that a command has deleted.
    pub(crate) fn release(&mut self, id: &CopyId) {
        self.promised.remove(id);
    }

    /// Expects nothing until the purge of a deployment has ended.
    pub(crate) fn exempt(&mut self, purged: DeploymentName) {
        self.purged.insert(purged);
        self.release_all();
    }

    pub(crate) fn release_all(&mut self) {
        self.promised.clear();
    }

    /// Checks the known expiries, and notes the new ones. No clock is ahead of `latest`.
    pub(super) fn check(&mut self, state: &State, latest: Timestamp) -> Checked {
        self.purged.retain(|name| state.is_deleting_volumes(name));
        if !self.purged.is_empty() {
            return Ok(());
        }

        // A restore turns a copy into volumes.
        let is_used = |id: &CopyId| state.transfers().any(|transfer| transfer.copy == *id);
        self.promised.retain(|id, (until, node)| {
            latest < *until && state.node(*node).is_some() && !is_used(id)
        });

        for (id, (until, _)) in &self.promised {
            let expiry = state.copy(id).map(|copy| copy.expires_at);
            let holds = expiry.is_some_and(|expiry| expiry.is_none_or(|at| at >= *until));
            require(holds, "every printed expiry holds", || {
                format!("the copy {id} was to stay until {until}, but has {expiry:?}")
            })?;
        }

        // The end of a preview purges it.
        let is_of_preview = |copy: &VolumeCopy| {
            copy.volumes.iter().any(|volume| state.preview(&volume.deployment).is_some())
        };
        for copy in state.copies().filter(|copy| copy.is_listed() && !is_of_preview(copy)) {
            let node = state.node_named(&copy.node).map(|node| node.id);
            self.promised
                .extend(copy.expires_at.zip(node).map(|promise| (copy.id.clone(), promise)));
        }
        Ok(())
    }
}
