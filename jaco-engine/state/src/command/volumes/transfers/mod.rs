//! Starts and advances transfers of volumes. `docs/design/volume-transfers.md` has the phases.

mod backups;
mod codec;
pub(in crate::command) mod copies;
mod recovery;
mod switch;

use jaco_model::{
    error::ErrorCode,
    model::{
        AuditKind, NodeName, Span, TransferKind, TransferPhase, VolumeBackup, VolumeRef,
        VolumeTransfer,
    },
};
use serde::{Deserialize, Serialize};

use crate::{
    command::{Outcome, rejection::Rejection},
    state::{Transaction, payload},
};

/// The number of ended transfers that the state keeps, and of those that a volume may have queued.
const MAX_LISTED_TRANSFERS: usize = 100;

/// Queues a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartTransfer(pub VolumeTransfer);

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

/// A request or a report of a transfer's node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferEvent {
    /// Leaves the queue.
    Begin,
    /// Stops the services.
    Stop,
    /// Starts the source's services again.
    Resume,
    /// The target has verified the copy.
    Copied {
        /// The time since the instant that the copy shows.
        age: Span,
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
    /// The target has filled the copy from a backup. Contains a warning about the files that it has left out.
    Extracted(Option<String>),
    /// The services whose data a restore replaces have stopped, or their node is down.
    Halted,
    /// The target has put the copy in place. This is the switch.
    Installed,
    /// The source has set its data aside.
    Retired,
    /// Ends the transfer before the switch.
    Fail(String),
}

impl StartTransfer {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let mut transfer = self.0.clone();
        if tx.view().transfer(&transfer.id).is_some() {
            return Ok(Outcome::Done);
        }
        switch::check_source(tx.view(), &transfer)?;
        recovery::end_stranded_transfers(tx, &transfer);
        let others: Vec<_> =
            tx.view().transfers().filter(|t| t.is_undecided() && t.overlaps(&transfer)).collect();
        if let Some(other) = others
            .iter()
            .find(|other| other.kind == TransferKind::Move || others.len() >= MAX_LISTED_TRANSFERS)
        {
            return Err(refuse_busy(other));
        }
        transfer.started_at = tx.at();
        transfer.changed_at = tx.at();
        transfer.reason = None;
        audit(tx, &transfer, "started");
        tx.put_transfer(transfer);
        Ok(Outcome::Done)
    }
}

pub(super) fn refuse_busy(transfer: &VolumeTransfer) -> Rejection {
    Rejection::conflict(format!(
        "the {} of {} has not ended",
        transfer.kind,
        VolumeRef::join(&transfer.volumes)
    ))
    .hint(format!(
        "wait for it with `jaco volume transfers --wait`, or run `jaco volume cancel {}`",
        transfer.id
    ))
}

impl AdvanceTransfer {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        use {TransferEvent as Event, TransferPhase::*};
        let current =
            tx.view().transfer(&self.id).filter(|t| self.step.is_none_or(|step| step == t.step));
        let mut transfer =
            current.cloned().ok_or_else(|| Rejection::conflict("the transfer has changed"))?;
        let is_move = transfer.kind == TransferKind::Move;
        let phase = match (transfer.phase, &self.event) {
            (Queued, Event::Begin) if tx.view().find_earlier_transfer(&transfer).is_none() => {
                switch::check_source(tx.view(), &transfer)?;
                match transfer.kind {
                    TransferKind::Dump => Archiving,
                    TransferKind::Failover => {
                        recovery::begin_failover(tx, &mut transfer).map(|()| Installing)?
                    }
                    _ => {
                        copies::provide(tx, &mut transfer);
                        Copying
                    }
                }
            }
            (Copying, Event::Stop) => {
                if is_move {
                    switch::check_target(tx.view(), &transfer)?;
                }
                switch::stop_replicas(tx, &transfer).map(|()| Stopped)?
            }
            (Stopped, Event::Resume) => Copying,
            (phase, Event::Copied { age, pause, bytes })
                if phase == if is_move { Stopped } else { Copying } =>
            {
                switch::check_source(tx.view(), &transfer)?;
                transfer.pause = *pause;
                transfer.sent_bytes = *bytes;
                copies::complete(tx, &transfer, *age);
                match transfer.destination {
                    Some(_) => Ready,
                    None if is_move => {
                        switch::check_target(tx.view(), &transfer).map(|_| Installing)?
                    }
                    None if transfer.kind == TransferKind::Backup => Archiving,
                    None => Done,
                }
            }
            (Archiving, Event::Archived { backup, warning }) => {
                transfer.backup = Some(backup.clone());
                transfer.reason = warning.clone();
                backups::record_success(tx, &transfer, backup);
                Done
            }
            (Copying, Event::Extracted(warning)) => {
                transfer.reason = warning.clone();
                transfer.sent_bytes = transfer.total_bytes;
                Ready
            }
            (Ready, Event::Stop) if transfer.kind == TransferKind::Restore => {
                recovery::stop_replicas(tx, &transfer).map(|()| Stopped)?
            }
            (Stopped, Event::Halted) => Installing,
            (Installing, Event::Installed) if transfer.kind.is_recovery() => {
                recovery::switch(tx, &transfer)?
            }
            (Ready, Event::Stop) => switch::check_destination(tx.view(), &transfer)
                .and_then(|()| switch::stop_replicas(tx, &transfer))
                .map(|()| Installing)?,
            (Installing, Event::Installed) if is_move => {
                let to = switch::check_target(tx.view(), &transfer)?;
                switch::move_group(tx, &transfer, to).map(|()| Retiring)?
            }
            (Installing, Event::Installed) => {
                switch::record_filled(tx, &transfer, transfer.destination.as_slice())
                    .map(|()| Done)?
            }
            (Retiring, Event::Retired) => switch::retire(tx, &transfer).map(|()| Done)?,
            // Only the node knows whether it has begun to exchange the data of a volume.
            (phase, Event::Fail(reason))
                if transfer.is_undecided()
                    && (phase != Installing || is_move || self.step.is_some()) =>
            {
                fail(tx, transfer, reason);
                return Ok(Outcome::Done);
            }
            (phase, _) => {
                return Err(Rejection::conflict(format!(
                    "transfer {} is already {phase}",
                    self.id
                )));
            }
        };
        enter(tx, transfer, phase);
        Ok(Outcome::Done)
    }
}

fn reject(message: String) -> Rejection {
    Rejection::new(ErrorCode::TransferFailed, message)
}

fn fail(tx: &mut Transaction<'_>, mut transfer: VolumeTransfer, reason: &str) {
    transfer.reason = Some(reason.to_owned());
    copies::abandon(tx, &transfer);
    backups::record_failure(tx, &transfer);
    if (transfer.kind, transfer.phase) == (TransferKind::Move, TransferPhase::Installing) {
        switch::record_leftovers(tx, &transfer);
    }
    enter(tx, transfer, TransferPhase::Failed);
}

fn enter(tx: &mut Transaction<'_>, mut transfer: VolumeTransfer, phase: TransferPhase) {
    transfer.phase = phase;
    transfer.changed_at = tx.at();
    transfer.step = transfer.step + 1;
    // The source of a recovery may never return.
    if transfer.has_succeeded() && !transfer.has_ended() {
        audit(tx, &transfer, "switched");
    }
    if transfer.has_ended() {
        // The row of a standing copy has the result.
        if transfer.kind == TransferKind::Copy {
            return tx.remove_transfer(&transfer.id);
        }
        audit(tx, &transfer, phase.as_str());
        let mut ended: Vec<_> = tx
            .view()
            .transfers()
            .filter(|t| t.has_ended())
            .map(|t| (t.changed_at, t.id.clone()))
            .collect();
        ended.sort();
        ended
            .iter()
            .rev()
            .skip(MAX_LISTED_TRANSFERS - 1)
            .for_each(|(_, id)| tx.remove_transfer(id));
    }
    tx.put_transfer(transfer);
}

/// Ends the transfers of a node that leaves the cluster, and forgets its copies.
pub(in crate::command) fn forget_node(tx: &mut Transaction<'_>, node: &NodeName) {
    let open = tx
        .view()
        .transfers()
        .filter(|t| !t.has_ended() && (t.to == *node || t.interrupted_volumes().0 == node));
    for mut transfer in open.cloned().collect::<Vec<_>>() {
        let is_taking_over = transfer.kind.is_recovery()
            && transfer.phase == TransferPhase::Installing
            && transfer.to != *node;
        if is_taking_over {
            // Its copy is becoming the volume, and may be all that is left.
            transfer.from = transfer.to.clone();
            tx.put_transfer(transfer);
        } else if transfer.is_undecided() {
            fail(tx, transfer, &format!("{node} was removed"));
        } else if transfer.from == *node {
            enter(tx, transfer, TransferPhase::Done);
        }
    }
    tx.update_copies(|copy| copy.node != *node);
    backups::forget_node(tx, node);
}

/// Audits a transfer for each volume that it concerns. The updates of standing copies would flood the log.
fn audit(tx: &mut Transaction<'_>, transfer: &VolumeTransfer, result: &str) {
    for volume in transfer
        .all_volumes()
        .filter(|_| transfer.kind != TransferKind::Copy)
        .skip(usize::from(transfer.kind == TransferKind::Import))
    {
        let mut facts = payload([
            ("deployment", volume.deployment.to_string()),
            ("key", "volume".to_owned()),
            ("action", transfer.kind.to_string()),
            ("volume", volume.id.clone()),
            ("transfer", transfer.id.clone()),
            ("from", transfer.from.to_string()),
            ("to", transfer.to.to_string()),
            ("result", result.to_owned()),
        ]);
        facts.extend(
            transfer.backup.as_ref().map(|backup| ("backup".to_owned(), backup.id.clone())),
        );
        facts.extend(transfer.reason.clone().map(|reason| ("reason".to_owned(), reason)));
        tx.audit(AuditKind::SettingsChanged, facts);
    }
}
