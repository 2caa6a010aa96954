//! Walks trees in sorted order, and opens the files that may have changed since an index was written.
//!
//! Other processes may change the trees meanwhile. A file that vanishes is left out; any other error ends the walk.

use std::{
    collections::BTreeMap,
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    error::{CopyError, Result},
    format::{ChangeStamp, EntryPath, TreeEntry},
    index::IndexReader,
    inode::Inode,
    links::HardLinks,
    names::SortedNames,
};

/// The directories that are copied together, by their names in the mirror.
pub type Roots = BTreeMap<String, PathBuf>;

/// The file systems that update the ctime when a clean page is written through `mmap`: ext4, XFS, btrfs and F2FS.
const RELIABLE_FILE_SYSTEMS: [u32; 4] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010];
/// A write sets the ctime before its data arrives, and some file systems store whole seconds.
const WRITE_MARGIN: Duration = Duration::from_secs(2);
/// The clock of file systems advances in steps of at most 10 ms.
const CLOCK_MARGIN: Duration = Duration::from_millis(20);

/// Decides which of the files that a walk reads may be skipped by the next walk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StampPolicy {
    /// None, because their pages may be dirty. Writing to a dirty page through `mmap` leaves no trace.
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
    /// The inode number and the link count of a hard link, if the walk repeats them.
    pub(crate) shared_inode: Option<(u64, u64)>,
}

#[derive(Debug)]
pub(crate) struct TreeWalk {
    roots: Roots,
    scratch: PathBuf,
    index: Option<IndexReader>,
    policy: StampPolicy,
    /// Files that have changed since this Unix time get no stamp.
    clean_at: Duration,
    device: u64,
    links: Option<HardLinks>,
    repeats_links: bool,
    open: Vec<(EntryPath, Inode, SortedNames)>,
}

impl TreeWalk {
    pub(crate) fn new(roots: Roots, scratch: &Path) -> Self {
        Self {
            roots,
            scratch: scratch.to_owned(),
            index: None,
            policy: StampPolicy::Never,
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

    /// Describes every path of an inode in full, instead of referring to the first one.
    pub(crate) fn with_repeated_links(self) -> Self {
        Self { repeats_links: true, ..self }
    }

    fn advance(&mut self) -> Result<Option<WalkedEntry>> {
        while let Some((parent, directory, names)) = self.open.last_mut() {
            let Some(name) = names.take()? else {
                self.open.pop();
                continue;
            };
            let path = parent.join(&name);
            let inode = match directory.open_child(path.name()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                inode => inode,
            };
            return inode
                .and_then(|inode| self.visit(&path, inode))
                .map(Some)
                .map_err(CopyError::at(&path));
        }
        let Some((name, root)) = self.roots.pop_first() else { return Ok(None) };
        let visited =
            self.enter_root(&root).and_then(|inode| self.visit(&EntryPath(name.into()), inode));
        visited
            .map(Some)
            .map_err(|source| CopyError::File { path: root.display().to_string(), source })
    }

    fn enter_root(&mut self, root: &Path) -> io::Result<Inode> {
        let inode = Inode::open_root(root)?;
        let is_reliable =
            RELIABLE_FILE_SYSTEMS.contains(&(rustix::fs::fstatfs(&inode.0)?.f_type as u32));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.clean_at = match self.policy {
            StampPolicy::AfterSync if is_reliable => {
                rustix::fs::syncfs(File::open(inode.path())?).map(|()| now)?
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
            let names = SortedNames::read(&inode.path(), &self.scratch)?;
            self.open.push((path.clone(), inode, names));
        } else if status.nlink() > 1 && self.repeats_links {
            found.shared_inode = Some((status.ino(), status.nlink()));
        } else if status.nlink() > 1 {
            let links = self.links.take().map_or_else(|| HardLinks::new(&self.scratch), Ok)?;
            if let link @ Some(_) =
                self.links.insert(links).find_or_add(status.ino(), &found.entry)?
            {
                let entry = TreeEntry {
                    path: path.clone(),
                    kind: found.entry.kind,
                    link,
                    ..TreeEntry::default()
                };
                found = WalkedEntry { entry, stamp: None, content: None, shared_inode: None };
            }
        }
        Ok(found)
    }

    fn describe(
        &mut self,
        path: &EntryPath,
        inode: &Inode,
        status: &Metadata,
    ) -> io::Result<WalkedEntry> {
        let is_of_mirror = self.policy == StampPolicy::Mirror;
        let changed = (status.ctime(), status.ctime_nsec());
        let stamp = Some(ChangeStamp { is_of_mirror, inode: status.ino(), changed });
        if let Some(index) = &mut self.index {
            index.skip_while(|other| other < path)?;
            if let Some((entry, _)) =
                index.take_entry(|other| other == path)?.filter(|(_, known)| *known == stamp)
            {
                return Ok(WalkedEntry { entry, stamp, content: None, shared_inode: None });
            }
        }
        let limit = self.clean_at.saturating_sub(if is_of_mirror && changed.1 != 0 {
            CLOCK_MARGIN
        } else {
            WRITE_MARGIN
        });
        Ok(WalkedEntry {
            entry: inode.describe(path.clone(), status)?,
            stamp: stamp
                .filter(|_| changed < (limit.as_secs().cast_signed(), limit.subsec_nanos().into())),
            content: status.is_file().then(|| File::open(inode.path())).transpose()?,
            shared_inode: None,
        })
    }
}

impl Iterator for TreeWalk {
    type Item = Result<WalkedEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}
