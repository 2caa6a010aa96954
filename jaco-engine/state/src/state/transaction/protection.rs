//! Changes the rules for the copies and backups of volumes.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::{CopyPolicy, DeploymentName, StorageName};

use super::Transaction;
use crate::state::{
    Rules, VolumeProtection,
    volumes::protection::{ANONYMOUS_PREFIX, strengthen},
};

impl Transaction<'_> {
    /// Gives the volumes of a deployment the rules of its active revision. Only an apply does this.
    pub(crate) fn set_protection(&mut self, deployment: &DeploymentName) {
        for mut row in self.read_active_protection(deployment) {
            let old = self.state.protection(deployment, &row.name);
            row.alias = old.and_then(|old| old.alias.clone());
            self.put_protection(row);
        }
        self.set_anonymous_protection(deployment);
        self.tidy_protection(deployment);
    }

    /// Gives volumes back the protection that a revision has had, and that later ones have weakened.
    pub(crate) fn take_back_weakening(&mut self, deployment: &DeploymentName, restored: u64) {
        let revision = self.state.stored_revision(deployment, restored).cloned();
        let Some(revision) = revision.filter(|_| self.state.follows(Rules::V0_1_4)) else { return };

        let mounted = revision.services.values().flat_map(|service| &service.schedule.volumes);
        let mut rows = Vec::from_iter(
            mounted.filter_map(|name| VolumeProtection::from_revision(deployment, &revision, name)),
        );
        let anonymous = VolumeProtection::list_anonymous(deployment, &revision);

        // An anonymous volume without rules has had the default ones.
        for (_, row) in self.state.protections.iter() {
            let is_anonymous =
                row.deployment == *deployment && row.name.starts_with(ANONYMOUS_PREFIX);
            if is_anonymous && anonymous.iter().all(|earlier| earlier.name != row.name) {
                rows.push(VolumeProtection {
                    policy: CopyPolicy::default(),
                    ..VolumeProtection::clone(row)
                });
            }
        }
        for earlier in rows.into_iter().chain(anonymous) {
            if self.state.protection(deployment, &earlier.name).is_some() {
                self.strengthen_protection(deployment, &earlier.name, &earlier.policy);
            } else {
                self.put_protection(earlier);
            }
        }
    }

    /// Adds the protection of a policy to the rules of a volume, if it has any.
    pub(crate) fn strengthen_protection(
        &mut self,
        deployment: &DeploymentName,
        name: &StorageName,
        other: &CopyPolicy,
    ) {
        if let Some(row) = self.state.protection(deployment, name) {
            let policy = strengthen(&row.policy, other);
            self.put_protection(VolumeProtection { policy, ..row.clone() });
        }
    }

    fn set_anonymous_protection(&mut self, deployment: &DeploymentName) {
        let active = self.state.active_revision(deployment);
        let rows = active.map(|active| VolumeProtection::list_anonymous(deployment, active));
        let rows = rows.unwrap_or_default();

        for (key, old) in self.state.protections.clone().iter() {
            let is_anonymous =
                old.deployment == *deployment && old.name.starts_with(ANONYMOUS_PREFIX);
            if is_anonymous && rows.iter().all(|row| row.name != old.name) {
                self.state.protections.remove(key);
            }
        }
        for row in rows {
            self.put_protection(row);
        }
    }

    /// Records that a volume of the active revision stands for a `name` in the compose file.
    pub(crate) fn set_alias(
        &mut self,
        deployment: &DeploymentName,
        name: &StorageName,
        alias: &StorageName,
    ) {
        if let Some(row) = self.state.protection(deployment, name) {
            self.put_protection(VolumeProtection { alias: Some(alias.to_owned()), ..row.clone() });
        }
    }

    /// Stores the rules that volumes have only from their active revision, before that changes.
    pub(crate) fn pin_protection(&mut self, deployment: &DeploymentName) {
        for row in self.read_active_protection(deployment) {
            if self.state.protection(deployment, &row.name).is_none() {
                self.put_protection(row);
            }
        }
    }

    /// Forgets the rules of the volumes that neither exist nor are mounted. Without a rule, none of
    /// their backups is pruned.
    pub(crate) fn tidy_protection(&mut self, deployment: &DeploymentName) {
        let mounted = self.list_mounted(deployment);
        let may_have_anonymous = self.state.deployment(deployment).is_some()
            || self.state.anonymous_volumes_of(deployment).next().is_some();
        for (key, row) in self.state.protections.clone().iter() {
            let is_needed = row.deployment != *deployment
                || mounted.contains(&row.name)
                || (may_have_anonymous && row.name.starts_with(ANONYMOUS_PREFIX))
                || self.state.volume_records_named(&row.name).next().is_some();
            if !is_needed {
                self.state.protections.remove(key);
            }
        }
    }

    fn put_protection(&mut self, row: VolumeProtection) {
        if self.state.protection(&row.deployment, &row.name) != Some(&row) {
            self.state.protections.put((row.deployment.clone(), row.name.clone()), Arc::new(row));
        }
    }

    fn list_mounted(&self, deployment: &DeploymentName) -> BTreeSet<StorageName> {
        let active = self.state.active_revision(deployment);
        let services = active.into_iter().flat_map(|active| active.services.values());
        services.flat_map(|service| service.schedule.volumes.iter().cloned()).collect()
    }

    fn read_active_protection(&self, deployment: &DeploymentName) -> Vec<VolumeProtection> {
        let Some(active) = self.state.active_revision(deployment) else { return Vec::new() };
        if !self.state.follows(Rules::V0_1_3) {
            return Vec::new();
        }

        let mounted = self.list_mounted(deployment).into_iter();
        mounted
            .filter_map(|name| VolumeProtection::from_revision(deployment, active, &name))
            .collect()
    }
}
