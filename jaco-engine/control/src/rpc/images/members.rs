//! Asks other members for images, and fetches them from there.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::join_all, stream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, ImageOrigin, Node, NodeName, NodeStatus, StoredImage, Timestamp},
    pb::{self, image_piece::Piece, relay_client::RelayClient},
};
use jaco_raft::retry::Backoff;
use jaco_state::state::State;
use tonic::transport::Channel;

use super::{ImagePieces, IncomingImage, MAX_MESSAGE_BYTES, pieces, received_files};
use crate::{
    admission::NodeBuild,
    rpc::{
        Api, Membership,
        nodes::ask::{NodeAnswers, ask_all, with_time_limit},
        relay::relayed,
    },
};

/// Time limit for a member to say whether it has an image.
pub(super) const FIND_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a member to list its images.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the next piece of an image. An engine may first write all of a large image to its disk.
const PIECE_TIMEOUT: Duration = Duration::from_secs(600);
/// First and longest delay before a member is asked again that sends images to others.
const BUSY_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));

pub(super) fn client(api: &Api, node: &Node) -> Result<RelayClient<Channel>, ApiError> {
    let client = RelayClient::new(api.peers.channel(node)?);
    Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES))
}

pub(super) fn others(membership: &Membership) -> Vec<Arc<Node>> {
    let state = membership.state.newest();
    state.nodes().filter(|node| node.id != membership.id).cloned().collect()
}

/// An image that a node has.
pub(super) struct FoundImage {
    pub(super) node: Arc<Node>,
    pub(super) image: StoredImage,
    /// True if a registry has it, as far as the node knows.
    pub(super) in_registry: bool,
    /// True if a client has sent it.
    pub(super) sent: bool,
    /// The time at which a sent image last got a name on the node.
    pub(super) tagged_at: Option<Timestamp>,
}

/// The answers of nodes to the question for an image.
pub(super) struct ImageSearch {
    pub(super) found: Vec<FoundImage>,
    /// The nodes that did not answer.
    pub(super) silent: Vec<Arc<Node>>,
}

/// Asks nodes for an image: this one or other members.
pub(super) async fn ask(
    api: &Api,
    nodes: Vec<Arc<Node>>,
    name: &str,
    platform: &str,
) -> ImageSearch {
    let asked = ask_all(&nodes, FIND_TIMEOUT, name, |node| find_on(api, node, name, platform));
    let NodeAnswers { answers, silent } = asked.await;
    ImageSearch { found: answers.into_iter().filter_map(|(_, found)| found).collect(), silent }
}

/// Returns whether a node that responds has an image.
pub(crate) async fn is_on_any_node(api: &Api, state: &State, name: &str) -> bool {
    !ask(api, state.servers().cloned().collect(), name, "").await.found.is_empty()
}

async fn find_on(
    api: &Api,
    node: &Arc<Node>,
    name: &str,
    platform: &str,
) -> Result<Option<FoundImage>, ApiError> {
    let is_own = node.name == api.node;
    if node.status == NodeStatus::Down && !is_own {
        return Err(ApiError::new(ErrorCode::NodeUnreachable, "it is down"));
    }
    let asked = async {
        let image = pb::RelayImage { name: name.to_owned(), platform: platform.to_owned() };
        let answer = if is_own {
            super::find(api, image).await?
        } else {
            let answer = client(api, node)?.find_image(image).await;
            answer.map_err(|status| relayed(&node.name, status))?.into_inner()
        };
        let pb::RelayFoundImage { image, in_registry, sent, tagged_at } = answer;
        let Some(image) = image else { return Ok(None) };
        let node = Arc::clone(node);
        let image = StoredImage::try_from(image)?;
        Ok::<_, ApiError>(Some(FoundImage {
            node,
            image,
            in_registry,
            sent,
            tagged_at: tagged_at.map(Timestamp),
        }))
    };
    asked.await
}

/// Fetches an image from one member, or else from any that has the newest one with this name. Returns false if none has it.
///
/// # Errors
/// The error of the transfer. `node_unreachable` when no member that answers has the image.
pub async fn fetch(
    api: &Api,
    membership: &Membership,
    (name, platform): (&str, Option<&str>),
    from: Option<Arc<Node>>,
) -> Result<bool, ApiError> {
    let own = |state: &State| Some(state.node(membership.id)?.facts.platform.clone());
    let platform = platform.map(str::to_owned).or_else(|| own(&membership.state.newest()));
    let platform = platform.unwrap_or_default();
    // The two may happen at the same time, and must not end each other.
    let purpose = if from.is_some() { "offered" } else { "needed" };
    let transfer = format!("{purpose} {name}");
    let mut pauses = Backoff::new(BUSY_DELAYS.0, BUSY_DELAYS.1);
    loop {
        let asked = from.clone().map_or_else(|| others(membership), |node| vec![node]);
        let ImageSearch { mut found, silent } = ask(api, asked, name, &platform).await;
        // An engine cannot export an image that it cannot describe.
        found.retain(|found| !found.image.platform.is_empty());
        let newest = found.iter().map(|found| found.image.created).max().flatten();
        found.retain(|found| found.image.created == newest);
        // Nodes that need the image at the same time fetch it from different ones.
        found.sort_by_cached_key(|found| {
            Digest::of(&[membership.id.0.to_be_bytes(), found.node.id.0.to_be_bytes()].concat()).0
        });
        let mut is_busy = false;
        let mut last = None;
        for FoundImage { node, image, in_registry, sent, .. } in found {
            let origin = match (in_registry, sent) {
                // A client has just sent it there.
                _ if from.is_some() => ImageOrigin::Client,
                (true, _) => ImageOrigin::Registry,
                (false, true) => ImageOrigin::Sent,
                (false, false) => ImageOrigin::Cluster,
            };
            let incoming = IncomingImage {
                name: name.to_owned(),
                id: image.id.clone(),
                origin,
                transfer: transfer.clone(),
            };
            match fetch_from(api, &node, image, &incoming).await {
                Ok(()) => return Ok(true),
                Err(error) if error.code == ErrorCode::RateLimited => is_busy = true,
                // It does not fit here, no matter which node sends it.
                Err(error) if error.code == ErrorCode::DiskFull => return Err(error),
                Err(error) => {
                    tracing::warn!(
                        node = %node.name,
                        image = name,
                        %error,
                        "cannot fetch an image"
                    );
                    last = Some(error);
                }
            }
        }
        if is_busy {
            // By then, others may have the image.
            tokio::time::sleep(pauses.pause()).await;
            continue;
        }
        return match (last, silent.first()) {
            (Some(error), _) => Err(error),
            (None, None) => Ok(false),
            (None, Some(node)) => {
                let message =
                    format!("no reachable node has it, and {} is not responding", node.name);
                Err(ApiError::new(ErrorCode::NodeUnreachable, message))
            }
        };
    }
}

async fn fetch_from(
    api: &Api,
    node: &Node,
    StoredImage { id, platform, layers, .. }: StoredImage,
    incoming: &IncomingImage,
) -> Result<(), ApiError> {
    let images = api.images()?;
    let missing = images.missing(incoming, &layers).await?;
    let pieces = if missing.has_image {
        stream::iter([Ok(Piece::End(pb::ImageEnd::default()))]).boxed()
    } else {
        let request = pb::RelaySendImage {
            image: Some(pb::RelayImage { name: id, platform }),
            layers: missing.layers.iter().map(|layer| layer.0.to_vec()).collect(),
            files: received_files(&missing.files),
        };
        let answer = client(api, node)?.send_image(request).await;
        let name = node.name.clone();
        let node = node.name.clone();
        let messages = answer.map_err(|status| relayed(&node, status))?.into_inner();
        with_piece_timeout(name, pieces(messages, move |status| relayed(&node, status)))
    };
    images.load(incoming, pieces).await
}

/// Adds an error when the next piece from a member takes too long. Its daemon may answer while its engine or disk hangs.
fn with_piece_timeout(node: NodeName, pieces: ImagePieces) -> ImagePieces {
    let pieces = tokio_stream::StreamExt::timeout(pieces, PIECE_TIMEOUT);
    let pieces = pieces.map(move |piece| {
        piece.unwrap_or_else(|_| {
            let limit = PIECE_TIMEOUT.as_secs();
            let message = format!("node {node} has not sent more of the image within {limit} s");
            Err(ApiError::new(ErrorCode::NodeUnreachable, message))
        })
    });
    pieces.boxed()
}

/// Gives a build its second name on the nodes that have it. Other nodes fetch it by that name.
///
/// # Errors
/// The error of a node, if none has succeeded.
pub(crate) async fn pin_build(api: &Api, state: &State, build: &NodeBuild) -> Result<(), ApiError> {
    let holders = build.holders.iter().filter_map(|(node, id)| Some((state.node(*node)?, id)));
    let requests: Vec<_> = holders
        .map(|(node, id)| {
            let request = pb::RelayNameImage { id: id.clone(), name: build.reference.clone() };
            with_time_limit(LIST_TIMEOUT, node, async move {
                if node.name == api.node {
                    return super::add_name(api, request).await;
                }
                let response = client(api, node)?.name_image(request).await;
                response.map(drop).map_err(|status| relayed(&node.name, status))
            })
        })
        .collect();
    join_all(requests).await.into_iter().reduce(Result::or).unwrap_or(Ok(()))
}

/// Returns the images of each node, and the nodes that did not answer.
pub(super) async fn list(
    api: &Api,
    membership: &Membership,
) -> (Vec<(NodeName, Vec<StoredImage>)>, Vec<NodeName>) {
    let nodes: Vec<Arc<Node>> = membership.state.newest().nodes().cloned().collect();
    let asked = ask_all(&nodes, LIST_TIMEOUT, "images", |node| list_on(api, membership, node));
    let NodeAnswers { answers, silent } = asked.await;
    let found = answers.into_iter().map(|(node, images)| (node.name.clone(), images));
    (found.collect(), silent.iter().map(|node| node.name.clone()).collect())
}

async fn list_on(
    api: &Api,
    membership: &Membership,
    node: &Node,
) -> Result<Vec<StoredImage>, ApiError> {
    if node.id == membership.id {
        return api.images()?.list().await;
    }
    let answer = client(api, node)?.images(pb::RelayImages {}).await;
    let images = answer.map_err(|status| relayed(&node.name, status))?.into_inner().images;
    let images = images.into_iter().map(StoredImage::try_from);
    images.collect::<Result<Vec<_>, _>>().map_err(ApiError::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_member_that_sends_nothing_more_is_given_up() {
        let end = Ok(Piece::End(pb::ImageEnd::default()));
        let pieces = stream::iter([end]).chain(stream::pending()).boxed();
        let mut pieces = with_piece_timeout("a".parse().unwrap(), pieces);
        assert!(pieces.next().await.unwrap().is_ok());
        let error = pieces.next().await.unwrap().unwrap_err();
        assert_eq!(error.code, ErrorCode::NodeUnreachable);
    }
}
