//! Shows the holder of the floating address, and the DNS records that follow the nodes.

use jaco_client::{
    NodeSummary,
    model::{EdgeStatus, NodeName, units},
};
use maud::{Html, html};

use crate::{
    html::{Tone, name_raft_role, note, plain, table},
    visit::{Visit, link_to},
};

pub(super) fn render_addresses(visit: &Visit, edge: &EdgeStatus) -> Html {
    let floating = edge.floating_address.iter().map(|floating| {
        [
            html! { code { (floating.address) } },
            render_state(visit, floating.problem.as_deref()),
            link_nodes(&floating.holder),
            plain("Floating address"),
        ]
    });
    let records = edge.dns_records.iter().map(|records| {
        [
            html! { code { (records.name) } },
            render_state(visit, records.problem.as_deref()),
            link_nodes(&records.nodes),
            html! { "DNS records" (note(Some(units::join(&records.addresses)))) },
        ]
    });

    html! {
        h2 { "Addresses" }
        (table(["Address", "State", "Nodes", "Kind"], floating.chain(records), ""))
    }
}

fn render_state(visit: &Visit, problem: Option<&str>) -> Html {
    if visit.is_outdated() {
        return Tone::Idle.badge("unknown");
    }
    match problem {
        None => Tone::Good.badge("active"),
        Some(_) => html! { (Tone::Bad.badge("degraded")) (note(problem)) },
    }
}

fn link_nodes<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> Html {
    html! { @for name in nodes { a href=(link_to("nodes", name.as_str())) { (name) } " " } }
}

pub(super) fn name_role(edge: &EdgeStatus, row: &NodeSummary) -> &'static str {
    if edge.is_witness(&row.node.name) { "Witness" } else { name_raft_role(row.role) }
}
