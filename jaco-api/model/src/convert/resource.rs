//! Converts volumes and published ports.

use super::{InvalidMessage, parse};
use crate::{model, pb};

impl From<model::VolumeSummary> for pb::VolumeSummary {
    fn from(v: model::VolumeSummary) -> Self {
        Self {
            name: v.name.into(),
            node: v.node.to_string(),
            deployment: v.deployment.to_string(),
            services: v.services.iter().map(ToString::to_string).collect(),
            kept: v.kept,
            external: v.external,
            removing: v.removing,
            ..Self::default()
        }
    }
}
impl TryFrom<pb::VolumeSummary> for model::VolumeSummary {
    type Error = InvalidMessage;
    fn try_from(v: pb::VolumeSummary) -> Result<Self, InvalidMessage> {
        let services = v.services.iter().map(|name| parse("services", name));
        Ok(Self {
            name: v.name.into(),
            node: parse("node", &v.node)?,
            deployment: parse("deployment", &v.deployment)?,
            services: services.collect::<Result<_, _>>()?,
            kept: v.kept,
            external: v.external,
            removing: v.removing,
        })
    }
}

impl From<model::VolumeDetails> for pb::VolumeSummary {
    fn from(v: model::VolumeDetails) -> Self {
        let user = |user: &model::VolumeUser| pb::VolumeUser {
            deployment: user.deployment.to_string(),
            service: user.service.to_string(),
            writes: user.writes,
        };
        Self {
            id: v.id.into(),
            kind: v.kind.to_string(),
            origin: v.origin.to_string(),
            state: v.state.to_string(),
            users: v.users.iter().map(user).collect(),
            size_bytes: v.size_bytes,
            copies: v.copies.into_iter().map(Into::into).collect(),
            backup: v.backup.map(Into::into),
            ..v.summary.into()
        }
    }
}
impl TryFrom<pb::VolumeSummary> for model::VolumeDetails {
    type Error = InvalidMessage;
    /// Derives what an older node does not send, and the values of a newer node that this version does not know.
    fn try_from(v: pb::VolumeSummary) -> Result<Self, InvalidMessage> {
        let derived = Self::from_summary(v.clone().try_into()?);
        if v.id.is_empty() {
            return Ok(derived);
        }
        let user = |user: &pb::VolumeUser| {
            Ok(model::VolumeUser {
                deployment: parse("users", &user.deployment)?,
                service: parse("users", &user.service)?,
                writes: user.writes,
            })
        };
        Ok(Self {
            id: v.id.into(),
            kind: model::VolumeKind::from_name(&v.kind).unwrap_or(derived.kind),
            origin: model::VolumeOrigin::from_name(&v.origin).unwrap_or(derived.origin),
            state: model::VolumeState::from_name(&v.state).unwrap_or(derived.state),
            users: v.users.iter().map(user).collect::<Result<_, InvalidMessage>>()?,
            size_bytes: v.size_bytes,
            copies: v.copies.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            backup: v.backup.map(TryInto::try_into).transpose()?,
            summary: derived.summary,
        })
    }
}

impl From<model::PortSummary> for pb::PortSummary {
    fn from(p: model::PortSummary) -> Self {
        Self {
            port: p.port.into(),
            udp: p.protocol == model::Protocol::Udp,
            deployment: p.deployment.to_string(),
            service: p.service.to_string(),
            target: p.target.into(),
        }
    }
}
impl TryFrom<pb::PortSummary> for model::PortSummary {
    type Error = InvalidMessage;
    fn try_from(p: pb::PortSummary) -> Result<Self, InvalidMessage> {
        let port = |field: &'static str, port: u32| {
            u16::try_from(port).map_err(|_| InvalidMessage::new(field, "is not a port"))
        };
        Ok(Self {
            port: port("port", p.port)?,
            protocol: if p.udp { model::Protocol::Udp } else { model::Protocol::Tcp },
            deployment: parse("deployment", &p.deployment)?,
            service: parse("service", &p.service)?,
            target: port("target", p.target)?,
        })
    }
}
