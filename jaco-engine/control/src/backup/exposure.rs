//! Says what is lost of the cluster's own state if one node dies now, and if all do. Pure.

use jaco_model::{
    model::{
        BackupTarget, ClusterExposure, ExpectedLoss, ProtectionStep, RecoveryPoint, RecoverySource,
        Timestamp,
    },
    pb::ScheduledBackup,
};
use jaco_state::state::State;

use super::schedule::last_backup;

fn is_outside(backup: &ScheduledBackup) -> bool {
    backup.on_network || backup.location.contains("://")
}

/// Assesses the state of the cluster. Backups that operators have downloaded do not count, because
/// nobody knows where they are.
pub(crate) fn assess_cluster(state: &State) -> ClusterExposure {
    let outside = last_backup(state).filter(is_outside);
    let point = outside
        .map(|backup| RecoveryPoint::new(RecoverySource::Backup, Timestamp(backup.taken_at), None));

    let mut exposure = ClusterExposure::default();
    exposure.if_all_lost = ExpectedLoss::from_survivors(&point);
    // Every node has the whole state.
    let has_spare = state.nodes().filter(|node| !state.is_down(&node.name)).count() > 1;
    exposure.if_node_lost =
        if has_spare { ExpectedLoss::Nothing } else { exposure.if_all_lost.clone() };

    let settings = state.backup_settings();
    let is_scheduled = settings.schedule.is_some();
    let has_bucket = matches!(settings.target, Some(BackupTarget::Bucket(_)));
    exposure.next_step = if is_scheduled && point.is_some() {
        None
    } else if is_scheduled && has_bucket {
        Some(ProtectionStep::BackUp)
    } else {
        Some(ProtectionStep::SetUp)
    };
    exposure
}
