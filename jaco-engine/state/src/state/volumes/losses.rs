//! Says which data is lost, and which applications wait for theirs.

use jaco_model::model::{DeploymentName, Timestamp, VolumeKind, VolumeRef};

use super::{StorageCondition, VolumeRecord};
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

        let awaited = self.backup_statuses().filter(|status| !status.awaited_by.is_empty());
        let awaited = awaited.map(|status| &status.volume);
        volumes.extend(awaited.filter(|volume| volume.deployment == *deployment).cloned());

        volumes.sort_by(|a, b| a.id.cmp(&b.id));
        volumes.dedup_by(|a, b| a.name == b.name);
        volumes
    }

    /// Returns whether the clients of a deployment get the maintenance page, because all its data
    /// is being restored, or has not come back yet with a restored cluster.
    pub fn awaits_recovery(&self, deployment: &DeploymentName) -> bool {
        let is_restoring = self.transfers().any(|transfer| {
            transfer.holds_clients
                && transfer.is_undecided()
                && transfer.volumes.iter().any(|volume| volume.deployment == *deployment)
        });
        if is_restoring || self.incarnation() == 0 {
            return is_restoring;
        }

        // An application that has some of its data may be able to serve, and is left to it.
        let restored_at = Timestamp(self.incarnation() * 1000);
        let mut statuses = self
            .backup_statuses()
            .filter(|status| status.volume.deployment == *deployment && status.taken_at.is_some())
            .filter(|status| {
                !status.awaited_by.is_empty() || self.used_volume(&status.volume.name).is_some()
            })
            .peekable();
        statuses.peek().is_some()
            && statuses.all(|own| own.attempted_at < restored_at && self.has_lost_data(&own.volume))
    }
}
