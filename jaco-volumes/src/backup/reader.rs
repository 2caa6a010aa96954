//! Reads blobs, with few requests to the store.

use std::{
    collections::VecDeque,
    io::{self, BufReader, Read, Seek as _, Write as _},
};

use aws_lc_rs::digest::{Context, SHA256};
use tempfile::SpooledTempFile;
use zstd::bulk::Decompressor;

use super::{
    Repository,
    blob_table::BlobTable,
    crypto::ContentId,
    pack::{BlobKind, PACK_BYTES, PackedBlob, name_pack},
    tree::{SPOOL_BYTES, TreeNode, parse_nodes},
};
use crate::error::{CopyError, Result};

/// Reads begin and end at multiples of this size, because the next blobs are usually close by.
const WINDOW_BYTES: usize = 256 << 10;
/// restic's chunks have at most 8 MiB, and ours less. An index must not make a reader allocate more.
const MAX_CHUNK_BYTES: u32 = 8 << 20;
const MAX_CACHED_BYTES: usize = 2 * PACK_BYTES;

pub(super) struct BlobReader<'a> {
    repository: &'a Repository,
    table: &'a BlobTable,
    /// Parts of packs with their offsets, the most recently used last.
    windows: VecDeque<(ContentId, usize, Vec<u8>)>,
    decompressor: Decompressor<'static>,
}

impl<'a> BlobReader<'a> {
    pub(super) fn new(repository: &'a Repository, table: &'a BlobTable) -> Self {
        Self { repository, table, windows: VecDeque::new(), decompressor: Decompressor::default() }
    }

    /// Returns the decrypted content of a blob, which may be compressed.
    fn fetch(&mut self, kind: BlobKind, id: ContentId) -> Result<(PackedBlob, Vec<u8>)> {
        self.repository.cancellation.check()?;
        let found = self.table.find(kind, id)?.and_then(|(_, blob, pack)| Some((blob, pack.id?)));
        let (blob, pack) = found.ok_or_else(|| CopyError::Damaged(format!("blob {id}")))?;
        let range = blob.range();
        let near = self.windows.iter().rposition(|(other, start, bytes)| {
            *other == pack && (*start..=start + bytes.len()).contains(&range.start)
        });
        let (start, bytes) = match near.and_then(|at| self.windows.remove(at)) {
            Some((_, start, bytes)) if range.end <= start + bytes.len() => (start, bytes),
            // A reader that has reached the end of a window probably continues.
            passed => {
                let start = range.start - range.start % WINDOW_BYTES;
                let end = range.end.next_multiple_of(WINDOW_BYTES)
                    + passed.map_or(0, |(.., bytes)| 4 * bytes.len());
                (start, self.repository.read(&name_pack(pack), Some(start as u64..end as u64))?)
            }
        };
        let content = bytes
            .get(range.start - start..range.end - start)
            .and_then(|sealed| self.repository.key.open(sealed));
        self.windows.push_back((pack, start, bytes));
        while self.windows.iter().map(|(.., bytes)| bytes.len()).sum::<usize>() > MAX_CACHED_BYTES {
            self.windows.pop_front();
        }
        Ok((blob, content.ok_or_else(|| CopyError::Damaged(name_pack(pack)))?))
    }

    /// Returns a chunk of a file, after comparing it with its id.
    pub(super) fn read_data(&mut self, id: ContentId) -> Result<Vec<u8>> {
        let chunk = match self.fetch(BlobKind::Data, id)? {
            (PackedBlob { uncompressed_length: 0, .. }, plain) => Some(plain),
            (blob, _) if blob.uncompressed_length > MAX_CHUNK_BYTES => None,
            (blob, packed) => {
                self.decompressor.decompress(&packed, blob.uncompressed_length as usize).ok()
            }
        };
        chunk
            .filter(|chunk| ContentId::of(chunk) == id)
            .ok_or_else(|| CopyError::Damaged(format!("blob {id}")))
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
