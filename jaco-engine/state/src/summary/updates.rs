//! Derives the status of a deployment's images and safety points, which all views show.

use jaco_model::model::{
    DeploymentName, DeploymentPhase, DeploymentUpdates, SafetyPoint, Timestamp, units,
};

use crate::{
    state::{SafetyStage, State, StoredSafetyPoint},
    updates::{EffectiveRules, describe_images},
};

/// Describes the images and the safety points of a deployment.
#[must_use]
pub fn describe_updates(state: &State, name: &DeploymentName, now: Timestamp) -> DeploymentUpdates {
    let rules = EffectiveRules::new(state, name);
    let record = state.updates(name);
    let points = state.list_safety_points(name, now).rev().filter(|point| !point.parts.is_empty());

    let mut status = DeploymentUpdates::new(name.clone());
    status.policy = rules.policy;
    status.next_update_at = rules.timetable.and_then(|table| table.next_after(now));
    status.checked_at = record.checked_at;
    status.images = describe_images(state, name, now);
    status.safety_points = points.map(|point| describe_safety_point(state, name, point)).collect();
    status.activity = describe_activity(state, name);
    status.failure = record.rollback.as_ref().and_then(|open| open.failure.clone());
    status
}

/// Describes a safety point.
#[must_use]
pub fn describe_safety_point(
    state: &State,
    name: &DeploymentName,
    stored: &StoredSafetyPoint,
) -> SafetyPoint {
    let mut point = SafetyPoint::default();
    point.revision = stored.revision;
    point.taken_at = stored.taken_at;
    point.expires_at = stored.expires_at;
    point.volumes = stored.volumes().map(|volume| volume.id.clone()).collect();
    point.volumes.sort();
    point.volumes.dedup();
    point.left_out.clone_from(&stored.left_out);
    point.is_default = state.find_safety_point(name, None) == Some(stored);
    point.obstacle = state.find_restore_obstacle(stored);
    point
}

/// Describes the current step, while a safety point is being taken or restored.
pub(super) fn describe_activity(state: &State, name: &DeploymentName) -> Option<String> {
    let record = state.updates(name);
    if let Some(open) = record.rollback.as_ref().filter(|open| !open.has_failed()) {
        return Some(match state.find_undone_replica(name) {
            Some(replica) => {
                let node = state.node_name(replica.node);
                format!("the rollback waits for {} to stop on {node}", replica.id)
            }
            None => format!("restoring the safety point of revision {}", open.revision),
        });
    }

    let pending = record.pending.as_ref()?;
    if state.deployment(name)?.phase != DeploymentPhase::Running {
        return None;
    }
    if pending.stage != SafetyStage::Preparing && !pending.point.parts.is_empty() {
        let volumes = units::join(pending.point.volumes().map(|volume| &volume.id));
        return Some(format!("taking a safety point of {volumes}"));
    }
    if let Some(transfer) = state.find_disruptive_transfer(name) {
        return Some(format!("the safety point waits for {} {}", transfer.kind(), transfer.id));
    }
    Some(match state.find_job_before_safety_point(name) {
        Some(job) => format!("the safety point waits for {} to end", job.id),
        None => "fetching the new images".to_owned(),
    })
}
