//! Writes a snapshot into a mirror, or a dump to a stream.

use std::{collections::BTreeMap, fmt, io::Write, sync::mpsc, thread};

use super::{
    BackupSnapshot, Repository,
    blob_table::BlobTable,
    pack::{name_pack, read_header},
    reader::BlobReader,
    repository::tolerate_damage,
    tree::TreeNode,
};
use crate::{
    Mirror,
    error::{CopyError, Result},
    format::{CopyRecord, EntryPath, TreeEntry},
    links::HardLinks,
};

const MAX_NAMED_FILES: usize = 10;
const MAX_QUEUED_STEPS: usize = 8;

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
    Write(u64, Vec<u8>),
    Remove(EntryPath),
}

struct Extraction<'a> {
    blobs: BlobReader<'a>,
    links: HardLinks,
    steps: mpsc::SyncSender<RestoreStep>,
    damaged: DamagedFiles,
}

impl Repository {
    /// Loads the index. The headers of the packs replace lost index files.
    fn load_all_blobs(&self) -> Result<BlobTable> {
        let (mut table, survey) = self.load_index()?;
        for id in survey.unlisted.into_keys() {
            let pack = tolerate_damage(self.read(&name_pack(id), None))?.unwrap_or_default();
            table.add(Some(id), &read_header(&self.key, &pack).unwrap_or_default(), false)?;
        }
        Ok(table)
    }

    /// Replaces roots of a mirror with directories of a snapshot. `roots` maps the names in the snapshot to the names in the mirror.
    /// Every chunk is compared with its hash. Damaged files are left out and returned. `on_bytes` follows the progress.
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
        let (steps, queue) = mpsc::sync_channel(MAX_QUEUED_STEPS);
        let extract = move || {
            let blobs = BlobReader::new(self, table);
            let links = HardLinks::new(&self.scratch)?;
            let mut extraction =
                Extraction { blobs, links, steps, damaged: DamagedFiles::default() };
            let top = extraction.blobs.read_tree(snapshot.tree)?.collect::<Result<Vec<_>, _>>()?;
            for (stored, root) in roots {
                let node =
                    top.iter().find(|node| node.name().as_deref() == Some(stored.as_bytes()));
                extraction.extract(
                    node.ok_or_else(|| CopyError::Damaged(stored.clone()))?,
                    EntryPath(root.clone().into()),
                )?;
            }
            Ok(extraction.damaged)
        };
        thread::scope(|scope| {
            let extraction = thread::Builder::new().spawn_scoped(scope, extract)?;
            mirror.fill(|writer, may_write| {
                for step in queue {
                    may_write()?;
                    match step {
                        RestoreStep::Create(entry) => {
                            writer.apply(&CopyRecord::Put { entry, is_new: true })?
                        }
                        RestoreStep::Write(offset, bytes) => writer
                            .write_sparse(offset, &bytes)
                            .map(|()| on_bytes(bytes.len() as u64))?,
                        RestoreStep::Remove(path) => writer.apply(&CopyRecord::Remove(path))?,
                    }
                }
                writer.apply(&CopyRecord::End { commit: None })?;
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
            for chunk in node?.content.ok_or(CopyError::Protocol("the snapshot is not a stream"))? {
                to.write_all(&blobs.read_data(chunk)?)?;
            }
        }
        Ok(to.flush()?)
    }
}

impl Extraction<'_> {
    fn send(&self, step: RestoreStep) -> Result<()> {
        self.steps.send(step).map_err(|_| CopyError::Cancelled)
    }

    fn note_damage(&mut self, path: &EntryPath) {
        self.damaged.count += 1;
        self.damaged.paths.push(path.within_root().display().to_string());
        self.damaged.paths.truncate(MAX_NAMED_FILES);
    }

    fn extract(&mut self, node: &TreeNode, path: EntryPath) -> Result<()> {
        let malformed = || CopyError::Protocol("an entry of the snapshot is malformed");
        path.check().map_err(CopyError::at(&path))?;
        let mut entry = node.to_entry(path).ok_or_else(malformed)?;
        entry.link = if node.links > 1 { self.links.find(node.inode, &entry.kind)? } else { None };
        self.send(RestoreStep::Create(entry.clone()))?;
        if entry.link.is_some() {
            return Ok(());
        }
        let mut offset = 0;
        for chunk in node.content.iter().flatten() {
            let Some(bytes) = tolerate_damage(self.blobs.read_data(*chunk))? else {
                self.note_damage(&entry.path);
                return self.send(RestoreStep::Remove(entry.path));
            };
            let start = offset;
            offset += bytes.len() as u64;
            self.send(RestoreStep::Write(start, bytes))?;
        }
        if node.links > 1 {
            self.links.find_or_add(node.inode, &entry)?;
        }
        let Some(tree) = node.subtree else { return Ok(()) };
        let children = tolerate_damage(self.blobs.read_tree(tree))?;
        if children.is_none() {
            self.note_damage(&entry.path);
        }
        for child in children.into_iter().flatten() {
            let child = child?;
            self.extract(&child, entry.path.join(&child.name().ok_or_else(malformed)?))?;
        }
        Ok(())
    }
}
