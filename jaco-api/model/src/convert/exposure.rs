//! Converts the exposure of data. A name from a later version becomes its most cautious meaning.

use super::{InvalidMessage, parse};
use crate::{
    model::{
        ClusterExposure, Drill, DrillResult, DrillStage, ExpectedLoss, Exposure, ProtectionLimit,
        ProtectionStep, RecoveryPoint, RecoverySource, Timestamp, VolumeExposure,
    },
    pb,
};

impl From<Exposure> for pb::Exposure {
    fn from(v: Exposure) -> Self {
        let cluster = pb::ClusterExposure {
            if_node_lost: Some(write_loss(v.cluster.if_node_lost)),
            if_all_lost: Some(write_loss(v.cluster.if_all_lost)),
            next_step: v.cluster.next_step.map(|step| step.to_string()),
        };
        Self {
            volumes: v.volumes.into_iter().map(write_volume).collect(),
            cluster: Some(cluster),
            drills: v.drills.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Exposure> for Exposure {
    type Error = InvalidMessage;
    fn try_from(m: pb::Exposure) -> Result<Self, InvalidMessage> {
        let cluster = m.cluster.unwrap_or_default();
        Ok(Self {
            volumes: m.volumes.into_iter().map(read_volume).collect::<Result<_, _>>()?,
            drills: m.drills.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            cluster: ClusterExposure {
                if_node_lost: read_loss(cluster.if_node_lost)?,
                if_all_lost: read_loss(cluster.if_all_lost)?,
                next_step: cluster.next_step.as_deref().and_then(ProtectionStep::from_name),
            },
        })
    }
}

impl From<Drill> for pb::Drill {
    fn from(v: Drill) -> Self {
        Self {
            deployment: v.deployment.to_string(),
            stage: v.stage.to_string(),
            requested_at: v.requested_at.0,
            result: v.result.map(|result| pb::DrillResult {
                ended_at: result.ended_at.0,
                error: result.error,
                backed_up_at: result.backed_up_at.map(|at| at.0),
                left_out: result.left_out,
            }),
        }
    }
}

impl TryFrom<pb::Drill> for Drill {
    type Error = InvalidMessage;
    fn try_from(m: pb::Drill) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            stage: DrillStage::from_name(&m.stage).unwrap_or_default(),
            requested_at: Timestamp(m.requested_at),
            result: m.result.map(|result| DrillResult {
                ended_at: Timestamp(result.ended_at),
                error: result.error,
                backed_up_at: result.backed_up_at.map(Timestamp),
                left_out: result.left_out,
            }),
        })
    }
}

fn write_volume(v: VolumeExposure) -> pb::VolumeExposure {
    pb::VolumeExposure {
        volume: Some(v.volume.into()),
        node: v.node.map(|node| node.to_string()),
        services: v.services,
        if_node_lost: Some(write_loss(v.if_node_lost)),
        if_all_lost: Some(write_loss(v.if_all_lost)),
        limit: v.limit.map(|limit| limit.to_string()),
        next_step: v.next_step.map(|step| step.to_string()),
    }
}

fn read_volume(m: pb::VolumeExposure) -> Result<VolumeExposure, InvalidMessage> {
    Ok(VolumeExposure {
        volume: m.volume.unwrap_or_default().try_into()?,
        node: m.node.map(|node| parse("node", &node)).transpose()?,
        services: m.services,
        if_node_lost: read_loss(m.if_node_lost)?,
        if_all_lost: read_loss(m.if_all_lost)?,
        limit: m.limit.map(|name| ProtectionLimit::from_name(&name).unwrap_or_default()),
        next_step: m.next_step.as_deref().and_then(ProtectionStep::from_name),
    })
}

fn write_loss(loss: ExpectedLoss) -> pb::ExpectedLoss {
    let extent = match loss {
        ExpectedLoss::Nothing => "nothing",
        ExpectedLoss::Since(_) => "since",
        ExpectedLoss::Everything => "everything",
        ExpectedLoss::Unknown => "unknown",
    };
    let point = loss.recovery_point().map(|point| pb::RecoveryPoint {
        source: point.source.to_string(),
        taken_at: point.taken_at.0,
        node: point.node.as_ref().map(ToString::to_string),
    });
    pb::ExpectedLoss { extent: extent.to_owned(), point }
}

fn read_loss(m: Option<pb::ExpectedLoss>) -> Result<ExpectedLoss, InvalidMessage> {
    let m = m.unwrap_or_default();
    Ok(match (m.extent.as_str(), m.point) {
        ("nothing", _) => ExpectedLoss::Nothing,
        ("since", Some(point)) => ExpectedLoss::Since(RecoveryPoint {
            source: RecoverySource::from_name(&point.source).unwrap_or_default(),
            taken_at: Timestamp(point.taken_at),
            node: point.node.map(|node| parse("node", &node)).transpose()?,
        }),
        ("everything", _) => ExpectedLoss::Everything,
        _ => ExpectedLoss::Unknown,
    })
}
