//! Lets a backup of a mirror skip the parts of files that an earlier backup has stored.
//!
//! The mirror's index has a hash of every block. A *catalog* beside it lists the chunks of each
//! file, each with a digest of the blocks that it was cut from. A chunk whose blocks still have
//! these hashes need not be read. The catalog is a cache: if it is damaged, no digest matches.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::content::{Chunk, Content, Stream};
use crate::{
    diff::hash_block,
    format::{BLOCK_BYTES, BlockHash, ChangeStamp, EntryPath, append, read_frame, write_frame},
    index::IndexReader,
};

/// The name of the next catalog. No volume's name begins with a dot.
const DRAFT: &str = ".draft";

type ChunkDigest = [u8; 16];

#[derive(Debug, Serialize, Deserialize)]
enum CatalogRecord {
    File(EntryPath),
    Chunk(Chunk, ChunkDigest),
}

/// The catalog of the previous backup. It ends at its first unreadable record.
struct CatalogReader {
    file: Option<BufReader<File>>,
    next: Option<CatalogRecord>,
}

impl CatalogReader {
    fn open(path: &Path) -> Self {
        let mut reader = Self { file: File::open(path).ok().map(BufReader::new), next: None };
        reader.advance();
        reader
    }

    fn advance(&mut self) {
        let frame = self.file.as_mut().and_then(|file| read_frame(file).ok()?);
        self.next = frame.and_then(|frame| postcard::from_bytes(&frame).ok());
    }

    /// Moves to the first chunk of a file, or to the next file if it is not listed.
    fn seek_file(&mut self, path: &EntryPath) {
        loop {
            match &self.next {
                None => return,
                Some(CatalogRecord::File(other)) if other > path => return,
                Some(CatalogRecord::File(other)) if other == path => return self.advance(),
                Some(_) => self.advance(),
            }
        }
    }

    /// Returns the chunk of the current file that begins at an offset.
    fn seek_chunk(&mut self, offset: u64) -> Option<(Chunk, ChunkDigest)> {
        while let Some(CatalogRecord::Chunk(chunk, digest)) = self.next {
            if chunk.offset >= offset {
                return (chunk.offset == offset).then_some((chunk, digest));
            }
            self.advance();
        }
        None
    }
}

/// The known chunks of one root of a mirror. Its files must be opened in the order of a walk.
pub(super) struct KnownChunks {
    root: String,
    index_path: PathBuf,
    index: IndexReader,
    catalog_path: PathBuf,
    old: CatalogReader,
    new: BufWriter<File>,
}

impl KnownChunks {
    pub(super) fn open(mirror: &Path, root: &str) -> io::Result<Self> {
        let catalogs = mirror.join("chunks");
        fs::create_dir_all(&catalogs)?;

        let index_path = mirror.join("index");
        let catalog_path = catalogs.join(root);
        Ok(Self {
            root: root.to_owned(),
            index: IndexReader::open(&index_path)?,
            index_path,
            old: CatalogReader::open(&catalog_path),
            catalog_path,
            new: BufWriter::new(File::create(catalogs.join(DRAFT))?),
        })
    }

    /// Returns the content of a file. Its `path` may begin with another name for the root.
    pub(super) fn open_file(
        &mut self,
        path: &EntryPath,
        file: File,
    ) -> io::Result<Box<dyn Content + '_>> {
        let path = path.with_root(&self.root);
        let status = file.metadata()?;
        self.index.skip_while(|other| *other < path)?;
        let indexed = self.index.take_entry(|other| *other == path)?;
        if indexed.is_none_or(|(_, stamp)| stamp != Some(ChangeStamp::of_mirror(&status))) {
            return Ok(Box::new(Stream(file)));
        }

        self.old.seek_file(&path);
        self.write(&CatalogRecord::File(path))?;
        let blocks = VecDeque::new();
        Ok(Box::new(IndexedFile { known: self, file, size: status.len(), blocks }))
    }

    fn write(&mut self, record: &CatalogRecord) -> io::Result<()> {
        let mut frame = Vec::new();
        append(&mut frame, record);
        write_frame(&mut self.new, &frame)
    }

    /// Replaces the previous catalog.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.new.flush()?;
        fs::rename(self.catalog_path.with_file_name(DRAFT), self.catalog_path)
    }
}

/// A file of a mirror that has not changed since it was indexed.
struct IndexedFile<'a> {
    known: &'a mut KnownChunks,
    file: File,
    size: u64,
    /// The hashes that were taken from the index, and that later chunks may need.
    blocks: VecDeque<BlockHash>,
}

impl IndexedFile<'_> {
    /// Lists the hashes of the blocks that overlap with a range.
    fn list_blocks(&mut self, start: u64, end: u64) -> io::Result<Vec<BlockHash>> {
        while let Some(block) = self.known.index.take_block(end)? {
            self.blocks.push_back(block);
        }
        let from_start = self.blocks.iter().skip_while(|block| block.offset + BLOCK_BYTES <= start);
        Ok(from_start.take_while(|block| block.offset < end).copied().collect())
    }

    fn digest(&mut self, chunk: Chunk) -> io::Result<ChunkDigest> {
        let mut facts = Vec::new();
        append(&mut facts, &(chunk, self.list_blocks(chunk.offset, chunk.end())?));
        Ok(*blake3::hash(&facts).as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }
}

impl Content for IndexedFile<'_> {
    /// Compares the bytes with the index, because later backups will take them for granted.
    fn read(&mut self, offset: u64, to: &mut Vec<u8>) -> io::Result<()> {
        let earlier_bytes = to.len();
        self.file.seek(SeekFrom::Start(offset))?;
        Stream(&self.file).read(offset, to)?;
        let bytes = &to[earlier_bytes..];
        if bytes.is_empty() {
            return Ok(());
        }

        let offsets = (offset..).step_by(BLOCK_BYTES as usize);
        let blocks = offsets.zip(bytes.chunks(BLOCK_BYTES as usize));
        let found = blocks.filter_map(|(offset, block)| hash_block(offset, block));
        if found.eq(self.list_blocks(offset, offset + bytes.len() as u64)?) {
            return Ok(());
        }

        // Without its index, the mirror reads all its files again, and is sent what differs.
        fs::remove_file(&self.known.index_path)?;
        Err(io::Error::other("the disk has damaged the copy; the next backup repairs it"))
    }

    fn ends_at(&self, offset: u64) -> bool {
        offset == self.size
    }

    fn recall(&mut self, offset: u64) -> io::Result<Option<Chunk>> {
        let Some((chunk, digest)) = self.known.old.seek_chunk(offset) else { return Ok(None) };
        // Zeros have no hashes, so only the size shows that some were cut off.
        let is_same = chunk.end() <= self.size && self.digest(chunk)? == digest;
        Ok(is_same.then_some(chunk))
    }

    fn remember(&mut self, chunk: Chunk) -> io::Result<()> {
        let digest = self.digest(chunk)?;
        let passed = self.blocks.partition_point(|block| block.offset + BLOCK_BYTES <= chunk.end());
        self.blocks.drain(..passed);
        self.known.write(&CatalogRecord::Chunk(chunk, digest))
    }
}
