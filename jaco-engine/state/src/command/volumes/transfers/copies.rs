//! Keeps the rows of copies. A node deletes a copy when its row is gone.

use std::time::Duration;

use jaco_model::model::{
    AuditType, CopyRole, NodeName, Span, Timestamp, TransferKind, TransferPhase, VolumeCopy,
    VolumeRef, VolumeTransfer,
};

use crate::{
    command::{Outcome, rejection::Rejection},
    state::{Transaction, payload},
};

/// The time for which replaced data stays.
const PREVIOUS_LIFETIME: Duration = Duration::from_hours(7 * 24);
/// The time in which the download of an export must begin.
const EXPORT_LIFETIME: Duration = Duration::from_mins(10);

/// Deletes a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveCopy {
    /// The copy.
    pub id: String,
}

impl RemoveCopy {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let uses_copy = |transfer: &&VolumeTransfer| {
            transfer.is_undecided()
                && (transfer.copy == self.id || transfer.source_copy.as_ref() == Some(&self.id))
        };
        if let Some(transfer) = tx.view().transfers().find(uses_copy) {
            return Err(super::refuse_busy(transfer));
        }

        // A temporary copy is a detail of its transfer, which is audited itself.
        let audited = match tx.view().copy(&self.id) {
            Some(copy) if copy.role != CopyRole::Temporary => copy.volumes.clone(),
            _ => Vec::new(),
        };
        for VolumeRef { id, deployment, .. } in audited {
            tx.audit(
                AuditType::VolumeCopyRemove,
                payload([
                    ("deployment", deployment.to_string()),
                    ("volume", id),
                    ("copy", self.id.clone()),
                ]),
            );
        }

        tx.update_copies(|copy| copy.id != self.id);
        Ok(Outcome::Done)
    }
}

/// Chooses the copy that a transfer writes.
pub(super) fn provide(tx: &mut Transaction<'_>, transfer: &mut VolumeTransfer) {
    let updates_standing_copy =
        matches!(transfer.kind, TransferKind::Move | TransferKind::Copy | TransferKind::Backup);
    let standing =
        tx.view().standing_copies(&transfer.volumes).find(|copy| copy.node == transfer.to);
    if updates_standing_copy && let Some(standing) = standing {
        transfer.copy = standing.id.clone();
        return;
    }

    let stays = transfer.kind == TransferKind::Copy
        || (transfer.kind == TransferKind::Backup
            && tx.view().wants_standing_copy(&transfer.volumes));
    let role = if stays { CopyRole::Standing } else { CopyRole::Temporary };
    tx.put_copy(VolumeCopy::new(&transfer.copy, role, &transfer.to, &transfer.volumes));
}

/// Records a verified copy. A standing copy supersedes the others of its volumes.
pub(super) fn complete(tx: &mut Transaction<'_>, transfer: &VolumeTransfer, age: Span) {
    let now = tx.at();
    let own = tx.view().copy(&transfer.copy);
    let is_standing = own.is_some_and(|copy| copy.role == CopyRole::Standing);
    let fails_over = own.is_some_and(|copy| tx.view().failover_policy(copy).is_some());

    tx.update_copies(|copy| {
        if copy.id != transfer.copy {
            let overlaps =
                transfer.volumes.iter().any(|volume| copy.find_volume(&volume.name).is_some());
            let is_superseded = overlaps && is_standing && copy.role == CopyRole::Standing;
            return !is_superseded;
        }

        copy.attempted_at = now;
        copy.consistency = transfer.consistency;
        copy.error = None;
        copy.fails_over = fails_over;
        copy.taken_at = Some(Timestamp(now.0.saturating_sub(age.0)));
        copy.expires_at =
            (transfer.kind == TransferKind::Export).then(|| now.after(EXPORT_LIFETIME));
        true
    });
}

/// Removes the copy of a failed transfer. A standing copy stays, unless it was being installed.
pub(super) fn abandon(tx: &mut Transaction<'_>, transfer: &VolumeTransfer) {
    let now = tx.at();
    tx.update_copies(|copy| {
        if copy.id != transfer.copy {
            return true;
        }

        // The row of the transfer is removed, so the copy keeps its result.
        if transfer.kind == TransferKind::Copy {
            copy.attempted_at = now;
            copy.error = transfer.reason.clone();
        }
        copy.role != CopyRole::Temporary && transfer.phase != TransferPhase::Installing
    });
}

/// Records the data that a transfer has replaced on a node.
pub(super) fn keep_previous(
    tx: &mut Transaction<'_>,
    transfer: &VolumeTransfer,
    node: &NodeName,
    volumes: &[VolumeRef],
) {
    if volumes.is_empty() {
        return;
    }

    let mut copy = VolumeCopy::new(&transfer.id, CopyRole::Previous, node, volumes);
    copy.taken_at = Some(transfer.changed_at);
    copy.attempted_at = tx.at();
    if transfer.kind == TransferKind::Failover {
        // It has writes that exist nowhere else, so it never expires.
        copy.role = CopyRole::Diverged;
    } else {
        copy.expires_at = Some(tx.at().after(PREVIOUS_LIFETIME));
    }
    tx.put_copy(copy);
}
