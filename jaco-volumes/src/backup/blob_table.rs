//! Finds blobs by their ids. It is a hash table whose chains are on disk, because a repository may
//! have millions.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

use super::{
    crypto::ContentId,
    pack::{BlobKind, PackedBlob, measure_pack, take},
};

const BUCKETS: usize = 1 << 20;
/// A record has the number of the next one in its chain, an offset, and an entry of a pack's
/// header.
const RECORD_BYTES: usize = 49;

/// A pack whose blobs are in the table.
#[derive(Debug, Clone)]
pub(super) struct KnownPack {
    /// Absent while the pack is being uploaded.
    pub(super) id: Option<ContentId>,
    pub(super) size: u64,
    /// The numbers of the records of its blobs.
    pub(super) records: Range<u32>,
    /// True if an index file lists it.
    pub(super) is_indexed: bool,
    /// True if it is damaged, missing or about to be deleted. Its blobs are no longer found.
    pub(super) is_dropped: bool,
}

/// A pack that is stored and has not been dropped.
#[derive(Debug, Clone, Copy)]
pub(super) struct LivePack {
    /// Its position in [`BlobTable::packs`].
    pub(super) position: usize,
    pub(super) id: ContentId,
}

/// The place of a blob.
#[derive(Debug)]
pub(super) struct BlobLocation<'a> {
    /// The number of its record.
    pub(super) record: u32,
    pub(super) blob: PackedBlob,
    pub(super) pack: &'a KnownPack,
}

struct BlobRecord {
    /// The number of the next record in its chain, or zero.
    older: u32,
    blob: PackedBlob,
}

impl BlobRecord {
    fn append_to(&self, bytes: &mut Vec<u8>) {
        let end = bytes.len() + RECORD_BYTES;
        bytes.extend(self.older.to_le_bytes());
        bytes.extend(self.blob.offset.to_le_bytes());
        bytes.extend(self.blob.to_entry());
        // The entry of an uncompressed blob is shorter.
        bytes.resize(end, 0);
    }

    fn parse(mut bytes: &[u8]) -> Option<Self> {
        let older = u32::from_le_bytes(take(&mut bytes)?);
        let offset = u32::from_le_bytes(take(&mut bytes)?);
        let blob = PackedBlob::from_entry(&mut bytes, offset)?;
        Some(Self { older, blob })
    }
}

#[derive(Debug)]
pub(super) struct BlobTable {
    /// The number of the newest record of each chain. Records count from 1.
    heads: Vec<u32>,
    file: File,
    pub(super) packs: Vec<KnownPack>,
}

/// Ids are hashes, so their first bytes are evenly distributed.
fn find_bucket(ContentId([a, b, c, d, ..]): ContentId) -> usize {
    u32::from_le_bytes([a, b, c, d]) as usize % BUCKETS
}

fn record_offset(number: u32) -> u64 {
    u64::from(number) * RECORD_BYTES as u64
}

impl BlobTable {
    pub(super) fn new(scratch: &Path) -> io::Result<Self> {
        Ok(Self {
            heads: vec![0; BUCKETS],
            file: tempfile::tempfile_in(scratch)?,
            packs: Vec::new(),
        })
    }

    /// Returns the number that the next record will get.
    pub(super) fn next_record(&self) -> u32 {
        self.packs.last().map_or(1, |pack| pack.records.end)
    }

    /// Lists the stored packs that have not been dropped.
    pub(super) fn list_packs(&self) -> Vec<LivePack> {
        let mut live = Vec::new();
        for (position, pack) in self.packs.iter().enumerate() {
            if let Some(id) = pack.id
                && !pack.is_dropped
            {
                live.push(LivePack { position, id });
            }
        }
        live
    }

    /// Returns the size of the packs that have not been dropped.
    pub(super) fn total_bytes(&self) -> u64 {
        self.packs.iter().filter(|pack| !pack.is_dropped).map(|pack| pack.size).sum()
    }

    /// Adds a pack as not indexed, and returns its position.
    pub(super) fn add(&mut self, id: Option<ContentId>, blobs: &[PackedBlob]) -> io::Result<usize> {
        let first = self.next_record();
        let mut bytes = Vec::new();
        for (number, &blob) in (first..).zip(blobs) {
            let head = &mut self.heads[find_bucket(blob.id)];
            BlobRecord { older: *head, blob }.append_to(&mut bytes);
            *head = number;
        }

        let position = self.packs.len();
        self.packs.push(KnownPack {
            id,
            size: measure_pack(blobs),
            records: first..first + blobs.len() as u32,
            is_indexed: false,
            is_dropped: false,
        });
        self.file.write_all_at(&bytes, record_offset(first))?;
        Ok(position)
    }

    fn read(&self, number: u32) -> io::Result<BlobRecord> {
        let mut bytes = [0; RECORD_BYTES];
        self.file.read_exact_at(&mut bytes, record_offset(number))?;
        BlobRecord::parse(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Lists the blobs of the pack at a position, in the order of their records.
    pub(super) fn list_blobs(&self, position: usize) -> io::Result<Vec<PackedBlob>> {
        let records = self.packs[position].records.clone();
        records.map(|number| Ok(self.read(number)?.blob)).collect()
    }

    /// Finds the newest copy of a blob whose pack has not been dropped.
    pub(super) fn find(
        &self,
        kind: BlobKind,
        id: ContentId,
    ) -> io::Result<Option<BlobLocation<'_>>> {
        let mut number = self.heads[find_bucket(id)];
        while number > 0 {
            let BlobRecord { older, blob } = self.read(number)?;
            let position = self.packs.partition_point(|pack| pack.records.end <= number);
            let pack = &self.packs[position];
            if blob.kind == kind && blob.id == id && !pack.is_dropped {
                return Ok(Some(BlobLocation { record: number, blob, pack }));
            }
            number = older;
        }
        Ok(None)
    }
}
