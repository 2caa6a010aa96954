//! Writes a snapshot into a mirror, or a dump to a stream.

use std::{collections::BTreeMap, fmt, io::Write, sync::mpsc, thread};

use super::{
    BackupSnapshot, Repository, blob_table::BlobTable, crypto::ContentId, reader::BlobReader,
    repository::tolerate_damage, tree::TreeNode,
};
use crate::{
    Mirror,
    apply::TreeWriter,
    error::{CopyError, Result},
    format::{CopyRecord, EntryPath, TreeEntry},
    links::HardLinks,
};

const MAX_NAMED_FILES: usize = 10;
const MAX_QUEUED_STEPS: usize = 8;
const MALFORMED_ENTRY: &str = "an entry of the snapshot is malformed";

/// The files and directories whose content a repository has lost.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedFiles {
    /// Their number.
    pub count: usize,
    /// The paths of the first ten.
    pub paths: Vec<String>,
}

impl fmt::Display for DamagedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.paths.join(", "))?;
        match self.count - self.paths.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Work for the thread that writes the files.
enum RestoreStep {
    Create(TreeEntry),
    /// Writes into the file that was created last.
    Write {
        offset: u64,
        bytes: Vec<u8>,
    },
    Remove(EntryPath),
}

impl RestoreStep {
    fn apply(self, writer: &mut TreeWriter, on_bytes: &impl Fn(u64)) -> Result<()> {
        match self {
            Self::Create(entry) => writer.apply(&CopyRecord::Put { entry, is_new: true }),
            Self::Write { offset, bytes } => {
                writer.write_sparse(offset, &bytes)?;
                on_bytes(bytes.len() as u64);
                Ok(())
            }
            Self::Remove(path) => writer.apply(&CopyRecord::Remove(path)),
        }
    }
}

/// Reads a snapshot on its own thread, and turns it into steps.
struct Extraction<'a> {
    blobs: BlobReader<'a>,
    links: HardLinks,
    steps: mpsc::SyncSender<RestoreStep>,
    damaged: DamagedFiles,
}

impl Repository {
    /// Loads the index. The headers of the packs replace lost index files.
    pub(super) fn load_all_blobs(&self) -> Result<BlobTable> {
        let (mut table, survey) = self.load_index()?;
        for (id, size) in survey.unlisted {
            // The files that need a pack without a readable header are reported as damaged later.
            if let Some(blobs) = self.read_pack_header(id, size)? {
                table.add(Some(id), &blobs)?;
            }
        }
        Ok(table)
    }

    /// Replaces roots of a mirror with directories of a snapshot. `roots` maps the names in the
    /// snapshot to the names in the mirror. Every chunk is compared with its hash. Damaged files
    /// are left out and returned. `on_bytes` follows the progress.
    ///
    /// # Errors
    /// Fails if the store or the disk does. The mirror is then incomplete.
    pub fn restore(
        &self,
        snapshot: &BackupSnapshot,
        roots: &BTreeMap<String, String>,
        mirror: &mut Mirror,
        on_bytes: impl Fn(u64),
    ) -> Result<DamagedFiles> {
        let table = &self.load_all_blobs()?;

        // One thread reads and decrypts, while this one writes the files.
        let (steps, queue) = mpsc::sync_channel(MAX_QUEUED_STEPS);
        let extract = move || {
            let extraction = Extraction {
                blobs: BlobReader::new(self, table),
                links: HardLinks::new(&self.scratch)?,
                steps,
                damaged: DamagedFiles::default(),
            };
            extraction.extract_roots(snapshot.tree, roots)
        };

        thread::scope(|scope| {
            let extraction = thread::Builder::new().spawn_scoped(scope, extract)?;
            mirror.fill(|writer, may_write| {
                for step in queue {
                    may_write()?;
                    step.apply(writer, &on_bytes)?;
                }
                writer.apply(&CopyRecord::End { commit: None })?;

                // The queue also ends when the extraction fails. Its error must keep `fill` from
                // marking the mirror as complete.
                extraction.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })
    }

    /// Writes the stream that a snapshot contains.
    ///
    /// # Errors
    /// [`CopyError::Damaged`], or the error of the store or the output.
    pub fn read_stream(&self, snapshot: &BackupSnapshot, to: &mut impl Write) -> Result<()> {
        let table = self.load_all_blobs()?;
        let mut blobs = BlobReader::new(self, &table);

        for node in blobs.read_tree(snapshot.tree)? {
            let chunks =
                node?.content.ok_or(CopyError::Protocol("the snapshot is not a stream"))?;
            blobs.read_file(&chunks, |bytes| Ok(to.write_all(&bytes)?))?;
        }

        to.flush()?;
        Ok(())
    }
}

impl Extraction<'_> {
    fn send(&self, step: RestoreStep) -> Result<()> {
        self.steps.send(step).map_err(|_| CopyError::Cancelled)
    }

    fn note_damage(&mut self, path: &EntryPath) {
        self.damaged.count += 1;
        if self.damaged.paths.len() < MAX_NAMED_FILES {
            self.damaged.paths.push(path.within_root().display().to_string());
        }
    }

    /// Extracts entries of a snapshot's tree. `roots` maps their names to the names in the mirror.
    fn extract_roots(
        mut self,
        tree: ContentId,
        roots: &BTreeMap<String, String>,
    ) -> Result<DamagedFiles> {
        let nodes = self.blobs.read_tree(tree)?.collect::<Result<Vec<_>, _>>()?;
        for (stored, root) in roots {
            let node = nodes.iter().find(|node| node.name().as_deref() == Some(stored.as_bytes()));
            let node = node.ok_or_else(|| CopyError::Damaged(stored.clone()))?;
            self.extract(node, EntryPath(root.clone().into()))?;
        }
        Ok(self.damaged)
    }

    /// Extracts a node and everything below it.
    fn extract(&mut self, node: &TreeNode, path: EntryPath) -> Result<()> {
        path.check().map_err(CopyError::at(&path))?;
        let mut entry = node.to_entry(path).ok_or(CopyError::Protocol(MALFORMED_ENTRY))?;

        let has_several_paths = node.links > 1;
        if has_several_paths {
            entry.link = self.links.find(node.inode, &entry.kind)?;
        }
        self.send(RestoreStep::Create(entry.clone()))?;
        if entry.link.is_some() {
            return Ok(());
        }

        let mut offset = 0;
        let written = self.blobs.read_file(node.chunks(), |bytes| {
            let length = bytes.len() as u64;
            let step = RestoreStep::Write { offset, bytes };
            offset += length;
            self.steps.send(step).map_err(|_| CopyError::Cancelled)
        });
        if tolerate_damage(written)?.is_none() {
            self.note_damage(&entry.path);
            return self.send(RestoreStep::Remove(entry.path));
        }

        // Other paths may link to the file only now, because a damaged file is removed again.
        if has_several_paths {
            self.links.find_or_add(node.inode, &entry)?;
        }

        if let Some(tree) = node.subtree {
            self.extract_children(tree, &entry.path)?;
        }
        Ok(())
    }

    fn extract_children(&mut self, tree: ContentId, directory: &EntryPath) -> Result<()> {
        let Some(children) = tolerate_damage(self.blobs.read_tree(tree))? else {
            self.note_damage(directory);
            return Ok(());
        };

        for child in children {
            let child = child?;
            let name = child.name().ok_or(CopyError::Protocol(MALFORMED_ENTRY))?;
            self.extract(&child, directory.join(&name))?;
        }
        Ok(())
    }
}
