//! Walks trees in sorted order, and opens the files that may have changed since an index was
//! written.
//!
//! Other processes may change the trees meanwhile. A file that vanishes is left out; any other
//! error ends the walk.

use std::{
    collections::BTreeMap,
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    error::{CopyError, Result},
    format::{ChangeStamp, EntryPath, FileTime, TreeEntry},
    index::IndexReader,
    inode::Inode,
    links::HardLinks,
    names::SortedNames,
    quiet::QuietFiles,
};

/// The directories that are copied together, by their names in the mirror.
pub type Roots = BTreeMap<String, PathBuf>;

/// The file systems that update the ctime when a clean page is written through `mmap`: ext4, XFS,
/// btrfs and F2FS.
const RELIABLE_FILE_SYSTEMS: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010];
/// A write sets the ctime before its data arrives, and some file systems store whole seconds.
const WRITE_MARGIN: Duration = Duration::from_secs(2);
/// The clock of file systems advances in steps of at most 10 ms.
const CLOCK_MARGIN: Duration = Duration::from_millis(20);

/// Decides which of the files that a walk reads may be skipped by the next walk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StampPolicy {
    /// None, because their pages may be dirty. Writing to a dirty page through `mmap` leaves no
    /// trace.
    Never,
    /// Those that have not changed since the walk synced their file system.
    AfterSync,
    /// All, because only the mirror writes to them.
    Mirror,
}

#[derive(Debug)]
pub(crate) struct WalkedEntry {
    pub(crate) entry: TreeEntry,
    pub(crate) stamp: Option<ChangeStamp>,
    /// Present for a regular file whose blocks may differ from the index.
    pub(crate) content: Option<File>,
    /// Present for a hard link, if the walk repeats them.
    pub(crate) shared_inode: Option<SharedInode>,
}

/// An inode that has several paths.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SharedInode {
    pub(crate) number: u64,
    pub(crate) link_count: u64,
}

/// A directory whose entries are being visited.
#[derive(Debug)]
struct WalkedDirectory {
    path: EntryPath,
    inode: Inode,
    /// The entries that have not been visited.
    names: PendingNames,
}

#[derive(Debug)]
enum PendingNames {
    Listed(SortedNames),
    /// The directory is unchanged, so they are the entries of the index after this path.
    IndexedAfter(EntryPath),
}

impl WalkedDirectory {
    fn take_path(&mut self, index: Option<&mut IndexReader>) -> io::Result<Option<EntryPath>> {
        match (&mut self.names, index) {
            (PendingNames::Listed(names), _) => Ok(names.take()?.map(|name| self.path.join(&name))),
            (PendingNames::IndexedAfter(_), None) => Ok(None),
            (PendingNames::IndexedAfter(previous), Some(index)) => {
                let is_deeper = |path: &EntryPath| path.parent().is_below(&self.path);
                index.skip_while(|path| path <= previous || is_deeper(path))?;

                let next = index.peek_path().filter(|path| path.is_below(&self.path)).cloned();
                if let Some(path) = &next {
                    previous.clone_from(path);
                }
                Ok(next)
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct TreeWalk {
    roots: Roots,
    scratch: PathBuf,
    index: Option<IndexReader>,
    policy: StampPolicy,
    quiet: Option<Arc<QuietFiles>>,
    /// Files that have changed since this Unix time get no stamp.
    clean_at: Duration,
    /// The file system of the current root.
    device: u64,
    links: Option<HardLinks>,
    repeats_links: bool,
    /// The current directory and its parents, the outermost first.
    open: Vec<WalkedDirectory>,
}

impl TreeWalk {
    pub(crate) fn new(roots: Roots, scratch: &Path) -> Self {
        Self {
            roots,
            scratch: scratch.to_owned(),
            index: None,
            policy: StampPolicy::Never,
            quiet: None,
            clean_at: Duration::ZERO,
            device: 0,
            links: None,
            repeats_links: false,
            open: Vec::new(),
        }
    }

    pub(crate) fn with_index(self, index: &Path, policy: StampPolicy) -> io::Result<Self> {
        Ok(Self { index: Some(IndexReader::open(index)?), policy, ..self })
    }

    /// Leaves out the quiet files, and takes the others from their part of the index.
    pub(crate) fn without(self, quiet: Arc<QuietFiles>) -> io::Result<Self> {
        let walk = self.with_index(&quiet.watched_index, StampPolicy::Never)?;
        Ok(Self { quiet: Some(quiet), ..walk })
    }

    /// Describes every path of an inode in full, instead of referring to the first one.
    pub(crate) fn with_repeated_links(self) -> Self {
        Self { repeats_links: true, ..self }
    }

    fn advance(&mut self) -> Result<Option<WalkedEntry>> {
        while let Some(directory) = self.open.last_mut() {
            let Some(path) = directory.take_path(self.index.as_mut())? else {
                self.open.pop();
                continue;
            };

            let inode = match directory.inode.open_child(path.name()) {
                Ok(inode) => inode,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(CopyError::at(&path)(error)),
            };
            let found = self.visit(&path, inode).map_err(CopyError::at(&path))?;
            return Ok(Some(found));
        }

        let Some((name, root)) = self.roots.pop_first() else { return Ok(None) };
        let at_root = |source| CopyError::File { path: root.display().to_string(), source };
        let inode = self.enter_root(&root).map_err(at_root)?;
        let found = self.visit(&EntryPath(name.into()), inode).map_err(at_root)?;
        Ok(Some(found))
    }

    fn enter_root(&mut self, root: &Path) -> io::Result<Inode> {
        let inode = Inode::open_root(root)?;
        let file_system = rustix::fs::fstatfs(&inode.0)?.f_type as u32;
        let is_reliable = RELIABLE_FILE_SYSTEMS.contains(&file_system);

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.clean_at = match self.policy {
            StampPolicy::AfterSync if is_reliable => {
                rustix::fs::syncfs(File::open(inode.path())?)?;
                now
            }
            StampPolicy::Mirror => now,
            _ => Duration::ZERO,
        };

        self.device = inode.0.metadata()?.dev();
        self.links = None;
        Ok(inode)
    }

    fn visit(&mut self, path: &EntryPath, inode: Inode) -> io::Result<WalkedEntry> {
        path.check()?;
        let status = inode.0.metadata()?;
        if status.is_dir() && status.dev() != self.device {
            return Err(io::Error::other("another file system is mounted there"));
        }

        let mut found = self.describe(path, &inode, &status)?;
        if status.is_dir() {
            let names = self.list_names(&found, &inode, &status)?;
            self.open.push(WalkedDirectory { path: path.clone(), inode, names });
            return Ok(found);
        }
        if status.nlink() <= 1 {
            return Ok(found);
        }

        if self.repeats_links {
            found.shared_inode =
                Some(SharedInode { number: status.ino(), link_count: status.nlink() });
            return Ok(found);
        }

        let links = match &mut self.links {
            Some(links) => links,
            None => self.links.insert(HardLinks::new(&self.scratch)?),
        };
        let Some(first) = links.find_or_add(status.ino(), &found.entry)? else { return Ok(found) };
        let entry = TreeEntry {
            path: path.clone(),
            kind: found.entry.kind,
            link: Some(first),
            ..TreeEntry::default()
        };
        Ok(WalkedEntry { entry, stamp: None, content: None, shared_inode: None })
    }

    fn list_names(
        &self,
        directory: &WalkedEntry,
        inode: &Inode,
        status: &Metadata,
    ) -> io::Result<PendingNames> {
        let path = &directory.entry.path;
        if let Some(quiet) = &self.quiet {
            quiet.note_directory(path, status.ino());
            // This walk gives no new stamps, so that one is from the index.
            if directory.stamp.is_some() {
                return Ok(PendingNames::IndexedAfter(path.clone()));
            }
        }

        let is_wanted =
            |inode| self.quiet.as_ref().is_none_or(|quiet| !quiet.hides(path.root(), inode));
        SortedNames::read(&inode.path(), &self.scratch, is_wanted).map(PendingNames::Listed)
    }

    /// Takes an entry from the index if its stamp is unchanged. Otherwise reads the entry, and
    /// opens its content.
    fn describe(
        &mut self,
        path: &EntryPath,
        inode: &Inode,
        status: &Metadata,
    ) -> io::Result<WalkedEntry> {
        let is_of_mirror = self.policy == StampPolicy::Mirror;
        let stamp = ChangeStamp { is_of_mirror, ..ChangeStamp::of_source(status) };
        let changed = stamp.changed;

        if let Some(index) = &mut self.index {
            index.skip_while(|other| other < path)?;
            if let Some((entry, known)) = index.take_entry(|other| other == path)?
                && known == Some(stamp)
            {
                return Ok(WalkedEntry { entry, stamp: known, content: None, shared_inode: None });
            }
        }

        // A stamp proves nothing if the file may change again without getting another ctime.
        let has_precise_times = changed.nanoseconds != 0;
        let margin = if is_of_mirror && has_precise_times { CLOCK_MARGIN } else { WRITE_MARGIN };
        let is_settled = changed < FileTime::from(self.clean_at.saturating_sub(margin));

        let entry = inode.describe(path.clone(), status)?;
        let content = if status.is_file() { Some(File::open(inode.path())?) } else { None };
        Ok(WalkedEntry { entry, stamp: is_settled.then_some(stamp), content, shared_inode: None })
    }
}

impl Iterator for TreeWalk {
    type Item = Result<WalkedEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}
