//! Gives the manifest access to local files.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use jaco_manifest::{ClientPath, FileProblem, Files, ManifestFile, PackProblem};
use jaco_model::{model::Digest, sync::LockExt as _};

use super::{
    file_system::{EntryKind, FileSystem},
    pack::{Owners, pack},
};
use crate::local_file::{FileError, read_bytes, read_text_from};

/// The absolute paths of the directories of jaco.yaml and the first compose file, if they are known.
#[derive(Clone)]
pub(super) struct Directories {
    pub(super) jaco: Option<String>,
    pub(super) compose: Option<String>,
    /// The file system that contains them.
    pub(super) files: Arc<dyn FileSystem>,
}

/// The files of this machine. Keeps the contents that were packed for the cluster.
pub(super) struct LocalFiles<'a> {
    directories: &'a Directories,
    packed: Mutex<BTreeMap<Digest, Bytes>>,
    has_seen_mount: AtomicBool,
    has_seen_variable: AtomicBool,
}

impl<'a> LocalFiles<'a> {
    pub(super) fn new(directories: &'a Directories) -> Self {
        Self {
            directories,
            packed: Mutex::default(),
            has_seen_mount: AtomicBool::new(false),
            has_seen_variable: AtomicBool::new(false),
        }
    }

    /// Returns whether the manifest has asked about a path of this machine that a service mounts.
    pub(super) fn has_seen_mount(&self) -> bool {
        self.has_seen_mount.load(Ordering::Relaxed)
    }

    pub(super) fn has_seen_variable(&self) -> bool {
        self.has_seen_variable.load(Ordering::Relaxed)
    }

    /// Returns everything that was packed.
    pub(super) fn into_packed(self) -> Vec<(Digest, Bytes)> {
        let packed = self.packed.into_inner().unwrap_or_else(PoisonError::into_inner);
        packed.into_iter().collect()
    }
}

impl Files for LocalFiles<'_> {
    fn read(&self, path: &str) -> Result<String, FileProblem> {
        let text = read_text_from(&*self.directories.files, Path::new(path)).map_err(problem)?;
        self.has_seen_variable.fetch_or(text.contains('$'), Ordering::Relaxed);
        Ok(text)
    }

    fn read_bytes(&self, path: &str) -> Result<Vec<u8>, FileProblem> {
        read_bytes(&*self.directories.files, Path::new(path)).map_err(problem)
    }

    fn list(&self, path: &str) -> Option<Vec<String>> {
        let names = self.directories.files.read_dir(Path::new(path)).ok()?;
        names.into_iter().map(|name| name.into_string().ok()).collect()
    }

    fn is_executable(&self, path: &str) -> bool {
        self.directories.files.metadata(Path::new(path)).is_ok_and(|file| file.mode & 0o100 != 0)
    }

    fn look_at(&self, path: &str) -> ClientPath {
        self.has_seen_mount.store(true, Ordering::Relaxed);
        let files = &self.directories.files;
        let path = Path::new(path);
        // A directory that cannot be read is not empty.
        let is_empty = || files.read_dir(path).is_ok_and(|names| names.is_empty());
        match files.metadata(path).map(|found| found.kind) {
            Ok(EntryKind::Directory) if is_empty() => ClientPath::EmptyDirectory,
            Ok(EntryKind::Directory) => ClientPath::Directory,
            Ok(EntryKind::File) => ClientPath::File,
            Ok(EntryKind::Link | EntryKind::Special) => ClientPath::Special,
            // Packing it reports the reason, whereas a missing path would become an empty volume.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => ClientPath::Directory,
            Err(_) => ClientPath::Missing,
        }
    }

    fn pack(&self, path: &str, for_volume: bool) -> Result<Digest, PackProblem> {
        let owners = if for_volume { Owners::Kept } else { Owners::Root };
        let archive = pack(&*self.directories.files, Path::new(path), owners)?;
        let digest = Digest::of(&archive);
        let mut packed = self.packed.lock_anyway();
        packed.insert(digest, archive.into());
        Ok(digest)
    }

    fn directory(&self, of: ManifestFile) -> Option<String> {
        match of {
            ManifestFile::Jaco => self.directories.jaco.clone(),
            ManifestFile::Compose => self.directories.compose.clone(),
        }
    }
}

fn problem(error: FileError) -> FileProblem {
    match error {
        FileError::Read { source } if source.kind() == io::ErrorKind::NotFound => {
            FileProblem::NotFound
        }
        FileError::Read { source } => FileProblem::Unreadable(source.to_string()),
        FileError::Text(problem) => problem.into(),
        e @ (FileError::Directory | FileError::TooLarge) => {
            FileProblem::Unreadable(format!("it {e}"))
        }
    }
}
