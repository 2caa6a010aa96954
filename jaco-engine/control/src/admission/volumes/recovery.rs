//! Authorizes and plans backups, restores and promotions of standing copies.

use std::collections::BTreeSet;

use jaco_api::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        CopyRole, Feature, Node, NodeId, NodeName, Timestamp, TransferKind, VolumeBackup,
        VolumeCopy, VolumeRef, VolumeTransfer,
    },
};

use super::transfers::{NodeOption, TransferPlanner, permit_volumes, refuse};
use crate::{
    scheduler::{
        backups,
        failover::plan_failover,
        transfers::{rank_targets, refuse_target},
    },
    state::{DataGroup, StorageCondition, VolumeRecord},
};

impl<'a> TransferPlanner<'a> {
    pub(crate) fn plan_backup(&self, id: &str, now: Timestamp) -> Result<VolumeTransfer, ApiError> {
        let state = self.state;
        let record = self.find(id, NodeOption::Absent)?;
        if state.backup_policy(&state.volume_ref(record)).is_off {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} has `backup: off`"),
                "remove that from jaco.yaml, or use `jaco volume export`",
            ));
        }

        let has_data = !state.is_awaited_volume(&record.volume.name);
        let Some(node) = state.node(record.volume.node).filter(|_| has_data) else {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} has lost its data"),
                format!("run `jaco volume restore {id}`"),
            ));
        };

        let mut transfer = backups::plan_backup(state, record, node, self.seed, now);
        transfer.is_manual = state.supports(Feature::DataLineage);
        permit_volumes(state, self.who, &transfer.volumes)?;
        Ok(transfer)
    }

    pub(crate) fn plan_promotion(&self, id: &str) -> Result<VolumeTransfer, ApiError> {
        let state = self.state;
        if let Some(copy) = self.find_copy_of_lost(id) {
            let mut transfer = self.plan_reinstatement(id, &copy.id)?;
            transfer.reason = copy.taken_at.map(|at| format!("its data is from {at}"));
            return Ok(transfer);
        }

        let record = self.find(id, NodeOption::Absent)?;
        let from = state.node_name(record.volume.node);
        if record.condition == StorageCondition::Missing
            || state.is_awaited_volume(&record.volume.name)
        {
            return Err(refuse(
                ErrorSubcode::CopyNotPromotable,
                format!("cannot promote {id}: it has lost its data, and has no copy"),
                format!("`jaco volume restore {id}` starts it on a backup"),
            ));
        }
        if !state.is_down(&from) {
            return Err(refuse(
                ErrorSubcode::SourceNotDown,
                format!("{id} is on {from}, which is not down"),
                format!(
                    "`jaco volume move {id}` moves it without losing writes, and \
                     `jaco volume restore {id} --copy ID` returns to a copy"
                ),
            ));
        }

        let copies = state.copies().filter(|copy| {
            copy.role == CopyRole::Standing && copy.find_volume(&record.volume.name).is_some()
        });
        let planned = match copies.max_by_key(|copy| copy.taken_at) {
            Some(newest) => plan_failover(state, newest, self.seed),
            None => Err("it has no standing copy".to_owned()),
        };
        let transfer = planned.map_err(|reason| {
            refuse(
                ErrorSubcode::CopyNotPromotable,
                format!("cannot promote {id}: {reason}"),
                "`jaco volume copies` and `jaco volume backups` show what is left of it",
            )
        })?;

        permit_volumes(state, self.who, &transfer.volumes)?;
        Ok(transfer)
    }

    /// Returns the newest copy of a volume that is missing or was given up. There is no node to
    /// fence then, so its promotion is a restore.
    fn find_copy_of_lost(&self, id: &str) -> Option<&'a VolumeCopy> {
        let state = self.state;
        let copy = state.find_newest_copy(id)?;
        let name = &copy.find_volume(id)?.name;

        let is_lost = state.find_placeholder(name).is_some()
            || state.used_volume(name).is_none_or(|own| own.condition == StorageCondition::Missing);
        (is_lost && state.supports(Feature::DataLineage)).then_some(copy)
    }

    /// Plans the restore of all volumes of a backup, or only of the volume `id` into a
    /// `destination`. Returns a transfer for each node that may take it, the best first.
    pub(crate) fn plan_restore(
        &self,
        id: &str,
        mut backup: VolumeBackup,
        destination: Option<&str>,
        nearest: &NodeName,
    ) -> Result<Vec<VolumeTransfer>, ApiError> {
        let state = self.state;
        let volumes = self.select_restored(id, &mut backup, destination, nearest)?;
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
        let mut transfer =
            VolumeTransfer::new(self.seed, TransferKind::Restore, volumes, from, best_target);
        // Another version of a database may be unable to read the files.
        if !images.is_empty() && backup.images.iter().any(|image| !images.contains(image)) {
            transfer.reason = Some(format!(
                "the backup was written by {}, but will be used by {}",
                backup.images.join(", "),
                images.join(", ")
            ));
        }
        transfer.services = group.service_ids();
        transfer.total_bytes = backup.bytes();
        transfer.consistency = backup.consistency;
        transfer.backup = Some(Box::new(backup));

        let mut alternatives = Vec::new();
        for to in targets {
            transfer.to = to;
            alternatives.push(transfer.clone());
        }
        Ok(alternatives)
    }

    /// Returns the volumes that a restore replaces, the requested one first. Leaves only their
    /// data in the backup, in the same order.
    fn select_restored(
        &self,
        id: &str,
        backup: &mut VolumeBackup,
        destination: Option<&str>,
        nearest: &NodeName,
    ) -> Result<Vec<VolumeRef>, ApiError> {
        let mut stored = std::mem::take(&mut backup.volumes);
        stored.sort_by_key(|own| own.volume.id != id && own.volume.name != id);
        if destination.is_some() {
            stored.truncate(1);
        }

        let mut volumes = Vec::<VolumeRef>::new();
        for own in stored {
            let current = match destination {
                Some(other) if other != own.volume.id => self.find_destination(other, nearest)?,
                _ => self.find_successor(&own.volume, nearest)?,
            };
            if volumes.first().is_none_or(|first| self.is_restored_with(&current, first)) {
                permit_volumes(self.state, self.who, [&own.volume, &current])?;
                volumes.push(current);
                backup.volumes.push(own);
            }
        }
        Ok(volumes)
    }

    fn find_record(&self, name: &str) -> Option<&'a VolumeRecord> {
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
            (Err(_), Some(record)) if record.volume.deployment == old.deployment => {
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
    pub(super) fn gather_group(&self, volumes: &[VolumeRef]) -> DataGroup<'a> {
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
