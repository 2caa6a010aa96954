//! Asks the nodes which ports the images behind routes expose, and lets one fetch an image that
//! none has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use jaco_model::{
    convert::InvalidMessage,
    error::{ApiError, ErrorCode},
    model::{Node, NodeStatus, PullPolicy},
    pb,
};
use jaco_state::state::State;

use super::members::{FIND_TIMEOUT, client, pin_build};
use crate::{
    admission::{NodeBuild, RouteImage, TagMeaning, TagMeanings, TcpPorts, unpin},
    rpc::{Api, nodes::ask::ask_all, relay::relayed},
};

/// Returns the ports of the images that nodes have.
pub(crate) async fn find_ports(
    api: &Api,
    state: &State,
    tags: &TagMeanings,
    images: Vec<RouteImage>,
) -> BTreeMap<String, TcpPorts> {
    let searches = images.iter().map(|image| async move {
        let ports = ask_holders(api, state, tags, image).await?;
        Some((image.reference.clone(), ports))
    });
    join_all(searches).await.into_iter().flatten().collect()
}

async fn ask_holders(
    api: &Api,
    state: &State,
    tags: &TagMeanings,
    image: &RouteImage,
) -> Option<TcpPorts> {
    let is_up = |node: &&Arc<Node>| node.status != NodeStatus::Down || node.name == api.node;
    let mut nodes: Vec<Arc<Node>> = state.nodes().filter(is_up).cloned().collect();
    let mut name = image.reference.as_str();

    // A build of the nodes gets its second tag only when the manifest is stored. Under its first
    // tag, other nodes may have another build.
    if let Some(build) = find_build(tags, image) {
        nodes.retain(|node| build.holders.contains_key(&node.id));
        name = unpin(name);
    }

    // If a tag is not pinned, the build that serves requests counts.
    nodes.sort_by_key(|node| !image.running_on.contains(&node.id));

    let ask = |node| read_on(api, node, name, image, None);
    let responses = ask_all(&nodes, FIND_TIMEOUT, name, |node| ask(Arc::as_ref(node))).await;
    responses.answers.into_iter().find_map(|(_, ports)| ports)
}

/// Lets one node fetch an image, and returns its ports. There is no time limit, because a large
/// image on a slow link can take hours; the call ends when the client disconnects.
///
/// # Errors
/// The reason why the image cannot be fetched or read.
pub(crate) async fn fetch_ports(
    api: &Api,
    state: &State,
    tags: &TagMeanings,
    image: &RouteImage,
) -> Result<TcpPorts, ApiError> {
    // The nodes that have such a build cannot read ports, and pass it on only by its name.
    if let Some(build) = find_build(tags, image).filter(|build| build.reference == image.reference)
    {
        pin_build(api, state, build).await?;
    }

    let may_run = |node: &&Arc<Node>| image.runnable_on.contains(&node.id);
    let mut nodes: Vec<_> = state.servers().filter(may_run).collect();
    nodes.retain(|node| node.status != NodeStatus::Down);
    nodes.sort_by_key(|node| {
        let is_ready = node.status == NodeStatus::Ready && !node.is_ready_without_space();
        (!is_ready, !image.running_on.contains(&node.id), node.name != api.node)
    });

    let name = image.reference.as_str();
    let mut failure = ApiError::new(ErrorCode::NodeUnreachable, "no node that can run it is up");
    for node in nodes {
        tracing::info!(node = %node.name, image = name, "fetching an image to read its ports");
        failure = match read_on(api, node, name, image, Some(image.pull_policy)).await {
            Ok(Some(ports)) => return Ok(ports),
            Ok(None) => ApiError::new(ErrorCode::ImagePullFailed, "it was removed immediately"),
            Err(error) => error,
        };
        tracing::warn!(node = %node.name, image = name, %failure, "cannot read an image's ports");

        // The registry would give every node the same response.
        if failure.code == ErrorCode::ImagePullFailed {
            break;
        }
    }
    Err(failure)
}

/// Returns the build of the nodes that an image's reference stands for.
fn find_build<'a>(tags: &'a TagMeanings, image: &RouteImage) -> Option<&'a NodeBuild> {
    tags.iter().find_map(|(tagged, meaning)| {
        let TagMeaning::Build(build) = meaning else { return None };
        let is_meant = [&tagged.name, &build.reference].contains(&&image.reference);
        (is_meant && tagged.platform == image.platform).then_some(build)
    })
}

async fn read_on(
    api: &Api,
    node: &Node,
    name: &str,
    image: &RouteImage,
    fetch: Option<PullPolicy>,
) -> Result<Option<TcpPorts>, ApiError> {
    let platform = image.platform.clone().unwrap_or_default();
    if node.name == api.node {
        return api.images()?.read_ports(name, &platform, fetch).await;
    }

    let request = pb::RelayReadImagePorts {
        image: Some(pb::RelayImage { name: name.to_owned(), platform }),
        fetch_policy: fetch.map(|policy| serde_json::json!(policy).to_string()),
    };
    let response = client(api, node)?.read_image_ports(request).await;
    let response = response.map_err(|status| relayed(&node.name, status))?.into_inner();

    let ports = response.ports.into_iter().map(u16::try_from).collect::<Result<BTreeSet<_>, _>>();
    let ports = ports.map_err(|error| InvalidMessage::new("ports", error))?;
    Ok(response.found.then_some(ports))
}

/// Reads the ports of an image of this node for another member.
pub(in crate::rpc) async fn read_own(
    api: &Api,
    request: pb::RelayReadImagePorts,
) -> Result<pb::RelayImagePorts, ApiError> {
    let image = request.image.unwrap_or_default();
    let policy = request.fetch_policy.as_deref().map(serde_json::from_str).transpose();
    let policy = policy.map_err(|error| InvalidMessage::new("fetch_policy", error))?;

    let ports = api.images()?.read_ports(&image.name, &image.platform, policy).await?;
    Ok(pb::RelayImagePorts {
        found: ports.is_some(),
        ports: ports.into_iter().flatten().map(u32::from).collect(),
    })
}
