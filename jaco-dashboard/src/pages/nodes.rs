//! Shows each node with its usage and its replicas.

use jaco_client::{
    Error, NodeSummary, StatusQuery, StatusView,
    model::{
        Availability, ClusterProblem, EdgeStatus, Node, NodeName, NodeVersion, ProblemSubject,
        UsageHistory, units,
    },
};
use maud::{Markup, html};

use super::edge::name_role;
use crate::{
    actions::Action,
    html::{
        charts::{Curve, Measure},
        chip, current_badge,
        layout::Page,
        note, periods,
        problems::render_problem,
    },
    visit::Visit,
};

const GRAPH_POINTS: u32 = 60;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let query = StatusQuery::default();
    let (nodes, edge, status, usage) = tokio::try_join!(
        visit.client.nodes(),
        visit.client.edge_status(),
        visit.client.status(&query),
        visit.read_usage(GRAPH_POINTS, None)
    )?;

    let body = html! {
        @for row in &nodes { (render_node(visit, row, &edge, &status, &usage)) }
    };
    Ok(Page::new("Nodes", body).with_tools(periods(visit)))
}

fn render_node(
    visit: &Visit,
    row: &NodeSummary,
    edge: &EdgeStatus,
    status: &StatusView,
    usage: &UsageHistory,
) -> Markup {
    let node = &row.node;
    let name = node.name.as_str();
    let is_active = node.availability == Availability::Active;
    let action = if is_active { Action::Drain } else { Action::Uncordon };
    let replicas = status.replicas().filter(|replica| replica.node == node.name);
    let problems = visit.list_problems().filter(|problem| is_about_node(problem, &node.name));

    html! {
        article.card.stack id={ "node-" (name) } {
            div.heading {
                h2 { (name) }
                (current_badge(visit, &node.status))
                @if node.is_being_emptied() || !edge.is_witness(&node.name) {
                    (action.button(visit, name))
                }
            }
            (render_facts(row, edge))
            @if !visit.is_outdated() { (note(node.reason.as_ref())) }
            @for problem in problems { (render_problem(visit, problem)) }

            @if let Some(series) = usage.nodes.get(name) {
                div.charts {
                    (trace_cpu(node, usage).chart(usage, &[]))
                    (trace_memory(node, usage).chart(usage, &[]))
                    (Measure::Network.of(Some(series)).chart(usage, &[]))
                }
            }

            div {
                small { (units::count(row.replicas as usize, "replica")) }
                @for replica in replicas { (chip(replica, &replica.id)) }
            }
        }
    }
}

fn is_about_node(problem: &ClusterProblem, name: &NodeName) -> bool {
    use ProblemSubject::{Clock, Disk, Drain, Node};

    matches!(problem.about(), Some(Node(own) | Disk(own) | Clock(own) | Drain(own)) if own == *name)
}

fn render_facts(row: &NodeSummary, edge: &EdgeStatus) -> Markup {
    let facts = &row.node.facts;
    let cores = facts.cpu_millis.div_ceil(1000) as usize;

    html! {
        small {
            (name_role(edge, row))
            " · " (facts.api_addr.ip())
            " · " (units::count(cores, "core"))
            " · " (units::bytes(facts.memory_bytes))
            " · JACO " (NodeVersion::from(facts.version.as_str()).describe())
            @for (key, value) in &row.node.labels { " · " code { (key) "=" (value) } }
        }
    }
}

/// Returns the busy cores of a node, out of all its cores.
pub(super) fn trace_cpu(node: &Node, usage: &UsageHistory) -> Curve {
    let series = usage.nodes.get(node.name.as_str());
    Measure::Cpu.of(series).with_capacity(node.facts.cpu_millis as f32 / 1000.0)
}

/// Returns the used memory of a node, out of all its memory.
pub(super) fn trace_memory(node: &Node, usage: &UsageHistory) -> Curve {
    let series = usage.nodes.get(node.name.as_str());
    Measure::Memory.of(series).with_capacity(node.facts.memory_bytes as f32)
}
