//! Hands a backup over to the daemon that starts next.
//!
//! `jaco restore` puts everything into the directory `restore` of an empty data directory, in one atomic step. The
//! daemon creates the cluster from it at its start, and then removes it. If the daemon is interrupted, its next start
//! begins again.
//!
//! | path below `restore/` | content |
//! |---|---|
//! | `backup.tar.gz` | the archive |
//! | `keys.json` | the data keys, which only the owner can read |
//! | `order.json` | the name of the node and the time of the restoration |

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use jaco_durable::{create_private_directory, flush_directory};
use jaco_model::model::{NodeName, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use zeroize::Zeroizing;

use crate::{archive::BackupArchive, error::BackupError, keys::DataKeys};

/// Name of the directory.
const STAGED: &str = "restore";
/// Name of the directory while it is being written.
const UNFINISHED: &str = "restore.new";
const ARCHIVE: &str = "backup.tar.gz";
const KEYS: &str = "keys.json";
const ORDER: &str = "order.json";
/// The file that a running daemon locks.
const LOCK: &str = "lock";
/// Files and directories that a daemon without a cluster leaves, or that belong to the file system.
const ALLOWED: [&str; 6] = [LOCK, "raft", "cache", "containers", "lost+found", UNFINISHED];

/// The options of a restoration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    /// The name of the node.
    pub name: NodeName,
    /// The time of the restoration. Numbers that the restored cluster gives out begin with it.
    pub at: Timestamp,
}

/// Checks that a cluster can be restored into a data directory, which need not exist. Changes nothing.
///
/// # Errors
/// [`BackupError::DaemonRuns`] or [`BackupError::NotEmpty`].
pub fn check_directory(data_dir: &Path) -> Result<(), BackupError> {
    match File::open(data_dir.join(LOCK)) {
        Ok(lock) => refuse_locked(&lock, data_dir)?,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(BackupError::file("open", &data_dir.join(LOCK))(e)),
    }
    let entries = match fs::read_dir(data_dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(BackupError::file("list", data_dir)(e)),
    };
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(BackupError::file("list", data_dir))?.file_name();
        found.push(name.to_string_lossy().into_owned());
    }
    found.retain(|name| !ALLOWED.contains(&name.as_str()));
    match found.into_iter().min() {
        None => Ok(()),
        Some(entry) => Err(BackupError::NotEmpty { path: data_dir.to_owned(), entry }),
    }
}

/// Locks the file if no daemon has locked it.
fn refuse_locked(lock: &File, data_dir: &Path) -> Result<(), BackupError> {
    match lock.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(BackupError::DaemonRuns { path: data_dir.to_owned() }),
        Err(TryLockError::Error(e)) => Err(BackupError::file("lock", &data_dir.join(LOCK))(e)),
    }
}

/// A backup in a data directory from which the next daemon creates the cluster.
#[derive(Debug)]
pub struct StagedRestore {
    directory: PathBuf,
}

impl StagedRestore {
    /// Puts a backup into an empty data directory. `archive` is the path of an archive that was opened before, and
    /// `keys` are its data keys.
    ///
    /// # Errors
    /// As [`check_directory`], or [`BackupError::File`]. The directory is unchanged then.
    pub fn create(
        data_dir: &Path,
        archive: &Path,
        keys: &DataKeys,
        order: &RestoreOrder,
    ) -> Result<Self, BackupError> {
        check_directory(data_dir)?;
        let is_new = !data_dir.exists();
        create_private_directory(data_dir).map_err(BackupError::file("create", data_dir))?;
        let path = data_dir.join(LOCK);
        let lock =
            OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path);
        let lock = lock.map_err(BackupError::file("open", &path))?;
        refuse_locked(&lock, data_dir)?;
        // From here on, nobody else changes the directory.
        if data_dir.join(STAGED).exists() {
            let path = data_dir.to_owned();
            let entry = STAGED.to_owned();
            return Err(BackupError::NotEmpty { path, entry });
        }
        let staged = stage(data_dir, archive, keys, order);
        if staged.is_err() {
            for left in [UNFINISHED, STAGED] {
                let _ = fs::remove_dir_all(data_dir.join(left));
            }
            if is_new {
                let _ = fs::remove_file(&path);
                let _ = fs::remove_dir(data_dir);
            }
        }
        staged
    }

    /// Finds the backup in a data directory, if there is one, and removes the rest of an interrupted restoration. The
    /// caller must have locked the directory.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn find(data_dir: &Path) -> Result<Option<Self>, BackupError> {
        remove_directory(&data_dir.join(UNFINISHED))?;
        let directory = data_dir.join(STAGED);
        match directory.try_exists() {
            Ok(exists) => Ok(exists.then_some(Self { directory })),
            Err(e) => Err(BackupError::file("read", &directory)(e)),
        }
    }

    /// Opens and unlocks the archive.
    ///
    /// # Errors
    /// As [`BackupArchive::open`].
    pub fn archive(&self) -> Result<BackupArchive<File>, BackupError> {
        let path = self.directory.join(ARCHIVE);
        let archive =
            BackupArchive::open(File::open(&path).map_err(BackupError::file("open", &path))?)?;
        archive.unlock(&self.keys()?)?;
        Ok(archive)
    }

    /// Returns the data keys.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn keys(&self) -> Result<DataKeys, BackupError> {
        let read: BTreeMap<u32, Vec<u8>> = self.read(KEYS)?;
        let key = |(id, key): (u32, Vec<u8>)| {
            let key = Zeroizing::new(key);
            let bytes: [u8; 32] = key.as_slice().try_into().ok()?;
            Some((id, Zeroizing::new(bytes)))
        };
        let keys: Option<DataKeys> = read.into_iter().map(key).collect();
        keys.ok_or_else(|| {
            let source = io::Error::new(io::ErrorKind::InvalidData, "a data key has 32 bytes");
            BackupError::file("read", &self.directory.join(KEYS))(source)
        })
    }

    /// Returns how to restore the backup.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn order(&self) -> Result<RestoreOrder, BackupError> {
        self.read(ORDER)
    }

    /// Removes the backup after the cluster was created from it. From then on the data directory is that of a member.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn remove(self) -> Result<(), BackupError> {
        // One step decides; the next start removes what a crash leaves.
        let removed = self.directory.with_file_name(UNFINISHED);
        let result = jaco_durable::rename(&self.directory, &removed)
            .and_then(|()| fs::remove_dir_all(&removed));
        result.map_err(BackupError::file("remove", &self.directory))
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<T, BackupError> {
        let path = self.directory.join(name);
        let bytes = fs::read(&path).map(Zeroizing::new);
        let parsed = bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        parsed.map_err(BackupError::file("read", &path))
    }
}

fn stage(
    data_dir: &Path,
    archive: &Path,
    keys: &DataKeys,
    order: &RestoreOrder,
) -> Result<StagedRestore, BackupError> {
    let unfinished = data_dir.join(UNFINISHED);
    remove_directory(&unfinished)?;
    create_private_directory(&unfinished).map_err(BackupError::file("create", &unfinished))?;
    let mut source = File::open(archive).map_err(BackupError::file("read", archive))?;
    write(&unfinished.join(ARCHIVE), |file| io::copy(&mut source, file).map(drop))?;
    let keys: BTreeMap<u32, &[u8]> = keys.iter().map(|(id, key)| (*id, &key[..])).collect();
    write(&unfinished.join(KEYS), |file| {
        file.write_all(&Zeroizing::new(serde_json::to_vec(&keys)?))
    })?;
    write(&unfinished.join(ORDER), |file| file.write_all(&serde_json::to_vec(order)?))?;
    let directory = data_dir.join(STAGED);
    flush_directory(&unfinished).map_err(BackupError::file("write", &directory))?;
    jaco_durable::rename(&unfinished, &directory)
        .map_err(BackupError::file("write", &directory))?;
    Ok(StagedRestore { directory })
}

fn remove_directory(path: &Path) -> Result<(), BackupError> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(BackupError::file("remove", path)(e)),
        _ => Ok(()),
    }
}

/// Creates a durable file that only its owner can read.
fn write(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> Result<(), BackupError> {
    jaco_durable::create_file(path, 0o600, fill).map_err(BackupError::file("write", path))
}

#[cfg(test)]
mod tests;
