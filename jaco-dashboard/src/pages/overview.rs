//! Shows what is wrong, and then the deployments and the nodes.

use jaco_client::{
    Error, NodeSummary, StatusQuery, UpdateQuery,
    model::{
        DeploymentState, DeploymentStatus, DeploymentUpdates, EdgeStatus, UsageHistory, units,
    },
};
use maud::{Markup, html};

use super::{
    deployment::render_state,
    edge::{name_role, render_addresses},
    nodes::{trace_cpu, trace_memory},
    repos::render_commits,
    updates::{read_all, render_badge},
};
use crate::{
    html::{
        charts::{Measure, note_missing_nodes, sum_services},
        current_badge, deployment_link, empty,
        layout::Page,
        periods, plain,
        problems::render_problems,
        table,
    },
    visit::Visit,
};

/// More points would make the page of a hundred deployments larger than 100 KB.
const GRAPH_POINTS: u32 = 24;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let query = StatusQuery::default();
    let (status, nodes, edge, repos, updates, usage) = tokio::try_join!(
        client.status(&query),
        client.nodes(),
        client.edge_status(),
        client.repos(),
        read_all(visit, UpdateQuery::new()),
        visit.read_usage(GRAPH_POINTS, None)
    )?;

    // Deployments that need attention come first.
    let mut deployments = Vec::from_iter(status.deployments());
    deployments.sort_by_key(|deployment| {
        matches!(deployment.state, DeploymentState::Active | DeploymentState::Stopped)
    });

    let problems = Vec::from_iter(visit.list_problems());
    let health = if visit.problems.is_none() {
        empty("This node is too old to report problems and usage. Upgrade it to see them.")
    } else if problems.is_empty() {
        render_all_is_well(deployments.len(), nodes.len())
    } else {
        render_problems(visit, &problems)
    };

    let body = html! {
        section { (health) }
        section.aligned { (render_deployments(visit, &deployments, &updates, &usage)) }
        section { (render_commits(visit, &repos, None)) }
        section.aligned { (render_nodes(visit, &nodes, &edge, &usage)) }
        @if edge.is_configured() { section { (render_addresses(visit, &edge)) } }
    };
    Ok(Page::new("Overview", body).with_tools(periods(visit)))
}

fn render_all_is_well(deployments: usize, nodes: usize) -> Markup {
    html! {
        p.card.well.good {
            b { "All is well." }
            " " (units::count(deployments, "deployment")) " on " (units::count(nodes, "node")) "."
        }
    }
}

fn render_deployments(
    visit: &Visit,
    deployments: &[&DeploymentStatus],
    updates: &[DeploymentUpdates],
    usage: &UsageHistory,
) -> Markup {
    let total = sum_services(usage);

    let list = table(
        ["Name", "State", "Replicas", "Requests", "Errors", "Memory"],
        deployments.iter().map(|row| list_deployment(visit, row, updates, usage)),
        "Nothing is deployed yet. Run `jaco up` in a directory with a compose file.",
    );

    html! {
        h2 { "Deployments" }
        @if !deployments.is_empty() {
            div.card.charts {
                @for measure in Measure::TRAFFIC { (measure.of(Some(&total)).chart(usage, &[])) }
            }
        }
        (list)
        (note_missing_nodes(usage))
    }
}

fn list_deployment(
    visit: &Visit,
    row: &DeploymentStatus,
    updates: &[DeploymentUpdates],
    usage: &UsageHistory,
) -> [Markup; 6] {
    // The runs of a scheduled service come and go.
    let services = || row.services.iter().filter(|service| service.cron.is_none());
    let running: u32 = services().map(|service| service.running).sum();
    let desired: u32 = services().map(|service| service.desired).sum();
    let series = usage.services.get(row.name.as_str());

    [
        deployment_link(&row.name),
        html! { (render_state(visit, row)) (render_badge(updates, &row.name)) },
        html! { (running) "/" (desired) },
        Measure::Requests.of(series).sparkline(),
        Measure::Errors.of(series).sparkline(),
        Measure::Memory.of(series).figure(),
    ]
}

fn render_nodes(
    visit: &Visit,
    nodes: &[NodeSummary],
    edge: &EdgeStatus,
    usage: &UsageHistory,
) -> Markup {
    let list = table(
        ["Name", "State", "Replicas", "CPU", "Memory", "Role"],
        nodes.iter().map(|row| list_node(visit, row, edge, usage)),
        "There are no nodes.",
    );

    html! {
        h2 { "Nodes" }
        (list)
    }
}

fn list_node(
    visit: &Visit,
    row: &NodeSummary,
    edge: &EdgeStatus,
    usage: &UsageHistory,
) -> [Markup; 6] {
    let node = &row.node;

    [
        html! { a.name href={ "./nodes#node-" (node.name) } { (node.name) } },
        current_badge(visit, &node.status),
        plain(row.replicas),
        trace_cpu(node, usage).meter(),
        trace_memory(node, usage).meter(),
        plain(name_role(edge, row).to_lowercase()),
    ]
}
