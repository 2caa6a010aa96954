//! Builds and parses packs: encrypted blobs, followed by an encrypted list of them and its length.

use std::{collections::BTreeSet, ops::Range};

use serde::{Deserialize, Serialize};

use super::crypto::{ContentId, RepositoryKey};

/// A pack is written when it has this size or this number of blobs.
pub(super) const PACK_BYTES: usize = 8 << 20;
const MAX_BLOBS: usize = 10_000;
/// The bit in the type of a header's entry that marks a compressed blob.
const COMPRESSED: u8 = 2;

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
    pub(super) fn range(&self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.length as usize
    }

    /// Returns its entry in the header of a pack.
    pub(super) fn to_entry(self) -> Vec<u8> {
        let kind = self.kind as u8;
        let [length, plain] = [self.length, self.uncompressed_length].map(u32::to_le_bytes);
        match self.uncompressed_length {
            0 => [&[kind][..], &length, &self.id.0].concat(),
            _ => [&[kind | COMPRESSED][..], &length, &plain, &self.id.0].concat(),
        }
    }

    /// Takes an entry from the start of a header.
    pub(super) fn from_entry(header: &mut &[u8], offset: u32) -> Option<Self> {
        let [kind] = take(header)?;
        Some(Self {
            kind: if kind & !COMPRESSED == 0 { BlobKind::Data } else { BlobKind::Tree },
            offset,
            length: u32::from_le_bytes(take(header)?),
            uncompressed_length: if kind & COMPRESSED == 0 {
                0
            } else {
                u32::from_le_bytes(take(header)?)
            },
            id: ContentId(take(header)?),
        })
    }
}

pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

pub(super) fn name_pack(id: ContentId) -> String {
    format!("data/{:02x}/{id}", id.0[0])
}

/// Returns the size of the pack with these blobs.
pub(super) fn measure_pack(blobs: &[PackedBlob]) -> u64 {
    // The header has a nonce, a tag and a length.
    blobs.iter().map(|blob| u64::from(blob.length) + blob.to_entry().len() as u64).sum::<u64>() + 36
}

/// Lists the blobs of a pack, unless its header is damaged.
pub(super) fn read_header(key: &RepositoryKey, pack: &[u8]) -> Option<Vec<PackedBlob>> {
    let (rest, length) = pack.split_last_chunk()?;
    let header =
        key.open(&rest[rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?..])?;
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
    /// Adds a blob, and sets its position. Returns whether the pack is full.
    pub(super) fn add(
        &mut self,
        key: &RepositoryKey,
        mut blob: PackedBlob,
        content: &[u8],
    ) -> bool {
        blob.offset = self.bytes.len() as u32;
        key.seal_into(content, &mut self.bytes);
        blob.length = self.bytes.len() as u32 - blob.offset;
        self.ids.insert(blob.id);
        self.blobs.push(blob);
        self.bytes.len() >= PACK_BYTES || self.blobs.len() >= MAX_BLOBS
    }

    pub(super) fn finish(mut self, key: &RepositoryKey) -> Vec<u8> {
        let header = key.seal(&Vec::from_iter(self.blobs.iter().flat_map(|blob| blob.to_entry())));
        self.bytes.extend(header.iter().chain(&(header.len() as u32).to_le_bytes()));
        self.bytes
    }
}
