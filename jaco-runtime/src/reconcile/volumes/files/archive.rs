//! Parses and checks the archive of a sent directory. Pure.

use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    path::{Component, Path, PathBuf},
};

use jaco_model::model::Digest;

use super::handle::FileAccess;

/// Name of the file that is being written, in the root of a volume.
pub(super) const DRAFT_NAME: &str = ".jaco-delivery";
/// Most directories inside one another. A walk keeps a descriptor and a stack frame for each.
pub(super) const MAX_DEPTH: usize = 128;

/// The kind of an entry of a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryKind {
    Directory = 0,
    File = 1,
    Link = 2,
}

/// An entry of a sent directory.
#[derive(Debug)]
pub(super) struct SentEntry {
    pub(super) kind: EntryKind,
    /// The content of a file, or the target of a link.
    pub(super) content: Vec<u8>,
    pub(super) access: FileAccess,
}

/// A sent directory. All its paths are relative and lead only through its own directories.
#[derive(Debug)]
pub(super) struct SentTree {
    /// The digest of the archive.
    pub(super) digest: Digest,
    /// The owner and mode of the directory itself, if the archive specifies them.
    pub(super) root: Option<FileAccess>,
    /// The entries below the root. A directory sorts before its entries.
    pub(super) entries: BTreeMap<PathBuf, SentEntry>,
}

/// Returns a relative path without `.`, or `None` if the path could leave its directory or is too
/// deep.
pub(super) fn normalize(path: &Path) -> Option<PathBuf> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    let is_plain = parts.clone().all(|part| matches!(part, Component::Normal(_)));
    if !is_plain || parts.clone().count() > MAX_DEPTH {
        return None;
    }
    Some(parts.collect())
}

/// Returns the directories above a relative path, without the root.
pub(super) fn list_parents(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().skip(1).filter(|parent| !parent.as_os_str().is_empty())
}

fn refuse(path: &Path, problem: &str) -> io::Error {
    let message = format!("the entry {path:?} of the sent directory {problem}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

impl SentTree {
    /// Parses a tar archive. Fails for an entry that is outside the directory, is below a link or
    /// is of a special kind.
    pub(super) fn from_archive(archive: &[u8]) -> io::Result<Self> {
        let mut tree = Self { digest: Digest::of(archive), root: None, entries: BTreeMap::new() };
        for entry in tar::Archive::new(archive).entries()? {
            let mut entry = entry?;
            let name = entry.path()?.into_owned();
            let path = normalize(&name).filter(|path| !path.starts_with(DRAFT_NAME));
            let path = path.ok_or_else(|| refuse(&name, "has a name that is not allowed"))?;

            let access = FileAccess::from_header(entry.header())?;
            let mut content = Vec::new();
            let kind = match entry.header().entry_type() {
                tar::EntryType::Directory => EntryKind::Directory,
                tar::EntryType::Regular => {
                    entry.read_to_end(&mut content)?;
                    EntryKind::File
                }
                tar::EntryType::Symlink => {
                    content = entry.link_name_bytes().unwrap_or_default().into_owned();
                    EntryKind::Link
                }
                _ => return Err(refuse(&name, "is not a file, a directory or a symbolic link")),
            };

            let is_root = path.as_os_str().is_empty();
            if !is_root {
                tree.entries.insert(path, SentEntry { kind, content, access });
            } else if kind == EntryKind::Directory {
                tree.root = Some(access);
            } else {
                return Err(refuse(&name, "is not a directory"));
            }
        }

        tree.add_missing_parents()?;
        Ok(tree)
    }

    fn add_missing_parents(&mut self) -> io::Result<()> {
        let access = self.root.unwrap_or(FileAccess { uid: 0, gid: 0, mode: 0o755 });
        for path in self.entries.keys().cloned().collect::<Vec<_>>() {
            if self.is_below_file(&path) {
                return Err(refuse(&path, "is below a file or a link"));
            }
            for parent in list_parents(&path) {
                let implied = SentEntry { kind: EntryKind::Directory, content: Vec::new(), access };
                self.entries.entry(parent.to_owned()).or_insert(implied);
            }
        }
        Ok(())
    }

    /// Returns whether the tree has a file or a link where this path needs a directory.
    pub(super) fn is_below_file(&self, path: &Path) -> bool {
        let mut parents = list_parents(path).filter_map(|parent| self.entries.get(parent));
        parents.any(|parent| parent.kind != EntryKind::Directory)
    }
}
