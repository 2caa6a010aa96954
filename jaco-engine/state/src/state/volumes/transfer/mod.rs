//! A transfer as the state, the scheduler and the nodes know it: a header that all kinds share, and
//! an operation with the data of one kind.

mod flat;
mod operation;

use jaco_model::model::{
    BackedUpVolume, CopyConsistency, CopyId, Digest, Lineages, NodeName, Span, Timestamp,
    TransferKind, TransferPhase, VolumeBackup, VolumeRef, VolumeTransfer,
};
use serde::{Deserialize, Serialize};

pub use self::operation::{
    BackupOperation, CloneDestination, CopyOrigin, FailoverOperation, RestoreOperation,
    TransferOperation,
};

/// An operation on the data of volumes, such as a move or a backup.
///
/// The log, snapshots and the API contain it in the flat form of [`VolumeTransfer`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "VolumeTransfer", try_from = "VolumeTransfer")]
pub struct Transfer {
    /// Its identifier.
    pub id: String,
    /// Its purpose, with the data that only this kind has.
    pub operation: TransferOperation,
    /// Its phase.
    pub phase: TransferPhase,
    /// The source node.
    pub from: NodeName,
    /// The target node.
    pub to: NodeName,
    /// The volumes that it copies.
    pub volumes: Vec<VolumeRef>,
    /// The copy that it fills, or the existing copy that it installs.
    pub copy: CopyId,
    /// The treatment of the writers at the instant that its data shows.
    pub consistency: CopyConsistency,
    /// The services that it restarts on new data, as `deployment/service`.
    pub services: Vec<String>,
    /// The number of its changes. A node's report applies only to the step that the node has seen.
    pub step: u32,
    /// The reason why it waits, is retried, or has failed, or a warning about its result.
    pub reason: Option<String>,
    /// The time of the request.
    pub started_at: Timestamp,
    /// The time at which its phase began.
    pub changed_at: Timestamp,
    /// The size of the volumes; 0 if it was not measured.
    pub total_bytes: u64,
    /// The bytes that the source has sent.
    pub sent_bytes: u64,
    /// An estimate, without the time that the application needs to start.
    pub expected_downtime: Span,
    /// The time for which the source's writers were paused or stopped for the last pass.
    pub pause: Span,
    /// The lineages that the installed volumes get. They are chosen when the installation begins.
    pub lineages: Lineages,
}

impl Transfer {
    /// Creates a queued transfer whose ids derive from `seed`.
    #[must_use]
    pub fn new(
        seed: &str,
        operation: TransferOperation,
        volumes: Vec<VolumeRef>,
        from: NodeName,
        to: NodeName,
    ) -> Self {
        let derive_id = |part: &str| Digest::of(format!("{part} {seed}").as_bytes()).short();

        Self {
            id: derive_id("transfer"),
            operation,
            phase: TransferPhase::Queued,
            from,
            to,
            volumes,
            copy: derive_id("copy").into(),
            consistency: CopyConsistency::Stop,
            services: Vec::new(),
            step: 0,
            reason: None,
            started_at: Timestamp(0),
            changed_at: Timestamp(0),
            total_bytes: 0,
            sent_bytes: 0,
            expected_downtime: Span(0),
            pause: Span(0),
            lineages: Lineages::default(),
        }
    }

    /// Returns the name of its operation, for messages and records. Decisions use the operation.
    #[must_use]
    pub fn kind(&self) -> TransferKind {
        match self.operation {
            TransferOperation::Move => TransferKind::Move,
            TransferOperation::StandingCopy { .. } => TransferKind::Copy,
            TransferOperation::SafetyPoint => TransferKind::SafetyPoint,
            TransferOperation::Export => TransferKind::Export,
            TransferOperation::Clone { .. } => TransferKind::Clone,
            TransferOperation::Import { .. } => TransferKind::Import,
            TransferOperation::Backup(_) => TransferKind::Backup,
            TransferOperation::Dump(_) => TransferKind::Dump,
            TransferOperation::Restore(_) | TransferOperation::Reinstate { .. } => {
                TransferKind::Restore
            }
            TransferOperation::Failover(_) => TransferKind::Failover,
        }
    }

    /// Returns whether it has succeeded or failed.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, TransferPhase::Done | TransferPhase::Failed)
    }

    /// Returns whether it has succeeded. A recovery does not wait for its source, which may never
    /// return.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.phase == TransferPhase::Done
            || (self.phase == TransferPhase::Retiring && self.operation.is_recovery())
    }

    /// Returns whether its services may still be stopped or get other data.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        !self.has_ended() && self.phase != TransferPhase::Retiring
    }

    /// Returns whether it is a failover of volumes that are all disposable, which needs no copy.
    #[must_use]
    pub fn is_disposal(&self) -> bool {
        self.operation.as_failover().is_some_and(|failover| failover.emptied == self.volumes)
    }

    /// Returns the id of the copy that gets the data which it replaces. That is its own id.
    #[must_use]
    pub fn previous_data(&self) -> CopyId {
        self.id.as_str().into()
    }

    /// Returns the existing copy from which its data comes.
    #[must_use]
    pub fn source_copy(&self) -> Option<&CopyId> {
        match &self.operation {
            TransferOperation::Clone { source_copy, .. } => source_copy.as_ref(),
            TransferOperation::Reinstate { .. } => Some(&self.copy),
            // A failover follows its volumes, and checks its standing copy when it begins.
            _ => None,
        }
    }

    /// Returns the files that the source sends, if the copy is filled in this way.
    #[must_use]
    pub fn origin(&self) -> Option<CopyOrigin> {
        match &self.operation {
            TransferOperation::Move => Some(CopyOrigin::Volumes(CopyConsistency::Stop)),
            TransferOperation::Clone { source_copy: Some(copy), .. } => {
                Some(CopyOrigin::Copy(copy.clone()))
            }
            TransferOperation::StandingCopy { .. }
            | TransferOperation::SafetyPoint
            | TransferOperation::Export
            | TransferOperation::Clone { source_copy: None, .. }
            | TransferOperation::Backup(_) => Some(CopyOrigin::Volumes(self.consistency)),
            TransferOperation::Import { .. }
            | TransferOperation::Dump(_)
            | TransferOperation::Restore(_)
            | TransferOperation::Reinstate { .. }
            | TransferOperation::Failover(_) => None,
        }
    }

    /// Returns the volumes that a clone or an import replaces, one for each of its volumes.
    #[must_use]
    pub fn filled_volumes(&self) -> &[VolumeRef] {
        match &self.operation {
            TransferOperation::Clone { destination, .. } => destination.volumes(),
            TransferOperation::Import { .. } => &self.volumes,
            _ => &[],
        }
    }

    /// Returns the volumes that get new data on the target, one for each of its volumes.
    #[must_use]
    pub fn installed_volumes(&self) -> &[VolumeRef] {
        match &self.operation {
            TransferOperation::Move
            | TransferOperation::Import { .. }
            | TransferOperation::Restore(_)
            | TransferOperation::Reinstate { .. }
            | TransferOperation::Failover(_) => &self.volumes,
            TransferOperation::Clone { destination, .. } => destination.volumes(),
            TransferOperation::StandingCopy { .. }
            | TransferOperation::SafetyPoint
            | TransferOperation::Export
            | TransferOperation::Backup(_)
            | TransferOperation::Dump(_) => &[],
        }
    }

    /// Lists its volumes, and then the volumes that it fills.
    pub fn all_volumes(&self) -> impl Iterator<Item = &VolumeRef> {
        self.volumes.iter().chain(self.filled_volumes())
    }

    /// Returns whether it reads or replaces a volume of another transfer.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.all_volumes().any(|a| other.all_volumes().any(|b| a.name == b.name))
    }

    /// Returns whether a clone or an import has all its data, and turns to the volumes it fills.
    #[must_use]
    pub fn is_filling_volumes(&self) -> bool {
        self.operation.fills_volumes()
            && matches!(self.phase, TransferPhase::Ready | TransferPhase::Installing)
    }

    /// Returns the node and the volumes whose services it stops in this phase or the next.
    #[must_use]
    pub fn interrupted_volumes(&self) -> (&NodeName, &[VolumeRef]) {
        if self.is_filling_volumes() {
            (&self.to, self.filled_volumes())
        } else {
            (&self.from, &self.volumes)
        }
    }

    /// Returns the backup from which a restore fills one of its volumes, and that volume's part of
    /// the backup.
    #[must_use]
    pub fn find_restored(&self, volume: &VolumeRef) -> Option<(&VolumeBackup, &BackedUpVolume)> {
        let TransferOperation::Restore(restore) = &self.operation else { return None };
        let position = self.volumes.iter().position(|restored| restored == volume)?;

        let backups = restore.backups.iter();
        let mut stored =
            backups.flat_map(|backup| backup.volumes.iter().map(move |stored| (backup, stored)));
        stored.nth(position)
    }
}
