//! Compares the protection that a manifest asks for with the protection that its volumes have.

use std::collections::BTreeSet;

use jaco_model::model::{
    BackupRetention, CopyPolicy, DeploymentDefinition, Hazard, StorageName, VolumeRef, is_in_memory,
};

use super::StorageChoice;

/// Returns whether a rule could delete a backup that an earlier rule keeps.
fn is_weaker(new: BackupRetention, old: BackupRetention) -> bool {
    let counts = |rule: BackupRetention| {
        [rule.last, rule.hourly, rule.daily, rule.weekly, rule.monthly, rule.yearly]
    };
    counts(new).into_iter().zip(counts(old)).any(|(new, old)| new < old)
}

fn find_retention(policy: &CopyPolicy) -> BackupRetention {
    policy.backup.as_ref().and_then(|backup| backup.keep).unwrap_or(BackupRetention::DEFAULT)
}

impl StorageChoice<'_> {
    /// Reports the protection that a manifest takes away, or that it asks for in vain.
    pub(super) fn check_protection(&mut self, document: &DeploymentDefinition) {
        let schedules = || document.services.values().map(|(schedule, _)| schedule);
        let mounted: BTreeSet<&StorageName> =
            schedules().flat_map(|schedule| &schedule.volumes).collect();
        let active = self.state.active_revision(self.deployment);
        let overruled = active.map(|active| self.state.list_overruled(self.deployment, active));

        for name in mounted {
            let new = schedules().find_map(|schedule| schedule.copy_policies.get(name));
            let new = new.cloned().unwrap_or_default();
            self.check_copyable(document, name, &new);
            self.check_scheduled(document, name, &new);

            if let Some(record) = self.state.used_volume(name)
                && record.confirmed
                && record.volume.deployment == *self.deployment
            {
                let volume = self.state.volume_ref(record);
                let old = self.state.own_policy(self.deployment, name);
                self.check_retention(&volume, &old, &new);
                self.check_schedules(&volume, &old, &new);

                // The differences of an apply compare revisions, and do not show this one.
                if old != new && overruled.as_ref().is_some_and(|all| all.contains(name)) {
                    let message = format!("{} gets the settings of this jaco.yaml", volume.id);
                    self.warn(message, "it kept its newer settings through a rollback");
                }
            }
        }
    }

    fn check_retention(&mut self, volume: &VolumeRef, old: &CopyPolicy, new: &CopyPolicy) {
        let rule = find_retention(new);
        let is_off = new.backup.as_ref().is_some_and(|backup| backup.is_off);
        if is_off || !is_weaker(rule, find_retention(old)) {
            return;
        }

        let id = &volume.id;
        let count = self.state.backup_status(&volume.name).map_or(0, |status| status.count);
        if count <= u64::from(rule.last) {
            let hint = "raise `keep` in jaco.yaml if that is not intended";
            return self.warn(format!("{id} keeps fewer backups from now on"), hint);
        }

        let message = format!("the lower `keep` of {id} may delete some of its backups");
        let hint = format!(
            "leave `keep` as it was, or first run `jaco volume keep {id} --backup ID` for each \
             backup that must stay"
        );
        self.report(Hazard::ProtectionWeakened.to_warning(message, hint));
    }

    fn check_schedules(&mut self, volume: &VolumeRef, old: &CopyPolicy, new: &CopyPolicy) {
        let has_default = self.state.backup_settings().volume_schedule.is_some();
        let is_scheduled = |policy: &CopyPolicy| match &policy.backup {
            Some(backup) => !backup.is_off && (backup.schedule.is_some() || has_default),
            None => has_default,
        };

        let mut lost = Vec::new();
        if is_scheduled(old) && !is_scheduled(new) {
            lost.push("scheduled backups");
        }
        if old.interval.is_some() && new.interval.is_none() {
            lost.push("standing copy");
        }
        if old.failover.is_some() && new.failover.is_none() {
            lost.push("failover");
        }

        if !lost.is_empty() {
            let message = format!("{} loses its {}", volume.id, lost.join(" and its "));
            self.warn(message, "if that is not intended, put its settings back into jaco.yaml");
        }
    }

    fn check_scheduled(
        &mut self,
        document: &DeploymentDefinition,
        name: &StorageName,
        new: &CopyPolicy,
    ) {
        let lacks_schedule =
            new.backup.as_ref().is_some_and(|backup| !backup.is_off && backup.schedule.is_none());
        if lacks_schedule && self.state.backup_settings().volume_schedule.is_none() {
            let id = self.describe_volume(document, name);
            let hint = "set `backup.schedule` in jaco.yaml, or run `jaco protect --to TARGET`";
            self.warn(format!("nothing schedules the backups of {id}"), hint);
        }
    }

    fn check_copyable(
        &mut self,
        document: &DeploymentDefinition,
        name: &StorageName,
        new: &CopyPolicy,
    ) {
        let has_files = new.backup.as_ref().is_some_and(|backup| !backup.is_off && !backup.is_dump);
        let spec = document.volumes.values().find(|spec| spec.engine_name == *name);
        let Some(options) = spec.map(|spec| &spec.driver_opts) else { return };
        if !has_files && new.interval.is_none() {
            return;
        }

        let id = self.describe_volume(document, name);
        if is_in_memory(options) {
            let message = format!("{id} cannot be copied or backed up, because it is a tmpfs");
            self.warn(message, "set `backup: off` for it in jaco.yaml");
        }
    }
}
