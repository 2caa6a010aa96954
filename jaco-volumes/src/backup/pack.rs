//! Builds and parses packs: encrypted blobs, followed by an encrypted list of them and its length.

use std::{collections::BTreeSet, ops::Range};

use serde::{Deserialize, Serialize};

use super::crypto::{ContentId, RepositoryKey};

/// A pack is written when it has this size or this number of blobs.
pub(super) const PACK_BYTES: usize = 8 << 20;
const MAX_BLOBS: usize = 10_000;
/// The bit in the type of a header's entry that marks a compressed blob.
const COMPRESSED: u8 = 2;
/// The size of a header without entries: a nonce, a tag and a length.
const EMPTY_HEADER_BYTES: u64 = 16 + 16 + 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum BlobKind {
    Data,
    Tree,
}

/// A blob in a pack, as an index describes it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct PackedBlob {
    pub(super) id: ContentId,
    #[serde(rename = "type")]
    pub(super) kind: BlobKind,
    pub(super) offset: u32,
    pub(super) length: u32,
    /// Zero if the blob is not compressed.
    #[serde(default)]
    pub(super) uncompressed_length: u32,
}

impl PackedBlob {
    /// Describes a compressed blob that is in no pack yet. [`PackBuilder::add`] sets its position.
    pub(super) fn new(kind: BlobKind, id: ContentId, uncompressed_length: u32) -> Self {
        Self { id, kind, offset: 0, length: 0, uncompressed_length }
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.uncompressed_length != 0
    }

    /// Returns its bytes' place in the pack.
    pub(super) fn range(&self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.length as usize
    }

    /// Decrypts the blob from the part of its pack that begins at `start`, unless those bytes are
    /// damaged or too few.
    pub(super) fn decrypt(
        &self,
        key: &RepositoryKey,
        part: &[u8],
        start: usize,
    ) -> Option<Vec<u8>> {
        let range = self.range();
        key.open(part.get(range.start.checked_sub(start)?..range.end - start)?)
    }

    /// Returns its entry in the header of a pack.
    pub(super) fn to_entry(self) -> Vec<u8> {
        let kind = self.kind as u8;
        let length = self.length.to_le_bytes();
        if self.is_compressed() {
            let uncompressed_length = self.uncompressed_length.to_le_bytes();
            [&[kind | COMPRESSED][..], &length, &uncompressed_length, &self.id.0].concat()
        } else {
            [&[kind][..], &length, &self.id.0].concat()
        }
    }

    /// Takes an entry from the start of a header.
    pub(super) fn from_entry(header: &mut &[u8], offset: u32) -> Option<Self> {
        let [type_bits] = take(header)?;
        let kind = if type_bits & !COMPRESSED == 0 { BlobKind::Data } else { BlobKind::Tree };
        let is_compressed = type_bits & COMPRESSED != 0;

        let length = u32::from_le_bytes(take(header)?);
        let uncompressed_length = if is_compressed { u32::from_le_bytes(take(header)?) } else { 0 };
        let id = ContentId(take(header)?);
        Some(Self { id, kind, offset, length, uncompressed_length })
    }
}

/// Takes the first bytes of a slice, if it has enough.
pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

/// Returns the path of a pack in the repository.
pub(super) fn pack_path(id: ContentId) -> String {
    format!("data/{:02x}/{id}", id.0[0])
}

/// Returns the size of the pack with these blobs.
pub(super) fn measure_pack(blobs: &[PackedBlob]) -> u64 {
    let measure = |blob: &PackedBlob| u64::from(blob.length) + blob.to_entry().len() as u64;
    blobs.iter().map(measure).sum::<u64>() + EMPTY_HEADER_BYTES
}

/// Returns the size of a pack's header and of its length, from the end of the pack.
pub(super) fn measure_header(end: &[u8]) -> Option<u64> {
    let length: &[u8; 4] = end.last_chunk()?;
    Some(u64::from(u32::from_le_bytes(*length)) + length.len() as u64)
}

/// Lists the blobs of a pack, of which the end is enough, unless its header is damaged.
pub(super) fn read_header(key: &RepositoryKey, pack: &[u8]) -> Option<Vec<PackedBlob>> {
    let (rest, length) = pack.split_last_chunk()?;
    let start = rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?;
    let header = key.open(&rest[start..])?;

    let mut entries = &header[..];
    let mut offset = 0;
    let mut blobs = Vec::new();
    while !entries.is_empty() {
        let blob = PackedBlob::from_entry(&mut entries, offset)?;
        offset = offset.checked_add(blob.length)?;
        blobs.push(blob);
    }
    Some(blobs)
}

/// A pack that is being filled.
#[derive(Debug, Default)]
pub(super) struct PackBuilder {
    bytes: Vec<u8>,
    pub(super) blobs: Vec<PackedBlob>,
    pub(super) ids: BTreeSet<ContentId>,
}

impl PackBuilder {
    /// Adds a blob, and sets its position.
    pub(super) fn add(&mut self, key: &RepositoryKey, mut blob: PackedBlob, content: &[u8]) {
        blob.offset = self.bytes.len() as u32;
        key.seal_into(content, &mut self.bytes);
        blob.length = self.bytes.len() as u32 - blob.offset;

        self.ids.insert(blob.id);
        self.blobs.push(blob);
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= PACK_BYTES || self.blobs.len() >= MAX_BLOBS
    }

    /// Appends the header, and returns the whole pack.
    pub(super) fn finish(mut self, key: &RepositoryKey) -> Vec<u8> {
        let entries: Vec<u8> = self.blobs.iter().flat_map(|blob| blob.to_entry()).collect();
        let header = key.seal(&entries);

        self.bytes.extend_from_slice(&header);
        self.bytes.extend_from_slice(&(header.len() as u32).to_le_bytes());
        self.bytes
    }
}
