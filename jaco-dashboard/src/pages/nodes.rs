//! Lists the nodes, or shows one with its graphs and its replicas.

use jaco_client::{
    Error, ErrorCode, NodeSummary, StatusQuery,
    model::{
        Availability, ClusterProblem, EdgeStatus, Node, NodeName, NodeStatus, NodeVersion,
        ProblemSubject, UsageHistory, units,
    },
};
use maud::{Html, html};

use super::{edge::name_role, overview::read_last_minute, replicas::render_replicas};
use crate::{
    actions::Action,
    html::{
        charts::{ChartFrame, Curve, Measure},
        current_badge,
        layout::Page,
        note, periods,
        problems::render_problems,
        table,
    },
    visit::{Visit, link_to, refuse},
};

const GRAPH_POINTS: u32 = 60;
/// A meter warns from this share of its capacity on.
const WARNING_PERCENT: f32 = 90.0;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let (nodes, edge) = tokio::try_join!(visit.client.nodes(), visit.client.edge_status())?;
    if let Some(name) = visit.fields.parse::<NodeName>("name")? {
        let row = nodes.iter().find(|row| row.node.name == name);
        let row =
            row.ok_or_else(|| refuse(ErrorCode::UnknownNode, format!("there is no node {name}")))?;
        return render_node(visit, row, &edge).await;
    }

    let usage = read_last_minute(visit).await?;
    let mut problems = Vec::from_iter(visit.list_problems());
    problems.retain(|problem| nodes.iter().any(|row| is_about_node(problem, &row.node.name)));
    let rows = nodes.iter().map(|row| list_node(visit, row, &edge, &usage));

    let body = html! {
        (table(["Name", "State", "Details", "Usage", "Actions"], rows, "There are no nodes."))
        section { (render_problems(visit, &problems)) }
    };
    Ok(Page::new("Nodes", body))
}

fn list_node(
    visit: &Visit,
    row: &NodeSummary,
    edge: &EdgeStatus,
    usage: &UsageHistory,
) -> [Html; 5] {
    let node = &row.node;
    [
        html! { a.name href=(link_to("nodes", node.name.as_str())) { (node.name) } },
        current_badge(visit, &node.status),
        html! { (units::count(row.replicas as usize, "replica")) (render_facts(row, edge)) },
        render_meters(row, usage),
        render_actions(visit, node, edge),
    ]
}

fn render_actions(visit: &Visit, node: &Node, edge: &EdgeStatus) -> Html {
    let name = node.name.as_str();
    let is_server = !edge.is_witness(&node.name);

    html! {
        div.tools {
            @if is_server && !node.is_being_emptied() { (Action::Drain.button(visit, name)) }
            @if node.is_being_emptied() || is_server && node.availability != Availability::Active {
                (Action::Uncordon.button(visit, name))
            }
        }
    }
}

async fn render_node(visit: &Visit, row: &NodeSummary, edge: &EdgeStatus) -> Result<Page, Error> {
    let query = StatusQuery::default();
    let (status, usage) =
        tokio::try_join!(visit.client.status(&query), visit.read_usage(GRAPH_POINTS, None))?;
    let node = &row.node;
    let problems = visit.list_problems().filter(|problem| is_about_node(problem, &node.name));
    let replicas = status.replicas().filter(|replica| replica.node == node.name);

    let body = html! {
        div { (render_facts(row, edge)) @if !visit.is_outdated() { (note(node.reason.as_ref())) } }
        section { (render_problems(visit, &Vec::from_iter(problems))) }
        section {
            div.heading { h2 { "Usage" } (periods(visit)) }
            (draw_usage(node, &ChartFrame::new(visit, &usage)))
        }
        section { h2 { "Replicas" } (render_replicas(visit, replicas)) }
    };
    let tools = html! { (current_badge(visit, &node.status)) (render_actions(visit, node, edge)) };
    Ok(Page::new(&node.name, body).with_tools(tools))
}

fn draw_usage(node: &Node, frame: &ChartFrame<'_>) -> Html {
    html! {
        div.card.charts {
            (trace_cpu(node, frame.history).chart(frame))
            (trace_memory(node, frame.history).chart(frame))
            (Measure::Network.of(frame.history.nodes.get(node.name.as_str())).chart(frame))
        }
    }
}

/// Shows the shares of its CPU, its memory and its disk that a node uses.
pub(super) fn render_meters(row: &NodeSummary, usage: &UsageHistory) -> Html {
    let node = &row.node;
    let shares = [
        ("CPU", trace_cpu(node, usage).last_share()),
        ("Memory", trace_memory(node, usage).last_share()),
        ("Disk", usage.disks.get(node.name.as_str()).copied()),
    ];

    html! {
        div.meters {
            @for (label, share) in shares {
                @let share = share.filter(|_| node.status != NodeStatus::Down);
                @let percent = (share.unwrap_or_default() * 100.0).round();
                label {
                    span { (label) }
                    b { @if share.is_some() { (percent) "%" } @else { "–" } }
                    progress.warn[percent >= WARNING_PERCENT] max="100" value=(percent) {}
                }
            }
        }
    }
}

fn is_about_node(problem: &ClusterProblem, name: &NodeName) -> bool {
    use ProblemSubject::{Clock, Disk, Drain, Node};

    matches!(problem.about(), Some(Node(own) | Disk(own) | Clock(own) | Drain(own)) if own == *name)
}

fn render_facts(row: &NodeSummary, edge: &EdgeStatus) -> Html {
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
fn trace_cpu(node: &Node, usage: &UsageHistory) -> Curve {
    let series = usage.nodes.get(node.name.as_str());
    Measure::Cpu.of(series).with_capacity(node.facts.cpu_millis as f32 / 1000.0)
}

/// Returns the used memory of a node, out of all its memory.
fn trace_memory(node: &Node, usage: &UsageHistory) -> Curve {
    let series = usage.nodes.get(node.name.as_str());
    Measure::Memory.of(series).with_capacity(node.facts.memory_bytes as f32)
}
