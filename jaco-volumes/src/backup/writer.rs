//! Adds snapshots to a repository. Any error fails the backup: nothing is skipped.

use std::{
    fmt,
    io::{self, Read},
    thread::{self, JoinHandle},
    time::SystemTime,
};

use serde_json::{Value, json};
use zstd::bulk::Compressor;

use super::{
    BackupSnapshot, Repository,
    blob_table::BlobTable,
    content::{Chunk, Content, Cutter, Stream},
    crypto::ContentId,
    known_chunks::KnownChunks,
    lock::RepositoryLock,
    pack::{BlobKind, PackBuilder, PackedBlob},
    tree::{TreeBuilder, TreeNode},
};
use crate::{
    MirrorSelection,
    error::{CopyError, Result},
    format::{EntryKind, EntryPath, FileTime, TreeEntry},
    walk::{Roots, TreeWalk},
};

const COMPRESSION_LEVEL: i32 = 1;

/// A pack that another thread writes and reads back, while the next one is filled.
struct PackUpload {
    /// The pack's position in the table.
    position: usize,
    thread: JoinHandle<Result<ContentId>>,
}

/// The content of the next snapshot. All its blobs are stored and indexed.
struct StagedSnapshot {
    paths: Vec<String>,
    tree: ContentId,
}

/// A directory whose node must wait for its last entry, because the node contains the id of its
/// tree.
struct UnfinishedDirectory {
    node: TreeNode,
    entries: TreeBuilder,
}

/// The directories that a walk has entered and not left.
struct DirectoryStack {
    /// The tree of the snapshot, which lists the roots.
    top: TreeBuilder,
    /// The outermost directory is first.
    open: Vec<UnfinishedDirectory>,
}

impl DirectoryStack {
    /// Adds a node to the innermost directory.
    fn add(&mut self, node: &TreeNode) -> io::Result<()> {
        match self.open.last_mut() {
            Some(directory) => directory.entries.add(node),
            None => self.top.add(node),
        }
    }
}

/// The only writer of a repository. After an error, drop it and lock the repository again.
pub struct RepositoryWriter {
    pub(super) repository: Repository,
    pub(super) lock: RepositoryLock,
    pub(super) table: BlobTable,
    /// The packs that are being filled. restic keeps data and trees in separate packs.
    data_pack: PackBuilder,
    tree_pack: PackBuilder,
    upload: Option<PackUpload>,
    compressor: Compressor<'static>,
    cutter: Cutter,
    staged: Option<StagedSnapshot>,
    /// The paths of the packs that were found missing or damaged.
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
    /// Creates or opens a repository and locks it. The caller must make sure that `owner` has no
    /// other writer of it.
    ///
    /// It also checks that all packs exist, and reads a part of them: within 30 consecutive values
    /// of `round`, all of them. New snapshots do not rely on [damaged](Self::damaged_packs) packs.
    ///
    /// # Errors
    /// [`CopyError::Locked`], or the error of the store.
    pub fn lock(repository: Repository, owner: &str, round: u64) -> Result<Self> {
        repository.create()?;

        // The lock comes first: until it is held, another writer may change the index.
        let lock = RepositoryLock::acquire(&repository, owner)?;
        let (table, survey) = repository.load_index()?;

        let mut writer = Self {
            repository,
            lock,
            table,
            data_pack: PackBuilder::default(),
            tree_pack: PackBuilder::default(),
            upload: None,
            compressor: Compressor::new(COMPRESSION_LEVEL)?,
            cutter: Cutter::default(),
            staged: None,
            damaged: Vec::new(),
            added_bytes: 0,
        };
        writer.check_packs(survey, round)?;
        Ok(writer)
    }

    /// Returns the packs that were found missing or damaged. Earlier snapshots may have lost files
    /// with them.
    #[must_use]
    pub fn damaged_packs(&self) -> &[String] {
        &self.damaged
    }

    /// Returns the size of the packs that this writer has stored.
    #[must_use]
    pub fn added_bytes(&self) -> u64 {
        self.added_bytes
    }

    /// Stores directories for the next snapshot, and returns the size of the files of each. They
    /// must not change meanwhile.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or the store fails.
    pub fn store_trees(&mut self, roots: Roots, on_bytes: impl Fn(u64)) -> Result<Vec<u64>> {
        self.store_roots(roots, |_| Ok(None), on_bytes)
    }

    /// Works like [`store_trees`](Self::store_trees), but reads only the chunks that have changed
    /// since the last backup of a mirror, and those that the repository lacks.
    ///
    /// # Errors
    /// The same as `store_trees`. It also fails if the disk has damaged what it reads.
    #[doc(hidden)]
    pub fn store_mirror(
        &mut self,
        MirrorSelection { mirror, names, roots }: MirrorSelection,
        on_bytes: impl Fn(u64),
    ) -> Result<Vec<u64>> {
        let open_known = |root: &EntryPath| {
            let own_name = root.name().to_str().and_then(|stored| names.get(stored));
            own_name.map(|name| KnownChunks::open(&mirror, name)).transpose()
        };
        self.store_roots(roots, open_known, on_bytes)
    }

    fn store_roots(
        &mut self,
        roots: Roots,
        open_known: impl Fn(&EntryPath) -> io::Result<Option<KnownChunks>>,
        on_bytes: impl Fn(u64),
    ) -> Result<Vec<u64>> {
        let mut known: Option<KnownChunks> = None;
        let scratch = self.repository.scratch.clone();
        let names: Vec<String> = roots.keys().cloned().collect();
        let mut directories = DirectoryStack { top: TreeBuilder::new(&scratch)?, open: Vec::new() };
        let mut root_sizes = Vec::new();

        for found in TreeWalk::new(roots, &scratch).with_repeated_links() {
            let found = found?;
            let path = &found.entry.path;
            self.lock.keep()?;

            // The walk is depth-first, so directories at this depth or below have no more entries.
            self.close_directories(&mut directories, path.depth())?;
            let is_root = directories.open.is_empty();
            if is_root {
                root_sizes.push(0);
                known.map(KnownChunks::finish).transpose()?;
                known = open_known(path)?;
            }

            let mut node = TreeNode::from_entry(&found.entry).map_err(CopyError::at(path))?;
            if let Some(shared) = found.shared_inode {
                node.inode = shared.number;
                node.links = shared.link_count;
            }

            if found.entry.kind == EntryKind::Directory {
                let entries = TreeBuilder::new(&scratch)?;
                directories.open.push(UnfinishedDirectory { node, entries });
                continue;
            }

            if let Some(file) = found.content {
                let mut content = match &mut known {
                    Some(known) => known.open_file(path, file)?,
                    None => Box::new(Stream(file)),
                };
                let explain = |error| CopyError::at(path)(error);
                self.store_content(&mut node, &mut *content, explain, &on_bytes)?;
                if let Some(root_size) = root_sizes.last_mut() {
                    *root_size += node.size;
                }
            }
            directories.add(&node)?;
        }

        known.map(KnownChunks::finish).transpose()?;
        self.close_directories(&mut directories, 0)?;
        self.stage(names, directories.top)?;
        Ok(root_sizes)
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
        let entry = TreeEntry {
            path: EntryPath(name.into()),
            kind: EntryKind::File,
            mode: 0o600,
            modified: FileTime::from_seconds(jiff::Timestamp::now().as_second()),
            ..TreeEntry::default()
        };
        let mut node = TreeNode::from_entry(&entry)?;
        let mut top = TreeBuilder::new(&self.repository.scratch)?;

        self.store_content(&mut node, &mut Stream(stream), CopyError::from, &on_bytes)?;
        top.add(&node)?;
        self.stage(vec![name.to_owned()], top)?;
        Ok(node.size)
    }

    /// Turns what was stored last into a snapshot of an instant.
    ///
    /// # Errors
    /// [`CopyError::Incomplete`] if nothing was stored, or the error of the store.
    pub fn commit(&mut self, instant: SystemTime, description: Value) -> Result<BackupSnapshot> {
        let StagedSnapshot { paths, tree } = self.staged.take().ok_or(CopyError::Incomplete)?;
        let time = jiff::Timestamp::try_from(instant).unwrap_or_default();
        let snapshot = json!({
            "time": time.to_string(),
            "tree": tree,
            "paths": paths,
            "hostname": "jaco",
            "jaco": description,
        });

        // Once the lock has expired, another writer may have pruned the staged blobs.
        self.lock.keep()?;
        let id = self.repository.write_snapshot(&snapshot)?;
        tracing::info!(snapshot = %id, added_bytes = self.added_bytes, "stored a snapshot");
        Ok(BackupSnapshot { id: id.to_string(), description, tree, original: None })
    }

    /// Stores everything of a snapshot except for its own file. `top` lists the entries `names`.
    fn stage(&mut self, names: Vec<String>, top: TreeBuilder) -> Result<()> {
        let tree = self.store_tree(top)?;

        // An index must list only packs that are stored.
        self.flush()?;
        self.repository.extend_index(&mut self.table)?;

        let paths = names.into_iter().map(|name| format!("/{name}")).collect();
        self.staged = Some(StagedSnapshot { paths, tree });
        Ok(())
    }

    /// Stores the innermost directories, until `depth` of them are open.
    fn close_directories(&mut self, directories: &mut DirectoryStack, depth: usize) -> Result<()> {
        while directories.open.len() > depth
            && let Some(UnfinishedDirectory { mut node, entries }) = directories.open.pop()
        {
            node.subtree = Some(self.store_tree(entries)?);
            directories.add(&node)?;
        }
        Ok(())
    }

    /// Stores the chunks of a file, and sets the content and size of its node. `explain` converts
    /// an error of reading the file.
    fn store_content(
        &mut self,
        node: &mut TreeNode,
        content: &mut dyn Content,
        explain: impl Fn(io::Error) -> CopyError,
        on_bytes: &impl Fn(u64),
    ) -> Result<()> {
        let mut cutter = std::mem::take(&mut self.cutter);
        cutter.rewind();
        let seed = self.repository.key.chunker_seed();

        let ids = node.content.insert(Vec::new());
        while !content.ends_at(node.size) {
            self.lock.keep()?;
            let offset = node.size;
            let chunk = match content.recall(offset)? {
                Some(known) if self.contains(BlobKind::Data, known.id)? => known,
                _ => {
                    let Some(bytes) = cutter.cut(offset, seed, content).map_err(&explain)? else {
                        break;
                    };
                    Chunk { offset, length: bytes.len() as u64, id: self.store_chunk(bytes)? }
                }
            };

            content.remember(chunk)?;
            ids.push(chunk.id);
            node.size = chunk.end();
            on_bytes(chunk.length);
        }

        self.cutter = cutter;
        Ok(())
    }

    /// Stores a chunk unless the repository has it, and returns its id.
    fn store_chunk(&mut self, chunk: &[u8]) -> Result<ContentId> {
        let id = ContentId::of(chunk);
        if !self.contains(BlobKind::Data, id)? {
            let compressed = self.compressor.compress(chunk)?;
            let blob = PackedBlob::new(BlobKind::Data, id, chunk.len() as u32);
            self.add_blob(blob, &compressed)?;
        }
        Ok(id)
    }

    /// Stores a tree unless the repository has it, and returns its id.
    fn store_tree(&mut self, tree: TreeBuilder) -> Result<ContentId> {
        let tree = tree.finish()?;
        if !self.contains(BlobKind::Tree, tree.id)? {
            let compressed = zstd::encode_all(tree.json, COMPRESSION_LEVEL)?;
            let blob = PackedBlob::new(BlobKind::Tree, tree.id, tree.length);
            self.add_blob(blob, &compressed)?;
        }
        Ok(tree.id)
    }

    fn contains(&self, kind: BlobKind, id: ContentId) -> Result<bool> {
        // The table learns of a pack's blobs only when its upload begins.
        let open_pack = match kind {
            BlobKind::Data => &self.data_pack,
            BlobKind::Tree => &self.tree_pack,
        };
        Ok(open_pack.ids.contains(&id) || self.table.find(kind, id)?.is_some())
    }

    /// Adds a blob to the open pack of its kind, and uploads the pack when it is full.
    pub(super) fn add_blob(&mut self, blob: PackedBlob, content: &[u8]) -> Result<()> {
        let open_pack = match blob.kind {
            BlobKind::Data => &mut self.data_pack,
            BlobKind::Tree => &mut self.tree_pack,
        };
        open_pack.add(&self.repository.key, blob, content);

        if open_pack.is_full() {
            self.begin_upload(blob.kind)?;
        }
        Ok(())
    }

    /// Hands an open pack to another thread, unless it is empty.
    fn begin_upload(&mut self, kind: BlobKind) -> Result<()> {
        // One upload at a time bounds the memory.
        self.finish_upload()?;

        let pack = std::mem::take(match kind {
            BlobKind::Data => &mut self.data_pack,
            BlobKind::Tree => &mut self.tree_pack,
        });
        if pack.blobs.is_empty() {
            return Ok(());
        }
        let position = self.table.add(None, &pack.blobs)?;

        let repository = self.repository.clone();
        let upload = move || repository.write_pack(&pack.finish(&repository.key));
        let thread = thread::Builder::new().spawn(upload)?;
        self.upload = Some(PackUpload { position, thread });
        Ok(())
    }

    /// Waits for the current upload, if there is one.
    fn finish_upload(&mut self) -> Result<()> {
        let Some(upload) = self.upload.take() else { return Ok(()) };
        let id = upload.thread.join().map_err(|_panic| CopyError::Cancelled)??;

        let pack = &mut self.table.packs[upload.position];
        pack.id = Some(id);
        self.added_bytes += pack.size;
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
        // The upload must end before the lock is released.
        let _ = self.finish_upload();
    }
}
