//! Changes copies of volumes.
//!
//! A row leaves the table in two ways only: with a tombstone, after which its node deletes the data,
//! or with its node, which keeps the data.

use std::sync::Arc;

use jaco_model::model::{CopyId, DeletionCause, NodeName, VolumeCopy};

use super::Transaction;
use crate::state::{Rules, Tombstone};

impl Transaction<'_> {
    /// Adds or replaces a copy. Its expiry is a promise, and is never brought forward.
    pub(crate) fn put_copy(&mut self, mut copy: VolumeCopy) {
        if self.state.follows(Rules::V0_1_4) && copy.expires_at.is_some() {
            let promised = self.state.copy(&copy.id).and_then(|old| old.expires_at);
            copy.expires_at = copy.expires_at.max(promised);
        }
        self.state.copies.put(copy.id.clone(), Arc::new(copy));
    }

    /// Changes a copy, if it exists.
    pub(crate) fn edit_copy(&mut self, id: &CopyId, edit: impl FnOnce(&mut VolumeCopy)) {
        if let Some(mut copy) = self.state.copy(id).cloned() {
            edit(&mut copy);
            self.put_copy(copy);
        }
    }

    /// Returns the copies for which a condition holds, so that they can be changed one by one.
    pub(crate) fn select_copies(&self, selects: impl Fn(&VolumeCopy) -> bool) -> Vec<VolumeCopy> {
        self.state.copies().filter(|copy| selects(copy)).cloned().collect()
    }

    /// Removes a copy, and tells its node to delete the data, unless there is a reason to keep it.
    pub(crate) fn discard_copy(&mut self, id: &CopyId, cause: DeletionCause) {
        let stays = |copy| self.state.find_reason_to_keep(copy, cause, self.at).is_some();
        if self.state.copy(id).is_some_and(stays) {
            return;
        }
        if let Some(copy) = self.state.copies.remove(id) {
            self.put_tombstone(&copy.node, id, cause);
        }
    }

    /// Tells a node to delete a directory of its copies. While there are older members, nodes
    /// delete whatever has no row instead.
    pub(crate) fn put_tombstone(
        &mut self,
        node: &NodeName,
        directory: &CopyId,
        cause: DeletionCause,
    ) {
        if self.state.follows(Rules::V0_1_3) && self.state.node_named(node).is_some() {
            let row = Tombstone { node: node.clone(), directory: directory.clone(), cause };
            self.state.tombstones.put((node.clone(), directory.clone()), Arc::new(row));
        }
    }

    pub(crate) fn remove_tombstone(&mut self, node: &NodeName, directory: &CopyId) {
        self.state.tombstones.remove(&(node.clone(), directory.clone()));
    }

    /// Removes the selected copies without deleting their data. A node that still has one of them
    /// reports it.
    pub(crate) fn forget_copies(&mut self, selects: impl Fn(&VolumeCopy) -> bool) {
        for copy in self.select_copies(selects) {
            self.state.copies.remove(&copy.id);
        }
    }

    /// Withdraws the tombstones of the selected nodes.
    pub(crate) fn forget_tombstones(&mut self, selects: impl Fn(&NodeName) -> bool) {
        for (key, row) in self.state.tombstones.clone().iter() {
            if selects(&row.node) {
                self.state.tombstones.remove(key);
            }
        }
    }
}
