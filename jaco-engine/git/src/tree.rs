//! The files of one commit. Paths and links are resolved in its list of entries, never on the host.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    io::{self, Write},
    ops::Bound,
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    panic::RefUnwindSafe,
    path::{Component, Path, PathBuf},
};

use jaco_model::model::{Digest, GitCommit};

use crate::GitError;

const MAX_ENTRIES: usize = 200_000;
const MAX_LINKS: u32 = 40;
const MAX_LINK_BYTES: u64 = 4_096;
const LFS_HEADER: &[u8] = b"version https://git-lfs.github.com/spec/";
const MAX_LFS_POINTER_BYTES: u64 = 1_024;
static ROOT: TreeEntry = TreeEntry { kind: ObjectKind::Directory, id: String::new(), size: 0 };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    File,
    Executable,
    Link,
    Directory,
    Submodule,
}

#[derive(Debug, Clone)]
pub(crate) struct TreeEntry {
    pub(crate) kind: ObjectKind,
    pub(crate) id: String,
    pub(crate) size: u64,
}

impl TreeEntry {
    pub(crate) fn mode(&self) -> u32 {
        if self.kind == ObjectKind::File { 0o644 } else { 0o755 }
    }
}

/// The contents of files.
pub(crate) trait BlobStore: Send + Sync + RefUnwindSafe {
    /// Copies the beginning of a file.
    fn copy(&self, entry: &TreeEntry, max_bytes: u64, target: &mut dyn Write) -> io::Result<()>;
}

/// A commit with its files. Its paths are relative to the root, whose path is empty.
pub struct CommitTree {
    commit: GitCommit,
    entries: BTreeMap<PathBuf, TreeEntry>,
    blobs: Box<dyn BlobStore>,
}

pub(crate) fn refuse(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason.into())
}

pub(crate) fn refuse_outside() -> io::Error {
    refuse("it leads outside the repository")
}

pub(crate) fn refuse_submodule(path: &Path) -> io::Error {
    refuse(format!("{} is a Git submodule, and submodules are not supported", path.display()))
}

/// Returns a digest of the names, kinds and contents of entries.
pub(crate) fn digest_entries<'a>(all: impl Iterator<Item = (&'a Path, &'a TreeEntry)>) -> Digest {
    let mut listing = Vec::new();
    for (path, entry) in all {
        listing.extend(path.as_os_str().as_bytes());
        listing.extend([0, entry.kind as u8]);
        listing.extend(entry.id.as_bytes());
    }
    Digest::of(&listing)
}

impl CommitTree {
    pub(crate) fn new(
        commit: GitCommit,
        entries: BTreeMap<PathBuf, TreeEntry>,
        blobs: Box<dyn BlobStore>,
        max_bytes: u64,
    ) -> Result<Self, GitError> {
        // A small download can stand for any amount of data.
        if entries.len() > MAX_ENTRIES {
            return Err(GitError::TooManyEntries);
        }
        if entries.values().map(|entry| entry.size).fold(0, u64::saturating_add) > max_bytes {
            return Err(GitError::TooLarge(max_bytes));
        }

        // A crafted commit can contain `..`, or a file below a link, which would escape from a
        // build context.
        let tree = Self { commit, entries, blobs };
        for path in tree.entries.keys() {
            let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
            let parent = path.parent().and_then(|parent| tree.find(parent).ok());
            if !is_plain || parent.is_none_or(|parent| parent.kind != ObjectKind::Directory) {
                return Err(refuse(format!("the commit has the invalid path {path:?}")).into());
            }
        }
        Ok(tree)
    }

    /// Returns the commit.
    #[must_use]
    pub fn commit(&self) -> &GitCommit {
        &self.commit
    }

    /// Lists the directories, with links and submodules, which may stand for one. The root is `.`.
    pub fn list_directories(&self) -> impl Iterator<Item = &str> {
        let is_file = |kind| matches!(kind, ObjectKind::File | ObjectKind::Executable);
        let others = self.entries.iter().filter(move |(_, entry)| !is_file(entry.kind));
        std::iter::once(".").chain(others.filter_map(|(path, _)| path.to_str()))
    }

    /// Returns whether a path exists, or is hidden by a submodule or a link to the outside.
    #[must_use]
    pub fn may_contain(&self, path: &Path) -> bool {
        !self.resolve(path, false).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    pub(crate) fn find(&self, path: &Path) -> io::Result<&TreeEntry> {
        if path.as_os_str().is_empty() {
            return Ok(&ROOT);
        }
        let missing = || io::Error::new(io::ErrorKind::NotFound, "it is not in the commit");
        self.entries.get(path).ok_or_else(missing)
    }

    /// Returns the path of the entry to which a path leads.
    pub(crate) fn resolve(&self, path: &Path, follows_last: bool) -> io::Result<PathBuf> {
        let mut resolved = PathBuf::new();
        let mut rest = Vec::from_iter(path.iter().rev().map(OsString::from));
        let mut links = 0;
        while let Some(name) = rest.pop() {
            match name.as_bytes() {
                b"." => continue,
                b".." if resolved.pop() => continue,
                b".." | b"/" => return Err(refuse_outside()),
                _ => resolved.push(name),
            }

            match self.find(&resolved)?.kind {
                ObjectKind::Submodule => return Err(refuse_submodule(&resolved)),
                ObjectKind::Link if follows_last || !rest.is_empty() => {
                    links += 1;
                    if links > MAX_LINKS {
                        return Err(refuse("its links form a loop"));
                    }
                    rest.extend(self.read_link(&resolved)?.iter().rev().map(OsString::from));
                    resolved.pop();
                }
                _ => {}
            }
        }
        Ok(resolved)
    }

    /// Lists everything below a directory, relative to it. A directory precedes its content.
    pub(crate) fn walk<'a>(
        &'a self,
        directory: &'a Path,
    ) -> impl Iterator<Item = (&'a Path, &'a TreeEntry)> {
        let later = self.entries.range::<Path, _>((Bound::Excluded(directory), Bound::Unbounded));
        later.map_while(move |(path, entry)| Some((path.strip_prefix(directory).ok()?, entry)))
    }

    pub(crate) fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        let mut target = Vec::new();
        self.copy(path, MAX_LINK_BYTES, &mut target)?;
        Ok(OsString::from_vec(target).into())
    }

    /// Copies the beginning of the file at a resolved path.
    pub(crate) fn copy(&self, path: &Path, max_bytes: u64, to: &mut dyn Write) -> io::Result<()> {
        let entry = self.find(path)?;
        if entry.kind == ObjectKind::Directory {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if entry.size > MAX_LFS_POINTER_BYTES {
            return self.blobs.copy(entry, max_bytes, to);
        }

        let mut content = Vec::new();
        self.blobs.copy(entry, max_bytes, &mut content)?;
        if content.starts_with(LFS_HEADER) {
            return Err(refuse(format!(
                "{} is in Git LFS, which is not supported",
                path.display()
            )));
        }
        to.write_all(&content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl BlobStore for () {
        fn copy(&self, _: &TreeEntry, _: u64, _: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_crafted_commit_cannot_write_outside_of_a_build_context() {
        let is_accepted = |parent: &str, kind| {
            let entry = |kind| TreeEntry { kind, id: String::new(), size: 0 };
            let file = (Path::new(parent).join("file"), entry(ObjectKind::File));
            let entries = [(parent.into(), entry(kind)), file].into();
            CommitTree::new(GitCommit::default(), entries, Box::new(()), 1).is_ok()
        };
        assert!(is_accepted("app", ObjectKind::Directory));
        assert!(!is_accepted("app", ObjectKind::Link));
        assert!(!is_accepted("..", ObjectKind::Directory));
        assert!(!is_accepted("/app", ObjectKind::Directory));
    }
}
