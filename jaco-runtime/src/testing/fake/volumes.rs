//! Volumes of the engine in memory, which may have real directories.

use std::{
    fs,
    path::{Path, PathBuf},
};

use jaco_model::model::{DiskFault, Mount, MountSource};

use super::{FakeRuntime, world::FakeWorld};
use crate::container::{ContainerMounts, DiskSpace, EngineVolume, RuntimeError, VolumeRequest};

impl FakeRuntime {
    /// Gives each volume that is created from now on a real directory below this one, named like the volume. Containers do
    /// not see these files: a test writes them in a container's place.
    pub fn keep_volumes_in(&self, directory: &Path) -> &Self {
        self.lock().volume_directory = Some(directory.to_owned());
        self
    }
    /// Sets the space that the engine reports for the disk of its volumes. Writes still succeed.
    #[doc(hidden)]
    pub fn set_volume_disk(&self, space: DiskSpace) -> &Self {
        self.lock().volume_disk = Some(space);
        self
    }
    /// Sets the fault that the engine reports for its disks. Writes still succeed.
    #[doc(hidden)]
    pub fn set_disk_fault(&self, fault: Option<DiskFault>) -> &Self {
        self.lock().disk_fault = fault;
        self
    }
    /// Takes the labels from a volume, like an engine that has found only its directory.
    #[doc(hidden)]
    pub fn forget_volume_labels(&self, name: &str) -> &Self {
        if let Some(volume) = self.lock().volumes.get_mut(name) {
            volume.labels.clear();
        }
        self
    }
    /// Returns the mounts that a container was created with. `id` is an id or a name.
    #[must_use]
    pub fn mounts(&self, id: &str) -> Vec<Mount> {
        self.lock().find_mut(id).map(|fake| fake.request.spec.mounts.clone()).unwrap_or_default()
    }
    /// Sets whether the engine reports that it can mount a subpath of a volume. It does by default.
    pub fn support_subpaths(&self, is_supported: bool) -> &Self {
        self.lock().mounts_subpaths = is_supported;
        self
    }
}

impl FakeWorld {
    /// Creates a volume unless it exists.
    pub(super) fn add_volume(&mut self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        if self.volumes.contains_key(&request.name) {
            return Ok(());
        }
        let mut volume = EngineVolume {
            name: request.name.clone(),
            labels: request.labels.clone(),
            driver: if request.driver.is_empty() { "local" } else { &request.driver }.to_owned(),
            options: request.driver_opts.clone(),
            path: None,
            lineage_file: None,
            is_out_of_reach: false,
        };
        let directory = self.volume_directory.as_ref().filter(|_| volume.is_plain_directory());
        volume.path = directory.map(|directory| directory.join(&request.name));
        volume.lineage_file =
            directory.map(|directory| directory.join(format!(".{}.lineage", request.name)));
        let created = volume.path.iter().try_for_each(fs::create_dir_all);
        created.map_err(|source| RuntimeError::Files { operation: "create a volume", source })?;
        self.volumes.insert(request.name.clone(), volume);
        Ok(())
    }

    /// Lists the volumes. Those whose directories a test has taken away are out of reach.
    pub(super) fn list_volumes(&self) -> Vec<EngineVolume> {
        let describe = |volume: &EngineVolume| match &volume.path {
            Some(path) if !path.is_dir() => EngineVolume {
                path: None,
                lineage_file: None,
                is_out_of_reach: true,
                ..volume.clone()
            },
            _ => volume.clone(),
        };
        self.volumes.values().map(describe).collect()
    }

    /// Creates the missing sources of bind mounts, in memory.
    pub(super) fn add_host_directories(&mut self, mounts: &[Mount]) {
        for mount in mounts {
            if let MountSource::Bind { path, create: true, .. } = &mount.source
                && !Path::new(path).exists()
            {
                self.host_directories.insert(path.clone());
            }
        }
    }

    /// Removes a volume with its directory. Returns whether it existed.
    pub(super) fn delete_volume(&mut self, name: &str) -> bool {
        let Some(volume) = self.volumes.remove(name) else { return false };
        // The test may have removed its directory already.
        let _ = volume.path.map(fs::remove_dir_all::<PathBuf>);
        let _ = volume.lineage_file.map(fs::remove_file::<PathBuf>);
        true
    }

    /// Returns the data that the running containers may change.
    pub(super) fn running_mounts(&self) -> Vec<ContainerMounts> {
        let locate = |mount: &Mount| match &mount.source {
            MountSource::Volume { name, .. } => Some((name.clone(), !mount.read_only)),
            MountSource::Bind { path, .. } if mount.as_content().is_none() => {
                Some((path.clone(), !mount.read_only))
            }
            _ => None,
        };
        let alive = self.containers.values().filter(|fake| fake.seen.status.is_alive());
        alive
            .map(|fake| {
                let mounts: Vec<_> = fake.request.spec.mounts.iter().filter_map(locate).collect();
                let name = fake.seen.name.clone();
                let labels = fake.seen.labels.clone();
                ContainerMounts::from_mounts(name, labels, &mounts)
            })
            .collect()
    }
}
