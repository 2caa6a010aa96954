//! Restores the revision and the data of a safety point together.
//!
//! The undone version stops first, and no replica starts until all data is back. Neither version
//! therefore sees the data of the other.

use std::sync::Arc;

use jaco_model::model::{
    DeploymentName, DeploymentPhase, Intent, Mode, NodeStatus, Replica, VolumeRef,
};

use super::{open_rollout, withdraw_replica};
use crate::{
    command::{
        Outcome, RollbackDeployment, StartTransfer, content, generation,
        rejection::Rejection,
        volumes::{leftovers, trash},
    },
    state::{OpenDataRollback, State, Transaction, Transfer},
};

/// Refuses another version while the data of a deployment is of different times.
pub(in crate::command) fn refuse_while_open(
    state: &State,
    name: &DeploymentName,
) -> Result<(), Rejection> {
    let Some(open) = &state.updates(name).rollback else { return Ok(()) };
    let hint = if open.has_failed() {
        format!("`jaco rollback {name} --with-data` continues it; `jaco restart {name}` ends it")
    } else {
        format!("try again after `jaco wait {name} --for running`")
    };
    Err(Rejection::conflict(format!("the rollback of {name}'s data has not ended")).hint(hint))
}

pub(super) fn begin(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    revision: u64,
    transfers: &[Transfer],
) -> Result<Outcome, Rejection> {
    give_up_if_failed(tx, name);
    refuse_while_open(tx.view(), name)?;
    let Some(point) = tx.view().find_safety_point(name, Some(revision)) else {
        return Err(Rejection::conflict("the safety point is gone"));
    };
    let restored: usize = transfers.iter().map(|transfer| transfer.volumes.len()).sum();
    if point.volumes().count() != restored {
        return Err(Rejection::conflict("the safety point has changed"));
    }

    let added = tx.view().list_added_volumes(name, point);
    let movable = added.into_iter().filter(|record| record.can_be_set_aside());
    let added = Vec::from_iter(movable.map(|record| Arc::clone(&record.volume)));

    let outcome = RollbackDeployment { deployment: name.clone(), to: Some(revision) }.apply(tx)?;
    let row = content::find_deployment(tx.view(), name)?;
    tx.edit_updates(name, |record| record.restored_as = row.revision);
    for volume in added {
        trash::note_deleter(tx, &volume);
        trash::set_aside(tx, &volume);
    }
    if transfers.is_empty() {
        // Without data, an ordinary rollout does the rest without an outage.
        tx.edit_updates(name, |record| record.points.retain(|point| point.revision != revision));
        return Ok(outcome);
    }

    // If this rollout fails, it must not return to the undone version.
    if row.phase == DeploymentPhase::Running {
        open_rollout(tx, &row, revision);
    }
    stop_undone_version(tx, name);

    let ids = transfers.iter().map(|transfer| transfer.id.clone()).collect();
    let open = OpenDataRollback { revision, transfers: ids, failure: None };
    tx.edit_updates(name, |record| record.rollback = Some(open));
    for transfer in transfers {
        StartTransfer(transfer.clone()).apply(tx)?;
    }
    Ok(outcome)
}

fn stop_undone_version(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    for replica in state.replicas_of(name).filter(|replica| replica.intent == Intent::Run) {
        let is_undone =
            if replica.tick.is_some() { !replica.has_ended() } else { !state.is_current(replica) };
        if is_undone {
            withdraw_replica(tx, replica, must_stay_in_place(&state, replica));
        }
    }
}

/// Returns whether a replica cannot simply be removed and created again. Removal is preferred,
/// because the state then shows when its container is gone.
fn must_stay_in_place(state: &State, replica: &Replica) -> bool {
    let is_bound = state.service_of_replica(replica).is_some_and(|planned| {
        planned.schedule.is_tied()
            || planned.schedule.mode == Mode::Job
            || planned.schedule.beside.is_some()
    });
    is_bound || state.node(replica.node).is_some_and(|node| node.status != NodeStatus::Ready)
}

pub(super) fn record_result(tx: &mut Transaction<'_>, name: &DeploymentName, ended: &Transfer) {
    let Some(mut open) = tx.view().updates(name).rollback.clone() else { return };
    if !open.transfers.remove(&ended.id) {
        return;
    }

    if ended.has_succeeded() {
        forget_restored(tx, name, ended);
        // The writes since the safety point exist nowhere else.
        if let Some(replaced) = tx.view().copy(&ended.previous_data()).cloned() {
            let reason = format!("set aside by the rollback to revision {}", open.revision);
            leftovers::keep_for_good(tx, replaced, &reason);
        }
    } else {
        let reason = ended.reason.as_deref().unwrap_or_default();
        open.failure =
            Some(format!("cannot restore {}: {reason}", VolumeRef::join(&ended.volumes)));
    }
    tx.edit_updates(name, |record| record.rollback = Some(open));
}

/// Takes restored volumes out of their safety point, so that another attempt restores the rest.
fn forget_restored(tx: &mut Transaction<'_>, name: &DeploymentName, ended: &Transfer) {
    tx.edit_updates(name, |record| {
        for part in record.points.iter_mut().flat_map(|point| &mut point.parts) {
            if ended.source_copy() == Some(&part.copy) {
                part.volumes
                    .retain(|volume| ended.volumes.iter().all(|done| done.name != volume.name));
            }
        }
    });
}

pub(super) fn finish(tx: &mut Transaction<'_>, name: &DeploymentName) {
    tx.edit_updates(name, |record| {
        if let Some(open) = record.rollback.take() {
            record.points.retain(|point| point.revision != open.revision);
        }
    });
    // Clients of a database may have given up while it was stopped.
    generation::renew_failed(tx, name, |_| true);
}

/// Lets the replicas start on whatever data a failed rollback has left.
pub(in crate::command) fn give_up_if_failed(tx: &mut Transaction<'_>, name: &DeploymentName) {
    tx.edit_updates(name, |record| {
        record.rollback.take_if(|open| open.has_failed());
    });
}
