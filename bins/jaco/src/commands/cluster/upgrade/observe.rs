//! Asks all nodes how far their upgrades are.

use futures::future::try_join_all;
use jaco_client::{Client, Error, NodeSummary};
use jaco_model::{
    error::ErrorCode,
    model::{Node, NodeCondition, NodeUpgrade, NodeVersion, RaftRole, UpgradeMode},
};

/// The status of a node, and its place in the cluster.
#[derive(Debug, Clone)]
pub(super) struct ObservedNode {
    /// Without mode and last upgrade if the node does not respond.
    pub(super) upgrade: NodeUpgrade,
    pub(super) role: RaftRole,
    /// As in its facts.
    pub(super) platform: String,
    /// True for the node that passes the requests of the command on.
    pub(super) answers: bool,
}

/// Returns all nodes, sorted by name.
pub(super) async fn observe_nodes(client: &Client) -> Result<Vec<ObservedNode>, Error> {
    let answering = client.cluster_status().await?.node;
    let nodes = client.nodes().await?;
    try_join_all(nodes.into_iter().map(|summary| observe(client, summary, &answering))).await
}

async fn observe(
    client: &Client,
    NodeSummary { node, role, .. }: NodeSummary,
    answering: &str,
) -> Result<ObservedNode, Error> {
    let seen_by_cluster = describe_condition(&node);
    let (reported, not_ready) = match client.node_upgrade(&node.name).await {
        Ok(mut upgrade) => {
            let not_ready = upgrade.not_ready.take();
            (Some(upgrade), not_ready)
        }
        Err(error) if error.code() == Some(ErrorCode::NodeUnreachable) => {
            (None, Some("it does not answer".to_owned()))
        }
        Err(error) => return Err(error),
    };
    let upgrade = reported.unwrap_or_else(|| NodeUpgrade {
        node: node.name.clone(),
        version: NodeVersion::from(node.facts.version.as_str()),
        not_ready: None,
        mode: UpgradeMode::Normal,
        last: None,
    });
    Ok(ObservedNode {
        answers: upgrade.node.as_str() == answering,
        upgrade: NodeUpgrade { not_ready: seen_by_cluster.or(not_ready), ..upgrade },
        role,
        platform: node.facts.platform,
    })
}

/// Returns the reason why the cluster does not count on a node.
fn describe_condition(node: &Node) -> Option<String> {
    let is_ready = node.condition == NodeCondition::Ready;
    (!is_ready).then(|| node.reason.clone().unwrap_or_else(|| format!("it is {}", node.status)))
}
