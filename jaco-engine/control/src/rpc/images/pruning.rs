//! Removes images that nothing needs, on one node or on every node.
//!
//! Each node decides about its own images. For a node that does not answer in time, the report says so.

use std::{sync::Arc, time::Duration};

use jaco_model::{
    error::ApiError,
    model::{Node, Principal, PrunedNode},
    pb,
};
use tonic::Response;

use super::members::client;
use crate::{
    admission,
    rpc::{
        Api, Membership,
        nodes::ask::with_time_limit,
        nodes::named,
        relay::relayed,
        transport::stream::{Answers, answers},
    },
};

/// Time limits for a node to list its images, and to remove many large ones.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);

/// Removes the unneeded images of the requested nodes, unless this is a dry run. Sends the report of each node as soon as
/// it is there.
pub(super) fn prune(
    api: &Arc<Api>,
    who: &Principal,
    request: pb::PruneImagesRequest,
) -> Result<Response<Answers<pb::PrunedNode>>, ApiError> {
    admission::permit_unlimited(who)?;
    let (membership, state) = api.state()?;
    let pb::PruneImagesRequest { node, dry_run } = request;
    let nodes: Vec<Arc<Node>> = match node.as_str() {
        "" => state.nodes().cloned().collect(),
        name => vec![named(&state, name)?],
    };
    let here = Arc::clone(api);
    Ok(answers(api, move |reader| {
        Box::pin(async move {
            let reports =
                nodes.iter().map(|node| report(&here, &membership, node, dry_run)).collect();
            reader.send_when_ready(reports).await
        })
    }))
}

/// Returns the report of one node: this one or another member.
async fn report(api: &Api, membership: &Membership, node: &Node, dry_run: bool) -> pb::PrunedNode {
    let asked = async {
        if node.id == membership.id {
            return of_this_node(api, dry_run).await;
        }
        let answer = client(api, node)?.prune_images(pb::RelayPruneImages { dry_run }).await;
        answer.map(Response::into_inner).map_err(|status| relayed(&node.name, status))
    };
    let limit = if dry_run { LIST_TIMEOUT } else { REMOVAL_TIMEOUT };
    with_time_limit(limit, node, asked).await.unwrap_or_else(|error| {
        let node = node.name.clone();
        let images = Vec::new();
        let error = Some(error.to_string());
        PrunedNode { node, images, error }.into()
    })
}

/// Removes the unneeded images of this node, unless this is a dry run, and returns all its images.
pub(crate) async fn of_this_node(api: &Api, dry_run: bool) -> Result<pb::PrunedNode, ApiError> {
    let images = api.images()?.prune(dry_run).await?;
    Ok(PrunedNode { node: api.node.clone(), images, error: None }.into())
}
