//! Reads the results of volume backups.

use std::collections::BTreeSet;

use jaco_model::model::{
    DeploymentName, NodeName, Replica, ReplicaId, ServiceName, StorageName, Timestamp,
    VolumeBackupStatus, VolumeRef,
};

use crate::state::{BackupOperation, Rules, State, Transfer, TransferOperation, VolumeRecord};

fn is_awaited_by(
    status: &VolumeBackupStatus,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> bool {
    let own = Some((deployment.as_str(), service.as_str()));
    status.awaited_by.iter().any(|id| id.split_once('/') == own)
}

impl State {
    /// Lists the results of the backups of all volumes.
    pub fn backup_statuses(&self) -> impl Iterator<Item = &VolumeBackupStatus> {
        self.volume_backups.iter().map(|(_, status)| &**status)
    }

    /// Returns the results of a volume's backups.
    pub fn backup_status(&self, name: &StorageName) -> Option<&VolumeBackupStatus> {
        self.volume_backups.find(name).map(|status| &**status)
    }

    /// Returns the time after which the schedule owes a volume its next backup. A restored cluster
    /// catches up on none.
    pub(crate) fn start_of_backup_period(&self, attempted_at: Timestamp) -> Timestamp {
        attempted_at.max(self.restored_at())
    }

    /// Returns whether the backups of a volume's group include its files.
    pub fn has_file_backups(&self, volume: &VolumeRef) -> bool {
        let policy = self.backup_policy(volume);
        !policy.is_off && !policy.is_dump
    }

    /// Lists the volumes of a transfer that go into its backup. Its copy may have more.
    pub fn archived_volumes<'a>(&self, transfer: &'a Transfer) -> Vec<&'a VolumeRef> {
        let Some(BackupOperation { archived, .. }) = transfer.operation.as_backup() else {
            return Vec::new();
        };
        let is_dump = matches!(transfer.operation, TransferOperation::Dump(_));

        let volumes = transfer.volumes.iter();
        volumes
            .filter(|volume| {
                archived.is_empty() || archived.iter().any(|name| volume.name == name.as_str())
            })
            .filter(|volume| is_dump || self.has_file_backups(volume))
            .collect()
    }

    /// Returns whether the copy of these volumes stays. Scheduled backups keep theirs, so that only changes are sent.
    pub(crate) fn wants_standing_copy(&self, volumes: &[VolumeRef]) -> bool {
        self.copy_policy(volumes).interval.is_some()
            || volumes
                .iter()
                .any(|v| self.has_file_backups(v) && self.backup_policy(v).schedule.is_some())
    }

    /// Returns whether services wait for a restore of a volume.
    pub fn is_awaited_volume(&self, name: &StorageName) -> bool {
        self.backup_status(name).is_some_and(|status| !status.awaited_by.is_empty())
    }

    /// Lists the volumes for whose restore services wait, or would wait if they were applied again.
    pub fn list_awaited_volumes(&self) -> impl Iterator<Item = &VolumeRef> {
        let awaited = self.backup_statuses().filter(|status| !status.awaited_by.is_empty());
        awaited.map(|status| &status.volume)
    }

    /// Returns the row that a volume has got on some node while its services wait for its data.
    pub fn find_placeholder(&self, name: &StorageName) -> Option<&VolumeRecord> {
        let is_awaited = self.is_awaited_volume(name) && self.follows(Rules::V0_1_3);
        self.used_volume(name).filter(|record| is_awaited && !record.confirmed)
    }

    /// Returns whether a service has lost a volume, and waits for its restore.
    pub fn is_awaiting_restore(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.backup_statuses().any(|status| is_awaited_by(status, deployment, service))
    }

    /// Returns the main volume among those whose restore a replica waits for.
    pub fn find_awaited_volume(&self, replica: &Replica) -> Option<&VolumeRef> {
        let ReplicaId { deployment, service, .. } = &replica.id;
        let awaited = self.backup_statuses().filter(|status| !status.awaited_by.is_empty());
        // A service that was added or renamed since the loss would start on empty or outdated data.
        let own = awaited.filter(|status| {
            is_awaited_by(status, deployment, service)
                || self.mounts_volume(replica, &status.volume.name)
        });
        self.choose_main_volume(own.map(|status| &status.volume))
    }

    /// Lists the images with which the owners of volumes write to them, each with the platform of a node.
    pub fn list_writing_images(&self, volumes: &[VolumeRef], node: &NodeName) -> Vec<String> {
        let platform = self.node_named(node).map_or("", |node| &node.facts.platform);
        let writers = self.services_in_force().filter(|(deployment, _, service)| {
            volumes.iter().any(|v| {
                v.deployment == **deployment && service.schedule.written_data().contains(&&v.name)
            })
        });
        Vec::from_iter(BTreeSet::from_iter(
            writers.map(|(.., service)| format!("{} ({platform})", service.schedule.image)),
        ))
    }
}
