#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod directory;
mod draft;
#[cfg(test)]
mod tests;

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

pub use directory::{create_private_directory, directory_of, flush_directory, flush_directory_of};
pub use draft::{Draft, TEMPORARY};

/// Replaces the content of a file that has only one writer. The umask applies to `mode`.
///
/// # Errors
/// As [`Draft::create`] and [`Draft::publish`].
pub fn write_file(path: &Path, mode: u32, content: &[u8]) -> io::Result<()> {
    let mut draft = Draft::create(path, mode)?;
    draft.write_all(content)?;
    draft.publish()?;
    Ok(())
}

/// Creates, fills and flushes a file in a directory that is itself a draft. The caller flushes
/// that directory before it renames it.
///
/// # Errors
/// Fails if the path exists, even as a symbolic link, or if `fill` fails.
pub fn create_file(
    path: &Path,
    mode: u32,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let mut file = open_new(path, mode)?;
    fill(&mut file)?;
    file.sync_all()
}

/// Renames a file, link or directory, and makes the new name durable.
///
/// # Errors
/// If the flush fails, the new name exists, but may not survive a crash.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    flush_directory_of(to)
}

/// Removes a file durably. Returns whether it existed.
///
/// # Errors
/// If the flush fails, the file is gone, but may return after a crash.
pub fn remove_file(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    }
    flush_directory_of(path)?;
    Ok(true)
}

/// Creates a file exclusively, so that it follows no link and inherits no earlier file's mode.
fn open_new(path: &Path, mode: u32) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create_new(true).mode(mode).open(path)
}
