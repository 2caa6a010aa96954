//! Adds up the usage that the nodes have recorded.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Span, Timestamp, USAGE_RESOLUTIONS, UsageHistory},
    pb::{self, relay_client::RelayClient},
};
use jaco_state::state::State;

use crate::{
    admission::{VisibleDeployments, open_definition},
    rpc::{Api, Membership, nodes::ask::ask_all},
};

const MAX_POINTS: u32 = 240;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Changes a request so that its steps are multiples of recorded ones, and returns the step.
fn align(request: &mut pb::UsageHistoryRequest, now: Timestamp) -> Result<Span, ApiError> {
    let period = request.period_ms.max(1);
    let until = request.until.map_or(now.0, |until| until.min(now.0));
    let age = period.saturating_add(now.0 - until);
    let recorded = USAGE_RESOLUTIONS.iter().find(|(_, kept)| age <= kept.0);
    let (unit, _) = recorded.ok_or_else(|| {
        ApiError::new(ErrorCode::ValidationFailed, "nodes keep their usage for 7 days")
            .with("hint", "choose a shorter period")
    })?;
    let step = period.div_ceil(request.points.clamp(1, MAX_POINTS).into()).next_multiple_of(unit.0);
    // The last step has at least one sample of every node.
    let end =
        now.0.saturating_sub(USAGE_RESOLUTIONS[0].0.0 + 1000).min(until).next_multiple_of(step);
    request.points = period.div_ceil(step) as u32;
    request.period_ms = period.next_multiple_of(step);
    request.start = end.saturating_sub(request.period_ms);
    Ok(Span(step))
}

pub(super) async fn collect(
    api: &Api,
    mut request: pb::UsageHistoryRequest,
    visible: &VisibleDeployments,
) -> Result<UsageHistory, ApiError> {
    let (membership, state) = api.state()?;
    let mut all = UsageHistory::default();
    all.step = align(&mut request, api.clock.now())?;
    all.start = Timestamp(request.start);
    let nodes = Vec::from_iter(state.nodes().filter(|node| !state.is_down(&node.name)).cloned());
    let request = &request;
    let responses = ask_all(&nodes, ANSWER_TIMEOUT, "history", |node| async move {
        if node.name == api.node {
            return api.monitoring()?.read_history(request);
        }
        Ok(RelayClient::new(api.peers.channel(node)?)
            .history(request.clone())
            .await?
            .into_inner()
            .into())
    });
    for (node, mut own) in responses.await.answers {
        let mut series = own.nodes.pop_first().unwrap_or_default().1;
        series.cpu_limit_millis = Some(node.facts.cpu_millis);
        series.memory_limit_bytes = Some(node.facts.memory_bytes);
        all.nodes.insert(node.name.to_string(), series);
        all.disks.extend(own.disks.into_values().map(|share| (node.name.to_string(), share)));

        // A node before 0.1.3 has no sites, and sends its services instead.
        let shares = if request.by_site { own.sites } else { own.services };
        for (name, series) in shares.into_iter().filter(|(name, _)| visible.includes_part(name)) {
            all.services.entry(name).or_default().add_points(&series.points);
        }
    }
    if !visible.includes_all() {
        hide_predecessors(&mut all, &state);
    }
    all.missing_nodes = state
        .nodes()
        .map(|node| node.name.to_string())
        .filter(|name| !all.nodes.contains_key(name))
        .collect();
    if request.by_site {
        all.sites = std::mem::take(&mut all.services);
    } else if !request.by_deployment {
        add_limits(&mut all, &membership, &state, |name| {
            visible.includes_part(name) && request.deployment.iter().all(|only| only == name)
        });
    }
    Ok(all)
}

/// Drops the usage of deployments that were deleted, whose names another team may have taken.
fn hide_predecessors(history: &mut UsageHistory, state: &State) {
    let UsageHistory { start, step, .. } = *history;
    history.services.retain(|name, series| {
        let deployment = name.split('/').next().unwrap_or_default();
        let Some(row) = state.deployments().find(|row| row.name == deployment) else {
            return false;
        };

        // The step in which it was created stays, or a new deployment would show nothing for long.
        let earlier_steps = row.created_at.0.saturating_sub(start.0) / step.0;
        for point in series.points.iter_mut().take(earlier_steps as usize) {
            *point = None;
        }
        series.points.iter().any(Option::is_some)
    });
}

fn add_limits(
    history: &mut UsageHistory,
    membership: &Membership,
    state: &State,
    selects: impl Fn(&str) -> bool,
) {
    for name in state.deployments().map(|row| &row.name).filter(|name| selects(name.as_str())) {
        let document = state
            .active_revision(name)
            .and_then(|revision| open_definition(state, &membership.keyring, name, revision).ok());
        for (service, (_, container)) in document.into_iter().flat_map(|document| document.services)
        {
            let series = history.services.entry(format!("{name}/{service}")).or_default();
            [series.cpu_limit_millis, series.memory_limit_bytes] =
                [container.resources.cpu_millis, container.resources.memory_bytes]
                    .map(|limit| (limit > 0).then_some(limit));
        }
    }
}
