//! Gives the manifest access to local files.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use jaco_api::{
    manifest::{ClientPath, FileProblem, Files, ManifestFile, PackProblem},
    model::Digest,
    sync::LockExt as _,
};

use super::pack::{Owners, pack};
use crate::local_file::{FileError, read_bytes, read_text};

/// The absolute paths of the directories of jaco.yaml and the first compose file, if they are known.
#[derive(Clone)]
pub(super) struct Directories {
    pub(super) jaco: Option<String>,
    pub(super) compose: Option<String>,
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
        let text = read_text(Path::new(path)).map_err(problem)?;
        self.has_seen_variable.fetch_or(text.contains('$'), Ordering::Relaxed);
        Ok(text)
    }

    fn read_bytes(&self, path: &str) -> Result<Vec<u8>, FileProblem> {
        read_bytes(Path::new(path)).map_err(problem)
    }

    fn list(&self, path: &str) -> Option<Vec<String>> {
        let entries = fs::read_dir(path).ok()?;
        entries.map(|entry| entry.ok()?.file_name().into_string().ok()).collect()
    }

    fn is_executable(&self, path: &str) -> bool {
        fs::metadata(path).is_ok_and(|file| file.permissions().mode() & 0o100 != 0)
    }

    fn look_at(&self, path: &str) -> ClientPath {
        self.has_seen_mount.store(true, Ordering::Relaxed);
        let Ok(found) = fs::metadata(path) else { return ClientPath::Missing };
        if found.is_dir() {
            // A directory that cannot be read is not empty.
            let is_empty = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
            return if is_empty { ClientPath::EmptyDirectory } else { ClientPath::Directory };
        }
        if found.is_file() { ClientPath::File } else { ClientPath::Special }
    }

    fn pack(&self, path: &str, for_volume: bool) -> Result<Digest, PackProblem> {
        let owners = if for_volume { Owners::Kept } else { Owners::Root };
        let archive = pack(Path::new(path), owners)?;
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
