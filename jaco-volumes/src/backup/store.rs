//! The places in which a repository keeps its files.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    ops::Range,
    path::{Path, PathBuf},
};

use jaco_durable::{Draft, create_private_directory, directory_of};
use rustix::fs::{Advice, fadvise};

use crate::space::require_space;

/// Smaller files may use the reserve of a disk, so that a full repository can still be locked and
/// checked.
const SMALL_FILE_BYTES: usize = 4096;

/// The files of one repository. Paths are relative to it, and every method must have a time limit.
pub trait BackupStore: Debug + Send + Sync {
    /// Returns the names and sizes of the files at any depth below a directory, which need not
    /// exist.
    ///
    /// # Errors
    /// Fails if the list may be incomplete.
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>>;
    /// Reads a file, or as much of a range as it has.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if, and only if, the file does not exist.
    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>>;
    /// Writes a file atomically and durably.
    ///
    /// # Errors
    /// The error of the store.
    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()>;
    /// Deletes a file, which need not exist.
    ///
    /// # Errors
    /// The error of the store.
    fn remove(&self, path: &str) -> io::Result<()>;
}

/// A repository in a directory of this host.
#[derive(Debug, Clone)]
pub struct DirectoryStore(pub PathBuf);

fn ignore_absence<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

impl DirectoryStore {
    /// Runs an operation, and adds the file to its error.
    fn at<T>(&self, path: &str, operation: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let path = self.0.join(path);
        operation(&path)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }
}

impl BackupStore for DirectoryStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        let mut files = BTreeMap::new();
        let Some(entries) = ignore_absence(self.at(directory, |path| fs::read_dir(path)))? else {
            return Ok(files);
        };

        for entry in entries {
            let entry = entry?;
            let name = entry.file_name().display().to_string();
            // A file may be deleted during the listing.
            let Some(status) = ignore_absence(entry.metadata())? else { continue };
            if status.is_dir() {
                files.extend(self.list(&format!("{directory}/{name}"))?);
            } else {
                files.insert(name, status.len());
            }
        }
        Ok(files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.at(path, |path| {
            let mut file = File::open(path)?;
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let length = end.min(file.metadata()?.len()).saturating_sub(start);

            let mut bytes = Vec::new();
            bytes.try_reserve_exact(length as usize)?;
            file.seek(SeekFrom::Start(start))?;
            file.take(length).read_to_end(&mut bytes)?;
            Ok(bytes)
        })
    }

    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let drafts = self.0.join(super::upkeep::DRAFTS);
        // No pack can be deleted before the index is rewritten.
        let is_index = path.starts_with("index/");
        self.at(path, |path| {
            create_private_directory(directory_of(path))?;
            fs::create_dir_all(&drafts)?;
            if bytes.len() > SMALL_FILE_BYTES && !is_index {
                require_space(&self.0, bytes.len() as u64)?;
            }

            let mut draft = Draft::create_unique(&drafts, path, 0o600)?;
            draft.write_all(bytes)?;
            let file = draft.publish()?;

            // Reading the file back must reach the disk.
            let _ = fadvise(file, 0, None, Advice::DontNeed);
            Ok(())
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.at(path, jaco_durable::remove_file)?;
        Ok(())
    }
}
