//! Asks the nodes which paths exist on them.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::{
    error::ApiError,
    model::Node,
    pb::{self, relay_client::RelayClient},
};

use crate::{
    admission::PathsOfNodes,
    rpc::{Api, Membership, nodes::ask::ask_all, relay::relayed},
};

/// Time limit for the answer of a node, so that a node that is down does not delay an apply for long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns which of these paths each node has. Leaves out nodes that do not answer.
pub(in crate::rpc) async fn ask_nodes(
    api: &Api,
    membership: &Membership,
    paths: &BTreeSet<String>,
) -> PathsOfNodes {
    if paths.is_empty() {
        return PathsOfNodes::new();
    }

    let nodes: Vec<_> = membership.state.newest().nodes().cloned().collect();
    let asked = ask_all(&nodes, ANSWER_TIMEOUT, "paths", |node| ask(api, membership, node, paths));
    let answers = asked.await.answers.into_iter();
    answers.map(|(node, found)| (node.name.clone(), found.into_iter().collect())).collect()
}

async fn ask(
    api: &Api,
    membership: &Membership,
    node: &Node,
    paths: &BTreeSet<String>,
) -> Result<Vec<String>, ApiError> {
    let paths = paths.iter().cloned().collect();
    if node.id == membership.id {
        return api.containers.host_paths(paths).await;
    }
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let answer = client.host_paths(pb::RelayHostPaths { paths }).await;
    answer.map(|a| a.into_inner().paths).map_err(|status| relayed(&node.name, status))
}
