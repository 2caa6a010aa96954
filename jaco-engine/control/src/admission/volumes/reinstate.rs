//! Plans the restores that turn a copy or the trash into volumes. They happen on the node of that
//! data, and only rename directories.

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{CopyId, NodeName, VolumeCopy, VolumeRef},
};
use jaco_state::{
    scheduler::transfers::{refuse_new_target, refuse_target},
    state::{DataGroup, Transfer, TransferOperation, VolumeRecord},
};

use super::{
    transfers::{PlannedTransfer, TransferPlanner, find_copied, permit_volumes, refuse},
    trash::list_trash,
};

impl<'a> TransferPlanner<'a> {
    /// Plans to bring a volume back from the trash: from its last deletion, unless a copy is named.
    pub(crate) fn plan_undelete(
        &self,
        id: &str,
        copy: Option<&CopyId>,
    ) -> Result<PlannedTransfer, ApiError> {
        let mut trash = list_trash(self.state, self.who);
        trash.retain(|trashed| {
            trashed.find_volume(id).is_some() && copy.is_none_or(|copy| *copy == trashed.id)
        });

        trash.sort_by_key(|trashed| trashed.was_in_use);
        let Some(newest) = trash.pop() else {
            return Err(refuse(
                ErrorSubcode::CopyNotFound,
                format!("the trash has no volume {id}"),
                "`jaco volume list --trash` shows the trash, and `jaco volume backups` the backups",
            ));
        };

        if !newest.was_in_use && copy.is_none() {
            return Err(refuse_substitute(id, newest));
        }

        let mut planned = PlannedTransfer::from(self.plan_reinstatement(id, &newest.id)?);
        if !trash.is_empty() {
            planned.warnings.push(format!(
                "the trash has other data of {id} too; `jaco volume list --trash` shows it, and \
                 `--copy` selects it"
            ));
        }
        Ok(planned)
    }

    /// Plans to turn a volume in a copy into the volume, together with those that belong to it.
    pub(crate) fn plan_reinstatement(&self, id: &str, copy: &CopyId) -> Result<Transfer, ApiError> {
        let state = self.state;
        let (copy, named) = find_copied(state, self.who, copy, id)?;

        let replaced = self.find_replaced(named);
        let from = replaced.map_or(copy.node.clone(), |record| state.node_name(record.volume.node));
        let volumes = self.select_reinstated(copy, named, replaced);
        permit_volumes(state, self.who, &volumes)?;
        for volume in &volumes {
            self.check_namesakes(copy, volume)?;
            self.check_path(volume, &from)?;
        }

        // A volume may have another id by now. The caller must learn which one is replaced.
        let volumes: Vec<_> = volumes.into_iter().map(|volume| self.update_id(volume)).collect();

        let group = self.gather_group(&volumes);
        if let Some(reason) = self.find_obstacle(copy, &group, replaced) {
            let message = format!("cannot restore {} on {}: {reason}", named.id, copy.node);
            let hint = if state.is_down(&copy.node) {
                format!("try again when {} is back", copy.node)
            } else {
                let removal = replaced.and_then(|record| self.suggest_removal(copy, record));
                removal.unwrap_or_else(|| self.suggest_reading(copy, named, &from))
            };
            return Err(refuse(ErrorSubcode::TargetUnsuitable, message, hint));
        }

        let operation = TransferOperation::Reinstate { has_lost_source: false };
        let mut transfer = Transfer::new(self.seed, operation, volumes, from, copy.node.clone());
        transfer.copy.clone_from(&copy.id);
        transfer.consistency = copy.consistency;
        transfer.services = group.service_ids();
        Ok(transfer)
    }

    /// Suggests a way to the data of a copy that cannot become the volume on `own`.
    fn suggest_reading(&self, copy: &VolumeCopy, volume: &VolumeRef, own: &NodeName) -> String {
        // A clone fills a volume where it is.
        let node = self.state.node_named(own);
        if node.is_some_and(|node| node.condition.holds_replicas() && node.reason.is_none()) {
            return suggest_clone(copy, volume);
        }
        format!(
            "`jaco volume export {} --copy {} --output data.tar` writes the data to a file",
            volume.id, copy.id
        )
    }

    /// Returns the row of a volume, unless it only holds the place of lost data.
    fn find_replaced(&self, volume: &VolumeRef) -> Option<&'a VolumeRecord> {
        if self.state.find_placeholder(&volume.name).is_some() {
            return None;
        }
        self.state.used_volume(&volume.name)
    }

    /// Gives a volume of a copy the id that the volume with its name has now.
    fn update_id(&self, volume: VolumeRef) -> VolumeRef {
        self.state.used_volume(&volume.name).map_or(volume, |record| self.state.volume_ref(record))
    }

    /// Returns the named volume, and the others in its copy that replace nothing or belong to it.
    fn select_reinstated(
        &self,
        copy: &VolumeCopy,
        named: &VolumeRef,
        replaced: Option<&VolumeRecord>,
    ) -> Vec<VolumeRef> {
        let state = self.state;
        let companions = match replaced {
            Some(record) if state.node_name(record.volume.node) == copy.node => {
                state.instant_group(record).volumes
            }
            // Volumes that change their node must take along all that is placed with them.
            Some(record) => state.data_group(record).volumes,
            None => Vec::new(),
        };

        let others = copy.volumes.iter().filter(|other| {
            let belongs = companions.iter().any(|companion| companion.name == other.name);
            *other != named && (belongs || self.find_replaced(other).is_none())
        });
        std::iter::once(named).chain(others).cloned().collect()
    }

    /// Refuses a volume that is still being deleted, or whose id or name now stands for another.
    fn check_namesakes(&self, copy: &VolumeCopy, volume: &VolumeRef) -> Result<(), ApiError> {
        let state = self.state;
        let VolumeRef { id, name, deployment } = volume;

        if state.is_deleting_volumes(deployment)
            || state.volume_records_named(name).any(|record| record.volume.removing)
        {
            return Err(ApiError::new(ErrorCode::Conflict, format!("{id} is still being deleted"))
                .with("hint", "try again when `jaco volume list` no longer shows it"));
        }

        let is_namesake = |record: &VolumeRecord| {
            if record.volume.name == *name {
                record.volume.deployment != *deployment
            } else {
                state.volume_id(record) == *id
            }
        };
        if state.volume_records().any(|record| !record.spare && is_namesake(record)) {
            let message = format!("{id} or its name {name} now stands for another volume");
            return Err(refuse(
                ErrorSubcode::TargetUnsuitable,
                message,
                suggest_clone(copy, volume),
            ));
        }
        Ok(())
    }

    /// Returns the reason why the services of a group could not run on the node of a copy.
    fn find_obstacle(
        &self,
        copy: &VolumeCopy,
        group: &DataGroup<'_>,
        replaced: Option<&VolumeRecord>,
    ) -> Option<String> {
        let state = self.state;
        let node = state.node_named(&copy.node)?;
        if state.is_down(&node.name) {
            return Some("it is down".to_owned());
        }
        if replaced.is_some_and(|record| record.volume.node == node.id) {
            return None;
        }

        let placed = replaced.map(|record| state.data_group(record).volumes).unwrap_or_default();
        let mounted =
            group.services.iter().flat_map(|(.., planned)| planned.schedule.local_volumes());
        for name in placed.iter().map(|volume| &volume.name).chain(mounted) {
            let is_restored = group.volumes.iter().any(|volume| volume.name == *name);
            if let Some(record) = state.used_volume(name)
                && (record.confirmed || replaced.is_some())
                && record.volume.node != node.id
                && !is_restored
            {
                let there = state.node_name(record.volume.node);
                return Some(format!(
                    "its services also use {} on {there}",
                    state.volume_id(record)
                ));
            }
        }

        if group.services.iter().any(|(.., planned)| planned.schedule.is_global())
            && replaced.is_some()
        {
            return Some("a global service has its own volume on each node".to_owned());
        }
        if replaced.is_some() {
            refuse_new_target(state, group, node)
        } else {
            refuse_target(state, group, node)
        }
    }
}

/// Refuses to pass a spare or a copy in the trash off as the volume that was deleted.
fn refuse_substitute(id: &str, trash: &VolumeCopy) -> ApiError {
    let remark = trash.reason.as_deref().unwrap_or("a copy");
    let time = trash.taken_at.map(|at| format!(", from {at}")).unwrap_or_default();
    let message = format!(
        "the trash does not have {id} as it was last used, only other data ({remark}{time})"
    );
    let hint = format!(
        "`jaco volume copies` and `jaco volume backups` may have newer data; \
         `jaco volume undelete {id} --copy {}` brings this back",
        trash.id
    );
    refuse(ErrorSubcode::CopyNotFound, message, hint)
}

fn suggest_clone(copy: &VolumeCopy, volume: &VolumeRef) -> String {
    let id = &volume.id;
    format!("`jaco volume clone {id} {id} --copy {}` copies the data instead", copy.id)
}
