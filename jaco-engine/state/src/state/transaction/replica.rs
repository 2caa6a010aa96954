//! Changes replicas.

use std::sync::Arc;

use jaco_model::model::{DeploymentName, Replica, ReplicaId};

use super::Transaction;
use crate::state::TaskDefinition;

impl Transaction<'_> {
    /// Adds or replaces a replica.
    pub(crate) fn put_replica(&mut self, row: Replica) {
        let id = row.id.clone();
        let old = self.state.replicas.find(&id).cloned();
        if old.as_deref() == Some(&row) {
            return;
        }
        let row = Arc::new(row);
        self.count_replica(&row);
        self.state.replicas.put(id.clone(), Arc::clone(&row));
        if let Some(old) = old {
            self.keep_failure(&old, Some(&row));
            self.recheck_subnets(&old, Some(&row));
            self.recheck_addresses_of(&old, Some(&row));
            self.discount_replica(&old);
        }
        self.note_left_volumes(&id);
        self.state.replicas_by_node.insert((row.node, id.clone()));
        self.changed.insert(id.deployment);
    }

    /// Adds a one-off task.
    pub(crate) fn put_task(&mut self, row: Replica, task: TaskDefinition) {
        self.state.tasks.put(row.id.clone(), Arc::new(task));
        self.put_replica(row);
    }

    /// Removes a replica. Its events stay for a while.
    pub(crate) fn remove_replica(&mut self, id: &ReplicaId) {
        if let Some(old) = self.state.replicas.remove(id) {
            self.keep_failure(&old, None);
            self.state.tasks.remove(id);
            self.discount_replica(&old);
            self.recheck_subnets(&old, None);
            self.recheck_addresses_of(&old, None);
            self.changed.insert(id.deployment.clone());
            self.removed_from.insert(id.deployment.clone());
        }
    }

    /// Makes existing plans for these deployments invalid.
    pub(crate) fn outdate_plans(&mut self, deployments: impl IntoIterator<Item = DeploymentName>) {
        self.changed.extend(deployments);
    }

    fn count_replica(&mut self, row: &Replica) {
        self.retain_document(&row.container);
        if let Some(preparation) = &row.preparation {
            self.retain_document(&preparation.container);
        }
        if row.takes_room() {
            *self.state.load.entry(row.node).or_insert(0) += 1;
        }
    }

    fn discount_replica(&mut self, row: &Replica) {
        self.release_document(&row.container);
        if let Some(preparation) = &row.preparation {
            self.release_document(&preparation.container);
        }
        self.state.replicas_by_node.remove(&(row.node, row.id.clone()));
        if row.takes_room() {
            match self.state.load.get(&row.node).copied() {
                Some(n) if n > 1 => self.state.load.insert(row.node, n - 1),
                _ => self.state.load.remove(&row.node),
            };
        }
    }
}
