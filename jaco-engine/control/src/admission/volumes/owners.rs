//! Keeps the data of a deleted deployment from whoever gets its name next.

use jaco_model::model::{
    DeploymentName, Lineage, Principal, Timestamp, VolumeBackup, VolumeBackupStatus, VolumeCopy,
};
use jaco_state::state::State;

/// Returns whether a caller who may change a deployment may also read data that it had at a time.
fn may_read(
    state: &State,
    who: &Principal,
    owner: &DeploymentName,
    data: &Lineage,
    at: Option<Timestamp>,
) -> bool {
    // Data from before 0.1.3 has no creator, and follows the name.
    let is_creator = data.creator.as_ref().is_none_or(|creator| *creator == who.identity);
    if who.deployments.is_empty() || is_creator {
        return true;
    }

    let existing = state.deployment(owner).map(|deployment| deployment.created_at);
    if existing.zip(at).is_some_and(|(created_at, at)| created_at <= at) {
        return true;
    }

    // The deployment's volumes continue that data, or its services wait for it.
    let records = state.volume_records().filter(|record| record.volume.deployment == *owner);
    let awaited = state
        .backup_statuses()
        .filter(|status| status.volume.deployment == *owner && !status.awaited_by.is_empty());
    records
        .map(|record| record.data_lineage())
        .chain(awaited.filter_map(|status| status.lineage.clone()))
        .any(|current| current.is_related_to(data))
}

/// Returns whether a backup is not just an earlier namesake's.
pub(crate) fn may_read_backup(state: &State, who: &Principal, backup: &VolumeBackup) -> bool {
    backup.volumes.iter().all(|stored| {
        let data = backup.lineages.of(&stored.volume.name);
        may_read(state, who, &stored.volume.deployment, &data, Some(backup.taken_at))
    })
}

/// Returns the same for the last backup that the state has recorded for a volume.
pub(super) fn may_read_last_backup(
    state: &State,
    who: &Principal,
    status: &VolumeBackupStatus,
) -> bool {
    let owner = &status.volume.deployment;
    status.lineage.as_ref().is_none_or(|data| may_read(state, who, owner, data, status.taken_at))
}

/// Returns whether a copy is not just an earlier namesake's.
pub(crate) fn may_read_copy(state: &State, who: &Principal, copy: &VolumeCopy) -> bool {
    copy.deleted_by.as_ref() == Some(&who.identity)
        || copy.volumes.iter().all(|volume| {
            let data = copy.lineages.of(&volume.name);
            may_read(state, who, &volume.deployment, &data, copy.taken_at)
        })
}
