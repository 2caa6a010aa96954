//! Creates a file that is complete or absent.
//!
//! The file has no name while it is written, so the kernel removes it if the process dies. File systems that do not
//! support this get a temporary name beside the target.

use std::{
    fs::{self, File},
    io::{self, Seek as _, Write},
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
};

use jaco_durable::{Draft, directory_of, flush_directory_of};
use rustix::fs::{AtFlags, CWD, Mode, OFlags};

use crate::error::BackupError;

/// A file that is being written. Dropping it removes everything.
#[derive(Debug)]
pub struct OutputFile {
    content: OutputContent,
    target: PathBuf,
}

#[derive(Debug)]
enum OutputContent {
    Unnamed(File),
    Named(Draft),
}

impl OutputFile {
    /// Begins to write the file `target`, which stays unchanged until [`Self::publish`]. Only its owner may read it.
    ///
    /// # Errors
    /// [`BackupError::File`] when its directory cannot be written, or the target is a directory or a device.
    pub fn create(target: &Path) -> Result<Self, BackupError> {
        let failed = BackupError::file("write", target);
        // The file would replace `/dev/null` or `/dev/stdout` for every program of the host.
        match fs::metadata(target) {
            Ok(found) if found.is_dir() => {
                return Err(failed(io::ErrorKind::IsADirectory.into()));
            }
            Ok(found) if !found.is_file() => {
                let source =
                    io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file");
                return Err(failed(source));
            }
            _ => {}
        }
        let target = target.to_owned();
        #[cfg(target_os = "linux")]
        if let Ok(file) = rustix::fs::open(
            directory_of(&target),
            OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC,
            Mode::RUSR | Mode::WUSR,
        ) {
            return Ok(Self { content: OutputContent::Unnamed(file.into()), target });
        }
        Self::create_named(target).map_err(failed)
    }

    fn create_named(target: PathBuf) -> io::Result<Self> {
        let draft = Draft::create_unique(directory_of(&target), &target, 0o600)?;
        Ok(Self { content: OutputContent::Named(draft), target })
    }

    fn file(&self) -> &File {
        match &self.content {
            OutputContent::Unnamed(file) => file,
            OutputContent::Named(draft) => draft.as_file(),
        }
    }

    /// Reads back what was written, and checks that it is a complete backup. Returns its length.
    ///
    /// # Errors
    /// As [`check_archive`](crate::check_archive).
    pub fn check(&mut self) -> Result<u64, BackupError> {
        self.file().rewind()?;
        crate::archive::check_archive(self.file())
    }

    /// Makes the file durable and gives it its name. Replaces an older file of this name.
    ///
    /// # Errors
    /// [`BackupError::File`]; nothing of the new file is left then.
    pub fn publish(self) -> Result<(), BackupError> {
        let published = match self.content {
            OutputContent::Unnamed(file) => publish_unnamed(&file, &self.target),
            OutputContent::Named(draft) => draft.publish().map(drop),
        };
        published.map_err(BackupError::file("write", &self.target))
    }
}

impl Write for OutputFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.file().flush()
    }
}

fn publish_unnamed(file: &File, target: &Path) -> io::Result<()> {
    file.sync_all()?;
    match link_unnamed(file, target) {
        Ok(()) => return flush_directory_of(target),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }

    // A link cannot replace a file, but renaming can.
    let temporary = temporary_name(target);
    let _ = fs::remove_file(&temporary);
    link_unnamed(file, &temporary)?;
    jaco_durable::rename(&temporary, target).inspect_err(|_| {
        let _ = fs::remove_file(&temporary);
    })
}

/// Gives an unnamed file a name that no other file has.
fn link_unnamed(file: &File, name: &Path) -> io::Result<()> {
    let unnamed = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(rustix::fs::linkat(CWD, unnamed, CWD, name, AtFlags::SYMLINK_FOLLOW)?)
}

fn temporary_name(target: &Path) -> PathBuf {
    let mut name = std::ffi::OsString::from(".");
    name.push(target.file_name().unwrap_or_default());
    name.push(format!(".{}.tmp", std::process::id()));
    target.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn a_file_is_complete_or_absent_and_replaces_an_older_one() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("cluster.tar.gz");
        for text in [b"one", b"two"] {
            let mut given_up = OutputFile::create(&target).unwrap();
            given_up.write_all(b"half").unwrap();
            drop(given_up);
            let mut file = OutputFile::create(&target).unwrap();
            file.write_all(text).unwrap();
            file.publish().unwrap();
            assert_eq!(fs::read(&target).unwrap(), text);
            assert_eq!(names(dir.path()), ["cluster.tar.gz"]);
        }
    }

    #[test]
    fn a_file_with_a_temporary_name_leaves_nothing_either() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("cluster.tar.gz");
        let named = |text: &[u8]| {
            let mut file = OutputFile::create_named(target.clone()).unwrap();
            file.write_all(text).unwrap();
            file
        };
        drop(named(b"half"));
        assert!(names(dir.path()).is_empty());
        named(b"whole").publish().unwrap();
        assert_eq!((names(dir.path()).len(), fs::read(&target).unwrap()), (1, b"whole".to_vec()));
    }

    #[test]
    fn what_was_written_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("cluster.tar.gz");
        let backup = crate::archive::tests::sample().file;
        let mut file = OutputFile::create(&target).unwrap();
        file.write_all(&backup[..backup.len() - 1]).unwrap();
        assert!(matches!(file.check(), Err(BackupError::Truncated)));
        file.write_all(&backup[backup.len() - 1..]).unwrap();
        assert_eq!(file.check().unwrap(), backup.len() as u64);
        file.publish().unwrap();
        assert_eq!(fs::read(&target).unwrap(), backup);
    }

    #[test]
    fn a_device_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        for device in [Path::new("/dev/null"), link.as_path()] {
            let refused = OutputFile::create(device).map(drop);
            assert!(matches!(refused, Err(BackupError::File { .. })), "{refused:?}");
        }
    }

    #[test]
    fn a_directory_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(OutputFile::create(dir.path()), Err(BackupError::File { .. })));
        let missing = dir.path().join("missing/cluster.tar.gz");
        assert!(matches!(OutputFile::create(&missing), Err(BackupError::File { .. })));
    }
}
