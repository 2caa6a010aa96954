//! Converts problems, explanations, usage and notification targets. Values of newer versions are tolerated.

use std::collections::BTreeMap;

use crate::{
    model::{
        ClusterProblem, Explanation, NotificationTarget, Span, Timestamp, UsageHistory, UsagePoint,
        UsageSeries,
    },
    pb,
};

impl From<ClusterProblem> for pb::ClusterProblem {
    fn from(v: ClusterProblem) -> Self {
        let ClusterProblem { id, title, cause, effects, last_output, command, .. } = v;
        let kind = v.kind.to_string();
        let deployments = v.deployments.iter().map(ToString::to_string).collect();
        Self {
            id,
            kind,
            critical: v.is_critical,
            title,
            cause,
            since: v.since.0,
            deployments,
            effects,
            last_output,
            command,
        }
    }
}

impl From<pb::ClusterProblem> for ClusterProblem {
    fn from(m: pb::ClusterProblem) -> Self {
        let pb::ClusterProblem { id, title, cause, effects, last_output, command, .. } = m;
        let kind = m.kind.parse().unwrap_or_default();
        let deployments = m.deployments.iter().flat_map(|name| name.parse()).collect();
        Self {
            id,
            kind,
            is_critical: m.critical,
            title,
            cause,
            since: Timestamp(m.since),
            deployments,
            effects,
            last_output,
            command,
        }
    }
}

impl From<Explanation> for pb::Explanation {
    fn from(
        Explanation { subject, state, placement, waits_for, happened, next }: Explanation,
    ) -> Self {
        Self { subject, state, placement, waits_for, happened, next }
    }
}

impl From<pb::Explanation> for Explanation {
    fn from(
        pb::Explanation { subject, state, placement, waits_for, happened, next }: pb::Explanation,
    ) -> Self {
        Self { subject, state, placement, waits_for, happened, next }
    }
}

impl From<UsageSeries> for pb::UsageSeries {
    fn from(UsageSeries { points, cpu_limit_millis, memory_limit_bytes }: UsageSeries) -> Self {
        let values = points
            .iter()
            .flat_map(|point| point.map_or([f32::NAN; 7], UsagePoint::to_array))
            .collect();
        Self { values, cpu_limit_millis, memory_limit_bytes }
    }
}

impl From<pb::UsageSeries> for UsageSeries {
    fn from(
        pb::UsageSeries { values, cpu_limit_millis, memory_limit_bytes }: pb::UsageSeries,
    ) -> Self {
        let points = values
            .as_chunks::<7>()
            .0
            .iter()
            .map(|all| all.iter().all(|value| value.is_finite()).then(|| (*all).into()));
        Self { points: points.collect(), cpu_limit_millis, memory_limit_bytes }
    }
}

fn convert_values<A, B: From<A>>(map: BTreeMap<String, A>) -> BTreeMap<String, B> {
    map.into_iter().map(|(name, value)| (name, value.into())).collect()
}

impl From<UsageHistory> for pb::UsageHistory {
    fn from(v: UsageHistory) -> Self {
        let [nodes, services] = [v.nodes, v.services].map(convert_values);
        Self {
            start: v.start.0,
            step_ms: v.step.0,
            nodes,
            services,
            missing_nodes: v.missing_nodes,
        }
    }
}

impl From<pb::UsageHistory> for UsageHistory {
    fn from(m: pb::UsageHistory) -> Self {
        let [nodes, services] = [m.nodes, m.services].map(convert_values);
        Self {
            start: Timestamp(m.start),
            step: Span(m.step_ms),
            nodes,
            services,
            missing_nodes: m.missing_nodes,
        }
    }
}

impl From<pb::NotificationTarget> for NotificationTarget {
    fn from(
        pb::NotificationTarget { name, kind, host, pending, error }: pb::NotificationTarget,
    ) -> Self {
        Self { name, kind: kind.parse().unwrap_or_default(), host, pending, error }
    }
}
