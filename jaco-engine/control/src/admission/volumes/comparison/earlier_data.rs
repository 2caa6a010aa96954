//! Finds writers that would start on empty or older storage, although other data exists for them.

use jaco_model::model::{
    CopyRole, DeploymentName, Hazard, Identity, StorageName, VolumeCopy, VolumeKind, VolumeRef,
    image_repository,
};
use jaco_state::state::{DataHistory, DataWriter, VolumeRecord, is_anonymous_name, is_host_path};

use super::{Comparison, Finding, tell_apart};
use crate::admission::{
    VisibleDeployments,
    volumes::{
        access::DataAccess,
        databases::has_database_files,
        inventory::FoundVolume,
        owners::{may_read_copy, may_read_last_backup},
    },
};

/// The reasons why the data of another deployment is about to have no writer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// A commit has removed its stack or its service.
    Commit,
    /// Its deployment was deleted, no longer mounts it, or has lost its repository.
    Earlier,
}

impl<'a> Comparison<'a> {
    pub(super) fn find_passed_over_data(&self) -> Vec<Finding> {
        if self.is_preview() {
            return Vec::new();
        }
        let is_new = |access: &&DataAccess<'_>| !self.before.iter().any(|old| old.overlaps(access));
        let written = self.after.iter().filter(|access| access.writes() && !access.is_absolute());
        written.filter(is_new).filter_map(|access| self.check_new_storage(access)).collect()
    }

    fn check_new_storage(&self, access: &DataAccess<'_>) -> Option<Finding> {
        let name = &access.name_storage();
        let (schedule, _) = &self.next.services[access.service];
        let record = self.state.used_volume(name).filter(|record| record.confirmed);
        // A cache has nothing to lose, but may take the place of data that has.
        if schedule.copy_policies.get(name).is_some_and(|policy| policy.is_disposable) {
            return match record {
                Some(record) => self.check_newer_data(access, record),
                None => self.check_own_data(access),
            };
        }
        let filled = self.check_arriving(name).or_else(|| self.check_filled(name));
        if let Some(finding) = filled.or_else(|| self.check_moved(name)) {
            return Some(finding);
        }

        if let Some(record) = record {
            return self.check_newer_data(access, record);
        }
        // Its services wait for an awaited volume.
        if self.state.is_awaited_volume(name) {
            return None;
        }
        let mut found = self.inventories().filter_map(|(_, inventory)| inventory.volumes.get(name));
        if let Some(found) = found.find(|volume| !volume.is_empty) {
            return self.check_leftover(name, found).or_else(|| self.check_spare(name));
        }
        let namesake = self.check_namesake(name).filter(|_| !is_host_path(name));
        // A doubt about the name must not hide harm to the service's own data.
        let findings = namesake.into_iter().chain(self.check_own_data(access));
        findings
            .min_by_key(|finding| !matches!(finding, Finding::Harm(..)))
            .or_else(|| self.check_data_without_history(access))
            .or_else(|| self.check_other_deployments_data(access))
    }

    /// Finds a transfer that is about to create a volume. Its services would get an empty one first,
    /// perhaps on another node, and stay with that.
    fn check_arriving(&self, name: &StorageName) -> Option<Finding> {
        if self.state.volume(name).is_some() || self.state.is_awaited_volume(name) {
            return None;
        }
        let id = self.describe(name);
        let is_meant = |volume: &VolumeRef| volume.name == *name || volume.id == *id;
        let mut undecided = self.state.transfers().filter(|transfer| transfer.is_undecided());
        let transfer =
            undecided.find(|transfer| transfer.installed_volumes().iter().any(is_meant))?;

        let kind = transfer.kind();
        let message = format!("{id} would start without its data, whose {kind} has not ended");
        let hint = "try again when `jaco volume transfers` shows it as done".to_owned();
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Finds data that was restored or imported for a volume which the manifest takes from elsewhere.
    fn check_filled(&self, name: &StorageName) -> Option<Finding> {
        let (key, _) = self.next.volumes.iter().find(|(_, spec)| spec.engine_name == *name)?;
        let filled = self.state.volume_records().find(|record| {
            record.is_provisional
                && record.volume.deployment == *self.deployment
                && record.key == key.as_str()
                && self.is_left_unused(&record.volume.name)
                && record.has_data()
                && !record.spare
                && !record.volume.removing
        })?;

        let id = self.state.volume_id(filled);
        let message = format!(
            "{id} was filled before this apply, but its services would use the volume {name}"
        );
        let hint = format!("give it `name: {}` to use that data", filled.volume.name);
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Finds a directory that is outdated, because its data has moved into a volume that is gone.
    fn check_moved(&self, name: &StorageName) -> Option<Finding> {
        if !is_host_path(name)
            || self.state.volume(name).is_some()
            || self.state.is_awaited_volume(name)
        {
            return None;
        }
        let last =
            self.state.find_last_history(name).filter(|last| !last.location.starts_with('/'))?;

        let id = self.describe(name);
        let message = format!(
            "{id} would start on the directory {name}, which lacks the writes since its data \
             was moved"
        );
        let hint = self
            .suggest_recovery_of(last)
            .unwrap_or_else(|| "check or empty the directory first".to_owned());
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Finds a volume that a deletion has missed, for example on a host from which it had failed
    /// over.
    fn check_leftover(&self, name: &StorageName, found: &FoundVolume) -> Option<Finding> {
        if is_host_path(name) || self.state.volume(name).is_some() {
            return None;
        }
        // A deletion leaves a foreign volume in place, and only its copies go to the trash.
        let is_later = |copy: &&VolumeCopy| {
            copy.role == CopyRole::Trash && (copy.was_in_use || !found.is_foreign())
        };
        let mut trash = self.state.copies().filter(is_later);
        let deleted = trash.find_map(|copy| copy.find_volume(name))?;

        let hint = self.suggest_recovery(&deleted.id)?;
        let message = format!(
            "{} would start on a volume that a host has kept, although its data is in the trash",
            self.describe(name)
        );
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Finds a spare that would take the place of data which has left with its node.
    fn check_spare(&self, name: &StorageName) -> Option<Finding> {
        if self.state.volume(name).is_some() {
            return None;
        }
        let spare = self.state.volume_records_named(name).find(|record| record.has_data())?;
        let node = self.state.node_name(spare.volume.node);
        let last = self.state.find_last_history(name);
        let last = last.filter(|last| last.node != node && last.deleted_by.is_none())?;

        let id = self.describe(name);
        let message = format!(
            "{id} would start on its spare on {node}, which lacks the writes on {}",
            last.node
        );
        let hint = self
            .suggest_recovery_of(last)
            .unwrap_or_else(|| format!("if the host of {} still exists, join it again", last.node));
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Finds a copy or a backup of a volume that is about to be created again.
    fn check_namesake(&self, name: &StorageName) -> Option<Finding> {
        // The scheduler plans a volume again once an operator has given its data up.
        if self.state.volume(name).is_some() {
            return None;
        }
        let id = self.describe(name);
        // The volume may have had another key or another owner.
        let copied = self.state.copies().filter_map(|copy| copy.find_volume(name));
        let mut ids = std::iter::once(id.as_str()).chain(copied.map(|volume| volume.id.as_str()));
        let hint = ids.find_map(|id| self.suggest_recovery(id))?;

        let is_harmful = self
            .state
            .find_last_history(name)
            .is_some_and(|last| !self.has_deleted(last.deleted_by.as_ref()));
        let message = format!("{id} starts empty, although there is earlier data of that name");
        Some(Finding::new(is_harmful, Hazard::VolumeDetached, message, hint))
    }

    /// Returns whether the caller has deleted some data, and therefore expects to be without it.
    fn has_deleted(&self, deleter: Option<&Identity>) -> bool {
        deleter.is_some() && deleter == self.who.map(|who| &who.identity)
    }

    /// Names the command that brings back a volume that is gone, if there is one. `volume` is its
    /// id or its name.
    fn suggest_recovery(&self, volume: &str) -> Option<String> {
        let is_readable =
            |copy: &&VolumeCopy| self.who.is_none_or(|who| may_read_copy(self.state, who, copy));
        let readable = self.state.copies().filter(is_readable);
        let copies =
            Vec::from_iter(readable.filter_map(|copy| Some((copy, &copy.find_volume(volume)?.id))));
        if let Some((_, id)) = copies.iter().find(|(copy, _)| copy.role == CopyRole::Trash) {
            return Some(format!("`jaco volume undelete {id}` brings it back from the trash"));
        }
        if let Some((copy, id)) = copies.iter().find(|(copy, _)| copy.is_listed()) {
            return Some(format!("`jaco volume restore {id} --copy {}` brings it back", copy.id));
        }

        // The repositories may not have answered in time.
        let recorded = self.state.backup_statuses().find(|status| {
            (status.volume.id == volume || status.volume.name == volume)
                && status.taken_at.is_some()
                && self.who.is_none_or(|who| may_read_last_backup(self.state, who, status))
        });
        let id = recorded.map(|status| &status.volume.id).or(self.facts.backed_up.get(volume))?;
        Some(format!("`jaco volume restore {id}` brings its last backup back"))
    }

    /// Does the same for the data of a history. Its copies and backups may have an earlier id.
    pub(super) fn suggest_recovery_of(&self, history: &DataHistory) -> Option<String> {
        let VolumeRef { id, name, .. } = &history.volume;
        self.suggest_recovery(id).or_else(|| self.suggest_recovery(name))
    }

    fn is_left_unused(&self, name: &StorageName) -> bool {
        self.after.iter().all(|new| new.name_storage() != *name)
    }

    /// Lists the unused data that was last written at the path of an access, the newest first.
    fn list_alike(&self, access: &DataAccess<'_>) -> Vec<(&'a DataHistory, &'a DataWriter)> {
        let mut alike = Vec::new();
        for history in self.state.data_histories().filter(|history| history.is_lasting) {
            let mut writers = history.list_last_writers().into_iter();
            if let Some(writer) = writers.find(|writer| writer.target == access.mount.target)
                && !history.policy.is_disposable
                && !history.is_forgotten
                && self.is_left_unused(&history.volume.name)
            {
                alike.push((history, writer));
            }
        }
        alike.sort_by_key(|(history, _)| std::cmp::Reverse((history.written_at, history.position)));
        alike
    }

    /// Lists the data that has had the id of an access, or to which its service or its image has
    /// written before the active revision, in this deployment or in a `previous` one.
    fn list_own_data(
        &self,
        access: &DataAccess<'_>,
        previous: &DeploymentName,
    ) -> impl Iterator<Item = &'a DataHistory> {
        // A service that has data at that path today is compared with that.
        let has_other = self
            .before
            .iter()
            .any(|old| old.service == access.service && old.mount.target == access.mount.target);
        let id = self.describe(&access.name_storage());
        let own = self.list_alike(access).into_iter().filter(move |(history, writer)| {
            let name = &history.volume.name;
            let is_anonymous =
                self.state.anonymous_volumes_of(self.deployment).any(|row| row.name == *name);
            let is_mounted = self.before.iter().any(|old| old.name_storage() == *name)
                || (is_anonymous
                    && self
                        .active
                        .is_some_and(|active| active.services.contains_key(&writer.service)))
                || (is_anonymous
                    && writer.service != *access.service
                    && self.next.services.contains_key(&writer.service));
            let is_same = history.volume.id == *id
                || writer.service == *access.service
                || self.runs_same_image(access, writer);
            let is_own = [self.deployment, previous].contains(&&history.volume.deployment);
            is_own && is_same && !is_mounted && !has_other
        });
        own.map(|(history, _)| history)
    }

    fn runs_same_image(&self, access: &DataAccess<'_>, writer: &DataWriter) -> bool {
        let (_, container) = &self.next.services[access.service];
        image_repository(&container.image) == image_repository(&writer.image)
    }

    /// Returns the volume that still has the data of a history.
    fn find_holder(&self, history: &DataHistory) -> Option<&'a VolumeRecord> {
        let record = self.find_valuable(&history.volume.name)?;
        (record.data_lineage().id == history.lineage && !record.volume.removing).then_some(record)
    }

    fn check_own_data(&self, access: &DataAccess<'_>) -> Option<Finding> {
        let id = self.describe(&access.name_storage());
        self.list_own_data(access, self.deployment).find_map(|history| {
            let earlier = &history.volume.id;
            let hint = match self.find_holder(history) {
                Some(record) => self.suggest_mount(access, record),
                None if self.state.is_awaited_volume(&history.volume.name) => {
                    format!("mount it as before, and run `jaco volume restore {earlier}`")
                }
                None if self.state.volume(&history.volume.name).is_some() => return None,
                None => self.suggest_recovery_of(history)?,
            };
            let message = format!(
                "{id} starts empty, although {} has had its data in {}",
                access.service,
                tell_apart(&id, earlier, &history.volume.name)
            );
            let is_harmful = !self.has_deleted(history.deleted_by.as_ref());
            Some(Finding::new(is_harmful, Hazard::VolumeDetached, message, hint))
        })
    }

    /// Finds data that a deleted deployment has left, and whose writer is unknown, as after a
    /// deletion by an earlier release. Any new volume may be meant to replace it.
    fn check_data_without_history(&self, access: &DataAccess<'_>) -> Option<Finding> {
        if self.active.is_some() {
            return None;
        }
        let own = self.state.volumes_of(self.deployment);
        let unused = own.filter(|volume| !volume.removing && self.is_left_unused(&volume.name));
        let record =
            unused.filter_map(|volume| self.find_valuable(&volume.name)).find(|record| {
                let history = self.state.data_history(&record.data_lineage());
                history.is_none_or(|history| history.writers.is_empty())
                    && self.state.volume_kind(record) != VolumeKind::Anonymous
                    && self.state.volume_users(record).next().is_none()
            })?;

        let message = format!(
            "{} starts empty, although nothing would use the data in {}",
            self.describe(&access.name_storage()),
            self.state.volume_id(record)
        );
        let hint = format!("if it replaces that, {}", self.suggest_mount(access, record));
        let is_database = has_database_files(self.next, access, None);
        Some(Finding::new(is_database, Hazard::VolumeDetached, message, hint))
    }

    /// Finds a volume to which a service has written after the one to which it returns.
    fn check_newer_data(&self, access: &DataAccess<'_>, record: &VolumeRecord) -> Option<Finding> {
        // No service has written to data without a history, such as an import.
        let own = self.state.data_history(&record.data_lineage());
        let is_later =
            |other: &&DataHistory| own.is_none_or(|own| other.written_at > own.written_at);
        // A deployment that still exists may share this volume, and keep others to itself.
        let owner = &record.volume.deployment;
        let previous = if self.state.deployment(owner).is_none() { owner } else { self.deployment };
        let newer = self
            .list_own_data(access, previous)
            .filter(is_later)
            .find_map(|other| self.find_holder(other))?;

        let [id, later] = [record, newer].map(|record| self.state.volume_id(record));
        let later = tell_apart(&id, &later, &newer.volume.name);
        let service = access.service;
        let message = match own {
            Some(_) => {
                format!("{service} would return to {id}, although it has since written to {later}")
            }
            None => format!("{service} would get {id}, although it has had its data in {later}"),
        };
        Some(Finding::new(true, Hazard::VolumeDetached, message, self.suggest_mount(access, newer)))
    }

    /// Finds the data of a service that seems to come from another deployment.
    fn check_other_deployments_data(&self, access: &DataAccess<'_>) -> Option<Finding> {
        let visible = VisibleDeployments::of(self.who?);
        let id = self.describe(&access.name_storage());
        let key = id.split_once('/').map(|(_, key)| key);

        self.list_alike(access).into_iter().find_map(|(history, writer)| {
            let owner = &history.volume.deployment;
            let is_other = owner != self.deployment && visible.includes(owner);
            if !is_other || self.state.is_deleting_volumes(owner) {
                return None;
            }

            let VolumeRef { id: earlier, name, .. } = &history.volume;
            let record = self.find_holder(history);
            let advice = match record {
                Some(record) => self.suggest_mount(access, record),
                None if self.state.is_awaited_volume(name) => {
                    format!("first run `jaco volume restore {earlier}`")
                }
                None => return None,
            };
            let has_same_name = writer.service == *access.service || key == Some(earlier.key());
            let is_same_image = self.runs_same_image(access, writer);
            let is_meant = match self.find_departure(history, writer, record)? {
                Departure::Commit => has_same_name || is_same_image,
                Departure::Earlier => has_same_name && is_same_image,
            };

            let message = format!(
                "{id} starts empty, although {owner}/{} has left its data in {earlier}",
                writer.service
            );
            let hint = format!("if it is the same service, {advice}");
            is_meant.then(|| Finding::new(false, Hazard::VolumeDetached, message, hint))
        })
    }

    fn find_departure(
        &self,
        history: &DataHistory,
        writer: &DataWriter,
        record: Option<&VolumeRecord>,
    ) -> Option<Departure> {
        let owner: &DeploymentName = &history.volume.deployment;
        let repo = self.state.find_repo_of(owner);
        if let Some(commit) = &self.facts.commit {
            let is_dropped = commit
                .services
                .get(owner)
                .is_some_and(|services| !services.contains(writer.service.as_str()));
            let is_orphan = self
                .state
                .repo(&commit.source.repo)
                .is_some_and(|own| own.find_stack(owner).is_none());
            if repo == Some(&commit.source.repo) && (is_dropped || is_orphan) {
                return Some(Departure::Commit);
            }
            if history.is_from_commit && repo.is_none() {
                return Some(Departure::Earlier);
            }
        }
        let is_unused = match record {
            Some(record) => self.state.volume_users(record).next().is_none(),
            None => self.state.active_service(owner, &writer.service).is_none(),
        };
        is_unused.then_some(Departure::Earlier)
    }

    /// Says how an access gets an existing volume.
    fn suggest_mount(&self, access: &DataAccess<'_>, record: &VolumeRecord) -> String {
        let name = &record.volume.name;
        let (schedule, _) = &self.next.services[access.service];
        let is_path = schedule.relative_paths().any(|(volume, _)| *volume == access.name_storage());
        if is_path || is_host_path(name) || is_anonymous_name(name) {
            return "mount it as before, or fill the new volume with `jaco volume clone`"
                .to_owned();
        }
        format!("give the volume `name: {name}` to keep that data")
    }
}
