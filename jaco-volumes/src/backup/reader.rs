//! Reads blobs, with few requests to the store.

use std::{
    collections::VecDeque,
    io::{self, BufReader, Read, Seek as _, Write as _},
    ops::Range,
    thread::{self, ScopedJoinHandle},
};

use aws_lc_rs::digest::{Context, SHA256};
use tempfile::SpooledTempFile;
use zstd::bulk::Decompressor;

use super::{
    Repository,
    blob_table::BlobTable,
    crypto::{ContentId, RepositoryKey},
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

/// The amount of a file that one thread decrypts and verifies at a time.
const BATCH_BYTES: u64 = 1 << 20;
/// The number of batches that may be in work while the next one is read.
const MAX_OPEN_BATCHES: usize = 3;

/// A blob as its pack has it.
struct SealedBlob {
    pack: ContentId,
    blob: PackedBlob,
    bytes: Vec<u8>,
}

impl SealedBlob {
    /// Returns its content, which may be compressed.
    fn decrypt(&self, key: &RepositoryKey) -> Result<Vec<u8>> {
        key.open(&self.bytes).ok_or_else(|| CopyError::Damaged(pack_path(self.pack)))
    }

    /// Returns a chunk of a file, after comparing it with its id.
    fn open(&self, key: &RepositoryKey, decompressor: &mut Decompressor<'_>) -> Result<Vec<u8>> {
        let damaged = || CopyError::Damaged(format!("blob {}", self.blob.id));
        let mut chunk = self.decrypt(key)?;
        if self.blob.is_compressed() {
            if self.blob.uncompressed_length > MAX_CHUNK_BYTES {
                return Err(damaged());
            }
            let length = self.blob.uncompressed_length as usize;
            chunk = decompressor.decompress(&chunk, length).map_err(|_| damaged())?;
        }

        if ContentId::of(&chunk) != self.blob.id {
            return Err(damaged());
        }
        Ok(chunk)
    }
}

/// Returns the content of consecutive chunks.
fn open_batch(
    batch: &[SealedBlob],
    key: &RepositoryKey,
    decompressor: &mut Decompressor<'_>,
) -> Result<Vec<u8>> {
    let chunks = batch.iter().map(|sealed| sealed.open(key, decompressor));
    Ok(chunks.collect::<Result<Vec<_>>>()?.concat())
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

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

    fn fetch(&mut self, kind: BlobKind, id: ContentId) -> Result<SealedBlob> {
        self.repository.cancellation.check()?;

        let missing = || CopyError::Damaged(format!("blob {id}"));
        let location = self.table.find(kind, id)?.ok_or_else(missing)?;
        let pack = location.pack.id.ok_or_else(missing)?;
        let blob = location.blob;

        let window = self.take_window(pack, &blob.range())?;
        let part = window.bytes.get(blob.range().start - window.start..).unwrap_or_default();
        let bytes = part.get(..blob.range().len()).map(<[u8]>::to_vec);
        self.cache_window(window);

        let bytes = bytes.ok_or_else(|| CopyError::Damaged(pack_path(pack)))?;
        Ok(SealedBlob { pack, blob, bytes })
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

    /// Passes the content of a file to `write`, in order, and compares each chunk with its id.
    /// Other threads decrypt a large file, because that takes longer than reading it.
    pub(super) fn read_file(
        &mut self,
        mut chunks: &[ContentId],
        mut write: impl FnMut(Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let key = &self.repository.key;
        thread::scope(|scope| {
            let mut threads = VecDeque::new();
            while !chunks.is_empty() {
                let batch = self.fetch_batch(&mut chunks)?;
                if chunks.is_empty() && threads.is_empty() {
                    return write(open_batch(&batch, key, &mut self.decompressor)?);
                }

                let open = move || open_batch(&batch, key, &mut Decompressor::default());
                threads.push_back(thread::Builder::new().spawn_scoped(scope, open)?);
                if threads.len() > MAX_OPEN_BATCHES
                    && let Some(oldest) = threads.pop_front()
                {
                    write(join(oldest)?)?;
                }
            }
            threads.into_iter().try_for_each(|thread| write(join(thread)?))
        })
    }

    /// Takes the first chunks from a list, and reads them.
    fn fetch_batch(&mut self, chunks: &mut &[ContentId]) -> Result<Vec<SealedBlob>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(&id) = chunks.split_off_first()
        {
            let sealed = self.fetch(BlobKind::Data, id)?;
            bytes += u64::from(sealed.blob.length.max(sealed.blob.uncompressed_length));
            batch.push(sealed);
        }
        Ok(batch)
    }

    /// Returns the entries of a directory, after comparing them with their id.
    pub(super) fn read_tree(
        &mut self,
        id: ContentId,
    ) -> Result<impl Iterator<Item = io::Result<TreeNode>> + use<>> {
        let damaged = || CopyError::Damaged(format!("blob {id}"));
        let sealed = self.fetch(BlobKind::Tree, id)?;
        let content = sealed.decrypt(&self.repository.key)?;
        let mut source: Box<dyn Read> = match sealed.blob.uncompressed_length {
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
