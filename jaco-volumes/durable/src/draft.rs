//! Writes a file under a temporary name until it is complete.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU64, Ordering},
};

use crate::{flush_directory_of, open_new};

/// The extension of drafts, by which the owner of a directory recognizes those that a crash left.
pub const TEMPORARY: &str = "tmp";

/// The number of unique names that this process has used.
static UNIQUE_NAMES: AtomicU64 = AtomicU64::new(0);

/// A file that replaces its target once it is complete. Dropping it removes it.
///
/// It belongs to the user of this process. If the target is a symbolic link, the link is replaced.
#[derive(Debug)]
pub struct Draft {
    file: File,
    name: DraftName,
    target: PathBuf,
}

/// Removes an unpublished draft when it is dropped.
#[derive(Debug)]
struct DraftName {
    path: PathBuf,
    is_published: bool,
}

impl Draft {
    /// Creates `<target>.tmp`, for a file that has only one writer. It replaces a draft that a crash
    /// has left, so drafts do not pile up. The umask applies to `mode`.
    ///
    /// # Errors
    /// Fails if the target's directory cannot be written.
    pub fn create(target: &Path, mode: u32) -> io::Result<Self> {
        let path = target.with_added_extension(TEMPORARY);
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        Self::open(path, target, mode)
    }

    /// Creates a hidden draft with a unique name, for a file or directory that others write too.
    /// `directory` must be on the target's file system. The umask applies to `mode`.
    ///
    /// # Errors
    /// Fails if `directory` cannot be written.
    pub fn create_unique(directory: &Path, target: &Path, mode: u32) -> io::Result<Self> {
        loop {
            let number = UNIQUE_NAMES.fetch_add(1, Ordering::Relaxed);
            let path = directory.join(format!(".jaco-{}-{number}.{TEMPORARY}", process::id()));
            match Self::open(path, target, mode) {
                // An earlier process, or one on another host, had the same id.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                opened => return opened,
            }
        }
    }

    fn open(path: PathBuf, target: &Path, mode: u32) -> io::Result<Self> {
        let file = open_new(&path, mode)?;
        Ok(Self { file, name: DraftName { path, is_published: false }, target: target.to_owned() })
    }

    /// Returns the open file, which can also be read.
    #[must_use]
    pub fn as_file(&self) -> &File {
        &self.file
    }

    /// Flushes the file, renames it to its target and flushes the directory. Returns the open file.
    ///
    /// # Errors
    /// The target is unchanged, unless only the last flush has failed.
    pub fn publish(mut self) -> io::Result<File> {
        self.file.sync_all()?;
        fs::rename(&self.name.path, &self.target)?;
        self.name.is_published = true;
        flush_directory_of(&self.target)?;
        Ok(self.file)
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for DraftName {
    fn drop(&mut self) {
        if !self.is_published {
            // The caller reports why it gave up, which matters more than a failed cleanup.
            let _ = fs::remove_file(&self.path);
        }
    }
}
