//! Reads blobs, with few requests to the store.

use std::{
    collections::VecDeque,
    io::{self, BufReader, Read, Seek as _, Write as _},
    ops::Range,
};

use aws_lc_rs::digest::{Context, SHA256};
use tempfile::SpooledTempFile;
use zstd::bulk::Decompressor;

use super::{
    Repository,
    blob_table::BlobTable,
    crypto::ContentId,
    pack::{BlobKind, PACK_BYTES, PackedBlob, pack_path},
    tree::{SPOOL_BYTES, TreeNode, parse_nodes},
};
use crate::error::{CopyError, Result};

/// Reads begin and end at multiples of this size, because the next blobs are usually close by.
const WINDOW_BYTES: usize = 256 << 10;
/// restic's chunks have at most 8 MiB, and ours less. An index must not make a reader allocate
/// more.
pub(super) const MAX_CHUNK_BYTES: u32 = 8 << 20;
/// A reader that reaches the end of a window probably continues, so the next window has this many
/// times its size in addition.
const READ_AHEAD_FACTOR: usize = 4;
const MAX_CACHED_BYTES: usize = 2 * PACK_BYTES;

/// A part of a pack that was read from the store.
struct PackWindow {
    pack: ContentId,
    /// Its offset in the pack.
    start: usize,
    bytes: Vec<u8>,
}

impl PackWindow {
    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }
}

pub(super) struct BlobReader<'a> {
    repository: &'a Repository,
    table: &'a BlobTable,
    /// The most recently used window is last.
    windows: VecDeque<PackWindow>,
    decompressor: Decompressor<'static>,
}

impl<'a> BlobReader<'a> {
    pub(super) fn new(repository: &'a Repository, table: &'a BlobTable) -> Self {
        Self { repository, table, windows: VecDeque::new(), decompressor: Decompressor::default() }
    }

    /// Returns the decrypted content of a blob, which may be compressed.
    fn fetch(&mut self, kind: BlobKind, id: ContentId) -> Result<(PackedBlob, Vec<u8>)> {
        self.repository.cancellation.check()?;

        let missing = || CopyError::Damaged(format!("blob {id}"));
        let location = self.table.find(kind, id)?.ok_or_else(missing)?;
        let pack = location.pack.id.ok_or_else(missing)?;
        let blob = location.blob;

        let window = self.take_window(pack, &blob.range())?;
        let content = blob.decrypt(&self.repository.key, &window.bytes, window.start);
        self.cache_window(window);

        let content = content.ok_or_else(|| CopyError::Damaged(pack_path(pack)))?;
        Ok((blob, content))
    }

    /// Takes the window for a range of a pack out of the cache, or reads it from the store.
    fn take_window(&mut self, pack: ContentId, range: &Range<usize>) -> Result<PackWindow> {
        let position = self.windows.iter().rposition(|window| {
            window.pack == pack && (window.start..=window.end()).contains(&range.start)
        });
        let read_ahead = match position.and_then(|position| self.windows.remove(position)) {
            Some(window) if range.end <= window.end() => return Ok(window),
            Some(passed) => READ_AHEAD_FACTOR * passed.bytes.len(),
            None => 0,
        };

        let start = range.start - range.start % WINDOW_BYTES;
        let end = range.end.next_multiple_of(WINDOW_BYTES) + read_ahead;
        let bytes = self.repository.read(&pack_path(pack), Some(start as u64..end as u64))?;
        Ok(PackWindow { pack, start, bytes })
    }

    /// Keeps a window, and evicts the least recently used ones if the cache is too large.
    fn cache_window(&mut self, window: PackWindow) {
        self.windows.push_back(window);
        while self.cached_bytes() > MAX_CACHED_BYTES {
            self.windows.pop_front();
        }
    }

    fn cached_bytes(&self) -> usize {
        self.windows.iter().map(|window| window.bytes.len()).sum()
    }

    /// Returns a chunk of a file, after comparing it with its id.
    pub(super) fn read_data(&mut self, id: ContentId) -> Result<Vec<u8>> {
        let damaged = || CopyError::Damaged(format!("blob {id}"));
        let (blob, content) = self.fetch(BlobKind::Data, id)?;

        let chunk = if blob.is_compressed() {
            if blob.uncompressed_length > MAX_CHUNK_BYTES {
                return Err(damaged());
            }
            let length = blob.uncompressed_length as usize;
            self.decompressor.decompress(&content, length).map_err(|_| damaged())?
        } else {
            content
        };

        if ContentId::of(&chunk) != id {
            return Err(damaged());
        }
        Ok(chunk)
    }

    /// Returns the entries of a directory, after comparing them with their id.
    pub(super) fn read_tree(
        &mut self,
        id: ContentId,
    ) -> Result<impl Iterator<Item = io::Result<TreeNode>> + use<>> {
        let damaged = || CopyError::Damaged(format!("blob {id}"));
        let (blob, content) = self.fetch(BlobKind::Tree, id)?;
        let mut source: Box<dyn Read> = match blob.uncompressed_length {
            0 => Box::new(content.as_slice()),
            length => Box::new(zstd::Decoder::with_buffer(content.as_slice())?.take(length.into())),
        };

        let mut json = SpooledTempFile::new_in(SPOOL_BYTES, &self.repository.scratch);
        let mut hash = Context::new(&SHA256);
        let mut buffer = [0; 16 << 10];
        loop {
            let length = source.read(&mut buffer).map_err(|_| damaged())?;
            if length == 0 {
                break;
            }
            hash.update(&buffer[..length]);
            json.write_all(&buffer[..length])?;
        }
        if ContentId::from(hash.finish()) != id {
            return Err(damaged());
        }

        json.rewind()?;
        Ok(parse_nodes(BufReader::new(json))?)
    }
}
