//! Converts backups of volumes.

use super::{
    InvalidMessage, millis, parse,
    transfer::{read_lineages, write_lineages},
};
use crate::{
    model::{
        BackedUpVolume, BackupCoverage, ProtectionGap, SucceedingBackup, Timestamp, VolumeBackup,
        VolumeBackupStatus,
    },
    pb,
};

impl From<VolumeBackup> for pb::VolumeBackup {
    fn from(v: VolumeBackup) -> Self {
        Self {
            id: v.id,
            taken_at: v.taken_at.0,
            dump: v.is_dump,
            consistency: v.consistency.to_string(),
            volumes: v.volumes.into_iter().map(Into::into).collect(),
            added_bytes: v.added_bytes,
            images: v.images,
            repository: v.repository,
            lineages: write_lineages(v.lineages),
            manual: v.is_manual,
            kept: v.is_kept,
            damaged: v.is_damaged,
            on_network: v.is_on_network,
            sequence: v.sequence,
            node: v.node.map(|node| node.to_string()),
        }
    }
}

impl TryFrom<pb::VolumeBackup> for VolumeBackup {
    type Error = InvalidMessage;
    fn try_from(m: pb::VolumeBackup) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id,
            taken_at: Timestamp(m.taken_at),
            is_dump: m.dump,
            consistency: parse("consistency", &m.consistency)?,
            volumes: m.volumes.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            added_bytes: m.added_bytes,
            images: m.images,
            repository: m.repository,
            lineages: read_lineages(m.lineages)?,
            is_manual: m.manual,
            is_kept: m.kept,
            is_damaged: m.damaged,
            is_on_network: m.on_network,
            sequence: m.sequence,
            node: m.node.map(|node| parse("node", &node)).transpose()?,
        })
    }
}

impl From<BackedUpVolume> for pb::BackedUpVolume {
    fn from(v: BackedUpVolume) -> Self {
        Self { volume: Some(v.volume.into()), path: v.path, bytes: v.bytes }
    }
}

impl TryFrom<pb::BackedUpVolume> for BackedUpVolume {
    type Error = InvalidMessage;
    fn try_from(m: pb::BackedUpVolume) -> Result<Self, InvalidMessage> {
        Ok(Self { volume: m.volume.unwrap_or_default().try_into()?, path: m.path, bytes: m.bytes })
    }
}

impl From<VolumeBackupStatus> for pb::VolumeBackupStatus {
    fn from(v: VolumeBackupStatus) -> Self {
        Self {
            volume: Some(v.volume.into()),
            taken_at: millis(v.taken_at),
            bytes: v.bytes,
            node: v.node.map(|node| node.to_string()),
            count: v.count,
            attempted_at: v.attempted_at.0,
            error: v.error,
            warning: v.warning,
            awaited_by: v.awaited_by,
            lineage: v.lineage.map(Into::into),
            repository: v.repository,
            dump: v.is_dump,
            on_network: v.is_on_network,
            successor: v.successor.map(|successor| (*successor).into()),
            coverage: v.coverage.map(|coverage| pb::BackupCoverage {
                lineage: coverage.lineage,
                taken_at: coverage.taken_at.0,
            }),
        }
    }
}

impl TryFrom<pb::VolumeBackupStatus> for VolumeBackupStatus {
    type Error = InvalidMessage;
    fn try_from(m: pb::VolumeBackupStatus) -> Result<Self, InvalidMessage> {
        Ok(Self {
            volume: m.volume.unwrap_or_default().try_into()?,
            taken_at: m.taken_at.map(Timestamp),
            bytes: m.bytes,
            node: m.node.map(|node| parse("node", &node)).transpose()?,
            count: m.count,
            attempted_at: Timestamp(m.attempted_at),
            error: m.error,
            warning: m.warning,
            awaited_by: m.awaited_by,
            lineage: m.lineage.map(TryInto::try_into).transpose()?,
            repository: m.repository,
            is_dump: m.dump,
            is_on_network: m.on_network,
            successor: m.successor.map(TryInto::try_into).transpose()?.map(Box::new),
            coverage: m.coverage.map(|coverage| BackupCoverage {
                lineage: coverage.lineage,
                taken_at: Timestamp(coverage.taken_at),
            }),
        })
    }
}

impl From<SucceedingBackup> for pb::SucceedingBackup {
    fn from(v: SucceedingBackup) -> Self {
        Self {
            id: v.id,
            taken_at: v.taken_at.0,
            lineage: Some(v.lineage.into()),
            replaced: v.replaced,
        }
    }
}

impl TryFrom<pb::SucceedingBackup> for SucceedingBackup {
    type Error = InvalidMessage;
    fn try_from(m: pb::SucceedingBackup) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id,
            taken_at: Timestamp(m.taken_at),
            lineage: m.lineage.unwrap_or_default().try_into()?,
            replaced: m.replaced,
        })
    }
}

impl From<ProtectionGap> for pb::ProtectionGap {
    fn from(v: ProtectionGap) -> Self {
        Self { volume: Some(v.volume.into()), problem: v.problem }
    }
}

impl TryFrom<pb::ProtectionGap> for ProtectionGap {
    type Error = InvalidMessage;
    fn try_from(m: pb::ProtectionGap) -> Result<Self, InvalidMessage> {
        Ok(Self { volume: m.volume.unwrap_or_default().try_into()?, problem: m.problem })
    }
}
