//! Creates and flushes directories.

use std::{
    fs::{DirBuilder, File},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

/// Returns the directory that contains `path`, which is `.` for a bare name.
#[must_use]
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Makes the names that were created, changed or removed in a directory durable.
///
/// # Errors
/// Fails if the disk does. Like PostgreSQL, it accepts a directory that can never be flushed.
pub fn flush_directory(directory: &Path) -> io::Result<()> {
    let handle = match File::open(directory) {
        // Users may write to a directory that they cannot read.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(()),
        opened => opened?,
    };
    match handle.sync_all() {
        // Some network file systems and shared folders of virtual machines lack the operation.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(())
        }
        flushed => flushed,
    }
}

/// Flushes the directory that contains `path`.
///
/// # Errors
/// As [`flush_directory`].
pub fn flush_directory_of(path: &Path) -> io::Result<()> {
    flush_directory(directory_of(path))
}

/// Creates a directory and its parents durably. Only their owner can access the new ones; existing
/// ones keep their permissions.
///
/// # Errors
/// Fails if a directory cannot be created or flushed.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let is_missing = |level: &&Path| !level.as_os_str().is_empty() && !level.is_dir();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;

    // A flushed file is still lost in a crash if the name of a directory above it is.
    for created in missing {
        flush_directory_of(created)?;
    }
    Ok(())
}
