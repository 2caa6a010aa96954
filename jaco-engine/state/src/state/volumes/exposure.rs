//! Says what is lost of each volume if its node dies now, and if all nodes do.
//!
//! Only the place, the age and the lineage of the copies and backups that exist decide that. A
//! schedule promises nothing. Everything that speaks of protection starts here.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    BackupCoverage, BackupTarget, CopyRole, DiskFaultKind, ExpectedLoss, Lineage, NodeName,
    ProtectionLimit, ProtectionStep, RecoveryPoint, RecoverySource, StorageName,
    VolumeBackupStatus, VolumeCopy, VolumeExposure, VolumeKind, VolumeRef,
};

use super::{StorageCondition, VolumeRecord};
use crate::state::State;

/// The place of a backup, compared with the places that a restore searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupPlace {
    /// The target of new backups.
    Target,
    /// The default target, which is searched although another one is set.
    DefaultTarget,
    /// A target that is no longer set.
    FormerTarget,
}

/// Returns the data of which a volume has a backup, and the instant of that.
pub(crate) fn find_coverage(status: &VolumeBackupStatus) -> Option<BackupCoverage> {
    let taken_at = status.taken_at?;
    if status.coverage.is_some() || !status.repository.is_empty() {
        return status.coverage.clone();
    }

    // Version 0.1.2 has recorded this backup.
    Some(BackupCoverage { lineage: Lineage::inherited(&status.volume.name).id, taken_at })
}

fn describe_copy(copy: &VolumeCopy) -> Option<RecoveryPoint> {
    Some(RecoveryPoint::new(RecoverySource::Copy, copy.taken_at?, Some(copy.node.clone())))
}

impl State {
    /// Assesses all data: the volumes, and the directories of hosts to which containers write.
    #[must_use]
    pub fn assess_volumes(&self) -> Vec<VolumeExposure> {
        let has_data = |record: &&VolumeRecord| {
            record.confirmed
                && !record.spare
                && !record.volume.removing
                && record.condition != StorageCondition::Memory
        };
        let records = self.volume_records().map(|record| &**record).filter(has_data);

        let mut all: Vec<_> = records.map(|record| self.assess_volume(record)).collect();
        all.extend(self.assess_awaited());
        all.extend(self.assess_host_paths());
        all.sort_by(|a, b| (&a.volume.id, &a.node).cmp(&(&b.volume.id, &b.node)));
        all
    }

    pub(crate) fn assess_volume(&self, record: &VolumeRecord) -> VolumeExposure {
        let mut exposure = VolumeExposure::new(self.volume_ref(record));
        let users = self.volume_users(record);
        exposure.services = users.map(|(owner, service, _)| format!("{owner}/{service}")).collect();
        exposure.limit = self.find_limit(record, &exposure);
        if exposure.limit == Some(ProtectionLimit::Network) {
            exposure.if_node_lost = ExpectedLoss::Unknown;
            exposure.if_all_lost = ExpectedLoss::Unknown;
            return exposure;
        }

        exposure.node = Some(self.node_name(record.volume.node));
        self.assess_losses(&mut exposure, &self.list_recovery_points(record));
        exposure.next_step = self.choose_next_step(&exposure);
        exposure
    }

    fn assess_losses(&self, exposure: &mut VolumeExposure, points: &[RecoveryPoint]) {
        let is_usable = |name: &NodeName| {
            let fault = self.node_named(name).and_then(|node| node.disk_fault());
            // A node that is down may never come back either.
            !self.is_down(name) && fault.is_none_or(|fault| fault.kind != DiskFaultKind::Failed)
        };
        let elsewhere = points.iter().filter(|point| {
            point.node.as_ref().is_none_or(|node| point.node != exposure.node && is_usable(node))
        });
        exposure.if_node_lost = ExpectedLoss::from_survivors(elsewhere);

        let outside = points.iter().filter(|point| point.node.is_none());
        exposure.if_all_lost = ExpectedLoss::from_survivors(outside);
    }

    /// Assesses what is left of the volumes whose services wait for a promotion or a restore.
    fn assess_awaited(&self) -> impl Iterator<Item = VolumeExposure> {
        let awaited = self.backup_statuses().filter(|status| {
            let has_row = self.used_volume(&status.volume.name).is_some_and(|row| row.confirmed);
            !status.awaited_by.is_empty() && !has_row
        });
        awaited.map(|status| {
            let name = &status.volume.name;
            let mut exposure = VolumeExposure::new(status.volume.clone());
            exposure.services.clone_from(&status.awaited_by);

            let data = status.lineage.clone().unwrap_or_else(|| Lineage::inherited(name));
            let mut points = self.list_points_of(name, &data.id);
            // Its standing copy has been kept as previous data.
            points.extend(self.find_promotable_copy(name).and_then(describe_copy));
            self.assess_losses(&mut exposure, &points);
            exposure
        })
    }

    fn find_limit(
        &self,
        record: &VolumeRecord,
        exposure: &VolumeExposure,
    ) -> Option<ProtectionLimit> {
        let policy = self.backup_policy(&exposure.volume);
        let is_used = !exposure.services.is_empty();

        if self.volume_kind(record) == VolumeKind::Network {
            Some(ProtectionLimit::Network)
        } else if policy.is_off {
            Some(ProtectionLimit::Off)
        } else if is_used && self.dependants_of_volume(record).next().is_none() {
            Some(ProtectionLimit::GlobalService)
        } else if record.condition.is_uncopyable() && !policy.is_dump {
            Some(ProtectionLimit::Uncopyable)
        } else {
            None
        }
    }

    /// Lists the copies and backups that have an earlier instant of a volume's present data.
    pub(crate) fn list_recovery_points(&self, record: &VolumeRecord) -> Vec<RecoveryPoint> {
        self.list_points_of(&record.volume.name, &record.data_lineage().id)
    }

    fn list_points_of(&self, name: &StorageName, lineage: &str) -> Vec<RecoveryPoint> {
        let standing = self.copies().filter(|copy| {
            copy.role == CopyRole::Standing
                && copy.find_volume(name).is_some()
                && copy.lineages.of(name).id == lineage
        });
        let mut points = Vec::from_iter(standing.filter_map(describe_copy));

        if let Some(status) = self.backup_status(name)
            && let Some(coverage) = find_coverage(status)
            && coverage.lineage == lineage
            && self.locate_backup(status) != BackupPlace::FormerTarget
        {
            let source = if status.is_dump { RecoverySource::Dump } else { RecoverySource::Backup };
            let node = status.find_storing_node().cloned();
            points.push(RecoveryPoint::new(source, coverage.taken_at, node));
        }
        points
    }

    /// Lists the volumes whose protection depends on a backup on a node's own disk.
    pub fn backup_statuses_on<'a>(
        &'a self,
        node: &'a NodeName,
    ) -> impl Iterator<Item = &'a VolumeBackupStatus> {
        self.backup_statuses().filter(move |status| {
            let is_located = !status.repository.is_empty();
            is_located && status.coverage.is_some() && status.find_storing_node() == Some(node)
        })
    }

    /// Returns the place of a volume's newest backup.
    pub(crate) fn locate_backup(&self, status: &VolumeBackupStatus) -> BackupPlace {
        let repository = status.repository.as_str();
        let is_on_node = status.node.is_some();
        // Version 0.1.2 has recorded only whether a backup is in a bucket.
        if repository.is_empty() {
            return match (is_on_node, self.has_bucket_for_volumes()) {
                (true, true) => BackupPlace::DefaultTarget,
                (false, false) => BackupPlace::FormerTarget,
                _ => BackupPlace::Target,
            };
        }

        // A repository is `<target>/<cluster>/<name>`, and the URL of a bucket may have a query.
        let cluster = self.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default();
        let end = repository.rsplit('/').next().unwrap_or_default();
        let path = format!("{cluster}/{}", end.split('?').next().unwrap_or_default());

        // The default target is the data directory of any node, with this suffix.
        let is_in_default = is_on_node && repository.ends_with(&format!("-backups/{path}"));
        let is_in_target = match &self.backup_settings().volume_target {
            Some(target) => target.join(&path).to_string() == repository,
            None => is_in_default,
        };
        if is_in_target {
            BackupPlace::Target
        } else if is_in_default {
            BackupPlace::DefaultTarget
        } else {
            BackupPlace::FormerTarget
        }
    }

    pub(crate) fn has_bucket_for_volumes(&self) -> bool {
        matches!(self.backup_settings().volume_target, Some(BackupTarget::Bucket(_)))
    }

    fn choose_next_step(&self, exposure: &VolumeExposure) -> Option<ProtectionStep> {
        if exposure.limit.is_some() || exposure.services.is_empty() {
            return None;
        }

        let is_scheduled = self.backup_policy(&exposure.volume).schedule.is_some();
        let is_outside = exposure.if_all_lost != ExpectedLoss::Everything;
        if is_scheduled && is_outside {
            None
        } else if is_scheduled && self.has_bucket_for_volumes() {
            Some(ProtectionStep::BackUp)
        } else {
            Some(ProtectionStep::SetUp)
        }
    }

    /// Assesses the absolute paths to which replicas write. The state has no rows for them.
    fn assess_host_paths(&self) -> Vec<VolumeExposure> {
        let mut writers: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for (deployment, service, planned) in self.services_in_force() {
            let written = planned.schedule.written_data();
            for path in written.into_iter().filter(|data| data.starts_with('/')) {
                for replica in self.replicas_of_service(deployment, service) {
                    let services = writers.entry((deployment, path, replica.node)).or_default();
                    services.insert(format!("{deployment}/{service}"));
                }
            }
        }

        let mut all = Vec::new();
        for ((deployment, path, node), services) in writers {
            let deployment = deployment.clone();
            let volume = VolumeRef { id: path.as_str().into(), name: path.to_owned(), deployment };
            let mut exposure = VolumeExposure::new(volume);
            exposure.node = Some(self.node_name(node));
            exposure.services = services.into_iter().collect();
            exposure.limit = Some(ProtectionLimit::HostPath);
            all.push(exposure);
        }
        all
    }
}
