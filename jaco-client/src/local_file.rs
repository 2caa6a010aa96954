//! Reads and writes files of this machine.

use std::{
    io::{self, Write as _},
    path::Path,
};

use jaco_manifest::{TextProblem, decode_text};

use crate::manifest::file_system::{EntryKind, FileSystem, HostFileSystem};

/// Maximum size of a manifest.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// The problem with a file, as the end of a sentence.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file cannot be read.
    #[error("cannot be read: {source}")]
    Read {
        /// The cause.
        #[from]
        source: io::Error,
    },
    /// The path is a directory.
    #[error("is a directory")]
    Directory,
    /// The file is larger than a manifest may be.
    #[error("is larger than 4 MiB")]
    TooLarge,
    /// The file does not contain text.
    #[error(transparent)]
    Text(#[from] TextProblem),
}

/// Reads a text file of at most [`MAX_FILE_BYTES`] bytes.
///
/// # Errors
/// When the file cannot be read, is too large or does not contain text.
pub(crate) fn read_text(path: &Path) -> Result<String, FileError> {
    read_text_from(&HostFileSystem, path)
}

/// Works like [`read_text`] in any file system.
pub(crate) fn read_text_from(files: &dyn FileSystem, path: &Path) -> Result<String, FileError> {
    Ok(decode_text(&read_bytes(files, path)?)?)
}

/// Reads a file of at most [`MAX_FILE_BYTES`] bytes.
///
/// # Errors
/// When the file cannot be read or is too large.
pub(crate) fn read_bytes(files: &dyn FileSystem, path: &Path) -> Result<Vec<u8>, FileError> {
    if files.metadata(path)?.kind == EntryKind::Directory {
        return Err(FileError::Directory);
    }
    let bytes = files.read(path, MAX_FILE_BYTES + 1)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(FileError::TooLarge);
    }
    Ok(bytes)
}

/// Returns the directory that contains a file.
pub(crate) fn directory(file: &Path) -> &Path {
    file.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Atomically and durably writes a file that only its owner can read.
///
/// # Errors
/// When the file or its directory cannot be written.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let parent = directory(path);
    jaco_durable::create_private_directory(parent)?;

    // Several commands may run at the same time.
    let mut draft = jaco_durable::Draft::create_unique(parent, path, 0o600)?;
    draft.write_all(text.as_bytes())?;
    draft.publish()?;
    Ok(())
}
