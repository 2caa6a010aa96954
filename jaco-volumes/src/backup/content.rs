//! Cuts the content of a file into chunks.

use std::io::{self, Read};

use fastcdc::v2020::{FastCDC, Normalization};
use serde::{Deserialize, Serialize};

use super::crypto::ContentId;
use crate::format::BLOCK_BYTES;

// Chunks are a sixteenth of restic's size, because databases change scattered pages.
const MIN_CHUNK_BYTES: usize = 32 << 10;
const AVERAGE_CHUNK_BYTES: usize = 64 << 10;
const MAX_CHUNK_BYTES: usize = 512 << 10;
/// The amount that is read at a time. It consists of whole blocks.
pub(super) const READ_BYTES: u64 = 2 << 20;

/// A stored part of a file.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) offset: u64,
    pub(super) length: u64,
    pub(super) id: ContentId,
}

impl Chunk {
    pub(super) fn end(&self) -> u64 {
        self.offset.saturating_add(self.length)
    }
}

/// The content of a file of a snapshot. Offsets never decrease.
pub(super) trait Content {
    /// Appends [`READ_BYTES`] from the start of a block, or as many as there are. It skips only
    /// what [`recall`](Self::recall) has covered.
    fn read(&mut self, offset: u64, to: &mut Vec<u8>) -> io::Result<()>;

    /// Returns whether it is known to end at an offset, without reading.
    fn ends_at(&self, _offset: u64) -> bool {
        false
    }

    /// Returns the chunk that an earlier backup has cut at an offset, if its bytes are the same.
    fn recall(&mut self, _offset: u64) -> io::Result<Option<Chunk>> {
        Ok(None)
    }

    /// Records a chunk for the next backup.
    fn remember(&mut self, _chunk: Chunk) -> io::Result<()> {
        Ok(())
    }
}

/// Content of which nothing is known in advance.
pub(super) struct Stream<R>(pub(super) R);

impl<R: Read> Content for Stream<R> {
    fn read(&mut self, _offset: u64, to: &mut Vec<u8>) -> io::Result<()> {
        self.0.by_ref().take(READ_BYTES).read_to_end(to).map(drop)
    }
}

/// Holds the part of a file that is being cut.
#[derive(Debug, Default)]
pub(super) struct Cutter {
    /// The offset of `bytes` in the file.
    start: u64,
    bytes: Vec<u8>,
    /// True if the file ends with them.
    has_end: bool,
}

impl Cutter {
    /// Prepares for another file. The buffer stays, to save an allocation for each.
    pub(super) fn rewind(&mut self) {
        self.start = 0;
        self.bytes.clear();
        self.has_end = false;
    }

    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Returns the bytes of the chunk that begins at an offset, or `None` at the end.
    pub(super) fn cut(
        &mut self,
        offset: u64,
        seed: u64,
        content: &mut dyn Content,
    ) -> io::Result<Option<&[u8]>> {
        // The end of the buffer must not decide where a chunk ends, or the same content would be
        // cut differently at another offset.
        if !self.has_end && offset + MAX_CHUNK_BYTES as u64 > self.end() {
            self.refill(offset, content)?;
        }

        let rest = self.bytes.get((offset - self.start) as usize..).unwrap_or_default();
        let mut cuts = FastCDC::with_level_and_seed(
            rest,
            MIN_CHUNK_BYTES,
            AVERAGE_CHUNK_BYTES,
            MAX_CHUNK_BYTES,
            Normalization::Level1,
            seed,
        );
        Ok(cuts.next().map(|cut| &rest[..cut.length]))
    }

    fn refill(&mut self, offset: u64, content: &mut dyn Content) -> io::Result<()> {
        let start = offset - offset % BLOCK_BYTES;
        let passed_bytes = (start.min(self.end()) - self.start) as usize;
        self.bytes.drain(..passed_bytes);
        self.start = start;

        let end = self.end();
        self.bytes.reserve(READ_BYTES as usize);
        content.read(end, &mut self.bytes)?;
        self.has_end = self.end() < end + READ_BYTES;
        Ok(())
    }
}
