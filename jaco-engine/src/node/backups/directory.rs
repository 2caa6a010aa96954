//! Keeps backups in a directory of this host.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use jaco_backup::OutputFile;
use jaco_control::mount_table::{MountTable, PathRestriction};
use jaco_model::error::ApiError;
use jaco_volumes::backup::{BackupStore, DirectoryStore};

use super::{
    blocking::run_blocking,
    error::TargetError,
    target::{OpenTarget, StoreUser},
};
use crate::backup::BackupSource;

/// A directory for backups, which need not exist yet.
pub(super) struct DirectoryTarget {
    pub(super) path: PathBuf,
    pub(super) is_on_network: bool,
}

impl DirectoryTarget {
    /// Refuses a directory in which backups would be lost when they are needed.
    pub(super) fn open(
        path: PathBuf,
        data_dir: &Path,
        mounts: &MountTable,
    ) -> Result<Self, TargetError> {
        if path.starts_with(data_dir) {
            return Err(TargetError::InDataDirectory(path));
        }
        // An earlier version, or a node with other mounts, may have accepted the setting.
        if mounts.find_restriction(&path) == Some(PathRestriction::PrivateTmp) {
            return Err(TargetError::InPrivateTmp(path));
        }

        let is_on_network = mounts.is_on_network(&path);
        Ok(Self { path, is_on_network })
    }
}

#[async_trait]
impl OpenTarget for DirectoryTarget {
    async fn write(&self, source: BackupSource, name: &str) -> Result<u64, ApiError> {
        let directory = self.path.clone();
        let name = name.to_owned();
        run_blocking(move || write_backup(&source, &directory, &name)).await
    }

    async fn list(&self, _beginning: &str) -> Result<Vec<String>, ApiError> {
        let directory = self.path.clone();
        run_blocking(move || list_names(&directory)).await
    }

    async fn delete(&self, name: &str) -> Result<(), ApiError> {
        let path = self.path.join(name);
        run_blocking(move || fs::remove_file(&path).map_err(TargetError::file("delete", &path)))
            .await
    }

    fn location(&self, node: &str, name: &str) -> String {
        format!("{node}:{}", self.path.join(name).display())
    }

    fn is_on_network(&self) -> bool {
        self.is_on_network
    }

    fn into_store(self: Box<Self>, _: StoreUser) -> Arc<dyn BackupStore> {
        Arc::new(DirectoryStore(self.path))
    }
}

fn write_backup(source: &BackupSource, directory: &Path, name: &str) -> Result<u64, TargetError> {
    jaco_durable::create_private_directory(directory)
        .map_err(TargetError::file("create", directory))?;

    let mut file = OutputFile::create(&directory.join(name))?;
    source.write(&mut file)?;
    let bytes = file.check()?;
    file.publish()?;
    Ok(bytes)
}

fn list_names(directory: &Path) -> Result<Vec<String>, TargetError> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(TargetError::file("read", directory))?,
    };
    // A name that is not UTF-8 does not belong to a backup.
    Ok(entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect())
}
