//! Finds blobs by their ids. It is a hash table whose chains are on disk, because a repository may have millions.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

use super::{
    crypto::ContentId,
    pack::{BlobKind, PackedBlob, measure_pack, take},
};

const BUCKETS: usize = 1 << 20;
/// A record has the number of the next one in its chain, an offset, and an entry of a pack's header.
const RECORD_BYTES: usize = 49;

/// A pack whose blobs are in the table.
#[derive(Debug, Clone)]
pub(super) struct KnownPack {
    /// Absent while the pack is being uploaded.
    pub(super) id: Option<ContentId>,
    pub(super) size: u64,
    pub(super) records: Range<u32>,
    /// True if an index file lists it.
    pub(super) is_indexed: bool,
    /// True if it is damaged, missing or about to be deleted. Its blobs are no longer found.
    pub(super) is_dropped: bool,
}

#[derive(Debug)]
pub(super) struct BlobTable {
    /// The number of the newest record of each chain. Records count from 1.
    heads: Vec<u32>,
    file: File,
    pub(super) packs: Vec<KnownPack>,
}

fn find_bucket(ContentId([a, b, c, d, ..]): ContentId) -> usize {
    u32::from_le_bytes([a, b, c, d]) as usize % BUCKETS
}

impl BlobTable {
    pub(super) fn new(scratch: &Path) -> io::Result<Self> {
        Ok(Self {
            heads: vec![0; BUCKETS],
            file: tempfile::tempfile_in(scratch)?,
            packs: Vec::new(),
        })
    }

    pub(super) fn next_record(&self) -> u32 {
        self.packs.last().map_or(1, |pack| pack.records.end)
    }

    /// Lists the stored packs that have not been dropped, with their positions in `packs`.
    pub(super) fn list_packs(&self) -> Vec<(usize, ContentId)> {
        let live = self.packs.iter().enumerate().filter(|(_, pack)| !pack.is_dropped);
        live.filter_map(|(at, pack)| Some((at, pack.id?))).collect()
    }

    pub(super) fn add(
        &mut self,
        id: Option<ContentId>,
        blobs: &[PackedBlob],
        is_indexed: bool,
    ) -> io::Result<()> {
        let first = self.next_record();
        let mut bytes = Vec::new();
        for (number, blob) in (first..).zip(blobs) {
            let older = std::mem::replace(&mut self.heads[find_bucket(blob.id)], number);
            bytes.extend(
                [&older.to_le_bytes()[..], &blob.offset.to_le_bytes(), &blob.to_entry()].concat(),
            );
            bytes.resize(bytes.len().next_multiple_of(RECORD_BYTES), 0);
        }
        let records = first..first + blobs.len() as u32;
        self.packs.push(KnownPack {
            id,
            size: measure_pack(blobs),
            records,
            is_indexed,
            is_dropped: false,
        });
        self.file.write_all_at(&bytes, u64::from(first) * RECORD_BYTES as u64)
    }

    fn read(&self, number: u32) -> io::Result<(u32, PackedBlob)> {
        let mut record = [0; RECORD_BYTES];
        self.file.read_exact_at(&mut record, u64::from(number) * RECORD_BYTES as u64)?;
        let parse = |rest: &mut &[u8]| {
            let [older, offset] = [take(rest)?, take(rest)?].map(u32::from_le_bytes);
            Some((older, PackedBlob::from_entry(rest, offset)?))
        };
        parse(&mut &record[..]).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    pub(super) fn list_blobs(&self, pack: usize) -> io::Result<Vec<PackedBlob>> {
        self.packs[pack].records.clone().map(|number| Ok(self.read(number)?.1)).collect()
    }

    /// Returns the newest record of a blob, with its number and its pack.
    pub(super) fn find(
        &self,
        kind: BlobKind,
        id: ContentId,
    ) -> io::Result<Option<(u32, PackedBlob, &KnownPack)>> {
        let mut number = self.heads[find_bucket(id)];
        while number > 0 {
            let (older, blob) = self.read(number)?;
            let pack = &self.packs[self.packs.partition_point(|pack| pack.records.end <= number)];
            if (blob.kind, blob.id) == (kind, id) && !pack.is_dropped {
                return Ok(Some((number, blob, pack)));
            }
            number = older;
        }
        Ok(None)
    }
}
