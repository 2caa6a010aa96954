//! Keeps the rows of the copies that transfers write and leave.

use std::time::Duration;

use jaco_model::model::{
    AuditType, CopyId, CopyRole, DeletionCause, Lineages, NodeId, NodeName, Span, Timestamp,
    TransferPhase, VolumeCopy, VolumeRef, WriterStatus,
};

use crate::{
    command::{
        Outcome,
        rejection::Rejection,
        updates::safety_point,
        volumes::{
            leftovers::{RETENTION_TIME, keep_for_good},
            trash::move_to_trash,
        },
    },
    state::{Rules, State, Transaction, Transfer, TransferOperation, VolumeRecord, payload},
};

/// The time in which the download of an export must begin.
const EXPORT_LIFETIME: Duration = Duration::from_mins(10);
/// The same for the last download of several volumes, which waits for the others.
const GROUP_EXPORT_LIFETIME: Duration = Duration::from_hours(24);
/// The time after which a node gives up submitting a report.
const MAX_REPORT_DELAY: Span = Span::secs(10);

/// Deletes a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveCopy {
    /// The copy.
    pub id: CopyId,
    /// The reason. Older members know only [`DeletionCause::Requested`].
    pub cause: DeletionCause,
    /// The node that has just seen that its volumes still exist. It cannot see those of other nodes,
    /// which therefore stay in the copy until their own node has looked.
    pub witness: Option<NodeId>,
}

impl RemoveCopy {
    /// Returns the removal of a whole copy, whatever has become of its volumes.
    #[must_use]
    pub const fn new(id: CopyId, cause: DeletionCause) -> Self {
        Self { id, cause, witness: None }
    }

    /// Returns whether a volume must stay in the copy, because the witness cannot have seen it.
    fn leaves(&self, state: &State, copy: &VolumeCopy, volume: &VolumeRef) -> bool {
        let Some(witness) = self.witness else { return false };
        state.find_witness(copy, volume).is_some_and(|node| node != witness)
    }

    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let uses_copy = |transfer: &&Transfer| {
            transfer.is_undecided()
                && (transfer.copy == self.id || transfer.source_copy() == Some(&self.id))
        };
        if let Some(transfer) = tx.view().transfers().find(uses_copy) {
            return Err(super::refuse_busy(transfer));
        }

        let Some(mut copy) = tx.view().copy(&self.id).cloned() else { return Ok(Outcome::Done) };

        // A node may have decided on an older state.
        if let Some(reason) = tx.view().find_reason_to_keep(&copy, self.cause, tx.at()) {
            return Err(Rejection::conflict(format!("{} {reason}", self.id)));
        }
        if self.cause == DeletionCause::Expired && safety_point::extend_if_recent(tx, &copy) {
            return Ok(Outcome::Done);
        }
        let deserves_trash = tx.view().deserves_trash(&copy);

        let volumes = copy.volumes.iter().cloned();
        let (left, removed): (Vec<_>, Vec<_>) =
            volumes.partition(|volume| self.leaves(tx.view(), &copy, volume));

        // A temporary copy is a detail of its transfer, which is audited itself.
        let audited = if copy.role == CopyRole::Temporary { Vec::new() } else { removed };
        for VolumeRef { id, deployment, .. } in audited {
            let mut facts = payload([
                ("deployment", deployment.to_string()),
                ("volume", id.into()),
                ("copy", self.id.to_string()),
            ]);
            if self.cause != DeletionCause::Requested {
                facts.insert("reason".to_owned(), self.cause.to_string());
            }
            tx.audit(AuditType::VolumeCopyRemove, facts);
        }

        if !left.is_empty() {
            copy.lineages.0.retain(|name, _| left.iter().any(|volume| volume.name == *name));
            copy.volumes = left;
            tx.put_copy(copy);
            return Ok(Outcome::Done);
        }

        // What may exist nowhere else gets the same week as a deleted volume.
        let has_trash = tx.view().follows(Rules::V0_1_3);
        if deserves_trash && has_trash && self.cause == DeletionCause::Requested {
            let deleted_by = Some(tx.actor().identity.clone());
            copy.expires_at = None;
            move_to_trash(tx, copy, deleted_by);
        } else {
            tx.discard_copy(&self.id, self.cause);
        }
        Ok(Outcome::Done)
    }
}

/// Chooses the copy that a transfer writes.
pub(super) fn provide(tx: &mut Transaction<'_>, transfer: &mut Transfer) {
    let updates_standing_copy = matches!(
        transfer.operation,
        TransferOperation::Move
            | TransferOperation::StandingCopy { .. }
            | TransferOperation::Backup(_)
    );
    // A copy that is being read gets a successor instead of an update.
    let is_free = |copy: &VolumeCopy| {
        !tx.view().follows(Rules::V0_1_3) || tx.view().find_copy_reader(copy).is_none()
    };
    let standing = tx
        .view()
        .standing_copies(&transfer.volumes)
        .filter(|copy| copy.node == transfer.to && is_free(copy))
        .min_by_key(|copy| copy.id != transfer.copy);
    if updates_standing_copy && let Some(standing) = standing {
        transfer.copy = standing.id.clone();
        if let TransferOperation::StandingCopy { is_final } = &mut transfer.operation {
            *is_final = standing.standby.writers.is_stopped();
        }
        return;
    }

    let stays = match transfer.operation {
        TransferOperation::StandingCopy { .. } => true,
        TransferOperation::Backup(_) => tx.view().wants_standing_copy(&transfer.volumes),
        _ => false,
    };
    let role = if stays { CopyRole::Standing } else { CopyRole::Temporary };
    let mut copy = VolumeCopy::new(&transfer.copy, role, &transfer.to, &transfer.volumes);
    copy.lineages = list_read_lineages(tx.view(), transfer);
    tx.put_copy(copy);
}

/// Returns the lineages of the volumes that a transfer reads on its source.
fn list_read_lineages(state: &State, transfer: &Transfer) -> Lineages {
    let source_copy = transfer.source_copy().and_then(|id| state.copy(id));

    let mut lineages = Lineages::default();
    for VolumeRef { name, .. } in &transfer.volumes {
        let recorded = match source_copy {
            Some(copy) => copy.lineages.0.get(name),
            None => state.live_volume(name, &transfer.from).and_then(|row| row.lineage.as_ref()),
        };
        lineages.0.extend(recorded.map(|lineage| (name.clone(), lineage.clone())));
    }
    lineages
}

/// Returns the time of a copy whose report has reached the log `now`.
///
/// Its `age` leaves out the time that the report was on its way, for example during an election,
/// and the copy lacks the writes of that time. `not_before` is free of that error, but is too early
/// by the time that the source took to learn of the phase, which is long after a restart.
pub(super) fn date_copy(now: Timestamp, age: Span, not_before: Option<Timestamp>) -> Timestamp {
    let latest = now.0.saturating_sub(age.0);
    let earliest = latest.saturating_sub(MAX_REPORT_DELAY.0);

    Timestamp(not_before.map_or(latest, |time| time.0.clamp(earliest, latest)))
}

/// Records a verified copy. A standing copy supersedes the others of its volumes.
pub(super) fn complete(tx: &mut Transaction<'_>, transfer: &Transfer, taken_at: Timestamp) {
    let Some(mut own) = tx.view().copy(&transfer.copy).cloned() else { return };
    let now = tx.at();

    own.attempted_at = now;
    own.consistency = transfer.consistency;
    own.error = None;
    own.reason = None;
    if let WriterStatus::Stopped { is_copied, .. } = &mut own.standby.writers {
        *is_copied |= transfer.operation.is_final_update();
    }
    own.fails_over = tx.view().failover_policy(&own).is_some();
    own.taken_at = Some(taken_at);
    let lifetime = if own.volumes.len() > 1 { GROUP_EXPORT_LIFETIME } else { EXPORT_LIFETIME };
    own.expires_at = (transfer.operation == TransferOperation::Export).then(|| now.after(lifetime));

    let superseded = tx.select_copies(|other| {
        let overlaps = transfer.volumes.iter().any(|v| other.find_volume(&v.name).is_some());
        let are_standing = own.role == CopyRole::Standing && other.role == CopyRole::Standing;
        other.id != own.id && overlaps && are_standing
    });
    for other in superseded {
        supersede(tx, other, &own);
    }
    tx.put_copy(own);
}

/// Ends a standing copy in favour of a newer one.
fn supersede(tx: &mut Transaction<'_>, mut older: VolumeCopy, newer: &VolumeCopy) {
    if !tx.view().follows(Rules::V0_1_3) {
        return tx.discard_copy(&older.id, DeletionCause::Superseded);
    }
    if tx.view().is_last_copy(&older) {
        return keep_for_good(tx, older, "one of its volumes is out of reach");
    }

    let is_covered = older.volumes.iter().all(|volume| newer.find_volume(&volume.name).is_some());
    let is_being_read = tx.view().find_copy_reader(&older).is_some();
    if (is_covered && !is_being_read) || older.taken_at.is_none() {
        return tx.discard_copy(&older.id, DeletionCause::Superseded);
    }

    // The other volumes may have vanished unnoticed. Their node looks before a copy expires.
    older.role = CopyRole::Previous;
    older.expires_at = Some(tx.at());
    older.error = None;
    let reason = if is_covered {
        "another transfer is still reading it"
    } else {
        "the newer standing copy lacks one of its volumes"
    };
    older.reason = Some(reason.to_owned());
    tx.put_copy(older);
}

/// Removes the copy of a failed transfer. A standing copy stays, unless a move may have installed it.
pub(super) fn abandon(tx: &mut Transaction<'_>, transfer: &Transfer) {
    let Some(role) = tx.view().copy(&transfer.copy).map(|copy| copy.role) else { return };

    // The row of the transfer is removed, so the copy keeps its result.
    if transfer.operation.is_standing_copy() {
        let now = tx.at();
        tx.edit_copy(&transfer.copy, |copy| {
            copy.attempted_at = now;
            copy.error = transfer.reason.clone();
        });
    }

    if role == CopyRole::Temporary {
        tx.discard_copy(&transfer.copy, DeletionCause::Temporary);
    } else if transfer.phase == TransferPhase::Installing {
        // It is unknown what is left of it. Its node reports that.
        tx.forget_copies(|copy| copy.id == transfer.copy);
    }
}

/// Returns the role of the copy that gets the data which a transfer replaces.
#[must_use]
pub fn role_of_replaced(transfer: &Transfer) -> CopyRole {
    let may_have_last_writes =
        transfer.operation.is_failover() || transfer.operation.has_lost_source();
    if may_have_last_writes && !transfer.is_disposal() {
        CopyRole::Diverged
    } else {
        CopyRole::Previous
    }
}

/// Records the data that a transfer has replaced on a node. `replaced` has the former rows.
pub(super) fn keep_previous(
    tx: &mut Transaction<'_>,
    transfer: &Transfer,
    node: &NodeName,
    replaced: &[(VolumeRef, VolumeRecord)],
) {
    if replaced.is_empty() {
        return;
    }

    let volumes: Vec<_> = replaced.iter().map(|(volume, _)| volume.clone()).collect();
    let mut copy =
        VolumeCopy::new(transfer.previous_data(), role_of_replaced(transfer), node, &volumes);
    copy.taken_at = Some(transfer.changed_at);
    copy.attempted_at = tx.at();
    for (volume, record) in replaced {
        copy.lineages
            .0
            .extend(record.lineage.clone().map(|lineage| (volume.name.clone(), lineage)));
    }

    if copy.role == CopyRole::Diverged {
        // It has writes that exist nowhere else, so it never expires.
        if transfer.operation.is_restore() {
            copy.reason = Some(format!("{node} was down during a restore"));
        }
    } else if transfer.is_disposal()
        && replaced.iter().all(|(_, record)| tx.view().is_expendable(record))
    {
        copy.expires_at = Some(tx.at());
    } else {
        copy.expires_at = Some(tx.at().after(RETENTION_TIME));
    }
    tx.put_copy(copy);
}

#[cfg(test)]
mod tests;
