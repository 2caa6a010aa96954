//! Converts the commands that record volumes to and from their entries in the log.

use jaco_model::{
    convert::{InvalidMessage, convert_entries},
    model::NodeId,
    pb,
};

use super::{AdoptVolumes, ApplyWithVolumes, ForgetVolume, RecordVolumes};
use crate::{
    command::ApplyDeployment,
    state::{
        VolumeRecord,
        row::{Row, digest, from_json, json, optional, required},
    },
};

fn write_rows(records: &[VolumeRecord]) -> Vec<pb::VolumeRow> {
    records.iter().map(Row::write).collect()
}

fn read_rows(rows: Vec<pb::VolumeRow>) -> Result<Vec<VolumeRecord>, InvalidMessage> {
    rows.into_iter().map(Row::read).collect()
}

impl Row for ApplyWithVolumes {
    type Message = pb::ApplyWithVolumes;
    fn write(&self) -> pb::ApplyWithVolumes {
        pb::ApplyWithVolumes {
            apply: Some(self.apply.write()),
            volumes: write_rows(&self.volumes),
            aliases: convert_entries(self.aliases.clone()),
            basis: self.basis.0.to_vec(),
            inactive: self.inactive.as_ref().map(Row::write),
            preview: self.preview.as_ref().map(json),
            source: self.source.as_ref().map(json),
            safety_point: self.safety_point.as_ref().map(json),
            earlier: self.earlier.iter().map(Row::write).collect(),
            translated_with: self.translated_with.map(|digest| digest.0.to_vec()),
        }
    }
    fn read(m: pb::ApplyWithVolumes) -> Result<Self, InvalidMessage> {
        Ok(Self {
            apply: ApplyDeployment::read(required("apply", m.apply)?)?,
            volumes: read_rows(m.volumes)?,
            aliases: convert_entries(m.aliases),
            basis: digest("basis", &m.basis)?,
            inactive: optional(m.inactive)?,
            earlier: m.earlier.into_iter().map(Row::read).collect::<Result<_, _>>()?,
            preview: m.preview.map(|spec| from_json("preview", &spec)).transpose()?,
            source: m.source.map(|source| from_json("source", &source)).transpose()?,
            safety_point: m
                .safety_point
                .map(|json| from_json("safety_point", &json))
                .transpose()?,
            translated_with: m
                .translated_with
                .map(|bytes| digest("translated_with", &bytes))
                .transpose()?,
        })
    }
}

impl Row for RecordVolumes {
    type Message = pb::RecordVolumes;
    fn write(&self) -> pb::RecordVolumes {
        pb::RecordVolumes {
            node: self.node.0,
            found: write_rows(&self.found),
            confirmed: convert_entries(self.confirmed.clone()),
            is_inventory: self.is_inventory,
        }
    }
    fn read(m: pb::RecordVolumes) -> Result<Self, InvalidMessage> {
        Ok(Self {
            node: NodeId(m.node),
            found: read_rows(m.found)?,
            confirmed: convert_entries(m.confirmed),
            is_inventory: m.is_inventory,
        })
    }
}

impl Row for AdoptVolumes {
    type Message = pb::AdoptVolumes;
    fn write(&self) -> pb::AdoptVolumes {
        pb::AdoptVolumes { volumes: write_rows(&self.volumes) }
    }
    fn read(m: pb::AdoptVolumes) -> Result<Self, InvalidMessage> {
        Ok(Self { volumes: read_rows(m.volumes)? })
    }
}

impl Row for ForgetVolume {
    type Message = pb::ForgetVolume;
    fn write(&self) -> pb::ForgetVolume {
        pb::ForgetVolume {
            name: self.name.to_string(),
            node: self.node.0,
            is_present: self.is_present,
        }
    }
    fn read(m: pb::ForgetVolume) -> Result<Self, InvalidMessage> {
        Ok(Self { name: m.name.into(), node: NodeId(m.node), is_present: m.is_present })
    }
}
