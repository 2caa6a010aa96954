//! Keeps the length of a pause independent of the number of files that do not change.
//!
//! The files that have been unchanged for the longest time are *quiet*. A capture sees neither them
//! nor their part of the index. If they still have their stamps after the pause, they had the
//! indexed content during it, and the capture is of one instant.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    ffi::{OsStr, OsString},
    hash::{DefaultHasher, Hash, Hasher as _},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::{
    error::Result,
    format::{ChangeStamp, EntryKind, EntryPath, FileTime, TreeDigest, TreeEntry},
    index::{IndexReader, IndexWriter},
    inode::Inode,
    walk::Roots,
    worker::Cancellation,
};

/// Returns a short form of a value, of which a million fit into memory.
fn abbreviate(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the stamp of an entry that may be quiet. Every directory is visited during the pause.
fn find_file_stamp(entry: &TreeEntry, stamp: Option<ChangeStamp>) -> Option<ChangeStamp> {
    stamp.filter(|stamp| entry.kind != EntryKind::Directory && !stamp.is_of_mirror)
}

/// Decides which files of an index are quiet.
#[derive(Default)]
struct QuietRule {
    /// The latest change of a quiet file, by root.
    limits: BTreeMap<OsString, FileTime>,
    /// The paths to which hard links refer. A walk must find them to describe these links.
    linked: BTreeSet<u64>,
}

impl QuietRule {
    fn derive(index: &Path, watched_files: usize) -> io::Result<Self> {
        let mut rule = Self::default();
        let mut newest = BinaryHeap::new();
        let mut index = IndexReader::open(index)?;
        while let Some((entry, stamp)) = index.take_entry(|_| true)? {
            if entry.path.depth() == 0 {
                newest.clear();
            }
            rule.linked.extend(entry.link.as_ref().map(|first| abbreviate(&first.0)));
            newest.extend(find_file_stamp(&entry, stamp).map(|stamp| Reverse(stamp.changed)));

            if newest.len() > watched_files
                && let Some(Reverse(oldest)) = newest.pop()
            {
                let limit = rule.limits.entry(entry.path.root().to_owned()).or_default();
                *limit = oldest.max(*limit);
            }
        }
        Ok(rule)
    }

    /// Returns the inode number of an entry if it is quiet.
    fn select(&self, entry: &TreeEntry, stamp: Option<ChangeStamp>) -> Option<u64> {
        let stamp = find_file_stamp(entry, stamp)?;
        let is_old = stamp.changed <= *self.limits.get(entry.path.root())?;
        (is_old && !self.linked.contains(&abbreviate(&entry.path.0))).then_some(stamp.inode)
    }
}

/// The files that one capture leaves out.
#[derive(Debug)]
pub(crate) struct QuietFiles {
    /// The index of these files.
    own_index: PathBuf,
    /// The index of all other entries, which the capture updates.
    pub(crate) watched_index: PathBuf,
    /// Their sorted inode numbers, by root.
    inodes: BTreeMap<OsString, Vec<u64>>,
    /// The paths of the directories that the capture has entered, each with its inode number.
    entered: Mutex<BTreeSet<u64>>,
}

impl QuietFiles {
    /// Divides an index, unless no root has more than `watched_files` unchanged files.
    pub(crate) fn separate(index: &Path, watched_files: usize) -> io::Result<Option<Self>> {
        let rule = QuietRule::derive(index, watched_files)?;
        if rule.limits.is_empty() {
            return Ok(None);
        }

        let mut files = Self {
            own_index: index.with_file_name("quiet"),
            watched_index: index.with_file_name("watched"),
            inodes: BTreeMap::new(),
            entered: Mutex::default(),
        };
        let mut whole = IndexReader::open(index)?;
        let mut own = IndexWriter::create(&files.own_index)?;
        let mut watched = IndexWriter::create(&files.watched_index)?;
        while let Some((entry, stamp)) = whole.take_entry(|_| true)? {
            let Some(inode) = rule.select(&entry, stamp) else {
                watched.copy_entry(entry, stamp, &mut whole)?;
                continue;
            };
            files.inodes.entry(entry.path.root().to_owned()).or_default().push(inode);
            own.copy_entry(entry, stamp, &mut whole)?;
        }

        own.finish()?;
        watched.finish()?;
        files.inodes.values_mut().for_each(|inodes| inodes.sort_unstable());
        Ok(Some(files))
    }

    pub(crate) fn count(&self) -> usize {
        self.inodes.values().map(Vec::len).sum()
    }

    /// Returns whether a capture leaves out an inode. If a new file has reused its number, the
    /// quiet one is gone, and [`are_unchanged`](Self::are_unchanged) notices that.
    pub(crate) fn hides(&self, root: &OsStr, inode: u64) -> bool {
        self.inodes.get(root).is_some_and(|inodes| inodes.binary_search(&inode).is_ok())
    }

    fn entered(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.entered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records where a directory was during the pause.
    pub(crate) fn note_directory(&self, path: &EntryPath, inode: u64) {
        self.entered().insert(abbreviate(&(&path.0, inode)));
    }

    /// Returns whether each file has its stamp, and its directory was in place during the pause.
    pub(crate) fn are_unchanged(&self, roots: &Roots, cancellation: &Cancellation) -> Result<bool> {
        let mut index = IndexReader::open(&self.own_index)?;
        let mut directory: Option<(EntryPath, Inode)> = None;
        while let Some((entry, stamp)) = index.take_entry(|_| true)? {
            cancellation.check()?;
            let parent = entry.path.parent();
            if directory.as_ref().is_none_or(|(path, _)| *path != parent) {
                directory = self.reopen(roots, &parent).map(|inode| (parent, inode));
            }

            // If the file cannot be read, the next pass says why.
            let file = directory.as_ref().and_then(|(_, at)| at.open_child(entry.path.name()).ok());
            let status = file.and_then(|file| file.0.metadata().ok());
            if status.map(|status| ChangeStamp::of_source(&status)) != stamp {
                let path = entry.path.within_root();
                tracing::debug!(?path, "a file that was left out of the pause has changed");
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Opens a directory, if the capture has found the same one at this path.
    fn reopen(&self, roots: &Roots, path: &EntryPath) -> Option<Inode> {
        let mut directory = Inode::open_root(roots.get(path.root().to_str()?)?).ok()?;
        for name in path.names().skip(1) {
            directory = directory.open_child(name).ok()?;
        }

        let inode = directory.0.metadata().ok()?.ino();
        self.entered().contains(&abbreviate(&(&path.0, inode))).then_some(directory)
    }

    /// Joins the two parts after a capture, and returns the digest of the whole index.
    pub(crate) fn join_into(&self, index: &Path) -> io::Result<TreeDigest> {
        let mut own = IndexReader::open(&self.own_index)?;
        let mut watched = IndexReader::open(&self.watched_index)?;
        let mut whole = IndexWriter::create(index)?;
        loop {
            let next = watched.take_entry(|_| true)?;
            let limit = next.as_ref().map(|(entry, _)| &entry.path);
            let is_earlier = |path: &EntryPath| limit.is_none_or(|limit| path < limit);
            while let Some((entry, stamp)) = own.take_entry(is_earlier)? {
                whole.copy_entry(entry, stamp, &mut own)?;
            }

            let Some((entry, stamp)) = next else { return whole.finish() };
            // A mount point is listed with the number of the inode below it, and so was captured.
            own.take_entry(|path| *path == entry.path)?;
            whole.copy_entry(entry, stamp, &mut watched)?;
        }
    }
}
