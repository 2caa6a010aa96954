//! Keeps the rows of copies. A node deletes a copy when its row is gone.

use std::time::Duration;

use jaco_model::model::{
    AuditKind, CopyRole, NodeName, Span, Timestamp, TransferKind, TransferPhase, VolumeCopy,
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
        let uses = |t: &&VolumeTransfer| {
            t.is_undecided() && (t.copy == self.id || t.source_copy.as_ref() == Some(&self.id))
        };
        if let Some(transfer) = tx.view().transfers().find(uses) {
            return Err(super::refuse_busy(transfer));
        }
        let audited = tx.view().copy(&self.id).filter(|copy| copy.role != CopyRole::Temporary);
        for VolumeRef { id, deployment, .. } in
            audited.map(|copy| copy.volumes.clone()).unwrap_or_default()
        {
            tx.audit(
                AuditKind::Delete,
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
    let updates =
        matches!(transfer.kind, TransferKind::Move | TransferKind::Copy | TransferKind::Backup);
    if let Some(standing) = tx
        .view()
        .standing_copies(&transfer.volumes)
        .find(|copy| updates && copy.node == transfer.to)
    {
        return transfer.copy.clone_from(&standing.id);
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
            return !(overlaps && is_standing && copy.role == CopyRole::Standing);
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
        if copy.id == transfer.copy && transfer.kind == TransferKind::Copy {
            copy.attempted_at = now;
            copy.error = transfer.reason.clone();
        }
        copy.id != transfer.copy
            || (copy.role != CopyRole::Temporary && transfer.phase != TransferPhase::Installing)
    });
}

/// Records the data that a transfer has replaced on a node.
pub(super) fn keep_previous(
    tx: &mut Transaction<'_>,
    transfer: &VolumeTransfer,
    node: &NodeName,
    volumes: &[VolumeRef],
) {
    let mut copy = VolumeCopy::new(&transfer.id, CopyRole::Previous, node, volumes);
    copy.taken_at = Some(transfer.changed_at);
    copy.attempted_at = tx.at();
    copy.expires_at = Some(tx.at().after(PREVIOUS_LIFETIME));
    if transfer.kind == TransferKind::Failover {
        copy.role = CopyRole::Diverged;
        copy.expires_at = None;
    }
    if !volumes.is_empty() {
        tx.put_copy(copy);
    }
}
