//! Converts the histories of data.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{DirectoryIdentity, Timestamp},
    pb::{self, data_history_row},
};

use super::{Row, enumeration, from_json, json, named_keys, optional, required, text_keys};
use crate::state::{DataHistory, DataWriter, RestoreCheck, SavedVersion};

impl Row for DataHistory {
    type Message = pb::DataHistoryRow;
    fn write(&self) -> pb::DataHistoryRow {
        pb::DataHistoryRow {
            lineage: self.lineage.clone(),
            position: self.position,
            volume: Some(self.volume.clone().into()),
            node: self.node.to_string(),
            location: self.location.clone(),
            writers: self.writers.iter().map(Row::write).collect(),
            written_at: self.written_at.0,
            images: text_keys(&self.images, String::clone),
            revision: self.revision,
            from_commit: self.is_from_commit,
            rejected: self.rejected.iter().cloned().collect(),
            saved: self.saved.iter().map(Row::write).collect(),
            protection: Some(pb::ProtectionRow {
                policy: json(&self.policy),
                ..Default::default()
            }),
            lasting: self.is_lasting,
            deleted_by: self.deleted_by.as_ref().map(ToString::to_string),
            forgotten: self.is_forgotten,
            backup: self.backup.as_deref().map(Row::write),
        }
    }
    fn read(m: pb::DataHistoryRow) -> Result<Self, InvalidMessage> {
        Ok(Self {
            lineage: m.lineage,
            position: m.position,
            volume: required("volume", m.volume)?.try_into()?,
            node: parse("node", &m.node)?,
            location: m.location,
            writers: m.writers.into_iter().map(Row::read).collect::<Result<_, _>>()?,
            written_at: Timestamp(m.written_at),
            images: named_keys("images", m.images, Ok)?,
            revision: m.revision,
            is_from_commit: m.from_commit,
            rejected: m.rejected.into_iter().collect(),
            saved: m.saved.into_iter().map(Row::read).collect::<Result<_, _>>()?,
            policy: from_json("policy", &required("protection", m.protection)?.policy)?,
            is_lasting: m.lasting,
            deleted_by: m.deleted_by.map(|name| parse("deleted_by", &name)).transpose()?,
            is_forgotten: m.forgotten,
            backup: optional(m.backup)?.map(Box::new),
        })
    }
}

impl Row for DataWriter {
    type Message = data_history_row::Writer;
    fn write(&self) -> Self::Message {
        data_history_row::Writer {
            service: self.service.to_string(),
            target: self.target.clone(),
            pgdata: self.pgdata.clone(),
            image: self.image.clone(),
            since: self.since.0,
        }
    }
    fn read(m: Self::Message) -> Result<Self, InvalidMessage> {
        Ok(Self {
            service: parse("service", &m.service)?,
            target: m.target,
            pgdata: m.pgdata,
            image: m.image,
            since: Timestamp(m.since),
        })
    }
}

impl Row for SavedVersion {
    type Message = data_history_row::SavedVersion;
    fn write(&self) -> Self::Message {
        data_history_row::SavedVersion {
            copy: self.copy.to_string(),
            taken_at: self.taken_at.0,
            images: text_keys(&self.images, String::clone),
        }
    }
    fn read(m: Self::Message) -> Result<Self, InvalidMessage> {
        let images = named_keys("images", m.images, Ok)?;
        Ok(Self { copy: m.copy.into(), taken_at: Timestamp(m.taken_at), images })
    }
}

impl Row for DirectoryIdentity {
    type Message = pb::DirectoryIdentity;
    fn write(&self) -> pb::DirectoryIdentity {
        let Self { path, inode, created_at } = self.clone();
        pb::DirectoryIdentity { path, inode, created_at }
    }
    fn read(m: pb::DirectoryIdentity) -> Result<Self, InvalidMessage> {
        Ok(Self { path: m.path, inode: m.inode, created_at: m.created_at })
    }
}

impl Row for RestoreCheck {
    type Message = i32;
    fn write(&self) -> i32 {
        let stored = match self {
            Self::Passed => pb::RestoreCheck::Passed,
            Self::Due => pb::RestoreCheck::Due,
            Self::Ahead => pb::RestoreCheck::Ahead,
        };
        stored.into()
    }
    fn read(number: i32) -> Result<Self, InvalidMessage> {
        Ok(match enumeration("check", number)? {
            pb::RestoreCheck::Passed => Self::Passed,
            pb::RestoreCheck::Due => Self::Due,
            pb::RestoreCheck::Ahead => Self::Ahead,
        })
    }
}
