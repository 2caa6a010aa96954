//! Fills new volumes with directories that were sent with the manifest.
//!
//! This is the fallback for volumes that `volume_files` does not deliver to: it copies through the engine.
//!
//! A volume with content is not changed. If the daemon stops while it fills a volume, the next one fills it again: a
//! file marks the volumes that are being filled.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use futures::StreamExt as _;
use jaco_model::model::{AssignedFile, ContainerSpec, MountSource};

use super::{engine::SharedEngine, marks};
use crate::container::{ContainerRuntime, RuntimeError};

/// This part of an archive is enough to see whether a directory has entries.
const MIN_ARCHIVE_BYTES: usize = 8 << 10;

/// The volumes that are being filled.
#[derive(Debug)]
pub(crate) struct VolumeFills {
    /// Absent when the marks are not kept across restarts.
    directory: Option<Arc<Path>>,
    /// Locked while a volume is filled, because replicas share volumes.
    filling: tokio::sync::Mutex<()>,
}

impl VolumeFills {
    /// Stores the marks below this directory of the agent.
    pub(crate) fn at(directory: Option<PathBuf>) -> Self {
        let directory = directory.map(|directory| directory.join("fills").into());
        Self { directory, filling: tokio::sync::Mutex::default() }
    }

    pub(super) fn has_begun(&self, volume: &str) -> Result<bool, RuntimeError> {
        let Some(directory) = &self.directory else { return Ok(false) };
        let operation = "find out whether a volume is completely filled";
        let found = directory.join(volume).try_exists();
        found.map_err(|source| RuntimeError::Files { operation, source })
    }

    fn begin(&self, volume: &str) -> io::Result<()> {
        match &self.directory {
            Some(directory) => marks::blocking(|| marks::write(directory, volume, "")),
            None => Ok(()),
        }
    }

    fn end(&self, volume: &str) -> io::Result<()> {
        match &self.directory {
            Some(directory) => marks::blocking(|| fs::remove_file(directory.join(volume))),
            None => Ok(()),
        }
    }
}

/// Finds the volumes of a container that begin with a directory of its manifest, by name.
fn initial_contents<'a>(
    spec: &'a ContainerSpec,
    files: &'a [AssignedFile],
) -> BTreeMap<&'a str, &'a AssignedFile> {
    let find = |mount: &'a jaco_model::model::Mount| match &mount.source {
        MountSource::Volume { name, subpath: None, .. } if !name.is_empty() => {
            let file = files.iter().find(|f| f.is_directory() && f.target == mount.target)?;
            Some((name.as_str(), file))
        }
        _ => None,
    };
    spec.mounts.iter().filter_map(find).collect()
}

/// Stops the engine from copying content of the image into volumes that begin with a directory of the manifest.
pub(super) fn disable_image_copy(spec: &mut ContainerSpec, files: &[AssignedFile]) {
    for mount in &mut spec.mounts {
        if let MountSource::Volume { nocopy, .. } = &mut mount.source {
            *nocopy |= files.iter().any(|f| f.is_directory() && f.target == mount.target);
        }
    }
}

impl SharedEngine {
    /// Fills the new volumes of a container that was not started yet, except those that were `delivered` to.
    pub(super) async fn fill_volumes(
        &self,
        id: &str,
        spec: &ContainerSpec,
        files: &[AssignedFile],
        delivered: &BTreeSet<String>,
    ) -> Result<(), RuntimeError> {
        for (volume, file) in initial_contents(spec, files) {
            if delivered.contains(volume) {
                continue;
            }
            let _guard = self.fills.filling.lock().await;
            if !self.fills.has_begun(volume)? && !is_empty(&*self.runtime, id, &file.target).await?
            {
                continue;
            }
            let failed = |source| RuntimeError::Files { operation: "fill a volume", source };
            self.fills.begin(volume).map_err(failed)?;
            let archive = Bytes::copy_from_slice(&file.content.0);
            let archive = futures::stream::once(async { Ok(archive) }).boxed();
            self.runtime.copy_in(id, &file.target, archive).await?;
            self.fills.end(volume).map_err(failed)?;
            tracing::info!(volume, "filled a new volume from its manifest");
        }
        Ok(())
    }
}

/// Returns true when a directory of a container has no entries.
async fn is_empty(
    runtime: &dyn ContainerRuntime,
    id: &str,
    path: &str,
) -> Result<bool, RuntimeError> {
    let mut pieces = runtime.copy_out(id, path).await?;
    let mut archive = Vec::new();
    while archive.len() < MIN_ARCHIVE_BYTES
        && let Some(piece) = pieces.next().await
    {
        archive.extend_from_slice(&piece?);
    }
    // The first entry is the directory itself. An entry that is cut off counts as well.
    let entries = tar::Archive::new(archive.as_slice()).entries().map(|all| all.take(2).count());
    Ok(entries.unwrap_or_default() < 2)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{FileContent, Mount};

    use super::*;
    use crate::{
        container::ContainerRequest,
        reconcile::engine::SharedEngine,
        testing::{FakeRuntime, sample},
    };

    fn directory(target: &str, file: &str) -> AssignedFile {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        tar.append_data(&mut header, "./", &[][..]).unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(5);
        tar.append_data(&mut header, file, &b"first"[..]).unwrap();
        let content = FileContent(tar.into_inner().unwrap().into());
        let mode = 0o755 | AssignedFile::DIRECTORY;
        AssignedFile { target: target.to_owned(), content, uid: 0, gid: 0, mode }
    }

    #[tokio::test]
    async fn a_volume_is_filled_once_and_again_only_after_a_crash() {
        let scratch = tempfile::tempdir().unwrap();
        let fake = FakeRuntime::new();
        fake.add_image("db:1");
        let (_, assignment) = tokio::sync::watch::channel(None);
        let credentials = Arc::new(crate::container::NoCredentials);
        let runtime = Arc::new(fake.clone());
        let engine =
            SharedEngine::new(runtime, credentials, assignment, Some(scratch.path().to_owned()));
        let mut spec = sample::spec("db:1");
        spec.mounts = vec![Mount::volume("jaco_shop_dir.data", "/data")];
        let request = ContainerRequest {
            name: "db".to_owned(),
            labels: Default::default(),
            spec: Arc::new(spec.clone()),
            networks: Vec::new(),
            files: Vec::new(),
            lead: None,
        };
        let id = fake.create(&request).await.unwrap();
        let there = async |name: &str| fake.path(&id, &format!("/data/{name}")).await.is_ok();
        engine.fill_volumes(&id, &spec, &[directory("/data", "one")], &[].into()).await.unwrap();
        assert!(there("one").await);
        engine.fill_volumes(&id, &spec, &[directory("/data", "two")], &[].into()).await.unwrap();
        assert!(!there("two").await, "it holds data by now");
        engine.fills.begin("jaco_shop_dir.data").unwrap();
        engine.fill_volumes(&id, &spec, &[directory("/data", "two")], &[].into()).await.unwrap();
        assert!(there("two").await && !engine.fills.has_begun("jaco_shop_dir.data").unwrap());

        let marks = scratch.path().join("fills");
        fs::remove_dir(&marks).unwrap();
        fs::write(&marks, "").unwrap();
        let files = [directory("/data", "three")];
        let filled = engine.fill_volumes(&id, &spec, &files, &[].into()).await;
        filled.expect_err("the volume may be half filled");
    }
}
