//! Asks the nodes which volumes they have.

use std::{sync::Arc, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Node,
    pb::{self, relay_client::RelayClient},
};
use jaco_state::state::{State, VolumeRecord};

use crate::{
    admission::{Inventories, NodeInventory, VolumeQuery, require_lasting_trash},
    rpc::{
        Api, Membership,
        nodes::ask::{ask_all, with_time_limit},
        relay::relayed,
    },
};

/// Time limit for the answer of a node. It includes the limit for measuring its volumes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the inventories of the nodes that answer. Does not wait for nodes that the cluster has lost.
pub(in crate::rpc) async fn ask_nodes(
    api: &Api,
    membership: &Membership,
    query: &VolumeQuery,
) -> Inventories {
    let state = membership.state.newest();
    let nodes: Vec<_> =
        state.nodes().filter(|node| node.condition.holds_replicas()).cloned().collect();
    let asked =
        ask_all(&nodes, ANSWER_TIMEOUT, "volumes", |node| ask(api, membership, node, query));
    asked.await.answers.into_iter().map(|(node, inventory)| (node.id, inventory)).collect()
}

/// Asks the nodes of volumes that are to be deleted whether their trash would last.
///
/// # Errors
/// `conflict`.
pub(in crate::rpc) async fn require_trash(
    api: &Api,
    state: &State,
    mut deleted: Vec<&VolumeRecord>,
) -> Result<(), ApiError> {
    deleted.retain(|record| !record.volume.removing);
    let has_volume = |node: &&Arc<Node>| deleted.iter().any(|record| record.volume.node == node.id);
    let nodes = Vec::from_iter(
        state.nodes().filter(has_volume).filter(|node| node.condition.holds_replicas()).cloned(),
    );

    let membership = api.membership()?;
    let query = VolumeQuery::default();
    let asked =
        ask_all(&nodes, ANSWER_TIMEOUT, "volumes", |node| ask(api, &membership, node, &query))
            .await;
    let inventories =
        asked.answers.into_iter().map(|(node, inventory)| (node.id, inventory)).collect();
    require_lasting_trash(state, deleted, &inventories)
}

/// Returns the inventory of one node.
///
/// # Errors
/// `node_unreachable`, or the error of its engine.
pub(in crate::rpc) async fn ask_node(
    api: &Api,
    membership: &Membership,
    node: &Node,
    query: &VolumeQuery,
) -> Result<NodeInventory, ApiError> {
    with_time_limit(ANSWER_TIMEOUT, node, ask(api, membership, node, query)).await
}

async fn ask(
    api: &Api,
    membership: &Membership,
    node: &Node,
    query: &VolumeQuery,
) -> Result<NodeInventory, ApiError> {
    if node.id == membership.id {
        return api.containers.inventory(query.clone()).await;
    }
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let answer =
        client.volumes(encode(query)).await.map_err(|status| relayed(&node.name, status))?;
    decode(&answer.into_inner())
}

/// Answers the request of another member.
pub(in crate::rpc) async fn answer(
    api: &Api,
    request: &pb::RelayVolumes,
) -> Result<pb::RelayVolumes, ApiError> {
    Ok(encode(&api.containers.inventory(decode(request)?).await?))
}

fn encode(value: &impl serde::Serialize) -> pb::RelayVolumes {
    pb::RelayVolumes { json: serde_json::to_vec(value).expect("an inventory has only string keys") }
}

fn decode<T: serde::de::DeserializeOwned>(message: &pb::RelayVolumes) -> Result<T, ApiError> {
    let malformed = |error| {
        ApiError::new(ErrorCode::Internal, format!("cannot read a list of volumes: {error}"))
    };
    serde_json::from_slice(&message.json).map_err(malformed)
}
