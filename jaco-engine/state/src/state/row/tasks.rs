//! Converts one-off tasks and inactive services.

use jaco_model::{
    convert::{InvalidMessage, parse},
    pb,
};

use super::{Row, digest, required};
use crate::state::{InactiveServices, RevisionContent, TaskDefinition};

impl Row for TaskDefinition {
    type Message = pb::TaskRow;
    fn write(&self) -> pb::TaskRow {
        let content = RevisionContent {
            services: [(self.service.clone(), self.planned.clone())].into(),
            networks: self.networks.clone(),
            ..RevisionContent::default()
        };
        let Self { is_attached, is_manual_run, .. } = *self;
        let exclusive_data = self.exclusive_data.clone();
        pb::TaskRow { content: Some(content.write()), is_attached, is_manual_run, exclusive_data }
    }
    fn read(m: pb::TaskRow) -> Result<Self, InvalidMessage> {
        let pb::TaskRow { content, is_attached, is_manual_run, exclusive_data } = m;
        let RevisionContent { mut services, networks, .. } =
            Row::read(required("content", content)?)?;
        let (service, planned) = required("service", services.pop_first())?;
        Ok(Self { service, planned, networks, is_attached, is_manual_run, exclusive_data })
    }
}

impl Row for InactiveServices {
    type Message = pb::InactiveServicesRow;
    fn write(&self) -> pb::InactiveServicesRow {
        pb::InactiveServicesRow {
            services: self.services.iter().map(ToString::to_string).collect(),
            manifest: Some(self.manifest.write()),
            contents: self.contents.iter().map(|content| content.0.to_vec()).collect(),
            images: self.images.iter().cloned().collect(),
        }
    }
    fn read(m: pb::InactiveServicesRow) -> Result<Self, InvalidMessage> {
        Ok(Self {
            services: m.services.iter().map(|s| parse("service", s)).collect::<Result<_, _>>()?,
            manifest: Row::read(required("manifest", m.manifest)?)?,
            contents: m.contents.iter().map(|c| digest("content", c)).collect::<Result<_, _>>()?,
            images: m.images.into_iter().collect(),
        })
    }
}
