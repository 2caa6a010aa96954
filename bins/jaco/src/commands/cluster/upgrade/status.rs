//! Implements `jaco cluster upgrade status`.

use jaco_client::Client;
use jaco_model::model::{NodeUpgrade, UpgradeMode, UpgradeOutcome};

use super::observe::observe_nodes;
use crate::{
    error::Error,
    output::{
        Output,
        style::upper,
        table::{Field, Table},
    },
};

/// Prints the version and the last upgrade of every node.
pub(super) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let nodes = observe_nodes(client).await?;
    let nodes: Vec<NodeUpgrade> = nodes.into_iter().map(|node| node.upgrade).collect();
    out.result(&nodes, |out| {
        let table = build_table(&nodes).render(out);
        out.text(&table)
    })?;
    let modes = |wanted| nodes.iter().any(|node| node.mode == wanted);
    if modes(UpgradeMode::Aborted) {
        out.say(
            "the upgrade was aborted; run `jaco cluster upgrade abort` to roll back the \
             remaining nodes",
        );
    } else if modes(UpgradeMode::Paused) {
        out.say("the upgrade is paused; `jaco cluster upgrade resume` continues it");
    }
    Ok(())
}

fn build_table(nodes: &[NodeUpgrade]) -> Table {
    let mut table = Table::new(&["NODE", "VERSION", "LAST UPGRADE", "REASON"]);
    for node in nodes {
        let last = node.last.as_ref();
        let failure = last.filter(|last| last.outcome != UpgradeOutcome::Succeeded);
        let failure = failure.map(|last| last.message.clone());
        table.row([
            node.node.as_str().into(),
            node.version.describe().into(),
            last.map_or_else(|| "".into(), |last| Field::state(upper(&last.outcome))),
            node.not_ready.clone().or(failure).unwrap_or_default().into(),
        ]);
    }
    table
}
