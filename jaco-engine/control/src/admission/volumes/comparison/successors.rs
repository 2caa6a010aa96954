//! Finds data that loses its writer.

use std::collections::BTreeMap;

use jaco_model::model::{DeploymentDefinition, Hazard, StorageName, VolumeKind, VolumeRef};
use jaco_state::state::{DataHistory, DataWriter, VolumeRecord};

use super::{Comparison, Finding, RevisionCause, tell_apart};
use crate::admission::volumes::{
    access::DataAccess, databases::is_database_writer, locate::describe_volume,
    named::original_name,
};

/// Returns the name that the volume of an access has had before it was created with other options.
fn find_original<'a>(
    document: &'a DeploymentDefinition,
    access: &DataAccess<'_>,
) -> Option<&'a str> {
    let mut specs = document.volumes.values();
    specs.find(|spec| Some(spec.engine_name.as_str()) == access.volume()).map(original_name)
}

impl Comparison<'_> {
    pub(super) fn find_detached_data(&self) -> Vec<Finding> {
        let Some(active) = self.active else { return self.check_kept_data() };
        let written = self.before.iter().filter(|old| old.writes() && !old.is_absolute());
        written.filter_map(|old| self.check_successor(active, old)).collect()
    }

    /// Checks what a service finds at a path at which it has written.
    fn check_successor(
        &self,
        active: &DeploymentDefinition,
        old: &DataAccess<'_>,
    ) -> Option<Finding> {
        let name = old.name_storage();
        let target = &old.mount.target;
        let id = describe_volume(self.state, active, &name);

        // The successor is at the same path of the same service, or of a new service that replaces
        // a removed one.
        let is_removed = !self.next.services.contains_key(old.service);
        let successor = self.after.iter().find(|new| {
            let is_heir = is_removed && !active.services.contains_key(new.service);
            new.mount.target == *target && (new.service == old.service || is_heir)
        });
        if is_removed && successor.is_none() {
            let has_writer = self.after.iter().any(|new| new.overlaps(old) && new.writes());
            self.find_valuable(&name)
                .filter(|_| !has_writer && self.cause == RevisionCause::Apply)?;
            let message = format!("nothing writes to {id} once {} is removed", old.service);
            return self.report_detached(&name, false, message);
        }
        let service = successor.map_or(old.service, |new| new.service);

        // The choice of storage has reported a volume that is created again.
        let is_recreated = successor.is_some_and(|new| {
            let original = find_original(active, old);
            old.volume() != new.volume()
                && original.is_some()
                && original == find_original(self.next, new)
        });
        if is_recreated && self.cause == RevisionCause::Apply {
            return None;
        }
        // A service may not find its files at another path. An operator would notice that.
        let is_kept = |new: &&DataAccess<'_>| {
            new.service == service
                && new.overlaps(old)
                && new.path == old.path
                && (!self.is_unattended() || new.mount.target == *target)
        };
        let kept = Vec::from_iter(self.after.iter().filter(is_kept));
        if !kept.is_empty() {
            return self.check_tables(active, old, &kept);
        }

        let instead = match successor.map(DataAccess::name_storage) {
            Some(next) => format!(", but {}", tell_apart(&id, &self.describe(&next), &next)),
            None => String::new(),
        };
        // A new service may take the data over, and a rollback may just take away what was added.
        let is_handed_over = self.after.iter().any(|new| {
            new.overlaps(old)
                && new.writes()
                && new.mount.target == *target
                && !active.services.contains_key(new.service)
        });
        let is_harmful =
            successor.is_some() || !(is_handed_over || self.cause == RevisionCause::Rollback);
        // A service may also give up the volume of a deployment that still uses it.
        let is_own = |record: &VolumeRecord| {
            record.volume.deployment == *self.deployment || self.state.is_abandoned(record)
        };
        let is_replaced_loss = successor.is_some() && self.state.is_awaited_volume(&name);
        let is_harmful =
            is_replaced_loss || (is_harmful && self.find_valuable(&name).is_some_and(is_own));
        let verb = if is_harmful || self.is_unattended() {
            "would no longer have"
        } else {
            "no longer has"
        };
        self.report_detached(
            &name,
            is_harmful,
            format!("{service} {verb} {id} at {target}{instead}"),
        )
    }

    /// Finds the data of a deleted deployment whose writer returns without a mount at its path.
    fn check_kept_data(&self) -> Vec<Finding> {
        let mut histories = Vec::from_iter(self.state.list_histories_of(self.deployment));
        histories.sort_by_key(|history| history.written_at);

        // An anonymous volume may have taken the place of a mount that was removed earlier.
        let mut last_at_path = BTreeMap::new();
        for history in histories {
            for writer in history.list_last_writers() {
                last_at_path.insert((&writer.service, &writer.target), (history, writer));
            }
        }
        let last = last_at_path.into_values();
        last.filter_map(|(history, writer)| self.check_returning_writer(history, writer)).collect()
    }

    fn check_returning_writer(
        &self,
        history: &DataHistory,
        writer: &DataWriter,
    ) -> Option<Finding> {
        let DataWriter { service, target, .. } = writer;
        let VolumeRef { id, name, .. } = &history.volume;
        let (_, container) = self.next.services.get(service)?;
        let record = self.find_valuable(name)?;
        let is_covered = container.mounts.iter().any(|mount| mount.target == *target);
        let is_anonymous = self.state.volume_kind(record) == VolumeKind::Anonymous;
        // `find_misplaced_tables` knows whether a database finds its files at another path.
        let is_remounted = is_database_writer(writer)
            && self
                .after
                .iter()
                .any(|new| new.service == service && new.writes() && new.name_storage() == *name);
        if is_covered || is_remounted || is_anonymous || target.is_empty() || self.is_preview() {
            return None;
        }

        let message = format!("{service} no longer has {id} at {target}");
        let hint = format!("mount it there again, or delete it with `jaco volume remove {id}`");
        Some(Finding::new(is_database_writer(writer), Hazard::VolumeDetached, message, hint))
    }

    pub(super) fn report_detached(
        &self,
        name: &StorageName,
        is_harmful: bool,
        message: String,
    ) -> Option<Finding> {
        let hint = if self.is_unattended() {
            "the data would stay where it is"
        } else {
            "the data stays where it is, and `jaco rollback` returns to it"
        };
        let is_missed = !self.is_worthless(name) && !self.is_preview();
        is_missed.then(|| Finding::new(is_harmful, Hazard::VolumeDetached, message, hint))
    }
}
