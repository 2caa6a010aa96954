//! Shows each node with its usage and its replicas.

use jaco_client::{
    Error, NodeSummary, StatusQuery,
    model::{Availability, NodeVersion, units},
};
use maud::html;

use crate::{
    actions::Action,
    html::{badge, charts::Measure::*, chip, layout::Page, note, periods},
    visit::Visit,
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let query = StatusQuery::default();
    let (nodes, status, usage) = tokio::try_join!(
        visit.client.nodes(),
        visit.client.status(&query),
        visit.read_usage(60, None)
    )?;
    let body = html! {
        @for NodeSummary { node, role, replicas, .. } in &nodes {
            @let name = node.name.as_str();
            @let facts = &node.facts;
            @let action = if node.availability == Availability::Active { Action::Drain } else { Action::Uncordon };
            article.card.stack id={ "node-" (name) } {
                div.heading { h2 { (name) } (badge(node.status)) (action.button(visit, name)) }
                small {
                    (format!("{role:?}")) " · " (facts.api_addr.ip()) " · " (units::count(facts.cpu_millis.div_ceil(1000) as usize, "core"))
                    " · " (units::bytes(facts.memory_bytes)) " · JACO " (NodeVersion::from(&*facts.version).describe())
                    @for (key, value) in &node.labels { " · " code { (key) "=" (value) } }
                }
                (note(node.reason.as_ref()))
                @if let series @ Some(_) = usage.nodes.get(name) {
                    div.charts {
                        @for (measure, capacity) in [(Cpu, facts.cpu_millis as f32 / 1000.0), (Memory, facts.memory_bytes as f32), (Network, 0.0)] {
                            (measure.of(series).with_capacity(capacity).chart(&usage, &[]))
                        }
                    }
                }
                div {
                    small { (units::count(*replicas as usize, "replica")) }
                    @for replica in status.replicas().filter(|replica| replica.node == node.name) { (chip(replica, &replica.id)) }
                }
            }
        }
    };
    Ok(Page::new("Nodes", periods(visit), body))
}
