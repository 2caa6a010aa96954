//! `jaco.v1.Images`, and the transfer of images between members.
//!
//! A client sends an image to one node, which gives it to another one, so that it
//! outlives the loss of a node. All others fetch it when they need it. No state says who has an image: nodes ask each other.

mod held;
mod members;
mod own;
pub(super) mod ports;
mod pruning;
pub(super) mod registries;
mod spreading;
mod summary;
mod tags;
mod unregistered;
mod waiting;

use std::{collections::BTreeMap, sync::Arc};

use futures::{FutureExt as _, StreamExt as _};
use jaco_client::ImageTransfer;
use jaco_model::{
    convert::{parse, parse_digest},
    error::{ApiError, ErrorCode},
    model::{AuditType, Digest, ImageName, ImageOrigin, NodeName, Principal, StoredImage},
    pb::{self, image_piece::Piece, images_server},
};
use jaco_state::command::{Command, RecordAudit};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

pub use self::members::fetch;
pub use self::own::{ImagePieces, IncomingImage, MissingParts, OwnImages};
pub use self::unregistered::list_unregistered;
pub(super) use self::{
    pruning::of_this_node as prune_own,
    tags::{find_platforms, resolve_tags},
};
use super::{
    Api, Membership,
    transport::{
        gate::caller,
        stream::{Answers, answers},
    },
};
use crate::admission::{self, VisibleDeployments};
pub(crate) use members::{is_on_any_node, pin_build};

/// Maximum size of a message. That with the configuration of an image is the largest.
pub(super) const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Receives images from clients, lists those of the nodes, and removes unneeded ones.
pub(crate) struct ImageService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl images_server::Images for ImageService {
    type PruneStream = Answers<pb::PrunedNode>;

    async fn missing(
        &self,
        request: Request<pb::MissingLayersRequest>,
    ) -> Result<Response<pb::MissingLayersResponse>, Status> {
        let who = caller(&request)?;
        let pb::MissingLayersRequest { image, layers } = request.into_inner();
        let image = image.unwrap_or_default();
        let (_, incoming) = self.admit(&who, &image)?;
        let layers: Vec<Digest> = digests("layers", &layers)?;
        let images = self.0.images()?;
        let has_peers = self.0.state()?.1.nodes().count() > 1;
        let missing = match who.uid {
            Some(_) if has_peers => images.missing_for_peers(&incoming, &layers).await?,
            _ => images.missing(&incoming, &layers).await?,
        };
        Ok(Response::new(pb::MissingLayersResponse {
            has_image: missing.has_image,
            layers: missing.layers.iter().map(|layer| layer.0.to_vec()).collect(),
            files: received_files(&missing.files),
        }))
    }

    async fn push(
        &self,
        request: Request<Streaming<pb::ImagePiece>>,
    ) -> Result<Response<pb::PushImageResponse>, Status> {
        let who = caller(&request)?;
        let mut messages = request.into_inner();
        let Some(Piece::Start(image)) = messages.message().await?.and_then(|m| m.piece) else {
            let message = "the first message does not name the image";
            return Err(ApiError::new(ErrorCode::VersionMismatch, message).into());
        };
        let (name, incoming) = self.admit(&who, &image)?;
        let membership = self.0.membership()?;
        record_push(&membership, &who, &name, &image.id).await?;
        let images = self.0.images()?;
        let pieces = pieces(messages, ApiError::from);
        let copies = spreading::ImageCopies {
            api: &self.0,
            membership: &membership,
            name: &incoming.name,
            platform: &image.platform,
        };

        if who.uid.is_some() {
            images.load_for_peers(&incoming, pieces).await?;
        } else {
            let (shared, build) = oneshot::channel();
            let loading = images.load_and_share(&incoming, pieces, shared);
            tokio::try_join!(loading, copies.start_early(&incoming.id, build).map(Ok))?;
        }
        let spread = copies.spread().await?;
        waiting::retry_replicas(&membership, &name.to_string()).await;
        Ok(Response::new(spread))
    }

    async fn list(
        &self,
        request: Request<pb::ListImagesRequest>,
    ) -> Result<Response<pb::ListImagesResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let membership = self.0.membership()?;
        let (found, silent) = members::list(&self.0, &membership).await;
        let images = summary::images(found, &visible);
        Ok(Response::new(pb::ListImagesResponse {
            images: images.into_iter().map(Into::into).collect(),
            silent_nodes: silent.iter().map(ToString::to_string).collect(),
        }))
    }

    async fn prune(
        &self,
        request: Request<pb::PruneImagesRequest>,
    ) -> Result<Response<Self::PruneStream>, Status> {
        let who = caller(&request)?;
        Ok(pruning::prune(&self.0, &who, request.into_inner())?)
    }
}

impl ImageService {
    /// Checks that this node accepts an image from the caller.
    fn admit(
        &self,
        who: &Principal,
        image: &pb::ImageStart,
    ) -> Result<(ImageName, IncomingImage), ApiError> {
        let name: ImageName = parse("name", &image.name)?;
        admission::permit_push(who, &name)?;
        admission::check_image_id(&image.id)?;
        let (membership, state) = self.0.state()?;
        if let Some(receiver) = state.node(membership.id) {
            admission::check_platform(&state, receiver, &image.platform)?;
        }
        let incoming = IncomingImage {
            name: name.to_string(),
            id: image.id.clone(),
            origin: ImageOrigin::Client,
            // Another version of the image may have the same large layers, so the tag does not matter.
            transfer: format!("{} {}", who.identity, name.repository()),
        };
        Ok((name, incoming))
    }
}

/// Writes to the audit log that a client sends an image. Containers can run it from then on.
async fn record_push(
    membership: &Membership,
    who: &Principal,
    name: &ImageName,
    id: &str,
) -> Result<(), ApiError> {
    let mut payload = BTreeMap::from([
        ("image".to_owned(), name.to_string()),
        ("on".to_owned(), membership.name.to_string()),
    ]);
    if let Some(deployment) = name.deployment() {
        payload.insert("deployment".to_owned(), deployment.to_owned());
    }
    // A push that continues after an interruption is the same one.
    let request_id = format!("push-{}", Digest::of(format!("{name} {id}").as_bytes()).short());
    let command = Command::RecordAudit(RecordAudit::new(AuditType::ImagePush, payload));
    membership.submit(who, &request_id, command).await?;
    Ok(())
}

fn digests<T: FromIterator<Digest>>(field: &'static str, bytes: &[Vec<u8>]) -> Result<T, ApiError> {
    let digests = bytes.iter().map(|bytes| parse_digest(field, bytes).map_err(ApiError::from));
    digests.collect()
}

fn received_files(files: &BTreeMap<Digest, u64>) -> Vec<pb::ReceivedFile> {
    let file = |(digest, length): (&Digest, &u64)| pb::ReceivedFile {
        digest: digest.0.to_vec(),
        length: *length,
    };
    files.iter().map(file).collect()
}

/// Returns the pieces in the messages of a client or another node.
fn pieces(
    messages: Streaming<pb::ImagePiece>,
    error: impl Fn(Status) -> ApiError + Send + 'static,
) -> ImagePieces {
    let pieces = messages.map(move |message| {
        let unknown = || {
            let message = "the sender has a newer version, whose images this node cannot read";
            ApiError::new(ErrorCode::VersionMismatch, message)
        };
        message.map_err(&error)?.piece.ok_or_else(unknown)
    });
    pieces.boxed()
}

/// Describes an image of this node for another member.
pub(super) async fn find(
    api: &Api,
    image: pb::RelayImage,
) -> Result<pb::RelayFoundImage, ApiError> {
    let images = api.images()?;
    let found = images.find_sendable(&image.name, &image.platform).await?;
    let origin = found.as_ref().and_then(|found| images.origin(&found.id, &image.name));
    let sent = origin >= Some(ImageOrigin::Sent);
    let tagged_at = if sent { images.tagged_at(&image.name).await } else { None };
    Ok(pb::RelayFoundImage {
        image: found.map(Into::into),
        in_registry: origin == Some(ImageOrigin::Registry),
        sent,
        tagged_at: tagged_at.map(|at| at.0),
    })
}

/// Sends an image of this node to another member.
pub(super) async fn send(
    api: &Arc<Api>,
    request: pb::RelaySendImage,
) -> Result<Response<Answers<pb::ImagePiece>>, ApiError> {
    let image = request.image.unwrap_or_default();
    let images = api.images()?;
    let Some(StoredImage { id, layers, .. }) =
        images.find_sendable(&image.name, &image.platform).await?
    else {
        let message = format!("node {} has no image {} any more", api.node, image.name);
        return Err(ApiError::new(ErrorCode::ContentMissing, message));
    };
    let received = request.files.iter().map(|file| -> Result<_, ApiError> {
        Ok((parse_digest("files", &file.digest)?, file.length))
    });
    let transfer = ImageTransfer {
        layers,
        missing: digests("layers", &request.layers)?,
        received: received.collect::<Result<_, _>>()?,
        compressed: false,
    };
    let mut pieces = images.send(&id, transfer)?;
    Ok(answers(api, move |reader| {
        Box::pin(async move {
            while let Some(piece) = pieces.next().await {
                match piece {
                    Ok(piece) => reader.send(pb::ImagePiece { piece: Some(piece) }).await?,
                    Err(error) => reader.fail(error).await,
                }
            }
            Ok(())
        })
    }))
}

/// Gives an image of this node another name.
pub(super) async fn add_name(api: &Api, request: pb::RelayNameImage) -> Result<(), ApiError> {
    let pb::RelayNameImage { id, name } = request;
    let transfer = uuid::Uuid::new_v4().to_string();
    let image = IncomingImage { name, id, origin: ImageOrigin::Cluster, transfer };
    let nothing = futures::stream::iter([Ok(Piece::End(pb::ImageEnd::default()))]);
    api.images()?.load(&image, nothing.boxed()).await
}

/// Fetches an image that another member offers.
pub(super) async fn accept(
    api: &Api,
    membership: &Membership,
    request: pb::RelayFetchImage,
) -> Result<(), ApiError> {
    let node: NodeName = parse("node", &request.node)?;
    let from = membership.state.newest().node_named(&node).cloned().ok_or_else(|| {
        ApiError::new(ErrorCode::UnknownNode, format!("there is no node {node} in the cluster"))
    })?;
    let pb::RelayImage { name, platform } = request.image.unwrap_or_default();
    let image = (name.as_str(), Some(platform.as_str()));
    if fetch(api, membership, image, Some(from)).await? {
        return Ok(());
    }
    let message = format!("node {node} has no image {name} any more");
    Err(ApiError::new(ErrorCode::ContentMissing, message))
}
