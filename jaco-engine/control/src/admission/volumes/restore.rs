//! Authorizes and plans restores of backups.

use std::collections::BTreeSet;

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{CopyConsistency, Node, NodeId, NodeName, StorageName, VolumeBackup, VolumeRef},
};
use jaco_state::{
    scheduler::transfers::{rank_targets, refuse_target},
    state::{DataGroup, RestoreOperation, Transfer, TransferOperation, VolumeRecord},
};

use super::transfers::{NodeOption, TransferPlanner, permit_volumes, refuse};

/// The volumes that one restore replaces together, and their new data.
#[derive(Debug, Clone, Default)]
pub(crate) struct RestoreSelection {
    /// Each backup with the volumes that it fills. It has only their data, in the same order.
    parts: Vec<(VolumeBackup, Vec<VolumeRef>)>,
    emptied: Vec<VolumeRef>,
    /// True if damaged files may be left out.
    pub(crate) is_partial: bool,
    /// True if the clients of the application get the maintenance page meanwhile.
    pub(crate) holds_clients: bool,
}

impl RestoreSelection {
    /// Fills a volume with what a backup has under a name.
    pub(crate) fn add(&mut self, volume: VolumeRef, backup: &VolumeBackup, stored_name: &str) {
        let known = self.parts.iter().position(|(known, _)| known.id == backup.id);
        let position = known.unwrap_or_else(|| {
            let mut part = backup.clone();
            part.volumes.clear();
            self.parts.push((part, Vec::new()));
            self.parts.len() - 1
        });

        let (part, volumes) = &mut self.parts[position];
        part.volumes.extend(backup.find_volume(stored_name).cloned());
        volumes.push(volume);
    }

    /// Lets a volume start empty.
    pub(crate) fn add_empty(&mut self, volume: VolumeRef) {
        self.emptied.push(volume);
    }

    pub(crate) fn list_volumes(&self) -> Vec<VolumeRef> {
        let filled = self.parts.iter().flat_map(|(_, volumes)| volumes);
        filled.chain(&self.emptied).cloned().collect()
    }

    /// Returns its transfer.
    pub(crate) fn into_transfer(self, seed: &str, from: NodeName, to: NodeName) -> Transfer {
        let volumes = self.list_volumes();
        let backups: Vec<_> = self.parts.into_iter().map(|(backup, _)| backup).collect();
        let total_bytes = backups.iter().map(VolumeBackup::bytes).sum();
        let weakest = backups.iter().map(|backup| backup.consistency).min();

        let operation = TransferOperation::Restore(RestoreOperation {
            backups,
            emptied: self.emptied,
            is_partial: self.is_partial,
            holds_clients: self.holds_clients,
            has_lost_source: false,
        });
        let mut transfer = Transfer::new(seed, operation, volumes, from, to);
        transfer.total_bytes = total_bytes;
        transfer.consistency = weakest.unwrap_or(CopyConsistency::Stop);
        transfer
    }
}

impl<'a> TransferPlanner<'a> {
    /// Plans a restore. Returns a transfer for each node that may take it, the best first.
    pub(crate) fn plan_restore(
        &self,
        selection: RestoreSelection,
        nearest: &NodeName,
    ) -> Result<Vec<Transfer>, ApiError> {
        let state = self.state;
        let volumes = selection.list_volumes();
        permit_volumes(state, self.who, &volumes)?;
        let group = self.gather_group(&volumes);

        let existing = volumes.iter().find_map(|volume| self.find_record(&volume.name));
        let targets = match existing {
            Some(record) => self.list_targets(record, &volumes)?,
            None => vec![self.choose_node(&group, nearest)?],
        };
        let best_target = targets[0].clone();
        let from = match existing {
            Some(record) => state.node_name(record.volume.node),
            None => best_target.clone(),
        };
        for volume in &volumes {
            self.check_path(volume, &from)?;
        }

        let images = state.list_writing_images(&volumes, &best_target);
        let mut transfer = selection.into_transfer(self.seed, from, best_target);
        transfer.services = group.service_ids();

        // Another version of a database may be unable to read the files, but loads a dump.
        let is_foreign = |backup: &&VolumeBackup| {
            !backup.is_dump && backup.images.iter().any(|image| !images.contains(image))
        };
        let foreign =
            transfer.operation.backups().iter().find(is_foreign).filter(|_| !images.is_empty());
        transfer.reason = foreign.map(|backup| {
            let writers = backup.images.join(", ");
            format!(
                "the backup was written by {writers}, but will be used by {}",
                images.join(", ")
            )
        });

        let mut alternatives = Vec::new();
        for to in targets {
            transfer.to = to;
            alternatives.push(transfer.clone());
        }
        Ok(alternatives)
    }

    /// Selects all volumes of a backup, the one called `id` first, or only that one for a
    /// `destination`.
    pub(crate) fn select_restored(
        &self,
        id: &str,
        backup: &VolumeBackup,
        destination: Option<&str>,
        nearest: &NodeName,
    ) -> Result<RestoreSelection, ApiError> {
        let mut stored = Vec::from_iter(&backup.volumes);
        stored.sort_by_key(|stored| stored.volume.id != id && stored.volume.name != id);
        if destination.is_some() {
            stored.truncate(1);
        }

        let mut selection = RestoreSelection::default();
        let mut requested = None;
        for own in stored {
            let current = match destination {
                Some(other) if own.volume.id != other => self.find_destination(other, nearest)?,
                _ => self.find_successor(&own.volume, nearest)?,
            };
            if requested.as_ref().is_none_or(|first| self.is_restored_with(&current, first)) {
                permit_volumes(self.state, self.who, [&own.volume, &current])?;
                requested.get_or_insert_with(|| current.clone());
                selection.add(current, backup, &own.volume.name);
            }
        }
        Ok(selection)
    }

    /// Lists the volumes that would be left on a node that is down, although the services of a
    /// restore need them.
    pub(crate) fn list_stranded(&self, restored: &[VolumeRef]) -> Vec<VolumeRef> {
        let state = self.state;
        let record = restored.iter().find_map(|volume| self.find_record(&volume.name));
        let record = record.filter(|record| state.is_down(&state.node_name(record.volume.node)));

        let mut others = record.map(|record| state.data_group(record).volumes).unwrap_or_default();
        others.retain(|other| !restored.contains(other));
        others
    }

    /// Divides volumes into those that one transfer must restore, because they share services.
    pub(crate) fn divide_into_groups(&self, volumes: Vec<VolumeRef>) -> Vec<Vec<VolumeRef>> {
        let find_node = |group: &[VolumeRef]| {
            group.iter().find_map(|volume| Some(self.find_record(&volume.name)?.volume.node))
        };
        let belong_together = |a: &[VolumeRef], b: &[VolumeRef]| {
            // The replicas of a service may have anonymous volumes on several nodes.
            let is_apart = find_node(a).zip(find_node(b)).is_some_and(|(a, b)| a != b);
            let services = self.gather_group(a).service_ids();
            !is_apart && self.gather_group(b).service_ids().iter().any(|id| services.contains(id))
        };

        let mut groups: Vec<Vec<VolumeRef>> = Vec::new();
        for volume in volumes {
            let mut joined = vec![volume];
            while let Some(at) = groups.iter().position(|group| belong_together(group, &joined)) {
                joined.splice(..0, groups.remove(at));
            }
            groups.push(joined);
        }
        groups
    }

    fn find_record(&self, name: &StorageName) -> Option<&'a VolumeRecord> {
        self.state.used_volume(name)
    }

    fn find_destination(&self, id: &str, nearest: &NodeName) -> Result<VolumeRef, ApiError> {
        match self.find(id, NodeOption::Absent) {
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                let (volume, _) = self.plan_volume(id, nearest).ok_or(error)?;
                Ok(volume)
            }
            found => Ok(self.state.volume_ref(found?)),
        }
    }

    /// Returns what a volume of a backup is called today.
    fn find_successor(&self, old: &VolumeRef, nearest: &NodeName) -> Result<VolumeRef, ApiError> {
        match (self.find_destination(&old.id, nearest), self.find_record(&old.name)) {
            (Err(error), None) if error.code == ErrorCode::VolumeNotFound => Ok(old.clone()),
            // A lost volume may have passed to another deployment, which waits for its data.
            (Err(_), Some(record))
                if record.volume.deployment == old.deployment
                    || self.state.is_awaited_volume(&old.name) =>
            {
                self.find_destination(&old.name, nearest)
            }
            (found, _) => found,
        }
    }

    /// Returns whether another volume of a backup still belongs together with the requested one.
    fn is_restored_with(&self, other: &VolumeRef, requested: &VolumeRef) -> bool {
        match (self.find_record(&other.name), self.find_record(&requested.name)) {
            (Some(_), Some(requested)) => {
                // Volumes that change their node must take along all that is placed with them.
                let node = self.state.node_name(requested.volume.node);
                let moves = self.state.is_down(&node) || self.to.is_some_and(|to| to.name != node);
                if moves || !requested.confirmed {
                    self.state.data_group(requested).volumes.contains(other)
                } else {
                    self.state.instant_group(requested).volumes.contains(other)
                }
            }
            (None, None) => true,
            _ => self.state.is_awaited_volume(&other.name),
        }
    }

    /// Finds the services that use volumes or wait for them. The volumes need not exist.
    pub(crate) fn gather_group(&self, volumes: &[VolumeRef]) -> DataGroup<'a> {
        let mut ids = BTreeSet::new();
        for VolumeRef { name, .. } in volumes {
            if let Some(record) = self.find_record(name) {
                ids.extend(self.state.data_group(record).service_ids());
            }
            if let Some(status) = self.state.backup_status(name) {
                ids.extend(status.awaited_by.iter().cloned());
            }
        }

        let services = self.state.services_in_force().filter(|(deployment, service, planned)| {
            ids.contains(&format!("{deployment}/{service}"))
                || volumes.iter().any(|v| planned.schedule.volumes.contains(&v.name))
        });
        DataGroup { volumes: volumes.to_vec(), services: services.collect() }
    }

    /// Lists the nodes for the restore of existing volumes. They stay where they are, unless that
    /// node is down or the caller has chosen another one.
    fn list_targets(
        &self,
        record: &VolumeRecord,
        restored: &[VolumeRef],
    ) -> Result<Vec<NodeName>, ApiError> {
        let from = self.state.node_name(record.volume.node);
        if !self.state.is_down(&from) && self.to.is_none_or(|to| to.name == from) {
            return Ok(vec![from]);
        }

        let group = self.state.data_group(record);
        if let Some(VolumeRef { id, .. }) = group.volumes.iter().find(|v| !restored.contains(v)) {
            return Err(refuse(
                ErrorSubcode::TargetUnsuitable,
                format!("the services also use {id}, which is on {from} and would not be restored"),
                format!(
                    "restore on {from}, or give its volumes up with \
                     `jaco node remove {from} --force` first"
                ),
            ));
        }

        Ok(self.plan_moves(record)?.into_iter().map(|transfer| transfer.to).collect())
    }

    /// Chooses the node for volumes that do not exist: beside the other volumes of their services,
    /// if there are any.
    fn choose_node(&self, group: &DataGroup<'_>, nearest: &NodeName) -> Result<NodeName, ApiError> {
        let state = self.state;
        let mut others =
            group.services.iter().flat_map(|(.., planned)| planned.schedule.local_volumes());
        let bound: Option<&Node> =
            others.find_map(|name| state.node(state.volume(name)?.node)).map(|node| &**node);

        let mut candidates = match self.to.or(bound) {
            Some(node) => vec![node],
            // No node has the id 0, so none is left out as the source.
            None => rank_targets(state, &[], NodeId(0)),
        };
        candidates.sort_by_key(|node| node.name != *nearest);

        let mut reasons = Vec::new();
        for node in candidates {
            let refusal = match bound {
                Some(bound) if bound.id != node.id => {
                    Some(format!("its services have other volumes on {}", bound.name))
                }
                _ => refuse_target(state, group, node),
            };
            match refusal {
                Some(reason) => reasons.push(reason),
                None => return Ok(node.name.clone()),
            }
        }

        Err(refuse(
            ErrorSubcode::TargetUnsuitable,
            format!("cannot restore {}: {}", VolumeRef::join(&group.volumes), reasons.join("; ")),
            "apply a placement that allows a ready node",
        ))
    }
}
