//! Stores the secrets, configs and manifest files of containers on the host and mounts them one by one.
//!
//! Each container with files has its own directory in a tmpfs. So secrets are never written to a disk, and
//! `docker inspect` shows only paths. The directory is removed with the container. Directories that a killed daemon
//! left behind are removed when the next one creates or removes a container. Some files are on a disk instead:
//! `/etc/resolv.conf`, as with Docker itself, and manifest files that a container may change or execute, or that are
//! large. Programs could fill the memory of the host through files they may change, and a tmpfs usually does not allow
//! execution.

mod host;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use futures::{StreamExt as _, TryStreamExt as _};
use host::{discard, ensure_tmpfs, write};
use jaco_model::model::{AssignedFile, ContainerSpec, Digest, MAX_FILE_BYTES, MountSource};
use tokio::{io::AsyncReadExt as _, sync::OnceCell};
use tokio_util::io::ReaderStream;

use super::{DockerRuntime, error::EngineResult as _};
use crate::{
    container::{RuntimeError, TarStream},
    reconcile::RESOLV_CONF,
};

/// Default directory of the files.
const DEFAULT_DIRECTORY: &str = "/run/jaco/files";
/// The operation that errors name when a file cannot be copied out.
const READ_FILE: &str = "read the file of a container";

/// The directories for the files of containers. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct MemoryFiles {
    directory: Arc<Path>,
    /// Directory on a disk for files that containers may change. Absent when all files are in memory.
    writable: Option<Arc<Path>>,
    /// The directory that takes its place on the disk of the engine, once the engine has named its own.
    on_engine_disk: Option<Arc<OnceLock<PathBuf>>>,
    /// Set when the directory is a tmpfs and has no leftovers.
    ready: Arc<OnceCell<()>>,
}

/// Files on the host with their mount options.
pub(super) type Binds = BTreeMap<PathBuf, FileBind>;

/// Mount options of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileBind {
    pub(super) target: String,
    pub(super) read_only: bool,
}

impl Default for MemoryFiles {
    fn default() -> Self {
        Self::at(DEFAULT_DIRECTORY.as_ref())
    }
}

impl MemoryFiles {
    pub(super) fn at(directory: &Path) -> Self {
        Self {
            directory: directory.into(),
            writable: None,
            on_engine_disk: None,
            ready: Arc::default(),
        }
    }

    /// Stores files that containers may change in this directory on a disk.
    pub(super) fn writable_at(self, directory: &Path) -> Self {
        Self { writable: Some(directory.into()), ..self }
    }

    pub(super) fn prefer_engine_disk(self) -> Self {
        Self { on_engine_disk: Some(Arc::default()), ..self }
    }

    /// Creates the directory on the disk of the engine, if that is wanted and this process sees the engine's files.
    pub(super) fn use_engine_directory(&self, root: &Path) {
        let Some((chosen, own)) = self.on_engine_disk.as_ref().zip(self.writable.as_ref()) else {
            return;
        };
        // Two nodes may share an engine.
        let name = format!("jaco-files-{}", Digest::of(own.as_os_str().as_encoded_bytes()).short());
        let create = || jaco_durable::create_private_directory(&root.join(&name));
        if root.join("containers").is_dir() && create().is_ok() {
            chosen.get_or_init(|| root.join(&name));
        }
    }

    fn engine_directory(&self) -> Option<&Path> {
        self.on_engine_disk.as_ref()?.get().map(PathBuf::as_path)
    }

    fn directories(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(&*self.directory)
            .chain(self.writable.as_deref())
            .chain(self.engine_directory())
    }

    async fn lock(&self, lock: fn(&fs::File) -> io::Result<()>) -> Result<fs::File, RuntimeError> {
        let directory = Arc::clone(&self.directory);
        blocking("lock the files of containers", move || {
            jaco_durable::create_private_directory(&directory)?;
            let file = fs::File::open(directory)?;
            lock(&file).map(|()| file)
        })
        .await
    }

    /// Returns true when no container has files.
    fn is_empty(&self) -> bool {
        let is_empty = |directory: &Path| {
            fs::read_dir(directory).map_or(true, |mut entries| entries.next().is_none())
        };
        self.directories().all(is_empty)
    }

    /// Returns the directory of the container that a file belongs to, or `None` for a file of anything else.
    pub(super) fn container_directory(&self, file: &Path) -> Option<PathBuf> {
        self.directories().find_map(|directory| {
            let below = file.strip_prefix(directory).ok()?;
            Some(directory.join(below.components().next()?))
        })
    }

    /// Returns the directories of these files, each once.
    fn container_directories<'f>(
        &self,
        files: impl IntoIterator<Item = &'f PathBuf>,
    ) -> Vec<PathBuf> {
        let found = files.into_iter().filter_map(|file| self.container_directory(file));
        let mut directories: Vec<_> = found.collect();
        directories.dedup();
        directories
    }

    /// Chooses the path of each file of a container.
    fn binds(&self, container: &str, spec: &ContainerSpec, files: &[AssignedFile]) -> Binds {
        let name = format!("{container}.{}", uuid::Uuid::new_v4());
        let bind = |(index, file): (usize, &AssignedFile)| {
            let mount = spec.mounts.iter().find(|mount| mount.target == file.target);
            let content = mount.filter(|mount| mount.as_content().is_some());
            let is_written = content.is_some_and(|mount| !mount.read_only);
            let is_executable = file.mode & 0o111 != 0;
            let is_large = file.content.0.len() > MAX_FILE_BYTES;
            let needs_disk = content.is_some() && (is_executable || is_large);
            let on_disk = file.target == RESOLV_CONF || is_written || needs_disk;
            let on_disk = self.engine_directory().or(self.writable.as_deref()).filter(|_| on_disk);
            let path = on_disk.unwrap_or(&self.directory).join(&name).join(index.to_string());
            let read_only = !is_written && (on_disk.is_none() || content.is_some());
            (path, FileBind { target: file.target.clone(), read_only })
        };
        files.iter().enumerate().map(bind).collect()
    }
}

impl DockerRuntime {
    /// Writes the files of a container before its creation. The returned lock keeps other runtimes with the same directory from
    /// taking them for leftovers, and must be held until the container exists.
    pub(super) async fn provide_files(
        &self,
        container: &str,
        spec: &ContainerSpec,
        files: &[AssignedFile],
    ) -> Result<(Binds, Option<fs::File>), RuntimeError> {
        // The initial content of a volume is copied into the volume instead.
        let is_volume = |file: &AssignedFile| {
            let mut mounts = spec.mounts.iter().filter(|mount| mount.target == file.target);
            mounts.any(|mount| matches!(mount.source, MountSource::Volume { .. }))
        };
        let files: Vec<_> = files.iter().filter(|file| !is_volume(file)).cloned().collect();
        self.prepare_directories(!files.is_empty()).await?;
        if files.is_empty() {
            return Ok((Binds::new(), None));
        }
        let lock = self.files.lock(fs::File::lock_shared).await?;
        let binds = self.files.binds(container, spec, &files);
        let directories = self.files.container_directories(binds.keys());
        blocking("write the files of a container", move || {
            let file = |target: &str| files.iter().find(|file| file.target == target);
            let mut all = binds.iter().filter_map(|(path, b)| Some((path, file(&b.target)?)));
            let written = all.try_for_each(|(path, file)| write(path, file));
            if written.is_err() {
                for directory in directories.iter() {
                    discard(directory);
                }
            }
            written.map(|()| (binds, Some(lock)))
        })
        .await
    }

    /// Removes the files of a container that could not be created.
    pub(super) fn withdraw_files(&self, binds: &Binds) {
        self.discard_files(&self.files.container_directories(binds.keys()));
    }

    /// Writes the files of a container that are missing.
    pub(super) async fn restore_missing_files(
        &self,
        id: &str,
        files: &[AssignedFile],
    ) -> Result<(), RuntimeError> {
        self.prepare_directories(true).await?;
        let found = self.mounts_of(id).await?;
        let requested = files.to_vec();
        blocking("write the files of a container", move || {
            for file in &requested {
                let bind = found.iter().find(|(_, target)| **target == file.target);
                if let Some((path, _)) = bind.filter(|(path, _)| !path.exists()) {
                    write(path, file)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Returns a tar archive of the file that this module has provided at a path of a container, if there is one.
    pub(super) async fn archive_provided_file(
        &self,
        id: &str,
        path: &str,
    ) -> Result<Option<TarStream>, RuntimeError> {
        let found = self.mounts_of(id).await?.into_iter().find(|(_, target)| target == path);
        let name = Path::new(path).file_name().unwrap_or_default().to_owned();
        // A container cannot replace a mounted file with a link.
        let Some((source, _)) = found.filter(|(source, _)| source.is_file()) else {
            return Ok(None);
        };
        blocking(READ_FILE, move || archive_file(&source, Path::new(&name))).await.map(Some)
    }

    /// Returns the directories with the files of a container.
    pub(super) async fn file_directories(&self, id: &str) -> Result<Vec<PathBuf>, RuntimeError> {
        self.prepare_directories(false).await?;
        if self.files.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self.files.container_directories(self.mounts_of(id).await?.keys()))
    }

    /// Removes the files of a removed container.
    pub(super) fn discard_files(&self, directories: &[PathBuf]) {
        for directory in directories.iter() {
            discard(directory);
        }
    }

    /// Returns the files of this module that a container mounts.
    async fn mounts_of(&self, id: &str) -> Result<BTreeMap<PathBuf, String>, RuntimeError> {
        let inspect = self.client().await?.inspect_container(id, None).await;
        let mounts = inspect.engine(self, "inspect")?.mounts.unwrap_or_default();
        let own = mounts.into_iter().filter_map(|m| {
            let source = PathBuf::from(m.source?);
            self.files.container_directory(&source)?;
            Some((source, m.destination?))
        });
        Ok(own.collect())
    }

    /// Prepares the directories once: mounts the tmpfs if it is needed, and removes the files that no container uses.
    async fn prepare_directories(&self, needed: bool) -> Result<(), RuntimeError> {
        // The session knows the directory of the engine.
        self.session().await?;
        if !needed && self.files.is_empty() {
            return Ok(());
        }
        let prepare = async {
            let directory = Arc::clone(&self.files.directory);
            blocking("keep files in memory", move || ensure_tmpfs(&directory)).await?;
            let _lock = self.files.lock(fs::File::lock).await?;
            let used = self.used_directories().await?;
            let directories: Vec<_> = self.files.directories().map(Path::to_owned).collect();
            blocking("look for files of containers", move || {
                for directory in directories {
                    // Containers reach their files through bind mounts, not through this directory.
                    jaco_durable::create_private_directory(&directory)?;
                    for entry in fs::read_dir(&directory)? {
                        let found = entry?.path();
                        if !used.contains(&found) {
                            discard(&found);
                        }
                    }
                }
                Ok(())
            })
            .await
        };
        self.files.ready.get_or_try_init(|| prepare).await.copied()
    }

    /// Returns the directories that any container of the engine uses.
    async fn used_directories(&self) -> Result<Vec<PathBuf>, RuntimeError> {
        let options = bollard::query_parameters::ListContainersOptionsBuilder::default().all(true);
        let all = self.client().await?.list_containers(Some(options.build())).await;
        let all = all.engine(self, "list")?;
        let mounts = all.into_iter().flat_map(|c| c.mounts.unwrap_or_default());
        let used = mounts.filter_map(|m| self.files.container_directory(m.source?.as_ref()));
        Ok(used.collect())
    }
}

/// Runs file operations on a thread where they may block.
async fn blocking<T: Send + 'static>(
    operation: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, RuntimeError> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
    done.flatten().map_err(|source| RuntimeError::Files { operation, source })
}

/// Streams a tar archive of one file, which a container may have grown to any size.
fn archive_file(source: &Path, name: &Path) -> io::Result<TarStream> {
    const BLOCK_BYTES: u64 = 512;
    let file = fs::File::open(source)?;
    let metadata = file.metadata()?;
    let mut header = tar::Header::new_gnu();
    let mut start = tar::Builder::new(Vec::new());
    header.set_metadata(&metadata);
    start.append_data(&mut header, name, io::empty())?;
    let size = metadata.len();
    // Two empty blocks end an archive.
    let padding = size.next_multiple_of(BLOCK_BYTES) - size + 2 * BLOCK_BYTES;
    let archive = io::Cursor::new(start.get_ref().clone())
        .chain(tokio::fs::File::from_std(file).take(size))
        .chain(tokio::io::repeat(0).take(padding));
    Ok(ReaderStream::new(archive)
        .map_err(|source| RuntimeError::Files { operation: READ_FILE, source })
        .boxed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_streamed_archive_equals_one_built_in_memory() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().join("file");
        let name = PathBuf::from("n".repeat(120));
        for size in [0, 1, 512, 100_001] {
            fs::write(&source, vec![7; size]).unwrap();
            let mut expected = tar::Builder::new(Vec::new());
            expected.append_path_with_name(&source, &name).unwrap();
            let pieces: Vec<_> = archive_file(&source, &name).unwrap().try_collect().await.unwrap();
            assert!(pieces.concat() == expected.into_inner().unwrap(), "{size} bytes");
        }
    }
}
