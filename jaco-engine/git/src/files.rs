//! Presents a commit as the file system from which a manifest is read.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use jaco_client::file_system::{EntryKind, EntryMetadata, FileSystem};
use jaco_model::{model::Digest, sync::LockExt as _};

use crate::{
    CommitTree, sops,
    tree::{ObjectKind, TreeEntry, digest_entries, refuse, refuse_outside},
};

/// The imaginary parent of a repository's root.
const MOUNT_POINT: &str = "/repository";

/// The files of a commit for one manifest. It decrypts them, and remembers which were read.
pub struct CommitFiles {
    pub(crate) tree: Arc<CommitTree>,
    root: PathBuf,
    sops_key: Result<String, &'static str>,
    used: Mutex<BTreeMap<PathBuf, TreeEntry>>,
    decrypted: Mutex<BTreeMap<PathBuf, Vec<u8>>>,
}

impl CommitFiles {
    /// Shows a commit as a directory with this name. `sops_key` is an age key, or the advice for a
    /// manifest that needs one.
    #[must_use]
    pub fn new(tree: Arc<CommitTree>, name: &str, sops_key: Result<String, &'static str>) -> Self {
        let root = Path::new(MOUNT_POINT).join(name);
        Self { tree, root, sops_key, used: Mutex::default(), decrypted: Mutex::default() }
    }

    /// Returns the imaginary absolute path of a directory.
    #[must_use]
    pub fn locate(&self, path: &str) -> String {
        PathBuf::from_iter(self.root.join(path).components()).display().to_string()
    }

    /// Returns a digest of the files that have been read.
    #[must_use]
    pub fn digest_used(&self) -> Digest {
        digest_entries(self.used.lock_anyway().iter().map(|(path, entry)| (path.as_path(), entry)))
    }

    /// Returns the texts that have been decrypted.
    #[must_use]
    pub fn list_decrypted(&self) -> Vec<String> {
        let decrypted = self.decrypted.lock_anyway();
        decrypted.values().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).collect()
    }

    pub(crate) fn resolve(&self, path: &Path, follows_last: bool) -> io::Result<PathBuf> {
        // This is what remains of `/` without its final slash.
        if path.as_os_str().is_empty() {
            return Err(refuse_outside());
        }
        let absolute = self.root.join(path);
        let relative = absolute.strip_prefix(&self.root).map_err(|_| refuse_outside())?;
        self.tree.resolve(relative, follows_last)
    }

    fn record_use(&self, path: &Path, resolved: &Path) -> io::Result<()> {
        let entry = self.tree.find(resolved)?.clone();
        self.used.lock_anyway().insert(self.make_absolute(path)?, entry);
        Ok(())
    }

    fn describe(&self, resolved: &Path) -> io::Result<EntryMetadata> {
        let entry = self.tree.find(resolved)?;
        let kind = match entry.kind {
            ObjectKind::File | ObjectKind::Executable => EntryKind::File,
            ObjectKind::Link => EntryKind::Link,
            ObjectKind::Directory | ObjectKind::Submodule => EntryKind::Directory,
        };
        Ok(EntryMetadata { kind, size: entry.size, mode: entry.mode(), uid: 0, gid: 0 })
    }
}

impl FileSystem for CommitFiles {
    fn metadata(&self, path: &Path) -> io::Result<EntryMetadata> {
        match self.resolve(path, true) {
            // It must not pass for an optional file that is absent.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && self.resolve(path, false).is_ok() =>
            {
                Err(refuse("it is a link to a file that is not in the commit"))
            }
            resolved => self.describe(&resolved?),
        }
    }

    fn symlink_metadata(&self, path: &Path) -> io::Result<EntryMetadata> {
        self.describe(&self.resolve(path, false)?)
    }

    fn read(&self, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
        let resolved = self.resolve(path, true)?;
        self.record_use(path, &resolved)?;
        if let Some(known) = self.decrypted.lock_anyway().get(&resolved) {
            return Ok(known.clone());
        }

        let mut content = Vec::new();
        self.tree.copy(&resolved, max_bytes, &mut content)?;
        let Some(format) = sops::detect_format(&resolved, &content) else { return Ok(content) };

        let failed =
            |why: &dyn ToString| refuse(format!("it is encrypted with SOPS: {}", why.to_string()));
        let key = self.sops_key.as_ref().map_err(|advice| failed(advice))?;
        let plain = sops::decrypt(format, &content, key).map_err(|error| failed(&error))?;
        self.decrypted.lock_anyway().insert(resolved, plain.clone());
        Ok(plain)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<OsString>> {
        let resolved = self.resolve(path, true)?;
        if self.tree.find(&resolved)?.kind != ObjectKind::Directory {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let below = self.tree.walk(&resolved).map(|(path, _)| path);
        Ok(below.filter(|path| path.iter().count() == 1).map(OsString::from).collect())
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        let resolved = self.resolve(path, false)?;
        self.record_use(path, &resolved)?;
        self.tree.read_link(&resolved)
    }

    fn make_absolute(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(self.root.join(path).components().collect())
    }
}
