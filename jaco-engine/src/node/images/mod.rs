//! The images of this node's container engine: their transfer to and from clients and other nodes, and their removal.
//!
//! In: images in pieces, without the layers that the engine has. Out: images in the engine. The data directory has what a
//! transfer in progress [has received](received), and [recent layers](kept) for other nodes.

mod archive;
mod arriving;
mod cleaner;
mod kept;
mod loading;
mod members;
mod official_tags;
mod received;
pub(super) mod registries;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use jaco_client::ImageTransfer;
use jaco_control::{
    rpc::{ImagePieces, IncomingImage, Membership, MissingParts, OwnImages},
    updates::TagLookup,
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, ImageOrigin, PrunedImage, PullPolicy, StoredImage, Timestamp},
};
use jaco_runtime::{ContainerRuntime, RuntimeError, container::ImageRef};
use tokio::{
    sync::{Semaphore, oneshot},
    task::spawn_blocking,
};

use self::{
    arriving::ArrivingImages,
    cleaner::ImageCleanerWatch,
    kept::{KeptImages, LAYER_LIFETIME},
    loading::LoadPurpose,
    official_tags::OfficialTags,
    received::ReceivedImages,
};
pub(super) use self::{cleaner::NodeImageCleaner, members::OtherNodes};
use crate::node::images::registries::{ClusterLogins, EngineTags};

/// Maximum number of other nodes to which this node sends an image at the same time.
const MAX_RECEIVERS: usize = 2;

/// The images of the container engine.
pub(super) struct EngineImages {
    runtime: Arc<dyn ContainerRuntime>,
    received: Arc<ReceivedImages>,
    arriving: ArrivingImages,
    kept: Arc<KeptImages>,
    /// The ids of the images that the engine has failed to export.
    unreadable: Mutex<BTreeSet<String>>,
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

impl EngineImages {
    /// Returns the images of an engine. Files of transfers are stored in `directory`.
    pub(super) fn new(
        runtime: Arc<dyn ContainerRuntime>,
        directory: PathBuf,
        cleaner: ImageCleanerWatch,
    ) -> Self {
        let kept = Arc::new(KeptImages::new(directory.clone()));
        let received = Arc::new(ReceivedImages::new(directory));
        let sending = Arc::new(Semaphore::new(MAX_RECEIVERS));
        let official_tags = OfficialTags::default();
        Self {
            runtime,
            received,
            arriving: ArrivingImages::default(),
            kept,
            unreadable: Mutex::default(),
            sending,
            cleaner,
            official_tags,
        }
    }

    /// Deletes the kept layers that are older than `lifetime`, or whose images are gone.
    async fn trim_kept(&self, lifetime: Duration) {
        let ids = self
            .runtime
            .images()
            .await
            .ok()
            .map(|all| all.into_iter().map(|image| image.id).collect());
        let kept = Arc::clone(&self.kept);
        if let Ok(Err(error)) = spawn_blocking(move || kept.trim(lifetime, ids)).await {
            tracing::warn!(%error, "cannot delete the layers that were kept for other nodes");
        }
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
        let state = membership.state.clone();
        let keyring = membership.keyring.clone();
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

    fn open_tag_lookup(&self, membership: &Membership) -> Option<Box<dyn TagLookup>> {
        let logins = ClusterLogins::new(membership.state.clone(), membership.keyring.clone());
        Some(EngineTags { engine: Arc::clone(&self.runtime), logins }.into_lookup())
    }

    fn remembered_digest(&self, name: &str) -> Option<String> {
        self.official_tags.get(name)
    }

    async fn registry_platforms(&self, digest: &str) -> BTreeSet<String> {
        self.runtime.registry_platforms(digest).await.unwrap_or_default()
    }

    async fn read_ports(
        &self,
        name: &str,
        platform: &str,
        fetch: Option<PullPolicy>,
    ) -> Result<Option<BTreeSet<u16>>, ApiError> {
        // An engine that cannot read ports fails here, before it has fetched anything.
        let image = image_ref(name, platform);
        let present = self.runtime.image_ports(&image).await.map_err(convert_image_error)?;
        let Some(policy) = fetch else { return Ok(present) };

        let node = self.cleaner.borrow().upgrade();
        let node =
            node.ok_or_else(|| ApiError::new(ErrorCode::Conflict, "this node is still starting"))?;
        node.cleaner.fetch(&image, policy).await.map_err(|error| match error {
            RuntimeError::PullFailed { .. } | RuntimeError::ImageNotFound { .. } => {
                ApiError::new(ErrorCode::ImagePullFailed, error.to_string())
            }
            other => convert_image_error(other),
        })?;
        self.runtime.image_ports(&image).await.map_err(convert_image_error)
    }

    async fn list(&self) -> Result<Vec<StoredImage>, ApiError> {
        self.runtime.stored_images().await.map_err(convert_image_error)
    }

    async fn missing(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
    ) -> Result<MissingParts, ApiError> {
        self.find_missing(image, layers, false).await
    }

    async fn missing_for_peers(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
    ) -> Result<MissingParts, ApiError> {
        self.find_missing(image, layers, true).await
    }

    async fn load(&self, image: &IncomingImage, pieces: ImagePieces) -> Result<(), ApiError> {
        self.load_and_record(image, pieces, LoadPurpose::Own).await
    }

    async fn load_and_share(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
        shared: oneshot::Sender<String>,
    ) -> Result<(), ApiError> {
        self.load_and_record(image, pieces, LoadPurpose::Shared(shared)).await
    }

    async fn find_sendable(
        &self,
        name: &str,
        platform: &str,
    ) -> Result<Option<StoredImage>, ApiError> {
        match self.arriving.describe(name, platform) {
            Some(image) => Ok(Some(image)),
            None => self.find(name, platform).await,
        }
    }

    async fn load_for_peers(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
    ) -> Result<(), ApiError> {
        self.load_and_record(image, pieces, LoadPurpose::ForPeers).await
    }

    fn send(&self, id: &str, transfer: ImageTransfer) -> Result<ImagePieces, ApiError> {
        let permit = Arc::clone(&self.sending).try_acquire_owned().map_err(|_| {
            let message = format!("this node already sends images to {MAX_RECEIVERS} others");
            ApiError::new(ErrorCode::RateLimited, message)
        })?;
        let arriving = self.arriving.open(id, &transfer.missing);
        let layers = arriving.or_else(|| self.kept.open(id, &transfer.missing));
        Ok(archive::read(Arc::clone(&self.runtime), id.to_owned(), layers, transfer, permit))
    }

    async fn prune(&self, dry_run: bool) -> Result<Vec<PrunedImage>, ApiError> {
        if !dry_run {
            self.trim_kept(Duration::ZERO).await;
        }
        let cleaner = self.cleaner.borrow().upgrade();
        match cleaner {
            Some(cleaner) => cleaner.prune(dry_run).await,
            None => Err(ApiError::new(ErrorCode::Conflict, "this node is still starting")),
        }
    }

    async fn tidy(&self) {
        self.trim_kept(LAYER_LIFETIME).await;
        let received = Arc::clone(&self.received);
        if let Ok(Err(error)) = spawn_blocking(move || received.tidy()).await {
            tracing::warn!(%error, "cannot delete the rest of interrupted image transfers");
        }
    }
}
