//! Adds snapshots to a repository. Any error fails the backup: nothing is skipped.

use std::{
    fmt,
    io::{self, Read},
    thread::{self, JoinHandle},
    time::SystemTime,
};

use fastcdc::v2020::{FastCDC, Normalization};
use serde_json::{Value, json};
use zstd::bulk::Compressor;

use super::{
    BackupSnapshot, Repository,
    blob_table::BlobTable,
    crypto::ContentId,
    lock::RepositoryLock,
    pack::{BlobKind, PackBuilder, PackedBlob, name_pack},
    tree::{TreeBuilder, TreeNode},
};
use crate::{
    error::{CopyError, Result},
    format::{EntryKind, EntryPath, TreeEntry},
    walk::{Roots, TreeWalk},
};

/// The smallest, average and largest chunk. They are a sixteenth of restic's, because databases change scattered pages.
const CHUNK_BYTES: (usize, usize, usize) = (32 << 10, 64 << 10, 512 << 10);
const BUFFER_BYTES: usize = 4 << 20;
const COMPRESSION_LEVEL: i32 = 1;

/// The only writer of a repository. After an error, drop it and lock the repository again.
pub struct RepositoryWriter {
    pub(super) repository: Repository,
    pub(super) lock: RepositoryLock,
    pub(super) table: BlobTable,
    /// The open pack for each kind of blob.
    packs: [PackBuilder; 2],
    /// The pack that is being written and read back, with its position in the table.
    upload: Option<(usize, JoinHandle<Result<ContentId>>)>,
    compressor: Compressor<'static>,
    buffer: Vec<u8>,
    /// The paths and the tree of the next snapshot.
    staged: Option<(Vec<String>, ContentId)>,
    pub(super) damaged: Vec<String>,
    added_bytes: u64,
}

impl fmt::Debug for RepositoryWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RepositoryWriter")
            .field("repository", &self.repository)
            .finish_non_exhaustive()
    }
}

impl RepositoryWriter {
    /// Creates or opens a repository and locks it. The caller must make sure that `owner` has no other writer of it.
    ///
    /// It also checks that all packs exist, and reads a part of them: within 30 consecutive values of `round`, all of them. New
    /// snapshots do not rely on [damaged](Self::damaged_packs) packs.
    ///
    /// # Errors
    /// [`CopyError::Locked`], or the error of the store.
    pub fn lock(repository: Repository, owner: &str, round: u64) -> Result<Self> {
        repository.create()?;
        let lock = RepositoryLock::acquire(&repository, owner)?;
        let (table, survey) = repository.load_index()?;
        let mut writer = Self {
            repository,
            lock,
            table,
            packs: Default::default(),
            upload: None,
            compressor: Compressor::new(COMPRESSION_LEVEL)?,
            buffer: Vec::new(),
            staged: None,
            damaged: Vec::new(),
            added_bytes: 0,
        };
        writer.check_packs(survey, round).map(|()| writer)
    }

    /// Returns the packs that were found missing or damaged. Earlier snapshots may have lost files with them.
    #[must_use]
    pub fn damaged_packs(&self) -> &[String] {
        &self.damaged
    }

    /// Returns the size of the packs that this writer has stored.
    #[must_use]
    pub fn added_bytes(&self) -> u64 {
        self.added_bytes
    }

    /// Stores directories for the next snapshot, and returns the size of the files of each. They must not change meanwhile.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or the store fails.
    pub fn store_trees(&mut self, roots: Roots, on_bytes: impl Fn(u64)) -> Result<Vec<u64>> {
        let scratch = self.repository.scratch.clone();
        let names = Vec::from_iter(roots.keys().cloned());
        let mut top = TreeBuilder::new(&scratch)?;
        let mut open = Vec::new();
        let mut sizes = Vec::new();
        for found in TreeWalk::new(roots, &scratch).with_repeated_links() {
            let found = found?;
            let path = &found.entry.path;
            self.lock.keep()?;
            self.close_directories(&mut top, &mut open, path.depth())?;
            sizes.extend(open.is_empty().then_some(0));
            let mut node = TreeNode::from_entry(&found.entry).map_err(CopyError::at(path))?;
            (node.inode, node.links) = found.shared_inode.unwrap_or_default();
            if found.entry.kind == EntryKind::Directory {
                open.push((node, TreeBuilder::new(&scratch)?));
                continue;
            }
            if let Some(file) = found.content {
                self.store_content(&mut node, file, |error| CopyError::at(path)(error), &on_bytes)?;
                sizes.last_mut().into_iter().for_each(|size| *size += node.size);
            }
            open.last_mut().map_or(&mut top, |(_, tree)| tree).add(&node)?;
        }
        self.close_directories(&mut top, &mut open, 0)?;
        self.stage(names, top).map(|()| sizes)
    }

    /// Stores a stream as the only file of the next snapshot, and returns its size.
    ///
    /// # Errors
    /// Fails if the stream or the store does.
    pub fn store_stream(
        &mut self,
        name: &str,
        stream: impl Read,
        on_bytes: impl Fn(u64),
    ) -> Result<u64> {
        let modified = (jiff::Timestamp::now().as_second(), 0);
        let entry = TreeEntry {
            path: EntryPath(name.into()),
            kind: EntryKind::File,
            mode: 0o600,
            modified,
            ..TreeEntry::default()
        };
        let mut node = TreeNode::from_entry(&entry)?;
        let mut top = TreeBuilder::new(&self.repository.scratch)?;
        self.store_content(&mut node, stream, CopyError::from, &on_bytes)?;
        top.add(&node)?;
        self.stage(vec![name.to_owned()], top).map(|()| node.size)
    }

    /// Turns what was stored last into a snapshot of an instant.
    ///
    /// # Errors
    /// [`CopyError::Incomplete`] if nothing was stored, or the error of the store.
    pub fn commit(&mut self, instant: SystemTime, description: Value) -> Result<BackupSnapshot> {
        let (paths, tree) = self.staged.take().ok_or(CopyError::Incomplete)?;
        let time = jiff::Timestamp::try_from(instant).unwrap_or_default().to_string();
        let snapshot = json!({"time": time, "tree": tree, "paths": paths, "hostname": "jaco", "jaco": description});
        self.lock.keep()?;
        Ok(BackupSnapshot {
            id: self.repository.write_json("snapshots", &snapshot)?.to_string(),
            description,
            tree,
        })
    }

    fn stage(&mut self, names: Vec<String>, top: TreeBuilder) -> Result<()> {
        let tree = self.store_tree(top)?;
        self.flush()?;
        self.repository.extend_index(&mut self.table)?;
        self.staged = Some((names.into_iter().map(|name| format!("/{name}")).collect(), tree));
        Ok(())
    }

    fn close_directories(
        &mut self,
        top: &mut TreeBuilder,
        open: &mut Vec<(TreeNode, TreeBuilder)>,
        depth: usize,
    ) -> Result<()> {
        while open.len() > depth
            && let Some((mut node, tree)) = open.pop()
        {
            node.subtree = Some(self.store_tree(tree)?);
            open.last_mut().map_or(&mut *top, |(_, parent)| parent).add(&node)?;
        }
        Ok(())
    }

    fn store_content(
        &mut self,
        node: &mut TreeNode,
        mut from: impl Read,
        explain: impl Fn(io::Error) -> CopyError,
        on_bytes: &impl Fn(u64),
    ) -> Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let chunks = node.content.insert(Vec::new());
        let (min, average, max) = CHUNK_BYTES;
        buffer.reserve(BUFFER_BYTES);
        loop {
            self.lock.keep()?;
            (&mut from)
                .take((BUFFER_BYTES - buffer.len()) as u64)
                .read_to_end(&mut buffer)
                .map_err(&explain)?;
            let is_last = buffer.len() < BUFFER_BYTES;
            let mut end = 0;
            let cuts = FastCDC::with_level_and_seed(
                &buffer,
                min,
                average,
                max,
                Normalization::Level1,
                self.repository.key.chunker_seed(),
            );
            // The end of the buffer must not decide where a chunk ends.
            for cut in cuts.take_while(|cut| is_last || cut.offset + max <= BUFFER_BYTES) {
                end = cut.offset + cut.length;
                chunks.push(self.store_chunk(&buffer[cut.offset..end])?);
            }
            buffer.drain(..end);
            node.size += end as u64;
            on_bytes(end as u64);
            if is_last {
                self.buffer = buffer;
                return Ok(());
            }
        }
    }

    fn store_chunk(&mut self, chunk: &[u8]) -> Result<ContentId> {
        let kind = BlobKind::Data;
        let id = ContentId::of(chunk);
        if !self.contains(kind, id)? {
            let packed = self.compressor.compress(chunk)?;
            self.add_blob(
                PackedBlob {
                    id,
                    kind,
                    offset: 0,
                    length: 0,
                    uncompressed_length: chunk.len() as u32,
                },
                &packed,
            )?;
        }
        Ok(id)
    }

    fn store_tree(&mut self, tree: TreeBuilder) -> Result<ContentId> {
        let kind = BlobKind::Tree;
        let (id, uncompressed_length, json) = tree.finish()?;
        if !self.contains(kind, id)? {
            self.add_blob(
                PackedBlob { id, kind, offset: 0, length: 0, uncompressed_length },
                &zstd::encode_all(json, COMPRESSION_LEVEL)?,
            )?;
        }
        Ok(id)
    }

    fn contains(&self, kind: BlobKind, id: ContentId) -> Result<bool> {
        Ok(self.packs[kind as usize].ids.contains(&id) || self.table.find(kind, id)?.is_some())
    }

    pub(super) fn add_blob(&mut self, blob: PackedBlob, content: &[u8]) -> Result<()> {
        let is_full = self.packs[blob.kind as usize].add(&self.repository.key, blob, content);
        if is_full { self.begin_upload(blob.kind) } else { Ok(()) }
    }

    fn begin_upload(&mut self, kind: BlobKind) -> Result<()> {
        self.finish_upload()?;
        let pack = std::mem::take(&mut self.packs[kind as usize]);
        let repository = self.repository.clone();
        let at = self.table.packs.len();
        if !pack.blobs.is_empty() {
            self.table.add(None, &pack.blobs, false)?;
            let upload = move || {
                let bytes = pack.finish(&repository.key);
                let id = ContentId::of(&bytes);
                repository.write_checked(&name_pack(id), &bytes).map(|()| id)
            };
            self.upload = Some((at, thread::Builder::new().spawn(upload)?));
        }
        Ok(())
    }

    fn finish_upload(&mut self) -> Result<()> {
        if let Some((at, upload)) = self.upload.take() {
            self.table.packs[at].id = Some(upload.join().map_err(|_| CopyError::Cancelled)??);
            self.added_bytes += self.table.packs[at].size;
        }
        Ok(())
    }

    /// Stores the open packs.
    pub(super) fn flush(&mut self) -> Result<()> {
        self.begin_upload(BlobKind::Data)?;
        self.begin_upload(BlobKind::Tree)?;
        self.finish_upload()
    }
}

impl Drop for RepositoryWriter {
    fn drop(&mut self) {
        let _ = self.finish_upload();
    }
}
