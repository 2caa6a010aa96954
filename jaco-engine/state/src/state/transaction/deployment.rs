//! Changes deployments, their revisions and what they own.

use std::sync::Arc;

use jaco_model::model::{
    CopyRole, DeletionCause, Deployment, DeploymentName, UpdateSettings, VolumeRef,
};

use super::Transaction;
use crate::state::{DeploymentMode, InactiveServices, StoredRevision, UpdateRecord, index::Claims};

impl Transaction<'_> {
    /// Adds or replaces a deployment. The revision that it names must be added before.
    pub(crate) fn put_deployment(&mut self, row: Deployment) {
        let name = row.name.clone();
        if self.state.deployments.find(&name).is_some_and(|old| **old == row) {
            return;
        }
        let before = self.state.claims(&name);
        if self.state.deployments.find(&name).is_none_or(|old| old.revision != row.revision) {
            self.recheck_addresses(&name);
        }
        self.state.deployments.put(name.clone(), Arc::new(row));
        self.update_claims(&name, &before);
        self.trim_revisions(&name);
        self.changed.insert(name);
    }

    /// Removes a deployment with its revisions, events and failures. Its replicas must be removed before. Its
    /// volume rows stay, because the data still exists.
    pub(crate) fn remove_deployment(&mut self, name: &DeploymentName) {
        let before = self.state.claims(name);
        let has_deleted_volumes = self.state.is_deleting_volumes(name);
        self.recheck_addresses(name);
        self.state.deployments.remove(name);
        self.update_claims(name, &before);
        let numbers: Vec<_> = self.state.stored_revisions(name).map(|r| r.number).collect();
        for number in numbers {
            self.remove_revision(name, number);
        }
        for (replica, sequence) in self.events_of_deployment(name) {
            self.remove_event(replica, sequence);
        }
        self.put_inactive_services(name, None);
        self.state.updates.remove(name);
        self.edit_mode(name, |mode| {
            mode.maintenance = None;
            mode.drill = None;
        });
        // Data that has only had the preview's name is no reason for it to go on.
        let state = self.state.clone();
        let mut own = state.volume_records().filter(|record| record.volume.deployment == *name);
        if own.all(|record| !state.is_expendable(record)) {
            self.end_preview(name);
        }
        self.forget_failures(name);
        self.give_up_losses(name, has_deleted_volumes);
        self.forget_data_losses(name);
        self.tidy_protection(name);
        self.changed.remove(name);
        self.removed_from.remove(name);
    }

    /// Changes the mode of a deployment.
    pub(crate) fn edit_mode(
        &mut self,
        name: &DeploymentName,
        edit: impl FnOnce(&mut DeploymentMode),
    ) {
        let old =
            self.state.modes.find(name).map(|mode| DeploymentMode::clone(mode)).unwrap_or_default();
        let mut new = old.clone();
        edit(&mut new);
        if new == old {
            return;
        }
        if new == DeploymentMode::default() {
            self.state.modes.remove(name);
        } else {
            self.state.modes.put(name.clone(), Arc::new(new));
        }
        self.changed.extend(self.state.deployment(name).map(|row| row.name.clone()));
    }

    /// Changes the record of a deployment's updates.
    pub(crate) fn edit_updates(
        &mut self,
        name: &DeploymentName,
        edit: impl FnOnce(&mut UpdateRecord),
    ) {
        let mut new = self.state.updates(name).clone();
        edit(&mut new);
        if new != *self.state.updates(name) && self.state.deployment(name).is_some() {
            self.state.updates.put(name.clone(), Arc::new(new));
            self.changed.insert(name.clone());
        }
    }

    /// Replaces the settings for updates.
    pub(crate) fn put_update_settings(&mut self, settings: UpdateSettings) {
        if settings != *self.state.update_settings {
            self.state.update_settings =
                Arc::new(UpdateSettings { changed_at: self.at, ..settings });
        }
    }

    /// Forgets a preview, together with the copies of its volumes.
    pub(crate) fn end_preview(&mut self, name: &DeploymentName) {
        if self.state.preview(name).is_some() {
            self.edit_mode(name, |mode| mode.preview = None);
            let own = self.select_copies(|copy| {
                // The trash may be from an ordinary deployment of the same name.
                let is_own = |volume: &VolumeRef| {
                    volume.deployment == *name
                        && !self.state.is_lasting(&copy.lineages.of(&volume.name))
                };
                copy.role != CopyRole::Trash && copy.volumes.iter().all(is_own)
            });
            for copy in own {
                self.discard_copy(&copy.id, DeletionCause::VolumeDeleted);
            }
        }
    }

    /// Replaces the inactive services of a deployment.
    pub(crate) fn put_inactive_services(
        &mut self,
        name: &DeploymentName,
        row: Option<InactiveServices>,
    ) {
        match row {
            Some(row) => self.state.inactive_services.put(name.clone(), Arc::new(row)),
            None => self.state.inactive_services.remove(name),
        };
    }

    /// Adds a revision, or replaces one whose epochs have increased.
    pub(crate) fn put_revision(&mut self, name: &DeploymentName, row: StoredRevision) {
        for service in row.services.values() {
            self.retain_document(&service.container);
        }
        let before = self.state.claims(name);
        let old = self.state.revisions.put((name.clone(), row.number), Arc::new(row));
        self.update_claims(name, &before);
        for service in old.iter().flat_map(|r| r.services.values()) {
            self.release_document(&service.container);
        }
        self.recheck_addresses(name);
        self.changed.insert(name.clone());
    }

    fn remove_revision(&mut self, name: &DeploymentName, number: u64) {
        if let Some(old) = self.state.revisions.remove(&(name.clone(), number)) {
            for service in old.services.values() {
                self.release_document(&service.container);
            }
        }
    }

    /// Removes the revisions that are kept no longer.
    pub(super) fn trim_revisions(&mut self, name: &DeploymentName) {
        let Some(deployment) = self.state.deployments.find(name) else { return };
        for number in self.state.surplus_revisions(deployment) {
            self.remove_revision(name, number);
        }
    }

    fn update_claims(&mut self, name: &DeploymentName, before: &Claims) {
        let after = self.state.claims(name);
        if after != *before {
            self.check_domains |= after.routes != before.routes;
            self.state.release_claims(name, before);
            self.state.take_claims(name, after);
        }
    }
}
