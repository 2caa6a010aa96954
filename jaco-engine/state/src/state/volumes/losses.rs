//! Says which data is lost, and which applications wait for theirs.

use std::cmp::Reverse;

use jaco_model::model::{
    DeploymentName, OperatorAction, Remedy, StorageName, Timestamp, VolumeKind, VolumeName,
    VolumeRef,
};

use super::{StorageCondition, VolumeRecord, exposure::find_coverage};
use crate::state::State;

impl State {
    /// Returns whether a volume was given up, is missing, or is on a node that is down.
    pub fn has_lost_data(&self, volume: &VolumeRef) -> bool {
        let is_out_of_reach = |record: &VolumeRecord| {
            record.condition == StorageCondition::Missing
                || self.is_down(&self.node_name(record.volume.node))
        };
        self.is_awaited_volume(&volume.name)
            || self.used_volume(&volume.name).is_some_and(is_out_of_reach)
    }

    /// Returns the volume that stands for a group in messages: a named one, and among those the one
    /// with the largest backup. The others are often scripts or caches.
    pub fn choose_main_volume<'a>(
        &self,
        volumes: impl IntoIterator<Item = &'a VolumeRef>,
    ) -> Option<&'a VolumeRef> {
        volumes.into_iter().min_by_key(|volume| self.rank_volume(volume))
    }

    /// Returns a key by which the most important volume sorts first.
    pub(crate) fn rank_volume(&self, volume: &VolumeRef) -> impl Ord + use<> {
        // A volume that was given up has no record, so its id must tell its kind.
        let key = volume.id.key();
        let is_named = VolumeName::new(key).is_ok();
        let is_anonymous = key.contains(':');
        let bytes = self.backup_status(&volume.name).map_or(0, |status| status.bytes);
        let services = self
            .active_revision(&volume.deployment)
            .into_iter()
            .flat_map(|revision| &revision.services);
        let mut written = services.flat_map(|(_, service)| service.schedule.written_data());
        let is_written = written.any(|name| *name == volume.name);
        (!is_written, !is_named, !is_anonymous, Reverse(bytes))
    }

    /// Lists the ways to give a volume data again that was given up or has vanished, the one that
    /// loses the least first.
    pub(crate) fn list_recoveries(&self, volume: &VolumeRef) -> Vec<Remedy> {
        let id = volume.id.clone();
        let mut remedies = Vec::new();

        let last = self.find_last_lineage(&volume.name);
        let is_other = |record: &VolumeRecord| {
            let data = record.data_lineage();
            last.as_ref().is_some_and(|last| !self.continues_lineage(&volume.name, &data, last))
        };
        let existing = self.volume_records_named(&volume.name).filter(|record| record.has_data());
        let found = existing.min_by_key(|record| is_other(record));
        if let Some(record) = found {
            let node = self.node_name(record.volume.node);
            let doubt = if is_other(record) { ", which is not the one that was lost" } else { "" };
            let effect = format!("uses the volume that {node} has{doubt}");
            remedies.push(Remedy::new(OperatorAction::Adopt { volume: id.clone(), node }, effect));
        }

        let recorded_at = self.backup_status(&volume.name).and_then(|status| status.taken_at);
        let own_backup = self.find_own_backup(&volume.name);
        let backed_up_at = recorded_at.max(own_backup);
        let promotable = self.find_promotable_copy(&volume.name);
        if let Some(copy) = promotable
            && let Some(taken_at) = copy.taken_at.filter(|at| Some(*at) >= backed_up_at)
        {
            let effect = format!("uses the copy on {}, from {taken_at}", copy.node);
            remedies.push(Remedy::new(OperatorAction::Promote { volume: id.clone() }, effect));
        }
        if backed_up_at.is_some() {
            let effect = match own_backup {
                Some(taken_at) => format!("uses the last backup, from {taken_at}"),
                None => "uses a backup, but the newest is of data that was replaced".to_owned(),
            };
            remedies.push(Remedy::new(OperatorAction::Restore { volume: id.clone() }, effect));
        }

        if promotable.is_none() && self.find_newest_copy(&volume.name).is_some() {
            let effect = "shows its replaced data, which `jaco volume restore --copy` brings back";
            remedies.push(Remedy::new(OperatorAction::ListCopies, effect));
        }

        if found.is_none() {
            let effect = "gives up its data, and starts empty";
            remedies.push(Remedy::new(OperatorAction::Forget { volume: id }, effect));
        }
        remedies
    }

    /// Returns the instant of the backup with which a recovery continues the last data of a volume,
    /// unless the newest backup is known to have other data.
    pub(crate) fn find_own_backup(&self, name: &StorageName) -> Option<Timestamp> {
        let status = self.backup_status(name)?;
        let last = self.find_last_lineage(name);
        if let Some(successor) = self.find_succeeding_backup(name)
            && Some(successor.taken_at) > status.taken_at
            && last.as_ref().is_some_and(|last| last.is_related_to(&successor.lineage))
        {
            return Some(successor.taken_at);
        }

        let newest = status.taken_at?;
        match find_coverage(status).zip(last) {
            Some((covered, last)) => (covered.lineage == last.id).then_some(covered.taken_at),
            None => Some(newest),
        }
    }

    /// Lists the volumes of a deployment that its services use or wait for, and that a restore can
    /// replace.
    pub fn list_restorable(&self, deployment: &DeploymentName) -> Vec<VolumeRef> {
        let is_restorable = |record: &&VolumeRecord| {
            record.volume.deployment == *deployment
                && record.confirmed
                && !record.spare
                && !record.volume.removing
                && record.condition != StorageCondition::Memory
                && self.volume_kind(record) != VolumeKind::Network
                && self.dependants_of_volume(record).next().is_some()
        };
        let records = self.volume_records().map(|record| &**record).filter(is_restorable);
        let mut volumes: Vec<_> = records.map(|record| self.volume_ref(record)).collect();

        let awaited = self.list_awaited_volumes();
        volumes.extend(awaited.filter(|volume| volume.deployment == *deployment).cloned());

        volumes.sort_by(|a, b| a.id.cmp(&b.id));
        volumes.dedup_by(|a, b| a.name == b.name);
        volumes
    }

    /// Returns whether the clients of a deployment get the maintenance page, because all its data
    /// is being restored, or has not come back yet with a restored cluster.
    pub fn awaits_recovery(&self, deployment: &DeploymentName) -> bool {
        let is_restoring = self.transfers().any(|transfer| {
            transfer.operation.holds_clients()
                && transfer.is_undecided()
                && transfer.volumes.iter().any(|volume| volume.deployment == *deployment)
        });
        let is_restoring = is_restoring || self.updates(deployment).rollback.is_some();
        if is_restoring || self.incarnation() == 0 {
            return is_restoring;
        }

        // An application that has some of its data may be able to serve, and is left to it.
        let restored_at = self.restored_at();
        let mut statuses = self
            .backup_statuses()
            .filter(|status| status.volume.deployment == *deployment && status.taken_at.is_some())
            .filter(|status| {
                !status.awaited_by.is_empty() || self.used_volume(&status.volume.name).is_some()
            })
            .peekable();
        statuses.peek().is_some()
            && statuses.all(|status| {
                status.attempted_at < restored_at && self.has_lost_data(&status.volume)
            })
    }
}
