//! The operations of the API on the images of this node.
//!
//! A trait for the part of the node that knows container engines.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_client::ImageTransfer;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, ImageOrigin, PrunedImage, PullPolicy, StoredImage, Timestamp},
    pb::image_piece::Piece,
};
use tokio::sync::oneshot;

use crate::{
    admission::{NodeBuild, names_one_build},
    rpc::Membership,
    updates::TagLookup,
};

/// An image in pieces, with its configuration at the end.
pub type ImagePieces = BoxStream<'static, Result<Piece, ApiError>>;

/// An image that a client or another node sends to this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingImage {
    /// The name that it gets here, with a tag or a digest.
    pub name: String,
    /// Its id in the engine of the sender.
    pub id: String,
    /// From where it comes.
    pub origin: ImageOrigin,
    /// Identifies the transfer. Another one with the same text continues an interrupted one, and ends one that is in
    /// progress.
    pub transfer: String,
}

impl IncomingImage {
    /// Returns a name that only this build can have, or `None` if its tag would be too long.
    #[doc(hidden)]
    #[must_use]
    pub fn name_build(&self, layers: &[Digest], created: Option<Timestamp>) -> Option<String> {
        if names_one_build(&self.name) {
            return Some(self.name.clone());
        }
        NodeBuild::name(&self.name, &NodeBuild::identify(layers, created))
    }
}

/// The parts of an image that this node lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MissingParts {
    /// True if the engine has this very image, perhaps under another name. Then nothing is missing.
    pub has_image: bool,
    /// The layers that the engine lacks.
    pub layers: BTreeSet<Digest>,
    /// The lengths of the files that an interrupted transfer has left.
    pub files: BTreeMap<Digest, u64>,
}

/// The images of this node's container engine.
#[async_trait]
pub trait OwnImages: Send + Sync {
    /// Describes an image by its name or id, if the engine has it for this platform. An empty platform means any.
    ///
    /// # Errors
    /// The engine's error.
    async fn find(&self, name: &str, platform: &str) -> Result<Option<StoredImage>, ApiError>;
    /// Returns from where this node has the image with this id. `None` if it has not got it by this name.
    fn origin(&self, id: &str, name: &str) -> Option<ImageOrigin>;
    /// Returns the time at which an image last got a name, if the engine knows it.
    async fn tagged_at(&self, _name: &str) -> Option<Timestamp> {
        None
    }
    /// Asks the registry of an image which digest its tag has there. A name with a digest has that one, if the registry has the
    /// image. `None` if this node cannot ask.
    ///
    /// # Errors
    /// The words of the registry, or the engine's error. The detail `login` describes with which login it was asked.
    async fn registry_digest(&self, name: &str) -> Result<Option<String>, ApiError>;
    /// Begins a series of requests to registries, if this node can make any.
    #[doc(hidden)]
    fn open_tag_lookup(&self, _membership: &Membership) -> Option<Box<dyn TagLookup>> {
        None
    }
    /// Returns the last answer of a registry that must not be asked often. The tag may have moved since.
    fn remembered_digest(&self, name: &str) -> Option<String>;
    /// Returns the platforms of a digest that a registry has returned. Empty if they are unknown.
    async fn registry_platforms(&self, _digest: &str) -> BTreeSet<String> {
        BTreeSet::new()
    }
    /// Returns the TCP ports that an image exposes, or `None` if the engine does not have it. With
    /// a policy, first fetches the image as a replica would.
    ///
    /// # Errors
    /// `image_pull_failed`, or the engine's error.
    async fn read_ports(
        &self,
        _name: &str,
        _platform: &str,
        _fetch: Option<PullPolicy>,
    ) -> Result<Option<BTreeSet<u16>>, ApiError> {
        Err(ApiError::new(ErrorCode::EngineError, "this node cannot read the ports of images"))
    }
    /// Lists all images.
    ///
    /// # Errors
    /// The engine's error.
    async fn list(&self) -> Result<Vec<StoredImage>, ApiError>;
    /// Returns what the engine lacks of an image with these layers.
    ///
    /// # Errors
    /// The engine's error.
    async fn missing(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
    ) -> Result<MissingParts, ApiError>;
    /// Receives an image and loads it into the engine.
    ///
    /// # Errors
    /// `content_missing` when a part is missing that this node had before, `disk_full`, `conflict` when another transfer of
    /// the image has begun, or the engine's error.
    async fn load(&self, image: &IncomingImage, pieces: ImagePieces) -> Result<(), ApiError>;
    /// Works like [`load`](Self::load). If other nodes can fetch the image while the engine is
    /// loading it, `shared` gets the name to ask for.
    ///
    /// # Errors
    /// The same as for `load`.
    #[doc(hidden)]
    async fn load_and_share(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
        _shared: oneshot::Sender<String>,
    ) -> Result<(), ApiError> {
        self.load(image, pieces).await
    }
    /// Works like [`find`](Self::find), and includes the images that are shared during their load.
    ///
    /// # Errors
    /// The engine's error.
    #[doc(hidden)]
    async fn find_sendable(
        &self,
        name: &str,
        platform: &str,
    ) -> Result<Option<StoredImage>, ApiError> {
        self.find(name, platform).await
    }
    /// Works like [`missing`](Self::missing) for a client on this host. If the engine has built the image, the layers that
    /// other nodes will need count as missing, because the client exports them faster than this node.
    ///
    /// # Errors
    /// The engine's error.
    async fn missing_for_peers(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
    ) -> Result<MissingParts, ApiError> {
        self.missing(image, layers).await
    }
    /// Works like [`load`](Self::load) after [`missing_for_peers`](Self::missing_for_peers). Nothing checks that such layers
    /// belong to the image, so the sender must be trusted.
    ///
    /// # Errors
    /// The same as for `load`.
    async fn load_for_peers(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
    ) -> Result<(), ApiError> {
        self.load(image, pieces).await
    }
    /// Returns an image of the engine by its id, without what the receiver has.
    ///
    /// # Errors
    /// `rate_limited` while this node sends to others.
    fn send(&self, id: &str, transfer: ImageTransfer) -> Result<ImagePieces, ApiError>;
    /// Removes the images that nothing needs, or only finds them in a dry run. Returns all images.
    ///
    /// # Errors
    /// `conflict` while it is not known what is needed, or the engine's error.
    async fn prune(&self, dry_run: bool) -> Result<Vec<PrunedImage>, ApiError>;
    /// Deletes what interrupted transfers have left behind long ago.
    async fn tidy(&self);
}
