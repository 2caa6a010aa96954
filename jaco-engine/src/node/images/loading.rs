//! Finds out which layers of an image the engine lacks, receives them, and loads the image.
//!
//! | image store | what it needs of the layers that it has |
//! |---|---|
//! | Docker's own | nothing |
//! | containerd | the digests of their blobs. They are [kept](super::kept), or else read from the engine once |
//! | any other | their files, which are read from the engine |

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use futures::StreamExt as _;
use jaco_client::ImageTransfer;
use jaco_control::rpc::{ImagePieces, IncomingImage, MissingParts, OwnImages as _};
use jaco_model::{
    convert::parse_digest,
    error::{ApiError, ErrorCode},
    model::{Digest, StoredImage, layers_in_config},
    pb::{self, image_piece::Piece},
    sync::LockExt as _,
};
use jaco_runtime::container::loaded_name;
use tokio::{sync::oneshot, task::spawn_blocking};

use super::{
    EngineImages,
    archive::{self, LoadedImage},
    convert_image_error,
    kept::describe_blob,
    received::{RESERVED_BYTES, ReceivedFiles, lost, storage_error},
};

/// The nodes that wait for a load.
pub(super) enum LoadPurpose {
    /// Only this one.
    Own,
    /// Others too. They may fetch the image during the load, by the name that is sent here.
    Shared(oneshot::Sender<String>),
    /// Perhaps only others, because a client on this host sends the image.
    ForPeers,
}

/// Stores pieces up to the end of the image. If the disk is full, the files of the transfer are
/// deleted: the image from a registry takes less space, and may still fit.
async fn receive(
    mut files: ReceivedFiles,
    mut pieces: ImagePieces,
) -> Result<(ReceivedFiles, pb::ImageEnd), ApiError> {
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        // If the transfer is cancelled, the thread still finishes the piece before another attempt
        // begins.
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

/// The suitability of an image as the source of layers. Greater is better, and the fields are
/// compared in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BaseRank {
    has_known_blobs: bool,
    /// The number of the lowest layers that it provides.
    layer_count: usize,
    size: Reverse<u64>,
}

impl EngineImages {
    /// Returns the image that provides most of the lowest layers, and their number. If the engine
    /// `needs_blobs`, an image whose blobs are known wins, because any other one has to be exported
    /// as a whole.
    fn choose_base(
        &self,
        mut images: Vec<StoredImage>,
        layers: &[Digest],
        needs_blobs: bool,
    ) -> (StoredImage, usize) {
        let rank = |image: &StoredImage| {
            let common =
                image.layers.iter().zip(layers).take_while(|(layer, other)| layer == other).count();

            let mut known = 0;
            if needs_blobs
                && common > 0
                && let Some(blobs) = self.kept.blobs(&image.id)
            {
                known =
                    layers[..common].iter().take_while(|layer| blobs.contains_key(layer)).count();
            }

            BaseRank {
                has_known_blobs: known > 0,
                layer_count: if known > 0 { known } else { common },
                size: Reverse(image.size),
            }
        };

        images.retain(|image| !self.unreadable.lock_anyway().contains(&image.id));
        let base = images.into_iter().max_by_key(rank).unwrap_or_default();
        let count = rank(&base).layer_count;
        (base, count)
    }

    pub(super) async fn find_missing(
        &self,
        image: &IncomingImage,
        layers: &[Digest],
        for_peers: bool,
    ) -> Result<MissingParts, ApiError> {
        let (same, mut others): (Vec<_>, Vec<_>) =
            self.list().await?.into_iter().partition(|other| other.id == image.id);
        if let Some(same) = same.first() {
            let has_space = self.kept.free_bytes() > same.size.saturating_add(2 * RESERVED_BYTES);
            // The engine has the image, but its layers are worth receiving in order to pass them
            // on.
            let wants_layers = for_peers && has_space && self.kept.blobs(&same.id).is_none();
            if !wants_layers {
                return Ok(MissingParts { has_image: true, ..MissingParts::default() });
            }
            // Other nodes are unlikely to have the builds that were never sent.
            others.retain(|other| self.kept.blobs(&other.id).is_some() || !other.names.is_empty());
        }

        let needs_blobs = same.is_empty() && self.runtime.reuses_blobs();
        let (_, count) = self.choose_base(others, layers, needs_blobs);
        let layers = layers[count..].iter().copied().collect();
        Ok(MissingParts { has_image: false, layers, files: self.received.lengths(&image.transfer) })
    }

    /// Receives an image, loads it, and records it for the cleaner.
    pub(super) async fn load_and_record(
        &self,
        image: &IncomingImage,
        pieces: ImagePieces,
        purpose: LoadPurpose,
    ) -> Result<(), ApiError> {
        let loading = Box::pin(self.load_pieces(image, pieces, purpose));
        let cleaner = self.cleaner.borrow().upgrade();
        match cleaner {
            Some(node) => node.cleaner.record(&image.name, image.origin, loading).await,
            None => loading.await,
        }
    }

    async fn load_pieces(
        &self,
        incoming: &IncomingImage,
        pieces: ImagePieces,
        purpose: LoadPurpose,
    ) -> Result<(), ApiError> {
        let (files, replaced) = self.received.begin(&incoming.transfer).await;
        let received = replaced.run_until_cancelled(receive(files, pieces)).await;
        let (mut files, end) = received.unwrap_or_else(|| {
            let message = format!("another transfer of image {} has begun", incoming.name);
            Err(ApiError::new(ErrorCode::Conflict, message))
        })?;

        let mut image = LoadedImage {
            name: loaded_name(&incoming.name),
            files: paths(&files, &end.layers)?,
            config: end.config,
            is_oci: self.runtime.reuses_blobs(),
            ..LoadedImage::default()
        };

        let for_peers = matches!(purpose, LoadPurpose::ForPeers);
        // A sender omits the configuration if it knows that the engine has the image.
        let is_there =
            image.config.is_empty() || (for_peers && self.find(&incoming.id, "").await?.is_some());
        if !is_there {
            files = self.add_own_layers(&mut image, files).await?;
            if let Err(error) = self.check_space(files.lengths().values().sum()).await {
                // As in `receive`.
                let _ = spawn_blocking(move || files.remove()).await;
                return Err(error);
            }
        }

        for (layer, path) in &image.files {
            image.blobs.insert(*layer, describe_blob(path).map_err(storage_error)?);
        }

        let mut arriving = None;
        if let LoadPurpose::Shared(shared) = purpose {
            arriving = self.arriving.share(incoming, &image);
            if let Some(arriving) = &arriving {
                let _ = shared.send(arriving.name.clone());
            }
        }

        let image = Arc::new(image);
        let (id, source) = if is_there {
            (incoming.id.clone(), &incoming.id)
        } else {
            self.runtime
                .load_image(Arc::clone(&image).archive())
                .await
                .map_err(convert_image_error)?;
            (image.id(), &image.name)
        };

        // Docker's own image store records the time of a tag, but not of a load.
        match self.runtime.name_image(source, &image.name).await {
            Err(error) if is_there && error.is_not_found() => return Err(lost("the layers")),
            Err(error) if is_there => return Err(convert_image_error(error)),
            _ => {}
        }

        let kept = Arc::clone(&self.kept);
        // The image is there, whether this succeeds or not.
        let _ = spawn_blocking(move || {
            if !image.config.is_empty()
                && let Err(error) = kept.keep(&id, &image)
            {
                tracing::warn!(%error, image = image.name, "cannot keep layers for other nodes");
            }
            files.remove();
        })
        .await;
        // The cache has the layers now.
        drop(arriving);
        Ok(())
    }

    /// Adds what the engine needs of the layers that it has.
    async fn add_own_layers(
        &self,
        image: &mut LoadedImage,
        files: ReceivedFiles,
    ) -> Result<ReceivedFiles, ApiError> {
        image.layers = layers_in_config(&image.config).ok_or_else(|| {
            ApiError::new(ErrorCode::ValidationFailed, "the configuration of the image is invalid")
        })?;

        let (base, count) = self.choose_base(self.list().await?, &image.layers, image.is_oci);
        let (known, new) = image.layers.split_at(count);
        if new.iter().any(|layer| !image.files.contains_key(layer)) {
            return Err(lost("a layer"));
        }

        // The engine would not compare other files with their layers, so they must not reach other
        // nodes.
        image.files.retain(|layer, _| new.contains(layer));
        if image.is_oci {
            image.blobs = self.kept.blobs(&base.id).unwrap_or_default();
            image.blobs.retain(|layer, _| known.contains(layer));
        }

        let missing: BTreeSet<_> = known
            .iter()
            .filter(|layer| !new.contains(layer) && !image.blobs.contains_key(layer))
            .copied()
            .collect();
        if missing.is_empty() || self.runtime.completes_images() {
            return Ok(files);
        }

        let transfer = ImageTransfer {
            layers: base.layers,
            missing,
            received: files.lengths(),
            compressed: false,
        };
        let pieces = archive::read(Arc::clone(&self.runtime), base.id.clone(), None, transfer, ());
        let (files, end) = receive(files, pieces).await.map_err(|error| {
            if error.code != ErrorCode::EngineError {
                return error;
            }
            // The next attempt takes the layers from another image, or from the sender.
            tracing::warn!(%error, "cannot reuse the layers of an image");
            self.unreadable.lock_anyway().insert(base.id);
            lost("a layer")
        })?;
        image.files.extend(paths(&files, &end.layers)?);
        Ok(files)
    }

    /// Checks that the engine has space to load layers of this size. It stores the archive with
    /// them, and then unpacks it.
    async fn check_space(&self, bytes: u64) -> Result<(), ApiError> {
        let needed = bytes.saturating_mul(2);
        match self.runtime.image_disk().await {
            Ok(Some(disk)) if disk.available_bytes < needed.saturating_add(RESERVED_BYTES) => {
                let message = format!(
                    "loading the image needs {} MiB on the container engine's disk, \
                     which has {} MiB free; {} MiB are reserved",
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
}
