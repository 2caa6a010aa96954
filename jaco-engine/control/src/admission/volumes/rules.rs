//! Warns about rules of volumes that do not have the effect that a manifest suggests.

use std::collections::BTreeSet;

use jaco_model::model::{CopyPolicy, DeploymentDefinition, StorageName, is_in_memory};

use super::{StorageChoice, comparison::find_policy};

impl StorageChoice<'_> {
    pub(super) fn check_rules(&mut self, document: &DeploymentDefinition) {
        let schedules = document.services.values().map(|(schedule, _)| schedule);
        let mounted = BTreeSet::from_iter(schedules.flat_map(|schedule| &schedule.volumes));
        let active = self.state.active_revision(self.deployment);
        let overruled = active.map(|active| self.state.list_overruled(self.deployment, active));

        for name in mounted {
            let new = find_policy(document, name);
            self.check_copyable(document, name, &new);
            self.check_scheduled(document, name, &new);

            // The differences of an apply compare revisions, and do not show this one.
            if overruled.as_ref().is_some_and(|all| all.contains(name))
                && self.state.own_policy(self.deployment, name) != new
            {
                let id = self.describe_volume(document, name);
                self.warn(
                    format!("{id} gets the settings of this jaco.yaml"),
                    "it kept its newer settings through a rollback",
                );
            }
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
