//! Compares a walk with the previous index. Out: the next index, and the records that turn the
//! previous tree into this one.

use std::{
    fs::File,
    io::{self, Read as _},
    iter::Peekable,
    path::Path,
};

use rustix::{
    fs::{SeekFrom, seek},
    io::Errno,
};

use crate::{
    error::{CopyError, Result},
    format::{
        BLOCK_BYTES, BlockHash, CHUNK_BYTES, CopyRecord, EntryPath, TreeDigest, TreeEntry, append,
    },
    index::{IndexReader, IndexRecord, IndexWriter},
    rewrites::{FileRewrites, TreeRewrites},
    walk::WalkedEntry,
};

/// Returns whether a block, or a part of one, contains only zeros.
pub(crate) fn is_zero(block: &[u8]) -> bool {
    *block == [0; BLOCK_BYTES as usize][..block.len()]
}

/// Hashes a block, unless it contains only zeros.
pub(crate) fn hash_block(offset: u64, bytes: &[u8]) -> Option<BlockHash> {
    if is_zero(bytes) {
        return None;
    }
    let hash = *blake3::hash(bytes).as_bytes().first_chunk()?;
    Some(BlockHash { offset, hash })
}

/// A file whose blocks are being compared with the previous index.
struct ComparedFile {
    entry: TreeEntry,
    file: File,
    /// The offset of its next chunk.
    offset: u64,
    /// Its changes since the previous index, if they are known.
    rewrites: Option<FileRewrites>,
}

pub(crate) struct TreeDiff {
    walk: Peekable<Box<dyn Iterator<Item = Result<WalkedEntry>> + Send>>,
    old: IndexReader,
    new: IndexWriter,
    /// The current entry and its directories. Unchanged ones are sent only when something inside
    /// them has changed.
    unsent: Vec<Option<TreeEntry>>,
    reading: Option<ComparedFile>,
    chunk: Vec<u8>,
    rewrites: TreeRewrites,
    /// The records so far. Absent if only the index is wanted.
    pub(crate) records: Option<Vec<u8>>,
}

impl TreeDiff {
    pub(crate) fn new(
        walk: impl Iterator<Item = Result<WalkedEntry>> + Send + 'static,
        index: &Path,
    ) -> io::Result<Self> {
        let walk: Box<dyn Iterator<Item = _> + Send> = Box::new(walk);
        Ok(Self {
            walk: walk.peekable(),
            old: IndexReader::open(index)?,
            new: IndexWriter::create(index)?,
            unsent: Vec::new(),
            reading: None,
            chunk: Vec::new(),
            rewrites: TreeRewrites::default(),
            records: None,
        })
    }

    /// Reads only the parts of these files that were written since the previous index.
    pub(crate) fn with_rewrites(self, rewrites: TreeRewrites) -> Self {
        Self { rewrites, ..self }
    }

    /// Handles one entry or one chunk. Returns the digest of the tree when it has replaced the
    /// index.
    pub(crate) fn step(&mut self) -> Result<Option<TreeDigest>> {
        if let Some(mut compared) = self.reading.take() {
            self.advance(&mut compared).map_err(CopyError::at(&compared.entry.path))?;
            if compared.offset < compared.entry.size {
                self.reading = Some(compared);
            }
            return Ok(None);
        }

        // The walk and the index are in the same order, so an indexed path that the walk has passed
        // no longer exists.
        let next = self.walk.peek();
        let is_gone = |path: &EntryPath| match next {
            Some(Ok(next)) => next.entry.path > *path,
            Some(Err(_)) => false,
            None => true,
        };
        if let Some((gone, _)) = self.old.take_entry(is_gone)? {
            self.old.skip_while(|path| path.is_below(&gone.path))?;
            self.unsent.truncate(gone.path.depth());
            self.emit(&CopyRecord::Remove(gone.path));
            return Ok(None);
        }

        let Some(next) = self.walk.next() else {
            let digest = self.new.finish()?;
            return Ok(Some(digest));
        };
        self.compare_entry(next?)?;
        Ok(None)
    }

    /// Adds a record, after the entries that lead to it and have not been sent.
    fn emit(&mut self, record: &CopyRecord<'_>) {
        let Some(records) = &mut self.records else { return };
        for entry in self.unsent.iter_mut().filter_map(Option::take) {
            append(records, &CopyRecord::Put { entry, is_new: false });
        }
        append(records, record);
    }

    fn compare_entry(
        &mut self,
        WalkedEntry { entry, stamp, content, .. }: WalkedEntry,
    ) -> io::Result<()> {
        let old = self.old.take_entry(|path| *path == entry.path)?.map(|(old, _)| old);
        let is_new =
            old.as_ref().is_none_or(|old| (&old.kind, &old.link) != (&entry.kind, &entry.link));
        if is_new {
            // A new inode replaces everything that was below the previous one.
            self.old.skip_while(|path| path.is_below(&entry.path))?;
        }

        let mut rewrites = self.rewrites.take(&entry.path);
        if let Some(rewrites) = &mut rewrites {
            let indexed = old.as_ref().filter(|_| !is_new);
            rewrites.note_size(indexed.map_or(0, |old| old.size).min(entry.size));
        }

        self.unsent.truncate(entry.path.depth());
        let unchanged = old.filter(|old| *old == entry);
        if unchanged.is_none() {
            self.emit(&CopyRecord::Put { entry: entry.clone(), is_new });
        }
        self.unsent.push(unchanged);

        self.reading =
            content.map(|file| ComparedFile { entry: entry.clone(), file, offset: 0, rewrites });
        if self.reading.is_some() {
            return self.new.write(&IndexRecord::Entry(entry, stamp));
        }
        // The walk has not opened the file because it is unchanged, so its hashes still apply.
        self.new.copy_entry(entry, stamp, &mut self.old)
    }

    /// Keeps the hashes of the blocks that are known to be unchanged, and compares the next chunk.
    fn advance(&mut self, compared: &mut ComparedFile) -> io::Result<()> {
        if let Some(rewrites) = &compared.rewrites {
            compared.offset = rewrites.find_next(compared.offset);
            while let Some(block) = self.old.take_block(compared.offset)? {
                self.new.write(&IndexRecord::Block(block))?;
            }
        }

        compared.offset =
            self.compare_chunk(&compared.file, compared.offset, compared.entry.size)?;
        Ok(())
    }

    /// Compares the next chunk that is not a hole, and returns its end.
    fn compare_chunk(&mut self, file: &File, from: u64, size: u64) -> io::Result<u64> {
        let start = match seek(file, SeekFrom::Data(from)) {
            // The rest of the file is a hole.
            Err(Errno::NXIO) => size,
            data => (data? / BLOCK_BYTES * BLOCK_BYTES).min(size),
        };

        // A block that had content now lies in the hole that was skipped.
        if let Some(BlockHash { offset, .. }) = self.old.take_block(start)? {
            self.emit(&CopyRecord::Zero { offset });
            return Ok(from);
        }

        let length = (size - start).min(CHUNK_BYTES as u64);
        let mut chunk = std::mem::take(&mut self.chunk);
        seek(file, SeekFrom::Start(start))?;
        chunk.resize(length as usize, 0);
        // The file may have shrunk since its entry was sent.
        file.chain(io::repeat(0)).read_exact(&mut chunk)?;

        // Adjacent changed blocks are sent as one record. This is their range within the chunk.
        let mut changed = 0..0;
        let offsets = (start..).step_by(BLOCK_BYTES as usize);
        for (offset, bytes) in offsets.zip(chunk.chunks(BLOCK_BYTES as usize)) {
            let block = hash_block(offset, bytes);
            if let Some(block) = block {
                self.new.write(&IndexRecord::Block(block))?;
            }

            let differs = block != self.old.take_block(offset + 1)?;
            let end = changed.end + bytes.len();
            if differs && block.is_some() {
                changed.end = end;
                continue;
            }

            self.emit_data(start + changed.start as u64, &chunk[changed]);
            changed = end..end;
            if differs {
                self.emit(&CopyRecord::Zero { offset });
            }
        }
        self.emit_data(start + changed.start as u64, &chunk[changed]);

        self.chunk = chunk;
        Ok(start + length)
    }

    fn emit_data(&mut self, offset: u64, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.emit(&CopyRecord::Data { offset, bytes });
        }
    }
}
