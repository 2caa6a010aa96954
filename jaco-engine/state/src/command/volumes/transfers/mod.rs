//! Starts and advances transfers of volumes. `docs/design/volume-transfers.md` has the phases.

pub(in crate::command) mod backups;
mod codec;
pub(in crate::command) mod copies;
mod lineages;
mod phases;
mod recovery;
pub(in crate::command) mod standby;
mod switch;

use jaco_model::{
    error::ErrorCode,
    model::{
        AuditType, DeletionCause, NodeName, Span, Timestamp, TransferPhase, VolumeBackup, VolumeRef,
    },
};
use serde::{Deserialize, Serialize};

pub(in crate::command) use self::switch::remove_run;
use crate::{
    command::{Outcome, rejection::Rejection, updates},
    state::{Rules, State, Transaction, Transfer, TransferOperation, payload},
};

/// The number of ended transfers that the state keeps, and of those that a volume may have queued.
const MAX_LISTED_TRANSFERS: usize = 100;

/// Queues a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartTransfer(pub Transfer);

/// Takes a transfer to its next phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvanceTransfer {
    /// The transfer.
    pub id: String,
    /// The step that the node has seen; absent if an operator cancels the transfer.
    pub step: Option<u32>,
    /// The cause.
    pub event: TransferEvent,
}

/// A request or a report of a transfer's node. The log contains it as JSON, so the names of its
/// variants and fields are a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferEvent {
    /// Leaves the queue.
    Begin,
    /// The copy for a safety point lacks only its last pass. Since 0.1.3.
    Primed,
    /// Stops the services.
    Stop,
    /// Starts the source's services again.
    Resume,
    /// The target has verified the copy.
    Copied {
        /// The time since the instant that the copy shows.
        age: Span,
        /// That instant at the earliest, by the clock of the log. Since 0.1.3.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_before: Option<Timestamp>,
        /// The time for which the writers were interrupted.
        pause: Span,
        /// The bytes that were sent.
        bytes: u64,
    },
    /// The target has written a backup, and read it back.
    Archived {
        /// The backup.
        backup: Box<VolumeBackup>,
        /// A problem with older backups.
        warning: Option<String>,
    },
    /// The target has filled the copy from a backup. Contains a warning about the files that it has
    /// left out.
    Extracted(Option<String>),
    /// The target has filled the copy from an archive that looks mistaken. Since 0.1.3.
    Unpacked {
        /// The bytes that were sent.
        bytes: u64,
        /// The warning.
        warning: String,
    },
    /// The services whose data a restore replaces have stopped, or their node is down.
    Halted,
    /// The target has put the copy in place. This is the switch.
    Installed,
    /// The source has set its data aside.
    Retired,
    /// The source of a failover with an assumed loss has set its data aside. Since 0.1.3.
    Diverged {
        /// The time since the last write to that data.
        age: Span,
    },
    /// Like `Diverged`, but the source cannot read that data. Since 0.1.3.
    Unreadable,
    /// Ends the transfer before the switch.
    Fail(String),
}

impl StartTransfer {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let mut transfer = self.0.clone();
        // The id derives from the request, so this is a repeated one.
        if tx.view().transfer(&transfer.id).is_some() {
            return Ok(Outcome::Done);
        }

        switch::check_source(tx.view(), &transfer)?;
        if tx.view().follows(Rules::V0_1_3) {
            tx.view().check_pending_deletion(&transfer)?;
        }
        recovery::end_stranded_transfers(tx, &transfer);
        check_queue(tx.view(), &transfer)?;

        transfer.started_at = tx.at();
        transfer.changed_at = tx.at();
        transfer.reason = None;
        note_lost_source(tx.view(), &mut transfer);
        audit(tx, &transfer, "started");
        tx.put_transfer(transfer);
        Ok(Outcome::Done)
    }
}

/// Remembers if the source of a recovery is down. Its data then has writes that nobody has named.
fn note_lost_source(state: &State, transfer: &mut Transfer) {
    if state.is_down(&transfer.from) && state.follows(Rules::V0_1_3) {
        transfer.operation.note_lost_source();
    }
}

/// Refuses a transfer behind a move, which is about to take its volumes away, or in a full queue.
fn check_queue(state: &State, transfer: &Transfer) -> Result<(), Rejection> {
    let earlier: Vec<_> = state
        .transfers()
        .filter(|other| other.is_undecided() && other.overlaps(transfer))
        .collect();
    let is_full = earlier.len() >= MAX_LISTED_TRANSFERS;

    match earlier.iter().find(|other| is_full || other.operation.is_move()) {
        Some(other) => Err(refuse_busy(other)),
        None => Ok(()),
    }
}

pub(super) fn refuse_busy(transfer: &Transfer) -> Rejection {
    let volumes = VolumeRef::join(&transfer.volumes);
    let hint = format!(
        "wait for it with `jaco volume transfers --wait`, or run `jaco volume cancel {}`",
        transfer.id
    );
    Rejection::conflict(format!("the {} of {volumes} has not ended", transfer.kind())).hint(hint)
}

impl AdvanceTransfer {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let is_current = |row: &&Transfer| self.step.is_none_or(|step| step == row.step);
        let Some(mut transfer) = tx.view().transfer(&self.id).filter(is_current).cloned() else {
            return Err(Rejection::conflict("the transfer has changed"));
        };

        match &self.event {
            TransferEvent::Fail(reason) if self.may_fail(&transfer) => {
                recovery::end_rest_of_application(tx, &transfer);
                fail(tx, transfer, reason);
            }
            event => {
                note_lost_source(tx.view(), &mut transfer);
                let phase = phases::apply_event(tx, &mut transfer, event)?;
                enter(tx, transfer, phase);
            }
        }
        Ok(Outcome::Done)
    }

    fn may_fail(&self, transfer: &Transfer) -> bool {
        // Only the target knows whether it has begun to exchange the data of a volume. A move
        // exchanges none, because its source keeps the data until the switch.
        let is_exchanging =
            transfer.phase == TransferPhase::Installing && !transfer.operation.is_move();
        let is_cancellation = self.step.is_none();
        transfer.is_undecided() && !(is_exchanging && is_cancellation)
    }
}

/// Returns a rejection after which the node gives the transfer up. After a conflict, it may retry.
fn reject(message: String) -> Rejection {
    Rejection::new(ErrorCode::TransferFailed, message)
}

pub(in crate::command) fn fail(tx: &mut Transaction<'_>, mut transfer: Transfer, reason: &str) {
    transfer.reason = Some(reason.to_owned());
    copies::abandon(tx, &transfer);
    backups::record_failure(tx, &transfer);
    if transfer.operation.is_move() && transfer.phase == TransferPhase::Installing {
        switch::record_leftovers(tx, &transfer);
    }
    enter(tx, transfer, TransferPhase::Failed);
}

fn enter(tx: &mut Transaction<'_>, mut transfer: Transfer, phase: TransferPhase) {
    transfer.phase = phase;
    transfer.changed_at = tx.at();
    transfer.step += 1;
    if phase == TransferPhase::Installing {
        transfer.lineages = lineages::choose_lineages(tx, &transfer);
    }

    // What a target sets aside for volumes that come from elsewhere is only their empty directories
    // and their sent files.
    let has_moved = transfer.from != transfer.to && !transfer.operation.fills_volumes();
    if phase == TransferPhase::Retiring && has_moved {
        tx.put_tombstone(&transfer.to, &transfer.previous_data(), DeletionCause::Temporary);
    }

    // The source of a recovery may never return.
    if transfer.has_succeeded() && !transfer.has_ended() {
        audit(tx, &transfer, "switched");
    }
    if transfer.has_ended() {
        updates::follow_transfer(tx, &transfer);

        // The row of a standing copy or a safety point has the result.
        if transfer.operation.is_standing_copy() || transfer.operation.is_safety_point() {
            tx.remove_transfer(&transfer.id);
            return;
        }
        audit(tx, &transfer, phase.as_str());
        forget_oldest_ended(tx);
    }
    tx.put_transfer(transfer);
}

/// Makes room for one more ended transfer.
fn forget_oldest_ended(tx: &mut Transaction<'_>) {
    let mut ended: Vec<_> = tx
        .view()
        .transfers()
        .filter(|transfer| transfer.has_ended())
        .map(|transfer| (transfer.changed_at, transfer.id.clone()))
        .collect();
    ended.sort();

    for (_, id) in ended.iter().rev().skip(MAX_LISTED_TRANSFERS - 1) {
        tx.remove_transfer(id);
    }
}

/// Ends the transfers of a node that leaves the cluster, and forgets its copies.
pub(in crate::command) fn forget_node(tx: &mut Transaction<'_>, node: &NodeName) {
    let needs_node = |transfer: &&Transfer| {
        let (interrupted, _) = transfer.interrupted_volumes();
        !transfer.has_ended() && (transfer.to == *node || interrupted == node)
    };
    let open: Vec<_> = tx.view().transfers().filter(needs_node).cloned().collect();

    for mut transfer in open {
        // Only the source of a failover can correct its loss, so what was announced stands.
        if transfer.from == *node {
            transfer.operation.confirm_loss();
        }

        // A copy that is becoming the volume may be all that is left, and a restore needs no source.
        let is_restore = transfer.operation.is_restore() && tx.view().follows(Rules::V0_1_3);
        let continues = match transfer.phase {
            TransferPhase::Installing => transfer.operation.is_recovery(),
            _ => is_restore && transfer.is_undecided(),
        };
        if continues && transfer.to != *node {
            transfer.from = transfer.to.clone();
            tx.put_transfer(transfer);
        } else if transfer.is_undecided() {
            fail(tx, transfer, &format!("{node} was removed"));
        } else if transfer.from == *node {
            // There is nothing left to retire.
            enter(tx, transfer, TransferPhase::Done);
        }
    }

    tx.forget_copies(|copy| copy.node == *node);
    tx.forget_tombstones(|other| other == node);
    backups::forget_node(tx, node);
}

/// Audits a transfer for each volume that it concerns.
fn audit(tx: &mut Transaction<'_>, transfer: &Transfer, result: &str) {
    let Some(audit_type) = AuditType::of_transfer(transfer.kind()) else { return };

    // An import fills its own volume, which it would otherwise list twice.
    let is_import = matches!(transfer.operation, TransferOperation::Import { .. });
    for volume in transfer.all_volumes().skip(usize::from(is_import)) {
        let mut facts = payload([
            ("deployment", volume.deployment.to_string()),
            ("volume", volume.id.to_string()),
            ("transfer", transfer.id.clone()),
            ("from", transfer.from.to_string()),
            ("to", transfer.to.to_string()),
            ("result", result.to_owned()),
        ]);
        let backup = match transfer.operation.as_backup() {
            Some(backup) => backup.written.as_deref(),
            None => transfer.find_restored(volume).map(|(backup, _)| backup),
        };
        facts.extend(backup.map(|backup| ("backup".to_owned(), backup.id.clone())));
        facts.extend(transfer.reason.clone().map(|reason| ("reason".to_owned(), reason)));
        tx.audit(audit_type.clone(), facts);
    }
}
