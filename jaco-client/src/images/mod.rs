//! Images of the nodes, and those that the cluster gets without a registry.

mod prune;
pub(super) mod registries;
mod saved;

use std::{
    collections::BTreeSet,
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures::future::pending;
use jaco_model::{
    convert::{InvalidMessage, parse, parse_digest},
    error::ErrorCode,
    model::{Digest, ImageName, ImageSummary, NodeName, StoredImage},
    pb::{self, image_piece::Piece, images_client::ImagesClient},
};
use serde::Serialize;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::{
    Client, Error, Notice,
    call::MAX_MESSAGE_BYTES,
    exec::message_stream,
    retry::{self, Idempotent},
};
pub use saved::{ImageLayers, ImageTransfer};

/// Number of times that a node may miss a layer that it has received. It deletes unused ones after a while.
const MAX_LOST_LAYERS: u32 = 3;

/// The result of [`Client::push_image`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PushedImage {
    /// Name of the image in the cluster.
    pub name: String,
    /// Number of bytes of layers that were sent.
    pub sent_bytes: u64,
    /// The nodes that have the image now. The others fetch it from them when they need it.
    pub nodes: Vec<NodeName>,
    /// The nodes that did not answer. They may have another image with this name.
    pub silent_nodes: Vec<NodeName>,
}

/// The result of [`Client::images`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterImages {
    /// The images, sorted by name.
    pub images: Vec<ImageSummary>,
    /// The nodes that did not answer.
    pub silent_nodes: Vec<NodeName>,
}

/// Reads what a node lacks of an image, and passes it on in pieces.
type ImageSource =
    Arc<dyn Fn(&ImageTransfer, &dyn Fn(Piece) -> io::Result<()>) -> io::Result<()> + Send + Sync>;

fn service(channel: Channel) -> ImagesClient<Channel> {
    ImagesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

fn node_names(field: &'static str, names: &[String]) -> Result<Vec<NodeName>, InvalidMessage> {
    names.iter().map(|name| parse(field, name)).collect()
}

/// # Images
impl Client {
    /// Lists the images of all nodes.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn images(&self) -> Result<ClusterImages, Error> {
        let request = pb::ListImagesRequest {};
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).list(r).await })
            .await?;
        let images = answer.images.into_iter().map(ImageSummary::try_from);
        Ok(ClusterImages {
            images: images.collect::<Result<_, _>>().map_err(Error::answer)?,
            silent_nodes: node_names("silent_nodes", &answer.silent_nodes)
                .map_err(Error::answer)?,
        })
    }

    /// Sends an image of a local engine to the cluster, without the layers that the node has. Two nodes store it, or the
    /// only one. After an interruption, the call continues, and so does a later call for the same image.
    ///
    /// `export` gets the layers that the node lacks, and may block. If it returns `None`, `open` opens the archive in which
    /// the engine has saved the image, as `docker save` does. That happens once or twice for each attempt. `progress` gets the
    /// number of bytes that were sent.
    ///
    /// # Errors
    /// `permission_denied`, `disk_full`, `validation_failed` when no node can run the image; [`Error::Archive`].
    pub async fn push_image<R: Read + 'static>(
        &self,
        name: &ImageName,
        image: &StoredImage,
        export: impl Fn(&BTreeSet<Digest>) -> Option<ImageLayers> + Send + Sync + 'static,
        open: impl Fn() -> io::Result<R> + Send + Sync + 'static,
        progress: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<PushedImage, Error> {
        let source: ImageSource = Arc::new(move |transfer, send| match export(&transfer.missing) {
            Some(layers) => transfer.send_layers(layers, send),
            None => transfer.send(&open, send),
        });
        let sent = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&sent);
        let progress: Arc<dyn Fn(u64) + Send + Sync> = Arc::new(move |bytes: u64| {
            counter.fetch_add(bytes, Ordering::Relaxed);
            progress(bytes);
        });
        let pushing = self.push_with_retries(name, image, &source, &progress, &sent);
        let answer = match self.inner.timeout {
            None => pushing.await?,
            Some(after) => tokio::time::timeout(after, pushing)
                .await
                .unwrap_or(Err(Error::Timeout { after }))?,
        };
        Ok(PushedImage {
            name: name.to_string(),
            sent_bytes: sent.load(Ordering::Relaxed),
            nodes: node_names("nodes", &answer.nodes).map_err(Error::answer)?,
            silent_nodes: node_names("silent_nodes", &answer.silent_nodes)
                .map_err(Error::answer)?,
        })
    }

    /// Tries again after each interruption, as long as there is progress.
    async fn push_with_retries(
        &self,
        name: &ImageName,
        image: &StoredImage,
        source: &ImageSource,
        progress: &Arc<dyn Fn(u64) + Send + Sync>,
        sent: &AtomicU64,
    ) -> Result<pb::PushImageResponse, Error> {
        let mut outage = Instant::now();
        let mut attempts = 0;
        let mut lost_layers = 0;
        let mut sent_before = 0;
        loop {
            let attempt = self.push_once(name, image, Arc::clone(source), Arc::clone(progress));
            let error = match Box::pin(attempt).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let now = sent.load(Ordering::Relaxed);
            if now > sent_before {
                outage = Instant::now();
                attempts = 0;
                sent_before = now;
            }
            let has_lost_layer = error.code() == Some(ErrorCode::ContentMissing);
            lost_layers += u32::from(has_lost_layer);
            let is_over = outage.elapsed() > self.inner.retry_for || lost_layers > MAX_LOST_LAYERS;
            if is_over || !(has_lost_layer || error.is_transient()) {
                return Err(error);
            }
            tracing::debug!(%error, attempts, "push interrupted, continuing");
            if !has_lost_layer {
                if attempts == 0 {
                    self.inner.notify(Notice::StreamLost);
                }
                self.inner.disconnect().await;
            }
            tokio::time::sleep(retry::delay_before(attempts)).await;
            attempts += 1;
        }
    }

    async fn push_once(
        &self,
        name: &ImageName,
        image: &StoredImage,
        source: ImageSource,
        progress: Arc<dyn Fn(u64) + Send + Sync>,
    ) -> Result<pb::PushImageResponse, Error> {
        let start = pb::ImageStart {
            name: name.to_string(),
            platform: image.platform.clone(),
            id: image.id.clone(),
        };
        let request = pb::MissingLayersRequest {
            image: Some(start.clone()),
            layers: image.layers.iter().map(|layer| layer.0.to_vec()).collect(),
        };
        let missing = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).missing(r).await })
            .await?;
        let piece = |piece| pb::ImagePiece { piece: Some(piece) };
        let (sender, pieces) = message_stream(piece(Piece::Start(start)));
        let reading = if missing.has_image {
            // There is nothing to read. The node may already be gone: then the call has the reason.
            let _ = sender.send(piece(Piece::End(pb::ImageEnd::default()))).await;
            drop(sender);
            None
        } else {
            let transfer = self.plan_image_transfer(image, &missing).map_err(Error::answer)?;
            Some(tokio::task::spawn_blocking(move || {
                let sent = source(&transfer, &|next| {
                    let bytes = match &next {
                        Piece::Data(data) | Piece::Deflated(data) => data.len() as u64,
                        Piece::Start(_) | Piece::File(_) | Piece::End(_) => 0,
                    };
                    let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
                    sender.blocking_send(piece(next)).map_err(gone)?;
                    progress(bytes);
                    Ok(())
                });
                // The stream must not end before the error is known, or the call fails first: the image is incomplete.
                sent.map_err(|error| (error, sender))
            }))
        };
        let failure = async {
            match reading {
                Some(reading) => match reading.await {
                    // The node is gone, or has refused the image. The call has the reason.
                    Err(_) | Ok(Ok(())) => pending().await,
                    Ok(Err((error, _))) if error.kind() == io::ErrorKind::BrokenPipe => {
                        pending().await
                    }
                    Ok(Err((error, _))) => error,
                },
                None => pending().await,
            }
        };
        let call = self.call_once(pieces, |c, r| async move { service(c).push(r).await });
        tokio::select! {
            biased;
            source = failure => Err(Error::Archive { source }),
            answer = call => answer,
        }
    }

    /// Returns what is to be sent of an image.
    fn plan_image_transfer(
        &self,
        image: &StoredImage,
        missing: &pb::MissingLayersResponse,
    ) -> Result<ImageTransfer, InvalidMessage> {
        let layers = missing.layers.iter().map(|layer| parse_digest("layers", layer));
        let received = missing.files.iter().map(|file| -> Result<_, InvalidMessage> {
            Ok((parse_digest("files", &file.digest)?, file.length))
        });
        Ok(ImageTransfer {
            layers: image.layers.clone(),
            missing: layers.collect::<Result<_, _>>()?,
            received: received.collect::<Result<_, _>>()?,
            compressed: !self.is_local(),
        })
    }
}
