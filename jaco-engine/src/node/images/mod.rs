//! The images of this node's container engine: their transfer to and from clients and other nodes, and their removal.
//!
//! In: images in pieces, without the layers that the engine has. Out: images in the engine. Nothing else stores them: the data
//! directory only has what a transfer in progress [has received](received). An engine with the image store of containerd loads
//! only whole images, so its own layers are added before.

mod archive;
mod cleaner;
mod members;
mod official_tags;
mod received;
pub(super) mod registries;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use async_trait::async_trait;
use futures::StreamExt as _;
use jaco_api::{
    convert::parse_digest,
    error::{ApiError, ErrorCode},
    model::{Digest, ImageOrigin, PrunedImage, StoredImage, Timestamp, layers_in_config},
    pb::{self, image_piece::Piece},
};
use jaco_client::ImageTransfer;
use jaco_runtime::{
    ContainerRuntime, RuntimeError,
    container::{ImageRef, loaded_name},
};
use tokio::{sync::Semaphore, task::spawn_blocking};

use self::{
    archive::LoadedImage,
    cleaner::ImageCleanerWatch,
    official_tags::OfficialTags,
    received::{RESERVED_BYTES, ReceivedFiles, ReceivedImages, lost},
};
pub(super) use self::{cleaner::NodeImageCleaner, members::OtherNodes};
use crate::{
    node::images::registries::ClusterLogins,
    rpc::{ImagePieces, IncomingImage, MissingParts, OwnImages},
};

/// Maximum number of other nodes to which this node sends an image at the same time.
const MAX_RECEIVERS: usize = 2;

/// The images of the container engine.
pub(super) struct EngineImages {
    runtime: Arc<dyn ContainerRuntime>,
    received: Arc<ReceivedImages>,
    sending: Arc<Semaphore>,
    cleaner: ImageCleanerWatch,
    official_tags: OfficialTags,
}

/// Converts an error of the container engine about its images into an error of the API.
fn convert_image_error(error: RuntimeError) -> ApiError {
    let is_silent = error.is_unreachable() || matches!(error, RuntimeError::TimedOut { .. });
    let code = if is_silent { ErrorCode::EngineUnreachable } else { ErrorCode::EngineError };
    ApiError::new(code, error.to_string())
}

fn image_ref(name: &str, platform: &str) -> ImageRef {
    let platform = Some(platform.to_owned()).filter(|platform| !platform.is_empty());
    ImageRef { name: name.to_owned(), platform }
}

/// Returns the image that has most of the lowest layers in common with these, and their number.
fn best_base<'a>(images: &'a [StoredImage], layers: &[Digest]) -> Option<(&'a StoredImage, usize)> {
    let common = |image: &StoredImage| {
        image.layers.iter().zip(layers).take_while(|(own, other)| own == other).count()
    };
    let images = images.iter().map(|image| (image, common(image)));
    images.max_by_key(|(_, common)| *common).filter(|(_, common)| *common > 0)
}

/// Stores pieces up to the end of the image. If the disk is full, the files of the transfer are deleted: the image from a
/// registry takes less space, and may still fit.
async fn receive(
    mut files: ReceivedFiles,
    mut pieces: ImagePieces,
) -> Result<(ReceivedFiles, pb::ImageEnd), ApiError> {
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        // If the transfer is cancelled, the thread still finishes the piece before another attempt begins.
        let writing = spawn_blocking(move || match files.write(&piece) {
            Ok(()) => Ok((files, piece)),
            Err(error) => {
                if error.code == ErrorCode::DiskFull {
                    files.remove();
                }
                Err(error)
            }
        });
        let written = writing.await.map_err(|e| ApiError::new(ErrorCode::Internal, e.to_string()));
        let (still_open, piece) = written??;
        files = still_open;
        if let Piece::End(end) = piece {
            return Ok((files, end));
        }
    }
    Err(ApiError::new(ErrorCode::ValidationFailed, "the image is incomplete"))
}

/// Returns the paths of the layers whose files a sender has named.
fn paths(
    files: &ReceivedFiles,
    layers: &[pb::ImageLayer],
) -> Result<BTreeMap<Digest, PathBuf>, ApiError> {
    let path = |layer: &pb::ImageLayer| -> Result<_, ApiError> {
        let file = parse_digest("file", &layer.file)?;
        let path = files.complete(&file).ok_or_else(|| lost("a layer"))?;
        Ok((parse_digest("digest", &layer.digest)?, path))
    };
    layers.iter().map(path).collect()
}

impl EngineImages {
    /// Returns the images of an engine. Files of transfers are stored in `directory`.
    pub(super) fn new(
        runtime: Arc<dyn ContainerRuntime>,
        directory: PathBuf,
        cleaner: ImageCleanerWatch,
    ) -> Self {
        let received = Arc::new(ReceivedImages::new(directory));
        let (sending, official_tags) =
            (Arc::new(Semaphore::new(MAX_RECEIVERS)), OfficialTags::default());
        Self { runtime, received, sending, cleaner, official_tags }
    }

    /// Receives an image and loads it.
    async fn load_pieces(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
    ) -> Result<(), ApiError> {
        let (files, replaced) = self.received.begin(&image.transfer).await;
        let received = replaced.run_until_cancelled(receive(files, pieces)).await;
        let (files, end) = received.unwrap_or_else(|| {
            let message = format!("another transfer of image {} has begun", image.name);
            Err(ApiError::new(ErrorCode::Conflict, message))
        })?;
        let files = if end.config.is_empty() {
            // The sender knows that the engine has the image.
            match self.runtime.name_image(&image.id, &loaded_name(&image.name)).await {
                Err(error) if error.is_not_found() => return Err(lost("the layers")),
                named => named.map_err(convert_image_error)?,
            }
            files
        } else {
            self.load_files(&image.name, files, end).await?
        };
        // The image is there, whether this succeeds or not.
        let _ = spawn_blocking(move || files.remove()).await;
        Ok(())
    }

    /// Loads a received image.
    async fn load_files(
        &self,
        name: &str,
        mut files: ReceivedFiles,
        end: pb::ImageEnd,
    ) -> Result<ReceivedFiles, ApiError> {
        let layers = layers_in_config(&end.config).ok_or_else(|| {
            ApiError::new(ErrorCode::ValidationFailed, "the configuration of the image is invalid")
        })?;
        let own = self.list().await?;
        let base = best_base(&own, &layers);
        let (known, _) = layers.split_at(base.map_or(0, |(_, count)| count));
        let mut paths = paths(&files, &end.layers)?;
        if layers[known.len()..].iter().any(|layer| !paths.contains_key(layer)) {
            return Err(lost("a layer"));
        }
        if let Some((base, _)) = base
            && !self.runtime.completes_images()
        {
            let missing = known.iter().filter(|layer| !paths.contains_key(*layer)).copied();
            let (with_own, copied) = self.copy_layers(base, missing.collect(), files).await?;
            files = with_own;
            paths.extend(copied);
        }
        let bytes: u64 = files.lengths().values().sum();
        if let Err(error) = self.check_space(bytes).await {
            // As in `receive`.
            let _ = spawn_blocking(move || files.remove()).await;
            return Err(error);
        }
        let name = loaded_name(name);
        let image = LoadedImage { name: name.clone(), config: end.config, layers, files: paths };
        self.runtime.load_image(image.archive()).await.map_err(convert_image_error)?;
        // Docker's own image store records the time of a tag, but not of a load.
        self.runtime.name_image(&name, &name).await.map_err(convert_image_error)?;
        Ok(files)
    }

    /// Checks that the engine has space to load layers of this size. It stores the archive with them, and then unpacks it.
    async fn check_space(&self, bytes: u64) -> Result<(), ApiError> {
        let needed = bytes.saturating_mul(2);
        match self.runtime.image_disk().await {
            Ok(Some(disk)) if disk.available_bytes < needed.saturating_add(RESERVED_BYTES) => {
                let message = format!(
                    "loading the image needs {} MiB on the container engine's disk, which has {} MiB free; {} MiB are reserved",
                    needed >> 20,
                    disk.available_bytes >> 20,
                    RESERVED_BYTES >> 20
                );
                Err(ApiError::new(ErrorCode::DiskFull, message))
            }
            // If the disk cannot be measured, the engine finds out.
            _ => Ok(()),
        }
    }

    /// Copies layers of an image from the engine to the received files.
    async fn copy_layers(
        &self,
        image: &StoredImage,
        missing: BTreeSet<Digest>,
        files: ReceivedFiles,
    ) -> Result<(ReceivedFiles, BTreeMap<Digest, PathBuf>), ApiError> {
        let transfer = ImageTransfer {
            layers: image.layers.clone(),
            missing,
            received: files.lengths(),
            compressed: false,
        };
        let source = image_ref(&image.id, &image.platform);
        let pieces = archive::read(Arc::clone(&self.runtime), source, transfer, ());
        let (files, end) = receive(files, pieces).await?;
        let paths = paths(&files, &end.layers)?;
        Ok((files, paths))
    }
}

#[async_trait]
impl OwnImages for EngineImages {
    async fn find(&self, name: &str, platform: &str) -> Result<Option<StoredImage>, ApiError> {
        let image = image_ref(name, platform);
        self.runtime.stored_image(&image).await.map_err(convert_image_error)
    }

    fn origin(&self, id: &str, name: &str) -> Option<ImageOrigin> {
        let cleaner = self.cleaner.borrow().upgrade();
        cleaner?.cleaner.origin(id, name)
    }

    async fn tagged_at(&self, name: &str) -> Option<Timestamp> {
        self.runtime.image_fetched_at(&image_ref(name, "")).await.ok().flatten()
    }

    async fn registry_digest(&self, name: &str) -> Result<Option<String>, ApiError> {
        let node = self.cleaner.borrow().upgrade();
        let Some(membership) = node.map(|node| Arc::clone(&node.membership)) else {
            return Ok(None);
        };
        let (state, keyring) = (membership.state.clone(), membership.keyring.clone());
        let login = ClusterLogins::new(state, keyring).select(name).map_err(convert_image_error)?;
        let found = self.runtime.registry_digest(name, login.credential.as_ref()).await;
        let found = found.map_err(|error| {
            // The engine puts each error of a registry on a line of its own.
            let words = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
            ApiError::new(ErrorCode::RegistryUnreachable, words).with("login", &login.description)
        })?;
        if let Some(digest) = &found {
            self.official_tags.set(name, digest);
        }
        Ok(found)
    }

    fn remembered_digest(&self, name: &str) -> Option<String> {
        self.official_tags.get(name)
    }

    async fn list(&self) -> Result<Vec<StoredImage>, ApiError> {
        self.runtime.stored_images().await.map_err(convert_image_error)
    }

    async fn missing(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
    ) -> Result<MissingParts, ApiError> {
        let own = self.list().await?;
        if own.iter().any(|other| other.id == image.id) {
            return Ok(MissingParts { has_image: true, ..MissingParts::default() });
        }
        let known = best_base(&own, layers).map_or(0, |(_, count)| count);
        Ok(MissingParts {
            has_image: false,
            layers: layers[known..].iter().copied().collect(),
            files: self.received.lengths(&image.transfer),
        })
    }

    async fn load(&self, image: &IncomingImage, pieces: ImagePieces) -> Result<(), ApiError> {
        let loading = Box::pin(self.load_pieces(image, pieces));
        let cleaner = self.cleaner.borrow().upgrade();
        match cleaner {
            Some(node) => node.cleaner.record(&image.name, image.origin, loading).await,
            None => loading.await,
        }
    }

    fn send(&self, id: &str, transfer: ImageTransfer) -> Result<ImagePieces, ApiError> {
        let permit = Arc::clone(&self.sending).try_acquire_owned().map_err(|_| {
            let message = format!("this node already sends images to {MAX_RECEIVERS} others");
            ApiError::new(ErrorCode::RateLimited, message)
        })?;
        Ok(archive::read(Arc::clone(&self.runtime), image_ref(id, ""), transfer, permit))
    }

    async fn prune(&self, dry_run: bool) -> Result<Vec<PrunedImage>, ApiError> {
        let cleaner = self.cleaner.borrow().upgrade();
        match cleaner {
            Some(cleaner) => cleaner.prune(dry_run).await,
            None => Err(ApiError::new(ErrorCode::Conflict, "this node is still starting")),
        }
    }

    async fn tidy(&self) {
        let received = Arc::clone(&self.received);
        if let Ok(Err(error)) = spawn_blocking(move || received.tidy()).await {
            tracing::warn!(%error, "cannot delete the rest of interrupted image transfers");
        }
    }
}
