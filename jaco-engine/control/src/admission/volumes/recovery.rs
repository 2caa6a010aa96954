//! Authorizes and plans backups, restores and promotions of standing copies.

use std::collections::BTreeSet;

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        CopyRole, Node, NodeId, NodeName, Timestamp, TransferKind, VolumeBackup, VolumeRef,
        VolumeTransfer,
    },
};

use super::transfers::{TransferPlanner, permit_volumes, refuse};
use crate::{
    scheduler::{
        backups,
        failover::plan_failover,
        transfers::{rank_targets, refuse_target},
    },
    state::{DataGroup, VolumeRecord},
};

impl<'a> TransferPlanner<'a> {
    pub(crate) fn plan_backup(&self, id: &str, now: Timestamp) -> Result<VolumeTransfer, ApiError> {
        let state = self.state;
        let record = self.find(id, None)?;
        if state.backup_policy(&state.volume_ref(record)).is_off {
            return Err(refuse(
                format!("{id} has `backup: off`"),
                "remove that from jaco.yaml, or use `jaco volume export`",
            ));
        }
        let node = state
            .node(record.volume.node)
            .filter(|_| !state.is_awaited_volume(&record.volume.name));
        let node = node.ok_or_else(|| {
            refuse(format!("{id} has lost its data"), format!("run `jaco volume restore {id}`"))
        })?;
        let transfer = backups::plan_backup(state, record, node, self.seed, now);
        permit_volumes(state, self.who, &transfer.volumes).map(|()| transfer)
    }

    pub(crate) fn plan_promotion(&self, id: &str) -> Result<VolumeTransfer, ApiError> {
        let state = self.state;
        let record = self.find(id, None)?;
        let from = state.node_name(record.volume.node);
        if !state.is_down(&from) {
            return Err(refuse(
                format!("{id} is on {from}, which is not down"),
                format!("`jaco volume move {id}` moves it without losing writes"),
            ));
        }
        let copies = state.copies().filter(|copy| {
            copy.role == CopyRole::Standing && copy.find_volume(&record.volume.name).is_some()
        });
        let copy = copies
            .max_by_key(|copy| copy.taken_at)
            .ok_or_else(|| "it has no standing copy".to_owned());
        let transfer =
            copy.and_then(|copy| plan_failover(state, copy, self.seed)).map_err(|reason| {
                refuse(
                    format!("cannot promote {id}: {reason}"),
                    "`jaco volume copies` and `jaco volume backups` show what is left of it",
                )
            })?;
        permit_volumes(state, self.who, &transfer.volumes).map(|()| transfer)
    }

    /// Plans the restore of all volumes of a backup, or only of the volume `id` into a `destination`. Returns a transfer for each node
    /// that may take it, the best first.
    pub(crate) fn plan_restore(
        &self,
        id: &str,
        mut backup: VolumeBackup,
        destination: Option<&str>,
        nearest: &NodeName,
    ) -> Result<Vec<VolumeTransfer>, ApiError> {
        let state = self.state;
        let mut volumes = Vec::<VolumeRef>::new();
        let mut stored = std::mem::take(&mut backup.volumes);
        stored.sort_by_key(|own| own.volume.id != id && own.volume.name != id);
        for own in stored.into_iter().take(destination.map_or(usize::MAX, |_| 1)) {
            let current = match destination.filter(|destination| *destination != own.volume.id) {
                Some(other) => self.find_destination(other, nearest)?,
                None => self.find_successor(&own.volume, nearest)?,
            };
            if volumes.first().is_none_or(|first| self.is_restored_with(&current, first)) {
                permit_volumes(state, self.who, [&own.volume, &current])?;
                volumes.push(current);
                backup.volumes.push(own);
            }
        }
        let existing = volumes.iter().find_map(|volume| self.find_record(&volume.name));
        let mut transfer = VolumeTransfer::new(
            self.seed,
            TransferKind::Restore,
            volumes,
            nearest.clone(),
            nearest.clone(),
        );
        let group = self.gather_group(&transfer.volumes);
        let targets = match existing {
            Some(record) => self.list_targets(record, &transfer.volumes)?,
            None => vec![self.choose_node(&group, nearest)?],
        };
        transfer.from = existing
            .map_or_else(|| targets[0].clone(), |record| state.node_name(record.volume.node));
        transfer.volumes.iter().try_for_each(|volume| self.check_path(volume, &transfer.from))?;
        let images = state.list_writing_images(&transfer.volumes, &targets[0]);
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
        Ok(targets
            .into_iter()
            .map(|to| {
                transfer.to = to;
                transfer.clone()
            })
            .collect())
    }

    fn find_record(&self, name: &str) -> Option<&'a VolumeRecord> {
        self.state.volume_records_named(name).map(|record| &**record).find(|record| !record.spare)
    }

    fn find_destination(&self, id: &str, nearest: &NodeName) -> Result<VolumeRef, ApiError> {
        match self.find(id, None) {
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                Ok(self.plan_volume(id, nearest).ok_or(error)?.0)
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
            (Some(_), Some(requested)) => self.state.data_group(requested).volumes.contains(other),
            (None, None) => true,
            _ => self.state.is_awaited_volume(&other.name),
        }
    }

    /// Finds the services that use volumes or wait for them. The volumes need not exist.
    fn gather_group(&self, volumes: &[VolumeRef]) -> DataGroup<'a> {
        let mut ids = BTreeSet::new();
        for VolumeRef { name, .. } in volumes {
            ids.extend(
                self.find_record(name)
                    .into_iter()
                    .flat_map(|record| self.state.data_group(record).service_ids()),
            );
            ids.extend(
                self.state
                    .backup_status(name)
                    .into_iter()
                    .flat_map(|status| status.awaited_by.clone()),
            );
        }
        let services = self.state.services_in_force().filter(|(deployment, service, planned)| {
            ids.contains(&format!("{deployment}/{service}"))
                || volumes.iter().any(|v| planned.schedule.volumes.contains(&v.name))
        });
        DataGroup { volumes: volumes.to_vec(), services: services.collect() }
    }

    /// Lists the nodes for the restore of existing volumes. They stay where they are, unless that node is down or the caller has chosen.
    fn list_targets(
        &self,
        record: &VolumeRecord,
        restored: &[VolumeRef],
    ) -> Result<Vec<NodeName>, ApiError> {
        let from = self.state.node_name(record.volume.node);
        if !self.state.is_down(&from) && self.to.is_none_or(|to| to.name == from) {
            return Ok(vec![from]);
        }
        if let Some(VolumeRef { id, .. }) =
            self.state.data_group(record).volumes.iter().find(|volume| !restored.contains(volume))
        {
            let hint = format!(
                "restore on {from}, or give its volumes up with `jaco node remove {from} --force` first"
            );
            return Err(refuse(
                format!("the services also use {id}, which is on {from} and would not be restored"),
                hint,
            ));
        }
        Ok(self.plan_moves(record)?.into_iter().map(|transfer| transfer.to).collect())
    }

    /// Chooses the node for volumes that do not exist: beside the other volumes of their services, if there are any.
    fn choose_node(&self, group: &DataGroup<'_>, nearest: &NodeName) -> Result<NodeName, ApiError> {
        let state = self.state;
        let mut others =
            group.services.iter().flat_map(|(.., planned)| planned.schedule.local_volumes());
        let bound =
            others.find_map(|name| state.node(state.volume(name)?.node)).map(|node| &**node);
        let mut nodes = self
            .to
            .or(bound)
            .map_or_else(|| rank_targets(state, &[], NodeId(0)), |node| vec![node]);
        nodes.sort_by_key(|node| node.name != *nearest);
        let refusal = |node: &&Node| match bound.filter(|bound| bound.id != node.id) {
            Some(bound) => Some(format!("its services have other volumes on {}", bound.name)),
            None => refuse_target(state, group, node),
        };
        nodes.iter().find(|node| refusal(node).is_none()).map(|node| node.name.clone()).ok_or_else(
            || {
                let reasons = Vec::from_iter(nodes.iter().filter_map(refusal)).join("; ");
                refuse(
                    format!("cannot restore {}: {reasons}", VolumeRef::join(&group.volumes)),
                    "apply a placement that allows a ready node",
                )
            },
        )
    }
}
