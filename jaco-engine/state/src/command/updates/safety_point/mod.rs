//! Takes a safety point through its stages, while the new version waits.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{
        AuditType, CopyRole, DeletionCause, DeploymentName, DeploymentPhase, Timestamp, VolumeCopy,
        VolumeRef, units,
    },
};
use serde::{Deserialize, Serialize};

use super::{data_rollback, open_rollout, withdraw_replica};
use crate::{
    command::{RolloutEnd, StartTransfer, rejection::Rejection, rollout, volumes::transfers},
    state::{
        PendingSafetyPoint, Rules, SafetyPointPart, SafetyStage, State, StoredSafetyPoint,
        Transaction, Transfer, TransferOperation, payload, was_rolled_back,
    },
    summary::is_rolling_out,
};

/// The number of implied safety points that a deployment keeps. Each is a full copy, and a
/// pipeline may deploy many times a day.
const MAX_IMPLIED_POINTS: usize = 3;
/// The time for which an implied safety point is promised. It is extended while the safety point is
/// among the newest.
const IMPLIED_LIFETIME: Duration = Duration::from_hours(24);

/// The decision of an apply about a safety point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SafetyRequest {
    /// An update, an option or a key of jaco.yaml asks for it.
    Explicit,
    /// It is taken because the data has scheduled backups.
    Implied,
    /// None is taken, not even the safety point for which an earlier apply still waits.
    Declined,
}

/// A decision of the scheduler about a safety point. The log contains it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SafetyStep {
    /// Begins to copy the data.
    Copy,
    /// Lets the nodes copy the last changes.
    Capture,

    /// Returns to the previous revision, for this reason.
    Abandon(String),
    /// Lets the replicas start on the restored data.
    Release,
}

impl SafetyStep {
    pub(in crate::command) fn apply(
        &self,
        tx: &mut Transaction<'_>,
        name: &DeploymentName,
    ) -> Result<(), Rejection> {
        match self {
            Self::Copy => start_transfers(tx, name)?,
            Self::Capture => {
                edit_pending(tx, name, |pending| pending.stage = SafetyStage::Capturing);
                complete_if_copied(tx, name);
            }

            Self::Abandon(reason) => {
                discard_copies(tx, name);
                require_rollout(tx, name);
                rollout::end(tx, name, &RolloutEnd::RolledBack { reason: reason.clone() })?;
            }
            Self::Release => data_rollback::finish(tx, name),
        }
        Ok(())
    }
}

fn edit_pending(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    edit: impl FnOnce(&mut PendingSafetyPoint),
) {
    tx.edit_updates(name, |record| {
        if let Some(pending) = &mut record.pending {
            edit(pending);
        }
    });
}

/// Makes the next revision of a deployment wait for a safety point of the current revision.
pub(in crate::command) fn request(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    request: SafetyRequest,
) -> Result<(), Rejection> {
    let Some(revision) = tx.view().deployment(name).map(|row| row.revision) else { return Ok(()) };
    if request == SafetyRequest::Declined {
        discard_copies(tx, name);
        tx.edit_updates(name, |record| record.pending = None);
        return Ok(());
    }

    if let Some(obstacle) = tx.view().find_safety_obstacle(name) {
        let message = format!("cannot take a safety point of {name}: {obstacle}");
        let hint = "`jaco problems` shows what to do; `jaco apply --no-safety-point` needs none";
        let error = ApiError::from_subcode(ErrorSubcode::SafetyPointUnavailable, message);
        return Err(error.with("hint", hint).into());
    }

    forget_expired(tx, name);
    let point = StoredSafetyPoint {
        revision,
        guarded: revision,
        is_implied: true,
        taken_at: tx.at(),
        ..StoredSafetyPoint::default()
    };
    tx.edit_updates(name, |record| {
        // If an earlier version still waits, the data belongs to the revision before that.
        let pending =
            record.pending.get_or_insert(PendingSafetyPoint { point, ..Default::default() });
        pending.point.is_implied &= request == SafetyRequest::Implied;
    });
    Ok(())
}

/// Makes a new revision wait for the pending safety point, if there is one.
pub(super) fn extend(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let Some(row) = tx.view().deployment(name).cloned() else { return };
    edit_pending(tx, name, |pending| pending.point.guarded = row.revision);
    if row.phase == DeploymentPhase::Running {
        require_rollout(tx, name);
    }
}

/// Gives a pending safety point a rollout, which may lack replicas to replace.
fn require_rollout(tx: &mut Transaction<'_>, name: &DeploymentName) {
    if let Some(from) =
        tx.view().updates(name).pending.as_ref().map(|pending| pending.point.revision)
        && let Some(row) = tx.view().deployment(name).filter(|row| !is_rolling_out(row)).cloned()
    {
        open_rollout(tx, &row, from);
    }
}

fn start_transfers(tx: &mut Transaction<'_>, name: &DeploymentName) -> Result<(), Rejection> {
    let scope = tx.view().find_safety_scope(name);
    let mut parts = Vec::new();
    for (node, volumes) in scope.groups {
        let seed = format!("safety point {} {}", tx.view().index(), parts.len());
        let operation = TransferOperation::SafetyPoint;
        let mut transfer =
            Transfer::new(&seed, operation, volumes.clone(), node.clone(), node.clone());
        transfer.consistency = tx.view().copy_policy(&volumes).consistency;
        parts.push(SafetyPointPart { copy: transfer.copy.clone(), node, volumes });
        StartTransfer(transfer).apply(tx)?;
    }

    edit_pending(tx, name, |pending| {
        pending.stage = SafetyStage::Copying;
        pending.point.parts = parts;
        pending.point.left_out = scope.uncopyable.into_iter().chain(scope.excepted).collect();
    });
    Ok(())
}

/// Records that a copy lacks only its last pass.
pub(in crate::command) fn record_primed(tx: &mut Transaction<'_>, transfer: &Transfer) {
    let Some(volume) = transfer.volumes.first() else { return };
    edit_pending(tx, &volume.deployment, |pending| {
        pending.primed.insert(transfer.copy.clone());
    });
}

pub(super) fn record_result(tx: &mut Transaction<'_>, name: &DeploymentName, ended: &Transfer) {
    if tx.view().find_pending_safety_point(ended).is_none() {
        return;
    }
    if ended.has_succeeded() {
        return complete_if_copied(tx, name);
    }

    let reason = ended.reason.as_deref().unwrap_or_default();
    let failure = format!("cannot copy {}: {reason}", VolumeRef::join(&ended.volumes));
    edit_pending(tx, name, |pending| {
        pending.failure.get_or_insert(failure);
    });
}

/// Keeps the copies and releases the new version, once every copy has been verified.
fn complete_if_copied(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let Some(PendingSafetyPoint { mut point, .. }) = tx.view().updates(name).pending.clone() else {
        return;
    };
    let instants = point.parts.iter().map(|part| tx.view().copy(&part.copy)?.taken_at);
    let Some(instants) = instants.collect::<Option<Vec<_>>>() else { return };

    point.taken_at = instants.into_iter().min().unwrap_or(tx.at());
    point.expires_at = tx.at().after(tx.view().update_settings().retention.to_std());
    if point.is_implied && tx.view().follows(Rules::V0_1_4) {
        point.expires_at = point.expires_at.min(tx.at().after(IMPLIED_LIFETIME));
    }
    for part in &point.parts {
        tx.edit_copy(&part.copy, |copy| {
            copy.role = CopyRole::Previous;
            copy.expires_at = Some(point.expires_at);
            copy.reason = Some(format!("the safety point of revision {}", point.revision));
        });
    }

    if !point.parts.is_empty() {
        let volumes = units::join(point.volumes().map(|volume| &volume.id));
        let facts = [
            ("deployment", name.to_string()),
            ("revision", point.revision.to_string()),
            ("volumes", volumes),
        ];
        tx.audit(AuditType::SafetyPoint, payload(facts));
    }
    tx.edit_updates(name, |record| {
        record.pending = None;
        record.points.retain(|older| !older.parts.is_empty());
        record.points.push(point);
    });
    if !tx.view().follows(Rules::V0_1_4) {
        expire_surplus(tx, name);
    }
}

/// Lists the implied safety points that are not among the newest, unless their rollouts have failed.
fn list_surplus<'a>(
    state: &'a State,
    name: &'a DeploymentName,
) -> impl Iterator<Item = &'a StoredSafetyPoint> {
    let points = state.updates(name).points.iter().rev();
    let implied =
        points.filter(|point| point.is_implied && !was_rolled_back(state, name, point.guarded));
    implied.skip(MAX_IMPLIED_POINTS)
}

/// Keeps an implied safety point for another day if its copy has expired and it is still wanted.
/// Returns whether it has done so.
pub(in crate::command) fn extend_if_recent(tx: &mut Transaction<'_>, expired: &VolumeCopy) -> bool {
    let state = tx.view().clone();
    let Some(name) = expired.volumes.first().map(|volume| &volume.deployment) else { return false };
    let mut points = state.updates(name).points.iter();
    let point = points.find(|point| point.parts.iter().any(|part| part.copy == expired.id));
    let Some(point) = point.filter(|point| point.is_implied && state.follows(Rules::V0_1_4)) else {
        return false;
    };

    let last = find_last_day(&state, point);
    let is_wanted = expired.role == CopyRole::Previous
        && tx.at() < last
        && list_surplus(&state, name).all(|surplus| surplus != point);
    if is_wanted {
        set_expiry(tx, name, point, last.min(tx.at().after(IMPLIED_LIFETIME)));
    }
    is_wanted
}

/// Gives the wanted safety points of a deleted deployment their full time, because nothing would
/// extend them.
pub(in crate::command) fn outlive_deployment(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    let implied = state.updates(name).points.iter().filter(|point| point.is_implied);
    for point in implied.filter(|_| state.follows(Rules::V0_1_4)) {
        if list_surplus(&state, name).all(|surplus| surplus != point) {
            set_expiry(tx, name, point, find_last_day(&state, point));
        }
    }
}

fn find_last_day(state: &State, point: &StoredSafetyPoint) -> Timestamp {
    point.taken_at.after(state.update_settings().retention.to_std())
}

fn set_expiry(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    point: &StoredSafetyPoint,
    at: Timestamp,
) {
    for part in &point.parts {
        tx.edit_copy(&part.copy, |copy| {
            // A copy without an expiry has become the last copy of its data.
            if copy.role == CopyRole::Previous && copy.expires_at.is_some() {
                copy.expires_at = Some(at);
            }
        });
    }
    tx.edit_updates(name, |record| {
        for stored in record.points.iter_mut().filter(|stored| *stored == point) {
            stored.expires_at = at;
        }
    });
}

/// Lets the surplus safety points expire immediately, as 0.1.3 has done.
fn expire_surplus(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    let now = tx.at();
    for surplus in list_surplus(&state, name) {
        for part in &surplus.parts {
            // A copy without an expiry has become the last copy of its data.
            tx.edit_copy(&part.copy, |copy| copy.expires_at = copy.expires_at.min(Some(now)));
        }
        tx.edit_updates(name, |record| record.points.retain(|point| point != surplus));
    }
}

/// Forgets the safety points whose copies are gone, which frees their revisions and images.
pub(super) fn forget_expired(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let kept = Vec::from_iter(tx.view().list_safety_points(name, tx.at()).cloned());
    tx.edit_updates(name, |record| record.points = kept);
}

/// Ends the transfers of the pending safety point, which begins again with its first stage.
pub(in crate::command) fn discard_copies(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    let Some(old) = &state.updates(name).pending else { return };
    let point = StoredSafetyPoint { parts: Vec::new(), ..old.point.clone() };
    edit_pending(tx, name, |pending| *pending = PendingSafetyPoint { point, ..Default::default() });

    for part in &old.point.parts {
        for transfer in
            state.transfers().filter(|transfer| transfer.copy == part.copy && !transfer.has_ended())
        {
            transfers::fail(tx, transfer.clone(), "the safety point is no longer needed");
        }
        tx.discard_copy(&part.copy, DeletionCause::Temporary);
    }
}

/// Gives up the pending safety point after a rollback. The replicas that have waited for it must
/// not start, so they return to the restored version in the same entry of the log.
pub(super) fn cancel(tx: &mut Transaction<'_>, name: &DeploymentName) {
    if tx.view().updates(name).pending.is_none() {
        return;
    }

    let state = tx.view().clone();
    discard_copies(tx, name);
    tx.edit_updates(name, |record| record.pending = None);
    for replica in
        state.replicas_of(name).filter(|replica| state.find_safety_hold(replica).is_some())
    {
        withdraw_replica(tx, replica, true);
    }
}

#[cfg(test)]
mod tests;
