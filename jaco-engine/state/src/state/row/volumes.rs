//! Converts volumes and losses of data.

use std::sync::Arc;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        DeploymentName, NodeId, ServiceName, Timestamp, Volume, VolumeBackupStatus, VolumeCopy,
    },
    pb,
};

use super::{Row, digest, enumeration, from_json, json, optional};
use crate::state::{
    DataLoss, Disposal, ReplicaVolume, StorageCondition, Tombstone, Transfer, VolumeProtection,
    VolumeRecord,
};

impl Row for ReplicaVolume {
    type Message = pb::ReplicaVolumeRow;
    fn write(&self) -> pb::ReplicaVolumeRow {
        pb::ReplicaVolumeRow {
            replica: self.replica.to_string(),
            path: self.path.clone(),
            name: self.name.to_string(),
            node: self.node.0,
        }
    }
    fn read(m: pb::ReplicaVolumeRow) -> Result<Self, InvalidMessage> {
        let replica = parse("replica", &m.replica)?;
        Ok(Self { replica, path: m.path, name: m.name.into(), node: NodeId(m.node) })
    }
}

impl Row for VolumeRecord {
    type Message = pb::VolumeRow;
    fn write(&self) -> pb::VolumeRow {
        pb::VolumeRow {
            name: self.volume.name.to_string(),
            node: self.volume.node.0,
            deployment: self.volume.deployment.to_string(),
            external: self.volume.external,
            removing: self.volume.removing,
            key: self.key.clone(),
            adopted: self.adopted,
            confirmed: self.confirmed,
            spare: self.spare,
            lineage: self.lineage.clone().map(Into::into),
            marked: self.is_marked,
            condition: self.condition.write(),
            deleted_by: self.disposal.deleted_by.as_ref().map(ToString::to_string),
            purged: self.disposal.is_purged,
            trash: self.disposal.trash.clone().map(Into::into),
            provisional: self.is_provisional,
            directory: self.directory.as_ref().map(Row::write),
            check: self.check.write(),
            set_aside: self.disposal.is_set_aside,
        }
    }
    fn read(m: pb::VolumeRow) -> Result<Self, InvalidMessage> {
        let volume = Arc::new(Volume {
            name: m.name.into(),
            node: NodeId(m.node),
            deployment: parse("deployment", &m.deployment)?,
            external: m.external,
            removing: m.removing,
        });
        Ok(Self {
            volume,
            key: m.key,
            adopted: m.adopted,
            confirmed: m.confirmed,
            spare: m.spare,
            lineage: m.lineage.map(TryInto::try_into).transpose()?,
            is_marked: m.marked,
            condition: Row::read(m.condition)?,
            is_provisional: m.provisional,
            directory: optional(m.directory)?,
            check: Row::read(m.check)?,
            disposal: Disposal {
                deleted_by: m
                    .deleted_by
                    .map(|identity| parse("deleted_by", &identity))
                    .transpose()?,
                is_purged: m.purged,
                is_set_aside: m.set_aside,
                trash: m.trash.map(Into::into),
            },
        })
    }
}

impl Row for StorageCondition {
    type Message = i32;
    fn write(&self) -> i32 {
        let stored = match self {
            Self::Present => pb::StorageCondition::Present,
            Self::Uncopyable => pb::StorageCondition::Uncopyable,
            Self::Missing => pb::StorageCondition::Missing,
            Self::Bound => pb::StorageCondition::Bound,
            Self::Memory => pb::StorageCondition::Memory,
        };
        stored.into()
    }
    fn read(number: i32) -> Result<Self, InvalidMessage> {
        Ok(match enumeration("condition", number)? {
            pb::StorageCondition::Present => Self::Present,
            pb::StorageCondition::Uncopyable => Self::Uncopyable,
            pb::StorageCondition::Missing => Self::Missing,
            pb::StorageCondition::Bound => Self::Bound,
            pb::StorageCondition::Memory => Self::Memory,
        })
    }
}

impl Row for Tombstone {
    type Message = pb::TombstoneRow;
    fn write(&self) -> pb::TombstoneRow {
        pb::TombstoneRow {
            node: self.node.to_string(),
            directory: self.directory.to_string(),
            cause: self.cause.to_string(),
        }
    }
    fn read(m: pb::TombstoneRow) -> Result<Self, InvalidMessage> {
        Ok(Self {
            node: parse("node", &m.node)?,
            directory: m.directory.into(),
            cause: parse("cause", &m.cause)?,
        })
    }
}

impl Row for VolumeProtection {
    type Message = pb::ProtectionRow;
    fn write(&self) -> pb::ProtectionRow {
        pb::ProtectionRow {
            deployment: self.deployment.to_string(),
            name: self.name.to_string(),
            policy: json(&self.policy),
            writers: self.writers.iter().map(ToString::to_string).collect(),
            alias: self.alias.clone().map(Into::into),
        }
    }
    fn read(m: pb::ProtectionRow) -> Result<Self, InvalidMessage> {
        let writers = m.writers.iter().map(|writer| parse("writers", writer));
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            policy: from_json("policy", &m.policy)?,
            writers: writers.collect::<Result<_, _>>()?,
            alias: m.alias.map(Into::into),
            name: m.name.into(),
        })
    }
}

impl Row for ((DeploymentName, ServiceName), DataLoss) {
    type Message = pb::DataLossRow;
    fn write(&self) -> pb::DataLossRow {
        let ((deployment, service), loss) = self;
        pb::DataLossRow {
            deployment: deployment.to_string(),
            service: service.to_string(),
            description: loss.description.clone(),
            container: loss.successor.map(|(container, _)| container.0.to_vec()),
            epoch: loss.successor.map_or(0, |(_, epoch)| epoch),
            at: loss.at.0,
            intact_on: loss.intact_on.map(|node| node.0),
        }
    }
    fn read(m: pb::DataLossRow) -> Result<Self, InvalidMessage> {
        let container = m.container.map(|bytes| digest("container", &bytes)).transpose()?;
        let successor = container.map(|container| (container, m.epoch));
        let loss = DataLoss {
            description: m.description,
            at: Timestamp(m.at),
            successor,
            intact_on: m.intact_on.map(NodeId),
        };
        Ok(((parse("deployment", &m.deployment)?, parse("service", &m.service)?), loss))
    }
}

impl Row for Transfer {
    type Message = pb::VolumeTransfer;
    fn write(&self) -> pb::VolumeTransfer {
        self.clone().into()
    }
    fn read(m: pb::VolumeTransfer) -> Result<Self, InvalidMessage> {
        m.try_into()
    }
}

impl Row for VolumeCopy {
    type Message = pb::VolumeCopy;
    fn write(&self) -> pb::VolumeCopy {
        self.clone().into()
    }
    fn read(m: pb::VolumeCopy) -> Result<Self, InvalidMessage> {
        m.try_into()
    }
}

impl Row for VolumeBackupStatus {
    type Message = pb::VolumeBackupStatus;
    fn write(&self) -> pb::VolumeBackupStatus {
        self.clone().into()
    }
    fn read(m: pb::VolumeBackupStatus) -> Result<Self, InvalidMessage> {
        m.try_into()
    }
}
