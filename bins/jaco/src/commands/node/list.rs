//! Implements `jaco node list`, which lists the nodes with their roles and resources.

use std::{collections::BTreeMap, time::Duration};

use jaco_client::{Client, NodeLoad, NodeSummary};
use jaco_model::model::{EdgeStatus, Node, NodeCondition};

use crate::{
    client_hint::client_hint,
    error::Error,
    output::{
        Output,
        style::{bytes, span, version},
        table::{Field, Table},
    },
    resources::{edge::name_role, warn_if_failed},
};

/// Prints all nodes.
///
/// # Errors
/// `cluster_uninitialized`.
pub async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let nodes = client.nodes().await?;
    // This list must work with nodes of any version, because it shows which ones to upgrade.
    let edge = client.edge_status().await;
    let hint = edge.as_ref().err().and_then(client_hint).map(str::to_owned);
    let edge = warn_if_failed("the witnesses", edge, out);
    if let Some(hint) = hint {
        out.hint(&hint);
    }

    out.result(&nodes, |out| {
        let table = table(&nodes, &edge).render(out);
        out.text(&table)
    })
}

fn table(nodes: &[NodeSummary], edge: &EdgeStatus) -> Table {
    let mut table = Table::new(&[
        "NAME", "STATUS", "ROLE", "ADDRESS", "HEARD", "VERSION", "ENGINE", "MESH", "CPU", "MEMORY",
        "LOAD", "REPLICAS", "LABELS", "REASON",
    ])
    .with_optional(&[
        "ENGINE", "MESH", "LABELS", "HEARD", "CPU", "MEMORY", "VERSION", "LOAD", "ADDRESS",
    ]);
    for summary in nodes {
        let node = &summary.node;
        let facts = &node.facts;
        table.row([
            node.name.as_str().into(),
            Field::node_status(node.status),
            Field::state(name_role(edge, &node.name, summary.role)),
            facts.api_addr.to_string().into(),
            heard(summary).into(),
            version(&facts.version).into(),
            facts.engine.clone().unwrap_or_default().into(),
            mesh(node).into(),
            cpus(facts.cpu_millis).into(),
            bytes(facts.memory_bytes).into(),
            load(summary).into(),
            summary.replicas.to_string().into(),
            pairs(&node.labels).into(),
            node.reason.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

/// Returns how the node makes its tunnels. A node that is joining may not have reported it yet.
pub(super) fn mesh(node: &Node) -> &'static str {
    match &node.facts.mesh {
        Some(facts) => facts.device.as_str(),
        None if node.condition == NodeCondition::Joining => "-",
        None => "off",
    }
}

/// Returns how long ago the leader last heard from the node.
pub(super) fn heard(summary: &NodeSummary) -> String {
    let ago = |ms| format!("{} ago", span(Duration::from_millis(ms)));
    summary.heard_ms.map(ago).unwrap_or_default()
}

/// Formats the processor and memory usage.
fn load(summary: &NodeSummary) -> String {
    let load = |l: NodeLoad| format!("{}/{}", share(l.cpu_permille), share(l.memory_permille));
    summary.load.map(load).unwrap_or_default()
}

/// Formats thousandths as a percentage.
pub(super) fn share(permille: u32) -> String {
    format!("{}%", (permille + 5) / 10)
}

/// Joins labels in one line.
pub(super) fn pairs(labels: &BTreeMap<String, String>) -> String {
    labels.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join(",")
}

/// Formats thousandths of a processor as a number of processors.
pub(super) fn cpus(millis: u64) -> String {
    match millis % 1000 {
        0 => (millis / 1000).to_string(),
        rest => format!("{}.{}", millis / 1000, rest / 100),
    }
}
