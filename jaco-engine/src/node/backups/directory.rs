//! Keeps backups in a directory of this host.

use std::{fs, io, path::Path};

use jaco_backup::OutputFile;

use super::error::TargetError;
use crate::backup::BackupSource;

/// Writes a backup and reads it back. Creates the directory if it is missing. Returns the length of the backup.
pub(super) fn write(
    source: &BackupSource,
    directory: &Path,
    name: &str,
) -> Result<u64, TargetError> {
    let created = crate::durable::create_private_directory(directory);
    created.map_err(failed("create", directory))?;
    let mut file = OutputFile::create(&directory.join(name))?;
    source.write(&mut file)?;
    let bytes = file.check()?;
    file.publish()?;
    Ok(bytes)
}

/// Lists the files of the directory.
pub(super) fn list(directory: &Path) -> Result<Vec<String>, TargetError> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed("read", directory))?,
    };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    Ok(names.collect())
}

/// Deletes a file of the directory.
pub(super) fn delete(directory: &Path, name: &str) -> Result<(), TargetError> {
    let path = directory.join(name);
    fs::remove_file(&path).map_err(failed("delete", &path))
}

/// Returns a function that adds an operation and its file to an error of the operating system.
pub(super) fn failed(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> TargetError + use<> {
    let path = path.to_owned();
    move |source| TargetError::File { operation, path, source }
}
