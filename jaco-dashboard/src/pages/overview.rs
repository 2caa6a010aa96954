//! Shows what is wrong, and then the deployments and the nodes.

use jaco_client::{
    Error, NodeSummary, StatusQuery,
    model::{DeploymentState, DeploymentStatus, UsageHistory, units},
};
use maud::{Markup, html};

use super::nodes::{trace_cpu, trace_memory};
use crate::{
    html::{
        badge,
        charts::{Measure, note_missing_nodes, sum_services},
        deployment_link, empty,
        layout::Page,
        name_raft_role, periods, plain,
        problems::render_problems,
        table,
    },
    visit::{Visit, if_supported},
};

/// More points would make the page of a hundred deployments larger than 100 KB.
const GRAPH_POINTS: u32 = 24;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let query = StatusQuery::default();
    let (problems, status, nodes, usage) = tokio::join!(
        client.problems(),
        client.status(&query),
        client.nodes(),
        visit.read_usage(GRAPH_POINTS, None)
    );
    let problems = if_supported(problems)?;
    let status = status?;
    let nodes = nodes?;
    let usage = usage?;

    // Deployments that need attention come first.
    let mut deployments = Vec::from_iter(status.deployments());
    deployments.sort_by_key(|deployment| {
        matches!(deployment.state, DeploymentState::Active | DeploymentState::Stopped)
    });

    let health = match problems.as_deref() {
        None => empty("This node is too old to report problems and usage. Upgrade it to see them."),
        Some([]) => render_all_is_well(deployments.len(), nodes.len()),
        Some(problems) => render_problems(visit, problems),
    };

    let body = html! {
        section { (health) }
        section.aligned { (render_deployments(&deployments, &usage)) }
        section.aligned { (render_nodes(&nodes, &usage)) }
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

fn render_deployments(deployments: &[&DeploymentStatus], usage: &UsageHistory) -> Markup {
    let total = sum_services(usage);

    let list = table(
        ["Name", "State", "Replicas", "Requests", "Errors", "Memory"],
        deployments.iter().map(|row| list_deployment(row, usage)),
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

fn list_deployment(row: &DeploymentStatus, usage: &UsageHistory) -> [Markup; 6] {
    let running: u32 = row.services.iter().map(|service| service.running).sum();
    let desired: u32 = row.services.iter().map(|service| service.desired).sum();
    let series = usage.services.get(row.name.as_str());

    [
        deployment_link(&row.name),
        badge(&row.state),
        html! { (running) "/" (desired) },
        Measure::Requests.of(series).sparkline(),
        Measure::Errors.of(series).sparkline(),
        Measure::Memory.of(series).figure(),
    ]
}

fn render_nodes(nodes: &[NodeSummary], usage: &UsageHistory) -> Markup {
    let list = table(
        ["Name", "State", "Replicas", "CPU", "Memory", "Role"],
        nodes.iter().map(|row| list_node(row, usage)),
        "There are no nodes.",
    );

    html! {
        h2 { "Nodes" }
        (list)
    }
}

fn list_node(row: &NodeSummary, usage: &UsageHistory) -> [Markup; 6] {
    let node = &row.node;

    [
        html! { a.name href={ "./nodes#node-" (node.name) } { (node.name) } },
        badge(&node.status),
        plain(row.replicas),
        trace_cpu(node, usage).meter(),
        trace_memory(node, usage).meter(),
        plain(name_raft_role(row.role).to_lowercase()),
    ]
}
