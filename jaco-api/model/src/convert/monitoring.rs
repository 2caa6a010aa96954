//! Converts problems, explanations, usage and notification targets.
//!
//! Values of newer versions are tolerated.

use std::collections::BTreeMap;

use super::millis;
use crate::{
    model::{
        ClusterProblem, Explanation, NotificationFilter, NotificationTarget, ProblemKind, Span,
        Timestamp, UsageHistory, UsagePoint, UsageSeries,
    },
    pb,
};

/// The number of values that a message has for each point of a series.
const VALUES_PER_POINT: usize = 7;

impl From<ClusterProblem> for pb::ClusterProblem {
    fn from(problem: ClusterProblem) -> Self {
        Self {
            id: problem.id,
            kind: problem.kind.to_string(),
            critical: problem.is_critical,
            title: problem.title,
            cause: problem.cause,
            since: problem.since.0,
            deployments: problem.deployments.iter().map(ToString::to_string).collect(),
            effects: problem.effects,
            last_output: problem.last_output,
            command: problem.command,
            remedies: problem.remedies.into_iter().map(Into::into).collect(),
            effect_ids: problem.effect_ids.into_iter().collect(),
            preview: problem.is_preview,
            recovered_at: millis(problem.recovered_at),
            ended_at: millis(problem.ended_at),
            silenced_until: millis(problem.silenced_until),
        }
    }
}

impl From<pb::ClusterProblem> for ClusterProblem {
    fn from(message: pb::ClusterProblem) -> Self {
        Self {
            id: message.id,
            kind: ProblemKind::from_name(&message.kind).unwrap_or(ProblemKind::Other),
            is_critical: message.critical,
            title: message.title,
            cause: message.cause,
            since: Timestamp(message.since),
            deployments: message.deployments.iter().flat_map(|name| name.parse()).collect(),
            effects: message.effects,
            last_output: message.last_output,
            command: message.command,
            remedies: message.remedies.into_iter().map(Into::into).collect(),
            effect_ids: message.effect_ids.into_iter().collect(),
            is_preview: message.preview,
            recovered_at: message.recovered_at.map(Timestamp),
            ended_at: message.ended_at.map(Timestamp),
            silenced_until: message.silenced_until.map(Timestamp),
        }
    }
}

impl From<Explanation> for pb::Explanation {
    fn from(explanation: Explanation) -> Self {
        let Explanation { subject, state, placement, waits_for, happened, next } = explanation;
        Self { subject, state, placement, waits_for, happened, next }
    }
}

impl From<pb::Explanation> for Explanation {
    fn from(message: pb::Explanation) -> Self {
        let pb::Explanation { subject, state, placement, waits_for, happened, next } = message;
        Self { subject, state, placement, waits_for, happened, next }
    }
}

/// Returns the values of a point, which are NaN if nothing was recorded.
fn write_point(point: Option<UsagePoint>) -> [f32; VALUES_PER_POINT] {
    point.map_or([f32::NAN; VALUES_PER_POINT], UsagePoint::to_array)
}

fn read_point(values: [f32; VALUES_PER_POINT]) -> Option<UsagePoint> {
    let is_recorded = values.iter().all(|value| value.is_finite());
    if is_recorded { Some(values.into()) } else { None }
}

impl From<UsageSeries> for pb::UsageSeries {
    fn from(series: UsageSeries) -> Self {
        Self {
            values: series.points.into_iter().flat_map(write_point).collect(),
            cpu_limit_millis: series.cpu_limit_millis,
            memory_limit_bytes: series.memory_limit_bytes,
        }
    }
}

impl From<pb::UsageSeries> for UsageSeries {
    fn from(message: pb::UsageSeries) -> Self {
        let (points, _incomplete) = message.values.as_chunks::<VALUES_PER_POINT>();
        Self {
            points: points.iter().copied().map(read_point).collect(),
            cpu_limit_millis: message.cpu_limit_millis,
            memory_limit_bytes: message.memory_limit_bytes,
        }
    }
}

fn convert_values<A, B: From<A>>(map: BTreeMap<String, A>) -> BTreeMap<String, B> {
    map.into_iter().map(|(name, value)| (name, value.into())).collect()
}

impl From<UsageHistory> for pb::UsageHistory {
    fn from(history: UsageHistory) -> Self {
        Self {
            start: history.start.0,
            step_ms: history.step.0,
            nodes: convert_values(history.nodes),
            services: convert_values(history.services),
            missing_nodes: history.missing_nodes,
            sites: convert_values(history.sites),
            disks: history.disks,
        }
    }
}

impl From<pb::UsageHistory> for UsageHistory {
    fn from(message: pb::UsageHistory) -> Self {
        Self {
            start: Timestamp(message.start),
            step: Span(message.step_ms),
            nodes: convert_values(message.nodes),
            services: convert_values(message.services),
            missing_nodes: message.missing_nodes,
            sites: convert_values(message.sites),
            disks: message.disks,
        }
    }
}

impl From<pb::NotificationTarget> for NotificationTarget {
    fn from(message: pb::NotificationTarget) -> Self {
        let pb::NotificationTarget { name, kind, host, pending, error, filter } = message;
        let filter = filter.unwrap_or_default().into();
        Self { name, kind: kind.parse().unwrap_or_default(), host, pending, error, filter }
    }
}

impl From<NotificationFilter> for pb::NotificationFilter {
    fn from(filter: NotificationFilter) -> Self {
        let NotificationFilter { deployments, critical_only, previews, deploys } = filter;
        Self { deployments, critical_only, previews, deploys }
    }
}

impl From<pb::NotificationFilter> for NotificationFilter {
    fn from(message: pb::NotificationFilter) -> Self {
        let pb::NotificationFilter { deployments, critical_only, previews, deploys } = message;
        Self { deployments, critical_only, previews, deploys }
    }
}
