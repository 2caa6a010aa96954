//! The index: a file that lists the entries of a tree in order, each followed by the hashes of its
//! blocks.
//!
//! It is a cache, and is never synced. It ends with its digest, and [`verify`] discards a damaged
//! one.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Write as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::format::{
    BlockHash, ChangeStamp, EntryPath, TreeDigest, TreeEntry, append, read_frame, write_frame,
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum IndexRecord {
    Entry(TreeEntry, Option<ChangeStamp>),
    Block(BlockHash),
    End(TreeDigest),
}

impl IndexRecord {
    fn add_to(&self, digest: &mut blake3::Hasher, buffer: &mut Vec<u8>) {
        buffer.clear();
        match self {
            // Stamps differ between a source and its mirror, whose digests must be equal. The zero
            // is the number of the variant.
            Self::Entry(entry, _) => append(buffer, &(0_u8, entry)),
            other => append(buffer, other),
        }
        digest.update(buffer);
    }
}

/// Returns the digest of an index. Replaces a missing or damaged index with an empty one.
pub(crate) fn verify(path: &Path) -> io::Result<TreeDigest> {
    match read_digest(path) {
        Some(digest) => Ok(digest),
        None => IndexWriter::create(path)?.finish(),
    }
}

/// Returns the digest at the end of an index, if the index is readable and matches it.
fn read_digest(path: &Path) -> Option<TreeDigest> {
    let mut reader = IndexReader::open(path).ok()?;
    let mut digest = blake3::Hasher::new();
    let mut buffer = Vec::new();
    loop {
        if let IndexRecord::End(stored) = reader.next {
            return (digest.finalize() == stored).then_some(stored);
        }
        let record = reader.advance().ok()?;
        record.add_to(&mut digest, &mut buffer);
    }
}

#[derive(Debug)]
pub(crate) struct IndexReader {
    file: BufReader<File>,
    next: IndexRecord,
}

impl IndexReader {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = BufReader::new(File::open(path)?);
        // The first record replaces this placeholder.
        let mut reader = Self { file, next: IndexRecord::End([0; 32]) };
        reader.advance()?;
        Ok(reader)
    }

    /// Returns the next record, and reads the one after it.
    fn advance(&mut self) -> io::Result<IndexRecord> {
        let frame = read_frame(&mut self.file)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let following = postcard::from_bytes(&frame).map_err(io::Error::other)?;
        Ok(std::mem::replace(&mut self.next, following))
    }

    /// Takes the next block of the current file, if it begins before `end`.
    pub(crate) fn take_block(&mut self, end: u64) -> io::Result<Option<BlockHash>> {
        match self.next {
            IndexRecord::Block(block) if block.offset < end => {
                self.advance()?;
                Ok(Some(block))
            }
            _ => Ok(None),
        }
    }

    /// Takes the next entry if its path is wanted.
    pub(crate) fn take_entry(
        &mut self,
        is_wanted: impl Fn(&EntryPath) -> bool,
    ) -> io::Result<Option<(TreeEntry, Option<ChangeStamp>)>> {
        // Skips the remaining blocks of the current file.
        while self.take_block(u64::MAX)?.is_some() {}

        if matches!(&self.next, IndexRecord::Entry(entry, _) if is_wanted(&entry.path))
            && let IndexRecord::Entry(entry, stamp) = self.advance()?
        {
            return Ok(Some((entry, stamp)));
        }
        Ok(None)
    }

    /// Returns the path of the next entry. The blocks of the current one must have been taken.
    pub(crate) fn peek_path(&self) -> Option<&EntryPath> {
        match &self.next {
            IndexRecord::Entry(entry, _) => Some(&entry.path),
            _ => None,
        }
    }

    pub(crate) fn skip_while(&mut self, is_skipped: impl Fn(&EntryPath) -> bool) -> io::Result<()> {
        while self.take_entry(&is_skipped)?.is_some() {}
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct IndexWriter {
    path: PathBuf,
    file: BufWriter<File>,
    digest: blake3::Hasher,
    buffer: Vec<u8>,
}

impl IndexWriter {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let file = BufWriter::new(File::create(path.with_extension("new"))?);
        Ok(Self { path: path.to_owned(), file, digest: blake3::Hasher::new(), buffer: Vec::new() })
    }

    pub(crate) fn write(&mut self, record: &IndexRecord) -> io::Result<()> {
        record.add_to(&mut self.digest, &mut self.buffer);
        self.buffer.clear();
        append(&mut self.buffer, record);
        write_frame(&mut self.file, &self.buffer)
    }

    /// Writes the entry that was last taken from another index, with its blocks.
    pub(crate) fn copy_entry(
        &mut self,
        entry: TreeEntry,
        stamp: Option<ChangeStamp>,
        from: &mut IndexReader,
    ) -> io::Result<()> {
        self.write(&IndexRecord::Entry(entry, stamp))?;
        while let Some(block) = from.take_block(u64::MAX)? {
            self.write(&IndexRecord::Block(block))?;
        }
        Ok(())
    }

    /// Replaces the previous index.
    pub(crate) fn finish(&mut self) -> io::Result<TreeDigest> {
        let digest = self.digest.finalize().into();
        self.write(&IndexRecord::End(digest))?;
        self.file.flush()?;
        fs::rename(self.path.with_extension("new"), &self.path)?;
        Ok(digest)
    }
}
