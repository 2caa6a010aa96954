//! Gives each kind of transfer its own data. Pure.
//!
//! All kinds share one flat row, whose shape is stored and released. Only this module reads the
//! fields that belong to some kinds. The compiler leads a new kind through the matches below.

use std::slice;

use jaco_model::model::{CopyConsistency, TransferKind, VolumeBackup, VolumeRef, VolumeTransfer};

/// The purpose of a transfer, with the data that only this kind has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TransferOperation {
    /// Moves volumes and their services to the target.
    Move,
    /// Updates a standing copy.
    StandingCopy { consistency: CopyConsistency },
    /// Makes a copy for which a new version waits.
    SafetyPoint { consistency: CopyConsistency },
    /// Makes a temporary copy for a download.
    Export { origin: CopyOrigin },
    /// Gives `destinations` the content of as many other volumes.
    Clone { origin: CopyOrigin, destinations: Vec<VolumeRef> },
    /// Gives `destination` the content of an uploaded archive.
    Import { destination: VolumeRef },
    /// Makes a copy, and writes it into a repository.
    Backup { consistency: CopyConsistency },
    /// Writes the output of a command into a repository.
    Dump,
    /// Gives volumes the content of backups.
    Restore(RestorePlan),
    /// Turns a copy or the trash on the target into volumes.
    Reinstate,
    /// Starts the services of a lost node on their standing copy.
    Failover,
}

/// The new data of the volumes of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RestorePlan {
    pub(super) parts: Vec<RestorePart>,
    /// The volumes that start empty.
    pub(super) emptied: Vec<VolumeRef>,
    /// True if damaged files may be left out.
    pub(super) is_partial: bool,
}

/// A backup, and the volumes that it fills. It lists their data in the same order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RestorePart {
    pub(super) backup: VolumeBackup,
    pub(super) volumes: Vec<VolumeRef>,
}

/// The files that a source sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CopyOrigin {
    /// The volumes themselves, with this treatment of their writers.
    Volumes(CopyConsistency),
    /// The copy with this id.
    Copy(String),
}

/// The free space that a target needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SpaceNeed {
    /// None, because the transfer writes no copy.
    Nothing,
    /// The size of the volumes.
    WholeCopy,
    /// The size of the volumes, unless the target has a standing copy that the transfer updates.
    UnlessStandingCopy,
}

/// The need of a target for the images of the services, before it receives their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ImageNeed {
    /// The services stay where they are.
    Nothing,
    /// They may fail over later, but their copy matters more than their images.
    Wanted,
    /// They are about to start there.
    Required,
}

/// The reason why a row does not describe a transfer that can be carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum MalformedTransfer {
    #[error("this version cannot carry out a {0}")]
    UnknownKind(TransferKind),
    #[error("the {0} has no destination")]
    NoDestination(TransferKind),
    #[error("the {0} must have exactly one volume")]
    NotOneVolume(TransferKind),
    #[error("the restore has no backup")]
    NoBackup,
    #[error("the restore has {restored} volumes, but its backup has {stored}")]
    OtherVolumes { restored: usize, stored: usize },
}

impl TransferOperation {
    pub(super) fn from_row(row: &VolumeTransfer) -> Result<Self, MalformedTransfer> {
        let consistency = row.consistency;
        let origin = match &row.source_copy {
            Some(copy) => CopyOrigin::Copy(copy.clone()),
            None => CopyOrigin::Volumes(consistency),
        };

        Ok(match row.kind {
            TransferKind::Move => Self::Move,
            TransferKind::Copy => Self::StandingCopy { consistency },
            TransferKind::Export => Self::Export { origin },
            TransferKind::Clone => Self::Clone { origin, destinations: read_destinations(row)? },
            TransferKind::Import => Self::Import { destination: read_destination(row)? },
            TransferKind::Backup => Self::Backup { consistency },
            TransferKind::Dump => Self::Dump,
            TransferKind::SafetyPoint => Self::SafetyPoint { consistency },
            TransferKind::Restore if row.source_copy.is_some() => Self::Reinstate,
            TransferKind::Restore => Self::Restore(read_restore(row)?),
            TransferKind::Failover => Self::Failover,
            unknown => return Err(MalformedTransfer::UnknownKind(unknown)),
        })
    }

    /// Returns the files that the source sends, if the copy is filled in this way.
    pub(super) fn origin(&self) -> Option<CopyOrigin> {
        match self {
            Self::Move => Some(CopyOrigin::Volumes(CopyConsistency::Stop)),
            Self::StandingCopy { consistency }
            | Self::SafetyPoint { consistency }
            | Self::Backup { consistency } => Some(CopyOrigin::Volumes(*consistency)),
            Self::Export { origin } | Self::Clone { origin, .. } => Some(origin.clone()),
            Self::Import { .. }
            | Self::Dump
            | Self::Restore(_)
            | Self::Reinstate
            | Self::Failover => None,
        }
    }

    /// Returns whether it must work without its source, so that its target leads it.
    pub(super) fn is_recovery(&self) -> bool {
        match self {
            Self::Restore(_) | Self::Reinstate | Self::Failover => true,
            Self::Move
            | Self::StandingCopy { .. }
            | Self::SafetyPoint { .. }
            | Self::Export { .. }
            | Self::Clone { .. }
            | Self::Import { .. }
            | Self::Backup { .. }
            | Self::Dump => false,
        }
    }

    /// Returns whether it writes into a repository.
    pub(super) fn writes_backup(&self) -> bool {
        match self {
            Self::Backup { .. } | Self::Dump => true,
            Self::Move
            | Self::StandingCopy { .. }
            | Self::SafetyPoint { .. }
            | Self::Export { .. }
            | Self::Clone { .. }
            | Self::Import { .. }
            | Self::Restore(_)
            | Self::Reinstate
            | Self::Failover => false,
        }
    }

    /// Lists the volumes that get new data on the target, one for each of the `copied` volumes.
    pub(super) fn list_installed<'a>(&'a self, copied: &'a [VolumeRef]) -> &'a [VolumeRef] {
        match self {
            Self::Move | Self::Restore(_) | Self::Reinstate | Self::Failover => copied,
            Self::Clone { destinations, .. } => destinations,
            Self::Import { destination } => slice::from_ref(destination),
            Self::StandingCopy { .. }
            | Self::SafetyPoint { .. }
            | Self::Export { .. }
            | Self::Backup { .. }
            | Self::Dump => &[],
        }
    }

    pub(super) fn space_need(&self) -> SpaceNeed {
        match self {
            Self::Dump | Self::Reinstate | Self::Failover => SpaceNeed::Nothing,
            Self::Move | Self::Backup { .. } => SpaceNeed::UnlessStandingCopy,
            Self::StandingCopy { .. }
            | Self::SafetyPoint { .. }
            | Self::Export { .. }
            | Self::Clone { .. }
            | Self::Import { .. }
            | Self::Restore(_) => SpaceNeed::WholeCopy,
        }
    }

    /// Returns the need for images. `fails_over` is true if the volumes have a failover policy.
    pub(super) fn image_need(&self, fails_over: bool) -> ImageNeed {
        if *self == Self::Move {
            ImageNeed::Required
        } else if fails_over {
            ImageNeed::Wanted
        } else {
            ImageNeed::Nothing
        }
    }

    /// Returns whether its services stay stopped from the last pass until the switch.
    pub(super) fn keeps_services_stopped(&self) -> bool {
        *self == Self::Move
    }
}

fn read_destination(row: &VolumeTransfer) -> Result<VolumeRef, MalformedTransfer> {
    if row.volumes.len() != 1 {
        return Err(MalformedTransfer::NotOneVolume(row.kind));
    }
    row.destination.clone().ok_or(MalformedTransfer::NoDestination(row.kind))
}

fn read_destinations(row: &VolumeTransfer) -> Result<Vec<VolumeRef>, MalformedTransfer> {
    if row.volumes.len() > 1 && row.destinations.len() == row.volumes.len() {
        return Ok(row.destinations.clone());
    }
    Ok(vec![read_destination(row)?])
}

fn read_restore(row: &VolumeTransfer) -> Result<RestorePlan, MalformedTransfer> {
    if row.backup.is_none() && row.emptied.is_empty() {
        return Err(MalformedTransfer::NoBackup);
    }

    let restored = row.volumes.len().saturating_sub(row.emptied.len());
    let stored = row.list_backups().map(|backup| backup.volumes.len()).sum();
    if restored != stored {
        return Err(MalformedTransfer::OtherVolumes { restored, stored });
    }

    let mut volumes = row.volumes.iter().cloned();
    let parts = row.list_backups().map(|backup| RestorePart {
        backup: backup.clone(),
        volumes: volumes.by_ref().take(backup.volumes.len()).collect(),
    });
    Ok(RestorePlan {
        parts: parts.collect(),
        emptied: row.emptied.clone(),
        is_partial: row.is_partial,
    })
}

#[cfg(test)]
mod tests {
    use super::{MalformedTransfer::*, *};
    use crate::node::transfers::test_rows::{row, volume};

    #[test]
    fn a_row_that_lacks_what_its_kind_needs_is_refused() {
        use TransferKind::{Clone, Import, Restore};
        type Damage = fn(&mut VolumeTransfer);
        let cases: [(TransferKind, Damage, MalformedTransfer); 6] = [
            (Clone, |row| row.destination = None, NoDestination(Clone)),
            (Import, |row| row.destination = None, NoDestination(Import)),
            (Clone, |row| row.volumes.push(volume("logs")), NotOneVolume(Clone)),
            (Import, |row| row.volumes.clear(), NotOneVolume(Import)),
            (Restore, |row| row.backup = None, NoBackup),
            (Restore, |row| row.volumes.clear(), OtherVolumes { restored: 0, stored: 1 }),
        ];

        for (kind, damage, expected) in cases {
            let mut row = row(kind);
            assert!(TransferOperation::from_row(&row).is_ok(), "{kind}");

            damage(&mut row);
            assert_eq!(TransferOperation::from_row(&row), Err(expected));
        }
    }
}
