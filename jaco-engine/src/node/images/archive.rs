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
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::Digest,
    pb::image_piece::Piece,
};
use jaco_client::ImageTransfer;
use jaco_runtime::container::{ContainerRuntime, ImageRef, TarSource, TarStream};
use serde_json::json;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::received::RESERVED_BYTES;
use crate::rpc::ImagePieces;

/// Maximum number of pieces that wait for their receiver.
const MAX_WAITING_PIECES: usize = 4;
/// Size of a piece of a written archive.
const PIECE_BYTES: usize = 256 << 10;

/// Returns what a transfer sends of an image of the engine. `permit` is dropped at the end.
pub(super) fn read<P: Send + 'static>(
    runtime: Arc<dyn ContainerRuntime>,
    image: ImageRef,
    transfer: ImageTransfer,
    permit: P,
) -> ImagePieces {
    let (sender, pieces) = mpsc::channel(MAX_WAITING_PIECES);
    let handle = Handle::current();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let open = || -> io::Result<ArchiveReader> {
            wait(&handle, &sender, check_space(&*runtime, &image))??;
            let archive = wait(&handle, &sender, runtime.save_image(&image))?;
            let archive = archive.map_err(io::Error::other)?;
            let (handle, receiver) = (handle.clone(), sender.clone());
            Ok(ArchiveReader { archive, piece: Bytes::new(), handle, receiver })
        };
        let send = |piece| sender.blocking_send(Ok(piece)).map_err(|_| gone());
        if let Err(error) = transfer.send(open, send) {
            let message = format!("cannot read image {}: {error}", image.name);
            // Without a receiver, nobody needs the error.
            let _ = sender.blocking_send(Err(ApiError::new(ErrorCode::EngineError, message)));
        }
    });
    ReceiverStream::new(pieces).boxed()
}

/// Checks that saving an image does not fill the engine's disk: Docker's own image store writes all of it there before it
/// sends the first byte.
async fn check_space(runtime: &dyn ContainerRuntime, image: &ImageRef) -> io::Result<()> {
    if !runtime.completes_images() {
        return Ok(());
    }
    let (found, disk) = (runtime.stored_image(image).await, runtime.image_disk().await);
    // If one of them is unknown, the engine finds out.
    let (Ok(Some(found)), Ok(Some(disk))) = (found, disk) else { return Ok(()) };
    // A nearly full disk must not keep small images from reaching other nodes.
    let reserved = found.size.min(RESERVED_BYTES);
    if disk.available_bytes >= found.size.saturating_add(reserved) {
        return Ok(());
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
pub(super) struct LoadedImage {
    /// Its name with a tag.
    pub(super) name: String,
    pub(super) config: Vec<u8>,
    /// The digests of its uncompressed layers, from the lowest one.
    pub(super) layers: Vec<Digest>,
    /// The files of the layers. The engine may have the lowest ones.
    pub(super) files: BTreeMap<Digest, PathBuf>,
}

impl LoadedImage {
    /// Returns the archive in the layout that every engine loads.
    pub(super) fn archive(self) -> TarSource {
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
        let path = |layer: &Digest| format!("{layer}.tar");
        let config_path = format!("{}.json", Digest::of(&self.config));
        let layers: Vec<String> = self.layers.iter().map(path).collect();
        let manifest =
            json!([{"Config": config_path, "RepoTags": [self.name], "Layers": layers}]).to_string();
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
            add(&path(layer), size, &mut file)?;
        }
        add(&config_path, self.config.len() as u64, &mut &*self.config)?;
        add("manifest.json", manifest.len() as u64, &mut manifest.as_bytes())?;
        tar.into_inner()?.flush()
    }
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
