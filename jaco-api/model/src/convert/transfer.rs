//! Converts transfers and copies of volumes.

use std::{collections::BTreeMap, num::NonZeroU32};

use super::{InvalidMessage, millis, parse};
use crate::{
    model::{
        Lineage, Lineages, Span, StandbyStatus, Timestamp, VolumeCopy, VolumeRef, VolumeTransfer,
        WriterStatus,
    },
    pb,
};

impl From<VolumeRef> for pb::VolumeRef {
    fn from(v: VolumeRef) -> Self {
        Self { id: v.id.into(), name: v.name.into(), deployment: v.deployment.to_string() }
    }
}

impl TryFrom<pb::VolumeRef> for VolumeRef {
    type Error = InvalidMessage;
    fn try_from(m: pb::VolumeRef) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id.into(),
            name: m.name.into(),
            deployment: parse("deployment", &m.deployment)?,
        })
    }
}

impl From<Lineage> for pb::Lineage {
    fn from(v: Lineage) -> Self {
        Self {
            id: v.id,
            origin: v.origin,
            parent: v.parent,
            began_at: v.began_at.0,
            source: v.source.map(|kind| kind.to_string()),
            creator: v.creator.map(|creator| creator.to_string()),
        }
    }
}

impl TryFrom<pb::Lineage> for Lineage {
    type Error = InvalidMessage;
    fn try_from(m: pb::Lineage) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id,
            origin: m.origin,
            parent: m.parent,
            began_at: Timestamp(m.began_at),
            source: m.source.map(|kind| parse("source", &kind)).transpose()?,
            creator: m.creator.map(|creator| parse("creator", &creator)).transpose()?,
        })
    }
}

pub(super) fn write_lineages(lineages: Lineages) -> BTreeMap<String, pb::Lineage> {
    lineages.0.into_iter().map(|(name, lineage)| (name.into(), lineage.into())).collect()
}

pub(super) fn read_lineages(m: BTreeMap<String, pb::Lineage>) -> Result<Lineages, InvalidMessage> {
    let mut lineages = Lineages::default();
    for (name, lineage) in m {
        lineages.0.insert(name.into(), lineage.try_into()?);
    }
    Ok(lineages)
}

impl From<VolumeTransfer> for pb::VolumeTransfer {
    fn from(v: VolumeTransfer) -> Self {
        Self {
            id: v.id,
            kind: v.kind.to_string(),
            phase: v.phase.to_string(),
            from: v.from.to_string(),
            to: v.to.to_string(),
            volumes: v.volumes.into_iter().map(Into::into).collect(),
            destination: v.destination.map(Into::into),
            source_copy: v.source_copy.map(Into::into),
            copy: v.copy.into(),
            consistency: v.consistency.to_string(),
            services: v.services,
            step: v.step,
            reason: v.reason,
            started_at: v.started_at.0,
            changed_at: v.changed_at.0,
            total_bytes: v.total_bytes,
            sent_bytes: v.sent_bytes,
            expected_downtime_ms: v.expected_downtime.0,
            pause_ms: v.pause.0,
            backup: v.backup.map(|backup| (*backup).into()),
            partial: v.is_partial,
            lineages: write_lineages(v.lineages),
            lost_source: v.has_lost_source,
            strip_components: v.strip_components.map_or(0, NonZeroU32::get),
            archived: v.archived,
            destinations: v.destinations.into_iter().map(Into::into).collect(),
            manual: v.is_manual,
            further_backups: v.further_backups.into_iter().map(Into::into).collect(),
            emptied: v.emptied.into_iter().map(Into::into).collect(),
            holds_clients: v.holds_clients,
            is_final: v.is_final,
            has_vanished_source: v.has_vanished_source,
            assumed_loss_start: v.assumed_loss.as_ref().map(|period| period.start.0),
            assumed_loss_end: v.assumed_loss.as_ref().map(|period| period.end.0),
            warnings: v.warnings,
        }
    }
}

impl TryFrom<pb::VolumeTransfer> for VolumeTransfer {
    type Error = InvalidMessage;
    fn try_from(m: pb::VolumeTransfer) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id,
            kind: parse("kind", &m.kind)?,
            phase: parse("phase", &m.phase)?,
            from: parse("from", &m.from)?,
            to: parse("to", &m.to)?,
            volumes: m.volumes.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            destination: m.destination.map(TryInto::try_into).transpose()?,
            source_copy: m.source_copy.map(Into::into),
            copy: m.copy.into(),
            consistency: parse("consistency", &m.consistency)?,
            services: m.services,
            step: m.step,
            reason: m.reason,
            started_at: Timestamp(m.started_at),
            changed_at: Timestamp(m.changed_at),
            total_bytes: m.total_bytes,
            sent_bytes: m.sent_bytes,
            expected_downtime: Span(m.expected_downtime_ms),
            pause: Span(m.pause_ms),
            backup: m.backup.map(TryInto::try_into).transpose()?.map(Box::new),
            is_partial: m.partial,
            lineages: read_lineages(m.lineages)?,
            has_lost_source: m.lost_source,
            strip_components: NonZeroU32::new(m.strip_components),
            archived: m.archived,
            destinations: m
                .destinations
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            is_manual: m.manual,
            further_backups: m
                .further_backups
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            emptied: m.emptied.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            holds_clients: m.holds_clients,
            is_final: m.is_final,
            has_vanished_source: m.has_vanished_source,
            assumed_loss: m
                .assumed_loss_start
                .zip(m.assumed_loss_end)
                .map(|(start, end)| Timestamp(start)..Timestamp(end)),
            warnings: m.warnings,
        })
    }
}

impl From<StandbyStatus> for pb::StandbyStatus {
    fn from(v: StandbyStatus) -> Self {
        let stopped_at = match v.writers {
            WriterStatus::Stopped { at, .. } => Some(at.0),
            _ => None,
        };

        Self {
            is_unattended: v.writers == WriterStatus::Unattended,
            stop_cause: v.writers.stop_cause().map(|cause| cause.to_string()),
            stopped_at,
            is_copied: v.writers.is_copied(),
            fence_delay_ms: v.fence_delay.map(|delay| delay.0),
            is_suspended: v.is_suspended,
        }
    }
}

impl TryFrom<pb::StandbyStatus> for StandbyStatus {
    type Error = InvalidMessage;
    fn try_from(m: pb::StandbyStatus) -> Result<Self, InvalidMessage> {
        let cause = m.stop_cause.map(|cause| parse("stop_cause", &cause)).transpose()?;
        let writers = match (cause, m.stopped_at) {
            (Some(cause), Some(at)) => {
                WriterStatus::Stopped { cause, at: Timestamp(at), is_copied: m.is_copied }
            }
            (Some(cause), None) => WriterStatus::Stopping(cause),
            (None, _) if m.is_unattended => WriterStatus::Unattended,
            (None, _) => WriterStatus::Running,
        };

        Ok(Self { writers, fence_delay: m.fence_delay_ms.map(Span), is_suspended: m.is_suspended })
    }
}

impl From<VolumeCopy> for pb::VolumeCopy {
    fn from(v: VolumeCopy) -> Self {
        Self {
            id: v.id.into(),
            role: v.role.to_string(),
            node: v.node.to_string(),
            volumes: v.volumes.into_iter().map(Into::into).collect(),
            consistency: v.consistency.to_string(),
            taken_at: millis(v.taken_at),
            attempted_at: v.attempted_at.0,
            expires_at: millis(v.expires_at),
            error: v.error,
            fails_over: v.fails_over,
            standby: (v.standby != StandbyStatus::default()).then(|| v.standby.into()),
            deleted_by: v.deleted_by.map(|identity| identity.to_string()),
            reason: v.reason,
            lineages: write_lineages(v.lineages),
            last_lineages: write_lineages(v.last_lineages),
            was_in_use: v.was_in_use,
        }
    }
}

impl TryFrom<pb::VolumeCopy> for VolumeCopy {
    type Error = InvalidMessage;
    fn try_from(m: pb::VolumeCopy) -> Result<Self, InvalidMessage> {
        Ok(Self {
            id: m.id.into(),
            role: parse("role", &m.role)?,
            node: parse("node", &m.node)?,
            volumes: m.volumes.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            consistency: parse("consistency", &m.consistency)?,
            taken_at: m.taken_at.map(Timestamp),
            attempted_at: Timestamp(m.attempted_at),
            expires_at: m.expires_at.map(Timestamp),
            error: m.error,
            fails_over: m.fails_over,
            standby: m.standby.unwrap_or_default().try_into()?,
            deleted_by: m.deleted_by.map(|identity| parse("deleted_by", &identity)).transpose()?,
            reason: m.reason,
            lineages: read_lineages(m.lineages)?,
            last_lineages: read_lineages(m.last_lineages)?,
            was_in_use: m.was_in_use,
        })
    }
}
