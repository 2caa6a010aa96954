//! Reads an image as container engines save it, and sends what its receiver lacks.
//!
//! An archive of `docker save` has one of three layouts. Before Docker 25, the path of a layer says nothing about its
//! content. Since then, files are named after their digests. Docker's own image store writes the layers as they are, and
//! containerd compressed ones, which have digests of their own. Only the configuration tells which file is which layer, and
//! it comes too late in the archive. So an archive is read again for the layers whose names did not tell. Nothing but small
//! documents is kept in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Read, Write as _},
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use flate2::{Compression, write::DeflateEncoder};
use jaco_model::{
    model::{Digest, layers_in_config},
    pb::{self, image_piece::Piece},
};
use serde::Deserialize;

/// Maximum bytes of data in one message.
const MAX_PIECE_BYTES: u64 = 256 << 10;
/// Maximum size of a document, such as the configuration of an image.
const MAX_DOCUMENT_BYTES: u64 = 4 << 20;
/// Maximum size of all documents of an archive.
const MAX_DOCUMENTS_BYTES: usize = 32 << 20;
/// Number of pieces that are not compressed after one that hardly became smaller.
const INCOMPRESSIBLE_PIECES: u32 = 31;
/// The list of images in an archive.
const MANIFEST: &str = "manifest.json";
/// The directory of files that are named after their digests.
const BLOBS: &str = "blobs/sha256/";

/// An image to send, and what its receiver has of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageTransfer {
    /// The digests of all its uncompressed layers, from the lowest one.
    pub layers: Vec<Digest>,
    /// The layers that the receiver lacks.
    pub missing: BTreeSet<Digest>,
    /// The lengths of the files that the receiver has, completely or in part.
    pub received: BTreeMap<Digest, u64>,
    /// Compresses the data, for slow connections.
    pub compressed: bool,
}

impl ImageTransfer {
    /// Sends the image from the archive in which an engine has saved it. `open` opens the archive, at most twice. Blocks the
    /// thread.
    ///
    /// # Errors
    /// The errors of `open` and `send`. [`io::ErrorKind::InvalidData`] when the archive does not contain the image.
    pub fn send<R: Read>(
        &self,
        mut open: impl FnMut() -> io::Result<R>,
        send: impl FnMut(Piece) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut sender = LayerSender::new(self, send);
        sender.read(open()?, &BTreeMap::new())?;
        let (config, paths) = sender.find_image()?;
        if !sender.unsent.is_empty() {
            sender.read(open()?, &paths)?;
        }
        sender.finish(config)
    }

    /// Sends the image from the files of its missing layers. Blocks the thread.
    ///
    /// # Errors
    /// The errors of the files and of `send`. [`io::ErrorKind::InvalidData`] when a missing layer has no file.
    pub fn send_layers(
        &self,
        image: ImageLayers,
        send: impl FnMut(Piece) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut sender = LayerSender::new(self, send);
        for (layer, (digest, file)) in image.files {
            if sender.unsent.remove(&layer) {
                sender.send_file(digest, file.metadata()?.len(), &mut FileReader(&file, 0))?;
                sender.files.insert(layer, digest);
            }
        }
        sender.finish(image.config)
    }
}

/// The configuration of an image and some of its layers.
#[derive(Debug, Clone, Default)]
pub struct ImageLayers {
    /// The configuration.
    pub config: Vec<u8>,
    /// Each layer's file, which may be compressed, and the file's digest. The key is the digest of the uncompressed layer.
    pub files: BTreeMap<Digest, (Digest, Arc<File>)>,
}

/// Reads a file from its own position, because an interrupted attempt may still be reading it.
struct FileReader<'a>(&'a File, u64);

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read_at(buffer, self.1)?;
        self.1 += length as u64;
        Ok(length)
    }
}

fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}

/// Returns the digest in the path of a file that is named after it.
fn digest_in_path(path: &str) -> Option<Digest> {
    path.strip_prefix(BLOBS)?.parse().ok()
}

/// An image in the list of an archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    /// Path of its configuration.
    config: String,
    /// Paths of its layers, from the lowest one.
    layers: Option<Vec<String>>,
}

struct LayerSender<'a, S> {
    transfer: &'a ImageTransfer,
    send: S,
    /// The layers that are still to be sent.
    unsent: BTreeSet<Digest>,
    /// The files of the layers that were sent.
    files: BTreeMap<Digest, Digest>,
    /// The documents of the archive by their paths.
    documents: BTreeMap<String, Vec<u8>>,
    /// Number of pieces that are not worth compressing.
    incompressible: u32,
}

impl<'a, S: FnMut(Piece) -> io::Result<()>> LayerSender<'a, S> {
    fn new(transfer: &'a ImageTransfer, send: S) -> Self {
        let (files, documents) = Default::default();
        Self {
            transfer,
            send,
            unsent: transfer.missing.clone(),
            files,
            documents,
            incompressible: 0,
        }
    }

    fn finish(mut self, config: Vec<u8>) -> io::Result<()> {
        if let Some(layer) = self.unsent.first() {
            return Err(invalid(format!("the saved image lacks layer {}", layer.short())));
        }
        let layers = self.files.iter().map(|(layer, file)| pb::ImageLayer {
            digest: layer.0.to_vec(),
            file: file.0.to_vec(),
        });
        (self.send)(Piece::End(pb::ImageEnd { config, layers: layers.collect() }))
    }

    /// Reads an archive to its end. Sends the missing layers at these paths, and those whose names tell what they are. Keeps
    /// the documents if no paths are known yet.
    fn read(&mut self, archive: impl Read, paths: &BTreeMap<String, Digest>) -> io::Result<()> {
        let mut archive = tar::Archive::new(archive);
        for entry in archive.entries()? {
            let mut entry = entry?;
            // Before Docker 25, a layer that occurs twice is a link the second time.
            if !entry.header().entry_type().is_file() {
                continue;
            }
            let path = entry.path()?.to_string_lossy().into_owned();
            let named = digest_in_path(&path);
            let layer = paths.get(&path).copied().or(named);
            let size = entry.size();
            if let Some(layer) = layer.filter(|layer| self.unsent.contains(layer)) {
                // A file with another kind of name is an uncompressed layer, so both have the same digest.
                let file = named.unwrap_or(layer);
                self.send_file(file, size, &mut entry)?;
                self.unsent.remove(&layer);
                self.files.insert(layer, file);
            } else if paths.is_empty() && size <= MAX_DOCUMENT_BYTES {
                self.keep_document(path, &mut entry)?;
            }
        }
        // A program that writes the archive reports its failure at the end.
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        Ok(())
    }

    /// Keeps a file in memory if it is a document, not a layer.
    fn keep_document(&mut self, path: String, content: &mut impl Read) -> io::Result<()> {
        let mut document = Vec::new();
        content.read_to_end(&mut document)?;
        let kept: usize = self.documents.values().map(Vec::len).sum();
        let is_json = matches!(document.first(), Some(b'{' | b'['));
        if is_json && kept + document.len() <= MAX_DOCUMENTS_BYTES {
            self.documents.insert(path, document);
        }
        Ok(())
    }

    /// Returns the configuration of the image, and the layers that are still to be sent by their paths.
    fn find_image(&self) -> io::Result<(Vec<u8>, BTreeMap<String, Digest>)> {
        let list = self.documents.get(MANIFEST);
        let list = list.ok_or_else(|| invalid(format!("the saved image has no {MANIFEST}")))?;
        let images: Vec<SavedImage> = serde_json::from_slice(list)?;
        let found = images.into_iter().find_map(|image| {
            let config = self.documents.get(&image.config)?;
            let is_same = layers_in_config(config)? == self.transfer.layers;
            is_same.then(|| (config.clone(), image.layers.unwrap_or_default()))
        });
        let (config, paths) =
            found.ok_or_else(|| invalid("the saved image has other layers than expected"))?;
        let paths = paths.into_iter().zip(self.transfer.layers.iter().copied());
        Ok((config, paths.filter(|(_, layer)| self.unsent.contains(layer)).collect()))
    }

    /// Sends the part of a file that the receiver lacks.
    fn send_file(&mut self, file: Digest, size: u64, content: &mut impl Read) -> io::Result<()> {
        let offset = self.transfer.received.get(&file).copied().unwrap_or_default().min(size);
        (self.send)(Piece::File(pb::ImageFile { digest: file.0.to_vec(), size, offset }))?;
        let mut position = io::copy(&mut content.by_ref().take(offset), &mut io::sink())?;
        while position < size {
            let mut data = Vec::with_capacity(MAX_PIECE_BYTES.try_into().unwrap_or_default());
            content.by_ref().take(MAX_PIECE_BYTES).read_to_end(&mut data)?;
            if data.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            position += data.len() as u64;
            let piece = self.pack(data);
            (self.send)(piece)?;
        }
        Ok(())
    }

    /// Compresses data if that is worth it.
    fn pack(&mut self, data: Vec<u8>) -> Piece {
        if !self.transfer.compressed {
            return Piece::Data(data.into());
        }
        if self.incompressible > 0 {
            self.incompressible -= 1;
            return Piece::Data(data.into());
        }
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        let deflated = encoder.write_all(&data).and_then(|()| encoder.finish());
        match deflated {
            Ok(deflated) if deflated.len() < data.len() / 8 * 7 => Piece::Deflated(deflated.into()),
            _ => {
                self.incompressible = INCOMPRESSIBLE_PIECES;
                Piece::Data(data.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three layers, the first of which occurs again as the last one.
    const LAYERS: [&[u8]; 4] = [b"base", b"program", b"data", b"base"];

    fn layers() -> Vec<Digest> {
        LAYERS.iter().map(|layer| Digest::of(layer)).collect()
    }

    fn config() -> String {
        let layers: Vec<_> = layers().iter().map(|layer| format!("\"sha256:{layer}\"")).collect();
        format!("{{\"rootfs\": {{\"diff_ids\": [{}]}}}}", layers.join(","))
    }

    fn manifest(config: &str, layers: &[String]) -> String {
        format!("[{{\"Config\": {config:?}, \"RepoTags\": null, \"Layers\": {layers:?}}}]")
    }

    /// Packs files in this order. A file without content is a link.
    fn archive(files: &[(String, &[u8])]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            if content.is_empty() {
                header.set_entry_type(tar::EntryType::Symlink);
                tar.append_link(&mut header, path, "../0/layer.tar").unwrap();
            } else {
                tar.append_data(&mut header, path, *content).unwrap();
            }
        }
        tar.into_inner().unwrap()
    }

    /// The layout before Docker 25.
    fn old_layout() -> Vec<u8> {
        let config = config();
        let path = |n: usize| format!("{n}/layer.tar");
        let paths: Vec<String> = (0..LAYERS.len()).map(path).collect();
        let list = manifest("config.json", &paths);
        let mut files: Vec<(String, &[u8])> = paths.into_iter().zip(LAYERS).collect();
        files[3].1 = b"";
        files.push(("config.json".to_owned(), config.as_bytes()));
        files.push((MANIFEST.to_owned(), list.as_bytes()));
        archive(&files)
    }

    /// The layout since Docker 25. The files of the layers are what `store` makes of them.
    fn new_layout(store: impl Fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
        let config = config();
        let stored: Vec<Vec<u8>> = LAYERS.iter().map(|layer| store(layer)).collect();
        let path = |content: &[u8]| format!("{BLOBS}{}", Digest::of(content));
        let paths: Vec<String> = stored.iter().map(|layer| path(layer)).collect();
        let list = manifest(&path(config.as_bytes()), &paths);
        let layers = paths.into_iter().zip(stored.iter().map(Vec::as_slice)).take(3);
        let mut files: Vec<(String, &[u8])> = layers.collect();
        files.push((path(config.as_bytes()), config.as_bytes()));
        files.push((MANIFEST.to_owned(), list.as_bytes()));
        archive(&files)
    }

    /// Returns the received files, the layers by their files, and how often the archive was opened.
    fn send(transfer: &ImageTransfer, archive: &[u8]) -> (Vec<(u64, Vec<u8>)>, usize) {
        let mut files: Vec<(u64, Vec<u8>)> = Vec::new();
        let mut opened = 0;
        let mut end = None;
        let open = || {
            opened += 1;
            Ok(archive)
        };
        let receive = |piece| {
            match piece {
                Piece::File(file) => files.push((file.offset, Vec::new())),
                Piece::Data(data) => files.last_mut().unwrap().1.extend_from_slice(&data),
                Piece::Deflated(data) => {
                    let mut decoder = flate2::read::DeflateDecoder::new(&*data);
                    decoder.read_to_end(&mut files.last_mut().unwrap().1).unwrap();
                }
                Piece::End(image) => end = Some(image),
                Piece::Start(_) => panic!("the caller names the image"),
            }
            Ok(())
        };
        transfer.send(open, receive).unwrap();
        let end = end.unwrap();
        assert_eq!(end.config, config().into_bytes());
        assert_eq!(end.layers.len(), transfer.missing.len());
        (files, opened)
    }

    fn missing(layers: &[&[u8]]) -> ImageTransfer {
        let missing = layers.iter().map(|layer| Digest::of(layer)).collect();
        ImageTransfer { layers: self::layers(), missing, ..ImageTransfer::default() }
    }

    #[test]
    fn only_missing_layers_are_sent_whatever_the_layout() {
        let compress = |layer: &[u8]| [b"gzip of ", layer].concat();
        let whole = |layer: &[u8]| (0, layer.to_vec());
        for (layout, expected, opened) in [
            (old_layout(), vec![whole(b"base"), whole(b"data")], 2),
            (new_layout(<[u8]>::to_vec), vec![whole(b"base"), whole(b"data")], 1),
            (new_layout(compress), vec![whole(b"gzip of base"), whole(b"gzip of data")], 2),
        ] {
            assert_eq!(send(&missing(&[b"data", b"base"]), &layout), (expected, opened));
            assert_eq!(send(&missing(&[]), &layout), (Vec::new(), 1));
        }
    }

    #[test]
    fn a_file_continues_where_it_was_interrupted() {
        let mut transfer = missing(&[b"program", b"data"]);
        transfer.received = BTreeMap::from([(Digest::of(b"program"), 3), (Digest::of(b"data"), 4)]);
        let (files, _) = send(&transfer, &new_layout(<[u8]>::to_vec));
        assert_eq!(files, [(3, b"gram".to_vec()), (4, Vec::new())]);
    }

    #[test]
    fn data_are_compressed_if_that_helps() {
        let mut sender = LayerSender {
            transfer: &ImageTransfer { compressed: true, ..ImageTransfer::default() },
            send: |_: Piece| -> io::Result<()> { Ok(()) },
            unsent: BTreeSet::new(),
            files: BTreeMap::new(),
            documents: BTreeMap::new(),
            incompressible: 0,
        };
        assert!(matches!(sender.pack(vec![7; 1000]), Piece::Deflated(data) if data.len() < 100));
        let random = Digest::of(b"seed").0.to_vec();
        assert!(matches!(sender.pack(random), Piece::Data(_)));
        assert!(matches!(sender.pack(vec![7; 1000]), Piece::Data(_)), "not tried again at once");
    }

    #[test]
    fn an_archive_of_another_image_is_refused() {
        let mut transfer = missing(&[b"data"]);
        transfer.layers.pop();
        let archive = old_layout();
        let error = transfer.send(|| Ok(&*archive), |_| Ok(())).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
