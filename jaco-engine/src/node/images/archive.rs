//! Reads and writes the archives in which container engines save and load images. Threads of their own do that, in pieces.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Read, Write},
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use futures::StreamExt as _;
use jaco_client::{ImageLayers, ImageTransfer};
use jaco_control::rpc::ImagePieces;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, RegistryPath, parse_engine_digest},
    pb::image_piece::Piece,
};
use jaco_runtime::container::{ContainerRuntime, ImageRef, TarSource, TarStream};
use serde_json::json;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::{image_ref, kept::Blobs, received::RESERVED_BYTES};

/// Maximum number of pieces that wait for their receiver.
const MAX_WAITING_PIECES: usize = 4;
/// Size of a piece of a written archive.
const PIECE_BYTES: usize = 256 << 10;
const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Returns what a transfer sends of an image: from `kept`, or else from the engine. `permit` is dropped at the end.
pub(super) fn read<P: Send + 'static>(
    runtime: Arc<dyn ContainerRuntime>,
    id: String,
    kept: Option<ImageLayers>,
    transfer: ImageTransfer,
    permit: P,
) -> ImagePieces {
    let (sender, pieces) = mpsc::channel(MAX_WAITING_PIECES);
    let handle = Handle::current();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let open = || -> io::Result<ArchiveReader> {
            let image = wait(&handle, &sender, prepare_export(&*runtime, &id))??;
            let archive = wait(&handle, &sender, runtime.save_image(&image))?;
            let archive = archive.map_err(io::Error::other)?;
            let handle = handle.clone();
            let receiver = sender.clone();
            Ok(ArchiveReader { archive, piece: Bytes::new(), handle, receiver })
        };
        let send = |piece| sender.blocking_send(Ok(piece)).map_err(|_| gone());
        let sent = match kept {
            Some(layers) => transfer.send_layers(layers, send),
            None => transfer.send(open, send),
        };
        if let Err(error) = sent {
            let message = format!("cannot read image {id}: {error}");
            // Without a receiver, nobody needs the error.
            let _ = sender.blocking_send(Err(ApiError::new(ErrorCode::EngineError, message)));
        }
    });
    ReceiverStream::new(pieces).boxed()
}

/// Returns the image with its platform. Checks that saving it does not fill the engine's disk: Docker's own image store
/// writes all of it there before it sends the first byte.
async fn prepare_export(runtime: &dyn ContainerRuntime, id: &str) -> io::Result<ImageRef> {
    let found = runtime.stored_image(&image_ref(id, "")).await.ok().flatten().unwrap_or_default();
    let image = image_ref(id, &found.platform);
    // If the disk cannot be measured, the engine finds out.
    let disk = runtime.image_disk().await.ok().flatten().filter(|_| runtime.completes_images());
    let Some(disk) = disk else { return Ok(image) };
    // A nearly full disk must not keep small images from reaching other nodes.
    let reserved = found.size.min(RESERVED_BYTES);
    if disk.available_bytes >= found.size.saturating_add(reserved) {
        return Ok(image);
    }
    Err(io::Error::other("the disk of the container engine has too little space for a copy"))
}

fn gone() -> io::Error {
    io::ErrorKind::BrokenPipe.into()
}

/// Sends the pieces to their receiver.
type PieceSender = mpsc::Sender<Result<Piece, ApiError>>;

/// Waits for the engine, unless the receiver is gone.
fn wait<T>(
    handle: &Handle,
    receiver: &PieceSender,
    answer: impl Future<Output = T>,
) -> io::Result<T> {
    handle.block_on(async {
        tokio::select! {
            answer = answer => Ok(answer),
            () = receiver.closed() => Err(gone()),
        }
    })
}

/// Reads the archive that an engine sends.
struct ArchiveReader {
    archive: TarStream,
    /// The bytes that have arrived and are not read yet.
    piece: Bytes,
    handle: Handle,
    receiver: PieceSender,
}

impl Read for ArchiveReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match wait(&self.handle, &self.receiver, self.archive.next())? {
                Some(piece) => self.piece = piece.map_err(io::Error::other)?,
                None => return Ok(0),
            }
        }
        let length = self.piece.len().min(buffer.len());
        buffer[..length].copy_from_slice(&self.piece.split_to(length));
        Ok(length)
    }
}

/// An image to load into an engine.
#[derive(Default)]
pub(super) struct LoadedImage {
    /// Its name with a tag.
    pub(super) name: String,
    pub(super) config: Vec<u8>,
    /// The digests of its uncompressed layers, from the lowest one.
    pub(super) layers: Vec<Digest>,
    /// The files of the layers. The engine may have the lowest ones.
    pub(super) files: BTreeMap<Digest, PathBuf>,
    /// The descriptors of these files, and of the blobs that the engine has.
    pub(super) blobs: Blobs,
    /// True if the archive is an OCI image layout, in which containerd finds its own blobs.
    pub(super) is_oci: bool,
}

impl LoadedImage {
    /// Returns the id that the engine gives the image.
    pub(super) fn id(&self) -> String {
        let digest = if self.is_oci {
            Digest::of(self.oci_manifest().as_bytes())
        } else {
            Digest::of(&self.config)
        };
        format!("sha256:{digest}")
    }

    fn oci_manifest(&self) -> String {
        let layers: Vec<_> = self.layers.iter().map(|layer| self.blobs.get(layer)).collect();
        let config = describe_document("application/vnd.oci.image.config.v1+json", &self.config);
        json!({"schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": layers})
            .to_string()
    }

    fn layer_path(&self, layer: &Digest) -> String {
        let blob =
            self.blobs.get(layer).and_then(|blob| parse_engine_digest(blob["digest"].as_str()?));
        blob_path(&blob.unwrap_or(*layer))
    }

    /// Returns the files that describe the image, with their paths.
    fn documents(&self) -> Vec<(String, String)> {
        if !self.is_oci {
            let layers: Vec<_> = self.layers.iter().map(|layer| self.layer_path(layer)).collect();
            let config = blob_path(&Digest::of(&self.config));
            let list = json!([{"Config": config, "RepoTags": [self.name], "Layers": layers}]);
            return vec![("manifest.json".to_owned(), list.to_string())];
        }
        let manifest = self.oci_manifest();
        let tag = self.name.rsplit(':').next().unwrap_or_default();
        let mut entry = describe_document(OCI_MANIFEST, manifest.as_bytes());
        let name = format!("{}:{tag}", RegistryPath::of_image(&self.name));
        entry["annotations"] = json!({"io.containerd.image.name": name});
        vec![
            (blob_path(&Digest::of(manifest.as_bytes())), manifest),
            (
                "index.json".to_owned(),
                json!({"schemaVersion": 2, "manifests": [entry]}).to_string(),
            ),
            ("oci-layout".to_owned(), json!({"imageLayoutVersion": "1.0.0"}).to_string()),
        ]
    }

    pub(super) fn archive(self: Arc<Self>) -> TarSource {
        let (sender, pieces) = mpsc::channel(MAX_WAITING_PIECES);
        tokio::task::spawn_blocking(move || {
            let output = ImagePieceWriter { sender: sender.clone() };
            if let Err(error) = self.write(BufWriter::with_capacity(PIECE_BYTES, output)) {
                // Without a receiver, nobody needs the error.
                let _ = sender.blocking_send(Err(error));
            }
        });
        ReceiverStream::new(pieces).boxed()
    }

    fn write(&self, output: impl Write) -> io::Result<()> {
        let mut tar = tar::Builder::new(output);
        let mut add = |path: &str, size: u64, content: &mut dyn Read| {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o444);
            header.set_size(size);
            tar.append_data(&mut header, path, content)
        };
        for (layer, file) in &self.files {
            let mut file = File::open(file)?;
            let size = file.metadata()?.len();
            add(&self.layer_path(layer), size, &mut file)?;
        }
        add(&blob_path(&Digest::of(&self.config)), self.config.len() as u64, &mut &*self.config)?;
        for (path, text) in self.documents() {
            add(&path, text.len() as u64, &mut text.as_bytes())?;
        }
        tar.into_inner()?.flush()
    }
}

fn blob_path(digest: &Digest) -> String {
    format!("blobs/sha256/{digest}")
}

fn describe_document(media_type: &str, bytes: &[u8]) -> serde_json::Value {
    json!({
        "mediaType": media_type,
        "digest": format!("sha256:{}", Digest::of(bytes)),
        "size": bytes.len(),
    })
}

/// Passes what is written to the engine. Waits while the engine is slow.
struct ImagePieceWriter {
    sender: mpsc::Sender<io::Result<Bytes>>,
}

impl Write for ImagePieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        self.sender.blocking_send(Ok(piece)).map_err(|_| gone())?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
