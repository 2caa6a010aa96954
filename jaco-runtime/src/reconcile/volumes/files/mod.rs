//! Delivers sent files and directories into their volumes, and finds out whether containers have
//! written to them.
//!
//! A sent file or directory follows the client until a container has written to it; from then on it
//! is data. Containers control these trees, so all access goes through `handle`. Volumes whose
//! directory this process cannot write are left to `fill` and to the engine's copies of files.

mod archive;
mod container_copies;
mod delivery;
mod directory;
mod disk_usage;
mod file;
mod fingerprint;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzzing;
mod handle;
mod mount_points;
mod records;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt, io,
    panic::RefUnwindSafe,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::{Duration, Instant},
};

use super::pause::PauseError;
use jaco_model::{
    model::{ContainerSpec, FILE_VOLUME_PREFIX, Timestamp},
    sync::LockExt as _,
};
use rustix::fs::{Access, access};
use tokio::sync::OwnedMutexGuard;

use crate::{
    container::{Container, EngineVolume, ImageRef, RuntimeError},
    reconcile::{engine::SharedEngine, marks},
};
use archive::SentTree;
pub(in crate::reconcile) use delivery::add_mount_points_to_copies;
use directory::DirectoryVolume;
use file::{FileVolume, VerifiedVersions};
use handle::DirectoryHandle;
use records::RecordStore;

/// Time limit for measuring a volume.
const SIZE_TIMEOUT: Duration = Duration::from_secs(3);

/// Inspects the files in the volumes of a node, and prepares their transfer.
pub struct VolumeFiles {
    pub(in crate::reconcile) engine: Arc<SharedEngine>,
}

/// It shares the engine with the workers of replicas, and the agent replaces a worker that panics.
/// A panic therefore breaks nothing here either.
impl RefUnwindSafe for VolumeFiles {}

impl fmt::Debug for VolumeFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VolumeFiles").finish_non_exhaustive()
    }
}

impl VolumeFiles {
    pub(in crate::reconcile) fn new(engine: Arc<SharedEngine>) -> Self {
        Self { engine }
    }

    /// Returns whether a container has written to the volume of a sent file or directory.
    ///
    /// `sent` is the tar archive that the current revision has for a directory. It identifies a
    /// volume that an earlier release has filled. A volume that does not exist is not written. If
    /// the node cannot access the files of a volume, a directory counts as written, and a file does
    /// not.
    ///
    /// # Errors
    /// Returns the error of the engine, or [`RuntimeError::Files`] if the volume or the archive
    /// cannot be read.
    pub async fn is_written(
        &self,
        volume: &str,
        sent: Option<&[u8]>,
    ) -> Result<bool, RuntimeError> {
        let engine = &self.engine;
        let mut cache = engine.deliveries.lock(volume).await;
        if is_file_volume(volume) {
            return engine.is_file_written(volume, &mut cache).await;
        }

        if engine.runtime.volume(volume).await?.is_none() || engine.fills.has_begun(volume)? {
            return Ok(false);
        }
        let Some(path) = engine.find_writable_path(volume).await? else { return Ok(true) };

        let mount_points = &engine.list_assigned_mount_points(volume);
        access_files("inspect a volume", || {
            let root = DirectoryHandle::open(&path)?;
            let fingerprints = &engine.deliveries.fingerprints;
            let sent = sent.map(SentTree::from_archive).transpose()?;
            DirectoryVolume { name: volume, root, fingerprints, mount_points }
                .is_written(sent.as_ref())
        })
    }

    /// Runs `work` between the hooks of the containers that write to these volumes or host paths.
    /// With a `limit`, they are frozen meanwhile, but never longer than that. Returns the length of
    /// the pause with the result.
    ///
    /// # Errors
    /// Fails unless the writers stayed frozen until the work was done, and all hooks succeeded.
    pub async fn pause_writers<T>(
        &self,
        locations: Vec<String>,
        limit: Option<Duration>,
        work: impl Future<Output = T>,
    ) -> Result<(T, Duration), PauseError> {
        self.engine.pause_writers(locations, limit, work).await
    }

    /// Lists the running containers that write to these volumes or host paths.
    ///
    /// # Errors
    /// [`PauseError::ForeignWriter`], or the error of the engine.
    pub async fn list_writers(&self, locations: &[String]) -> Result<Vec<Container>, PauseError> {
        self.engine.list_writers(locations).await
    }

    /// Returns whether the agent is starting a container that writes to these volumes or host paths.
    #[doc(hidden)]
    #[must_use]
    pub fn is_writer_starting(&self, locations: &[String]) -> bool {
        self.engine.is_writer_starting(locations)
    }

    /// Fetches the images of a container whose volumes are about to arrive.
    ///
    /// # Errors
    /// The error of the engine or the registry.
    pub async fn fetch_images(
        &self,
        spec: &ContainerSpec,
        now: Timestamp,
    ) -> Result<(), RuntimeError> {
        for image in ImageRef::all(spec) {
            self.engine.fetch(&image, spec.pull_policy, now).await?;
        }
        Ok(())
    }

    /// Returns the disk usage of an engine volume or an absolute host path, in bytes.
    ///
    /// Returns `None` if the usage is unknown or takes more than three seconds to measure. Follows
    /// no links, and stays on one file system.
    pub async fn size(&self, location: &str) -> Option<u64> {
        let deadline = Instant::now() + SIZE_TIMEOUT;
        let measure = async {
            let path = if location.starts_with('/') {
                PathBuf::from(location)
            } else {
                let volumes = self.engine.list_volumes().await.ok()?;
                volumes.into_iter().find(|volume| volume.name == location)?.path?
            };
            tokio::task::spawn_blocking(move || disk_usage::measure(&path, deadline)).await.ok()?
        };
        // The walk stops by itself, unless a network file system hangs.
        tokio::time::timeout(SIZE_TIMEOUT, measure).await.ok()?
    }
}

/// Returns whether a volume holds a sent file.
pub(in crate::reconcile) fn is_file_volume(name: &str) -> bool {
    name.starts_with(FILE_VOLUME_PREFIX)
}

/// Runs file operations that may block.
fn access_files<T>(
    operation: &'static str,
    work: impl FnOnce() -> io::Result<T>,
) -> Result<T, RuntimeError> {
    marks::blocking(work).map_err(|source| RuntimeError::Files { operation, source })
}

/// The results that make repeated checks of a file volume cheap.
#[derive(Debug, Default)]
struct FileVolumeCache {
    path: Option<PathBuf>,
    verified: VerifiedVersions,
}

/// The state of the deliveries of a node.
#[derive(Debug)]
pub(in crate::reconcile) struct DeliveryState {
    /// One lock per volume, because replicas share volumes.
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<FileVolumeCache>>>>,
    /// The fingerprints of directory volumes, by name.
    fingerprints: RecordStore,
    /// The sent files that containers may change, by replica.
    copies: RecordStore,
    /// False once the engine was found to have no file volumes, until the agent creates one.
    may_have_file_volumes: AtomicBool,
    /// True once a new file volume had no directory that this process can write.
    lacks_paths: AtomicBool,
}

impl DeliveryState {
    /// Stores the records below this directory of the agent.
    pub(in crate::reconcile) fn new(directory: Option<&Path>) -> Self {
        Self {
            locks: Mutex::default(),
            fingerprints: RecordStore::new(directory.map(|d| d.join("deliveries"))),
            copies: RecordStore::new(directory.map(|d| d.join("copies"))),
            may_have_file_volumes: true.into(),
            lacks_paths: false.into(),
        }
    }

    async fn lock(&self, volume: &str) -> OwnedMutexGuard<FileVolumeCache> {
        let lock = Arc::clone(self.locks.lock_anyway().entry(volume.to_owned()).or_default());
        lock.lock_owned().await
    }

    /// Removes the records of a volume that no longer exists.
    pub(in crate::reconcile) fn forget(&self, volume: &str) -> Result<(), RuntimeError> {
        let mut locks = self.locks.lock_anyway();
        locks.retain(|name, lock| name != volume || Arc::strong_count(lock) > 1);
        drop(locks);
        access_files("remove the fingerprint of a volume", || self.fingerprints.remove(volume))
    }
}

/// Returns the directory of a volume if this process can write it. The daemon's sandbox may make it
/// read-only.
fn into_writable_path(volume: EngineVolume) -> Option<PathBuf> {
    volume.path.filter(|path| access(path, Access::WRITE_OK).is_ok())
}

impl SharedEngine {
    /// Lists the volumes of the engine. Empty if the engine cannot list them.
    async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        match self.runtime.volumes().await {
            Err(RuntimeError::Unsupported { .. }) => Ok(Vec::new()),
            listed => listed,
        }
    }

    async fn find_writable_path(&self, volume: &str) -> Result<Option<PathBuf>, RuntimeError> {
        let found = self.list_volumes().await?.into_iter().find(|found| found.name == volume);
        Ok(found.and_then(into_writable_path))
    }

    async fn is_file_written(
        &self,
        volume: &str,
        cache: &mut FileVolumeCache,
    ) -> Result<bool, RuntimeError> {
        if !cache.path.as_ref().is_some_and(|path| path.is_dir()) {
            *cache = FileVolumeCache::default();
            if self.runtime.volume(volume).await?.is_some() {
                cache.path = self.find_writable_path(volume).await?;
            }
        }

        let Some(path) = &cache.path else { return Ok(false) };
        access_files("inspect a volume", || {
            FileVolume(DirectoryHandle::open(path)?).detect_write(&mut cache.verified)
        })
    }
}
