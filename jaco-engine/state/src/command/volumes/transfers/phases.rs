//! The table of phases: which event a transfer accepts in which phase, and where that leads.
//!
//! Members of 0.1.2 apply the same entries, so the result of an existing case must never change.

use jaco_model::model::{Timestamp, TransferPhase, VolumeRef};

use super::{TransferEvent, backups, copies, recovery, switch};
use crate::{
    command::{rejection::Rejection, updates::safety_point},
    scheduler::failover::{correct_loss, describe_unchecked_loss},
    state::{Transaction, Transfer, TransferOperation},
};

/// Applies the effects of an event, and returns the next phase.
pub(super) fn apply_event(
    tx: &mut Transaction<'_>,
    transfer: &mut Transfer,
    event: &TransferEvent,
) -> Result<TransferPhase, Rejection> {
    use {TransferEvent as Event, TransferPhase::*};

    // The services of other kinds run again before the captured last pass is sent.
    let last_pass_phase = if transfer.operation.is_move() { Stopped } else { Copying };

    match (transfer.phase, event) {
        (Queued, Event::Begin) if tx.view().find_earlier_transfer(transfer).is_none() => {
            begin(tx, transfer)
        }
        (Copying, Event::Primed) => {
            safety_point::record_primed(tx, transfer);
            Ok(Copying)
        }
        (Copying, Event::Stop) => stop_for_last_pass(tx, transfer),
        (Stopped, Event::Resume) => Ok(Copying),
        (phase, Event::Copied { age, not_before, pause, bytes }) if phase == last_pass_phase => {
            switch::check_source(tx.view(), transfer)?;
            transfer.pause = *pause;
            transfer.sent_bytes = *bytes;
            let taken_at = copies::date_copy(tx.at(), *age, *not_before);
            copies::complete(tx, transfer, taken_at);
            choose_use_of_copy(tx, transfer)
        }
        (Copying, Event::Extracted(warning)) => {
            transfer.reason = warning.clone();
            transfer.sent_bytes = transfer.total_bytes;
            Ok(Ready)
        }
        (Copying, Event::Unpacked { bytes, warning }) => {
            transfer.reason = Some(warning.clone());
            transfer.sent_bytes = *bytes;
            copies::complete(tx, transfer, tx.at());
            Ok(Ready)
        }
        (Archiving, Event::Archived { backup, warning }) => {
            if let Some(operation) = transfer.operation.as_backup_mut() {
                operation.written = Some(backup.clone());
            }
            transfer.reason = warning.clone();
            backups::record_success(tx, transfer, backup);
            Ok(Done)
        }
        (Ready, Event::Stop) => stop_for_installation(tx, transfer),
        (Stopped, Event::Halted) => Ok(Installing),
        (Installing, Event::Installed) => switch_to_copy(tx, transfer),
        (Retiring, Event::Retired) => retire(tx, transfer, None),
        (Retiring, Event::Diverged { age }) => {
            let last_write = Timestamp(tx.at().0.saturating_sub(age.0));
            let correction = correct_loss(transfer, last_write);
            retire(tx, transfer, correction)
        }
        (Retiring, Event::Unreadable) => {
            let correction = describe_unchecked_loss(transfer);
            retire(tx, transfer, correction)
        }
        (phase, _) => {
            Err(Rejection::conflict(format!("transfer {} is already {phase}", transfer.id)))
        }
    }
}

/// Ends a transfer whose source has set its data aside. Without a correction, the source confirms
/// the loss that a failover has assumed.
fn retire(
    tx: &mut Transaction<'_>,
    transfer: &mut Transfer,
    correction: Option<String>,
) -> Result<TransferPhase, Rejection> {
    match correction {
        Some(loss) => transfer.reason = Some(loss),
        None => transfer.operation.confirm_loss(),
    }
    switch::retire(tx, transfer)?;
    Ok(TransferPhase::Done)
}

fn begin(tx: &mut Transaction<'_>, transfer: &mut Transfer) -> Result<TransferPhase, Rejection> {
    switch::check_source(tx.view(), transfer)?;

    match transfer.operation {
        TransferOperation::Dump(_) => Ok(TransferPhase::Archiving),
        TransferOperation::Reinstate { .. } => Ok(TransferPhase::Ready),
        TransferOperation::Failover(_) => {
            recovery::begin_failover(tx, transfer)?;
            Ok(TransferPhase::Installing)
        }
        TransferOperation::Move
        | TransferOperation::StandingCopy { .. }
        | TransferOperation::SafetyPoint
        | TransferOperation::Export
        | TransferOperation::Clone { .. }
        | TransferOperation::Import { .. }
        | TransferOperation::Backup(_)
        | TransferOperation::Restore(_) => {
            copies::provide(tx, transfer);
            Ok(TransferPhase::Copying)
        }
    }
}

fn stop_for_last_pass(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<TransferPhase, Rejection> {
    // The services must not stop for a move that can no longer succeed.
    if transfer.operation.is_move() {
        switch::check_target(tx.view(), transfer)?;
    }
    switch::stop_replicas(tx, transfer)?;
    Ok(TransferPhase::Stopped)
}

/// Returns the phase that follows a complete copy.
fn choose_use_of_copy(
    tx: &Transaction<'_>,
    transfer: &Transfer,
) -> Result<TransferPhase, Rejection> {
    match transfer.operation {
        TransferOperation::Clone { .. } | TransferOperation::Import { .. } => {
            Ok(TransferPhase::Ready)
        }
        TransferOperation::Move => {
            switch::check_target(tx.view(), transfer)?;
            Ok(TransferPhase::Installing)
        }
        TransferOperation::Backup(_) => Ok(TransferPhase::Archiving),
        _ => Ok(TransferPhase::Done),
    }
}

fn stop_for_installation(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<TransferPhase, Rejection> {
    // The services of a restore may run on another node, which must confirm that they have stopped.
    if transfer.operation.is_restore() {
        recovery::stop_replicas(tx, transfer)?;
        return Ok(TransferPhase::Stopped);
    }

    switch::check_destination(tx.view(), transfer)?;
    switch::stop_replicas(tx, transfer)?;
    Ok(TransferPhase::Installing)
}

fn switch_to_copy(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
) -> Result<TransferPhase, Rejection> {
    match transfer.operation {
        TransferOperation::Restore(_)
        | TransferOperation::Reinstate { .. }
        | TransferOperation::Failover(_) => recovery::switch(tx, transfer),
        TransferOperation::Move => {
            let to = switch::check_target(tx.view(), transfer)?;
            switch::move_group(tx, transfer, to)?;
            Ok(TransferPhase::Retiring)
        }
        _ => {
            let filled = transfer.filled_volumes();
            let judge =
                |volume: &VolumeRef| switch::judge_former_data(tx.view(), transfer, &volume.name);
            let former: Vec<_> = filled.iter().map(judge).collect();
            switch::record_filled(tx, transfer, filled, &former)?;
            Ok(TransferPhase::Done)
        }
    }
}
