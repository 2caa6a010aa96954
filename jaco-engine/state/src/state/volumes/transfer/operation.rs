//! The kinds of transfers, each with the data that only it has.

use std::{num::NonZeroU32, ops::Range, slice};

use jaco_model::model::{CopyConsistency, CopyId, Timestamp, VolumeBackup, VolumeRef};

/// The purpose of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransferOperation {
    /// Moves volumes and their services to the target.
    Move,
    /// Updates a standing copy.
    StandingCopy {
        /// True if the writers had stopped when it began, so that the copy gets all their writes.
        is_final: bool,
    },
    /// Makes a copy for which a new version waits.
    SafetyPoint,
    /// Makes a temporary copy for a download.
    Export,
    /// Gives other volumes the content of the transfer's volumes.
    Clone {
        /// The copy that it reads instead of the volumes.
        source_copy: Option<CopyId>,
        /// The volumes that it replaces.
        destination: CloneDestination,
    },
    /// Gives the transfer's only volume the content of an uploaded archive.
    Import {
        /// The number of leading directories that it removes from each path.
        strip_components: Option<NonZeroU32>,
    },
    /// Makes a copy, and writes it into a repository.
    Backup(BackupOperation),
    /// Writes the output of a command into a repository.
    Dump(BackupOperation),
    /// Gives volumes the content of backups.
    Restore(RestoreOperation),
    /// Turns the transfer's copy, which exists on the target or in its trash, into volumes.
    Reinstate {
        /// True if the source was down, so that nobody has seen the data that is replaced.
        has_lost_source: bool,
    },
    /// Starts the services of a lost node on their standing copy.
    Failover(FailoverOperation),
}

/// The volumes that a clone replaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloneDestination {
    /// The volume that an operator has named.
    Volume(VolumeRef),
    /// The volumes of one instant, in the order of the transfer's volumes.
    Group(Vec<VolumeRef>),
}

impl CloneDestination {
    /// Returns one volume for each volume of the transfer.
    #[must_use]
    pub fn volumes(&self) -> &[VolumeRef] {
        match self {
            Self::Volume(volume) => slice::from_ref(volume),
            Self::Group(volumes) => volumes,
        }
    }
}

/// The data of a transfer that writes files or a dump into a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupOperation {
    /// The names of the volumes that go into the backup; empty for all that have backups of files.
    /// A standing copy may have more.
    pub archived: Vec<String>,
    /// True if an operator has started it.
    pub is_manual: bool,
    /// The backup, once it has been written and read back.
    pub written: Option<Box<VolumeBackup>>,
}

/// The data of a transfer that reads backups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreOperation {
    /// The backups. Together, they list the data of the transfer's volumes in the same order.
    pub backups: Vec<VolumeBackup>,
    /// The last volumes of the transfer, which were lost without a backup and start empty.
    pub emptied: Vec<VolumeRef>,
    /// True if damaged files may be left out.
    pub is_partial: bool,
    /// True if it is part of the restore of an application, whose clients get the maintenance page
    /// meanwhile.
    pub holds_clients: bool,
    /// True if the source was down, so that nobody has seen the data that is replaced.
    pub has_lost_source: bool,
}

/// The data of a failover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailoverOperation {
    /// The last volumes of the transfer, which are disposable and start empty.
    pub emptied: Vec<VolumeRef>,
    /// True if the source was down, so that nobody has seen the data that is replaced.
    pub has_lost_source: bool,
    /// True if a volume has vanished on the source.
    pub has_vanished_source: bool,
    /// The period of writes that was announced as lost, if nobody has seen the old writers stop.
    pub assumed_loss: Option<Range<Timestamp>>,
}

/// The files that a source sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyOrigin {
    /// The volumes themselves, with this treatment of their writers.
    Volumes(CopyConsistency),
    /// An existing copy.
    Copy(CopyId),
}

impl TransferOperation {
    /// Returns whether it is a move.
    #[must_use]
    pub const fn is_move(&self) -> bool {
        matches!(self, Self::Move)
    }

    /// Returns whether it updates a standing copy and does nothing else.
    #[must_use]
    pub const fn is_standing_copy(&self) -> bool {
        matches!(self, Self::StandingCopy { .. })
    }

    /// Returns whether it updates a standing copy whose writers have stopped.
    #[must_use]
    pub const fn is_final_update(&self) -> bool {
        matches!(self, Self::StandingCopy { is_final: true })
    }

    /// Returns whether it makes a copy for a safety point.
    #[must_use]
    pub const fn is_safety_point(&self) -> bool {
        matches!(self, Self::SafetyPoint)
    }

    /// Returns whether it restores backups, a copy or the trash.
    #[must_use]
    pub const fn is_restore(&self) -> bool {
        matches!(self, Self::Restore(_) | Self::Reinstate { .. })
    }

    /// Returns whether it is a failover.
    #[must_use]
    pub const fn is_failover(&self) -> bool {
        matches!(self, Self::Failover(_))
    }

    /// Returns whether it replaces the data of its source. It must work without that node, so its
    /// target leads it.
    #[must_use]
    pub const fn is_recovery(&self) -> bool {
        self.is_restore() || self.is_failover()
    }

    /// Returns whether it puts data from elsewhere into volumes that stay on their node.
    #[must_use]
    pub const fn fills_volumes(&self) -> bool {
        matches!(self, Self::Clone { .. } | Self::Import { .. })
    }

    /// Returns whether it writes into a repository.
    #[must_use]
    pub const fn writes_backup(&self) -> bool {
        self.as_backup().is_some()
    }

    /// Returns whether the clients of its application get the maintenance page.
    #[must_use]
    pub const fn holds_clients(&self) -> bool {
        matches!(self, Self::Restore(RestoreOperation { holds_clients: true, .. }))
    }

    /// Returns the data of a backup or a dump.
    #[must_use]
    pub const fn as_backup(&self) -> Option<&BackupOperation> {
        match self {
            Self::Backup(backup) | Self::Dump(backup) => Some(backup),
            _ => None,
        }
    }

    /// Returns the data of a backup or a dump for a change.
    pub const fn as_backup_mut(&mut self) -> Option<&mut BackupOperation> {
        match self {
            Self::Backup(backup) | Self::Dump(backup) => Some(backup),
            _ => None,
        }
    }

    /// Returns the data of a failover.
    #[must_use]
    pub const fn as_failover(&self) -> Option<&FailoverOperation> {
        match self {
            Self::Failover(failover) => Some(failover),
            _ => None,
        }
    }

    /// Returns the backups that a restore reads, or the backup that has been written.
    #[must_use]
    pub fn backups(&self) -> &[VolumeBackup] {
        match self {
            Self::Restore(restore) => &restore.backups,
            Self::Backup(backup) | Self::Dump(backup) => {
                backup.written.as_deref().map_or(&[], slice::from_ref)
            }
            _ => &[],
        }
    }

    /// Returns the volumes of a recovery that start empty.
    #[must_use]
    pub fn emptied(&self) -> &[VolumeRef] {
        match self {
            Self::Restore(restore) => &restore.emptied,
            Self::Failover(failover) => &failover.emptied,
            _ => &[],
        }
    }

    /// Returns the period of writes that a failover has announced as lost without proof.
    #[must_use]
    pub fn assumed_loss(&self) -> Option<&Range<Timestamp>> {
        self.as_failover()?.assumed_loss.as_ref()
    }

    /// Lets the loss that a failover has announced stand.
    pub(crate) fn confirm_loss(&mut self) {
        if let Self::Failover(failover) = self {
            failover.assumed_loss = None;
        }
    }

    /// Returns whether the source of a recovery was down at any of its steps.
    #[must_use]
    pub const fn has_lost_source(&self) -> bool {
        match self {
            Self::Restore(RestoreOperation { has_lost_source, .. })
            | Self::Reinstate { has_lost_source }
            | Self::Failover(FailoverOperation { has_lost_source, .. }) => *has_lost_source,
            _ => false,
        }
    }

    /// Records that the source is down, if it is a recovery.
    pub(crate) const fn note_lost_source(&mut self) {
        if let Self::Restore(RestoreOperation { has_lost_source, .. })
        | Self::Reinstate { has_lost_source }
        | Self::Failover(FailoverOperation { has_lost_source, .. }) = self
        {
            *has_lost_source = true;
        }
    }
}
