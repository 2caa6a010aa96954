//! Shows what is wrong, and then the deployments and the nodes.

use jaco_client::{
    Error, NodeSummary, StatusQuery,
    model::{DeploymentState, DeploymentStatus, UsageHistory, units::count},
};
use maud::{Markup, html};

use crate::{
    html::{
        badge,
        charts::{Measure::*, note_missing_nodes, sum_services},
        deployment_link, empty,
        layout::Page,
        periods, plain,
        problems::render_problems,
        table,
    },
    visit::{Visit, if_supported},
};

/// More points would make the page of a hundred deployments larger than 100 KB.
const POINTS: u32 = 24;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let query = StatusQuery::default();
    let (problems, status, nodes, usage) = tokio::join!(
        client.problems(),
        client.status(&query),
        client.nodes(),
        visit.read_usage(POINTS, None)
    );
    let problems = if_supported(problems)?;
    let status = status?;
    let nodes = nodes?;
    let usage = usage?;
    let mut deployments = Vec::from_iter(status.deployments());
    let total = sum_services(&usage);
    deployments.sort_by_key(|deployment| {
        matches!(deployment.state, DeploymentState::Active | DeploymentState::Stopped)
    });
    let body = html! {
        section {
            @match problems.as_deref() {
                None => (empty("This node is too old to report problems and usage. Upgrade it to see them.")),
                Some([]) => p.card.well.good { b { "All is well." } " " (count(deployments.len(), "deployment")) " on " (count(nodes.len(), "node")) "." },
                Some(problems) => (render_problems(visit, problems)),
            }
        }
        section.aligned {
            h2 { "Deployments" }
            @if !deployments.is_empty() {
                div.card.charts { @for measure in [Requests, Errors, Latency] { (measure.of(Some(&total)).chart(&usage, &[])) } }
            }
            (table(["Name", "State", "Replicas", "Requests", "Errors", "Memory"], deployments.iter().map(|row| list_deployment(row, &usage)),
                "Nothing is deployed yet. Run `jaco up` in a directory with a compose file."))
            (note_missing_nodes(&usage))
        }
        section.aligned {
            h2 { "Nodes" }
            (table(["Name", "State", "Replicas", "CPU", "Memory", "Role"], nodes.iter().map(|row| list_node(row, &usage)), "There are no nodes."))
        }
    };
    Ok(Page::new("Overview", periods(visit), body))
}

fn list_deployment(row: &DeploymentStatus, usage: &UsageHistory) -> [Markup; 6] {
    let (running, desired) = row
        .services
        .iter()
        .fold((0, 0), |sum, service| (sum.0 + service.running, sum.1 + service.desired));
    let series = usage.services.get(row.name.as_str());
    [
        deployment_link(&row.name),
        badge(row.state),
        html! { (running) "/" (desired) },
        Requests.of(series).sparkline(),
        Errors.of(series).sparkline(),
        Memory.of(series).figure(),
    ]
}

fn list_node(
    NodeSummary { node, replicas, role, .. }: &NodeSummary,
    usage: &UsageHistory,
) -> [Markup; 6] {
    let series = usage.nodes.get(node.name.as_str());
    [
        html! { a.name href={ "./nodes#node-" (node.name) } { (node.name) } },
        badge(node.status),
        plain(replicas),
        Cpu.of(series).meter(node.facts.cpu_millis as f32 / 1000.0),
        Memory.of(series).meter(node.facts.memory_bytes as f32),
        plain(format!("{role:?}").to_lowercase()),
    ]
}
