//! The files from which a manifest is read: those of this machine, or those of a Git commit.

use std::{
    ffi::OsString,
    fs,
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    panic::RefUnwindSafe,
    path::{Path, PathBuf},
};

/// The kind of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// A socket, pipe or device.
    Special,
}

/// The metadata of a directory entry.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "the fields are those of stat(2)")]
pub struct EntryMetadata {
    pub kind: EntryKind,
    pub size: u64,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

/// Read access to files. The methods block, and work like the functions of [`std::fs`]. A path that
/// may exist but must not be used fails with [`io::ErrorKind::Unsupported`].
#[allow(missing_docs)]
pub trait FileSystem: Send + Sync + RefUnwindSafe {
    fn metadata(&self, path: &Path) -> io::Result<EntryMetadata>;
    fn symlink_metadata(&self, path: &Path) -> io::Result<EntryMetadata>;
    /// Reads the beginning of a file.
    fn read(&self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>>;
    fn read_dir(&self, path: &Path) -> io::Result<Vec<OsString>>;
    fn read_link(&self, path: &Path) -> io::Result<PathBuf>;
    fn make_absolute(&self, path: &Path) -> io::Result<PathBuf>;
}

/// The files of this machine.
pub(crate) struct HostFileSystem;

impl From<fs::Metadata> for EntryMetadata {
    fn from(found: fs::Metadata) -> Self {
        let kind = match found.file_type() {
            kind if kind.is_file() => EntryKind::File,
            kind if kind.is_dir() => EntryKind::Directory,
            kind if kind.is_symlink() => EntryKind::Link,
            _ => EntryKind::Special,
        };
        Self { kind, size: found.len(), mode: found.mode(), uid: found.uid(), gid: found.gid() }
    }
}

impl FileSystem for HostFileSystem {
    fn metadata(&self, path: &Path) -> io::Result<EntryMetadata> {
        Ok(fs::metadata(path)?.into())
    }

    fn symlink_metadata(&self, path: &Path) -> io::Result<EntryMetadata> {
        Ok(fs::symlink_metadata(path)?.into())
    }

    fn read(&self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        fs::File::open(path)?.take(max_bytes).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        fs::read_link(path)
    }

    fn make_absolute(&self, path: &Path) -> io::Result<PathBuf> {
        std::path::absolute(path)
    }
}
