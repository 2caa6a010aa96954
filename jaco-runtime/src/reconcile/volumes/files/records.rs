//! Stores small records about volumes in the agent's directory, or in memory without one.

use std::{collections::BTreeMap, fs, io, path::PathBuf, sync::Mutex};

use jaco_model::{model::Digest, sync::LockExt as _};

use crate::reconcile::marks;

/// Strings by key. A change is atomic, and on the disk when it returns.
#[derive(Debug)]
pub(super) enum RecordStore {
    Directory(PathBuf),
    Memory(Mutex<BTreeMap<String, String>>),
}

/// Returns a file name for any key.
fn name_file(key: &str) -> String {
    Digest::of(key.as_bytes()).to_string()
}

impl RecordStore {
    pub(super) fn new(directory: Option<PathBuf>) -> Self {
        directory.map_or_else(|| Self::Memory(Mutex::default()), Self::Directory)
    }

    pub(super) fn load(&self, key: &str) -> io::Result<Option<String>> {
        match self {
            Self::Memory(records) => Ok(records.lock_anyway().get(key).cloned()),
            Self::Directory(directory) => match fs::read(directory.join(name_file(key))) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                read => Ok(Some(String::from_utf8_lossy(&read?).into_owned())),
            },
        }
    }

    /// Stores a record, unless it is stored already.
    pub(super) fn save(&self, key: &str, record: &str) -> io::Result<()> {
        match self {
            Self::Memory(records) => drop(records.lock_anyway().insert(key.into(), record.into())),
            Self::Directory(_) if self.load(key)?.as_deref() == Some(record) => {}
            Self::Directory(directory) => marks::write(directory, &name_file(key), record)?,
        }
        Ok(())
    }

    pub(super) fn remove(&self, key: &str) -> io::Result<()> {
        match self {
            Self::Memory(records) => {
                records.lock_anyway().remove(key);
            }
            Self::Directory(directory) => {
                jaco_durable::remove_file(&directory.join(name_file(key)))?;
            }
        }
        Ok(())
    }
}
