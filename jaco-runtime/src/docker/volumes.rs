//! Lists and removes the volumes of the Docker engine, and lists the containers that write to them.

use std::{
    io,
    path::{Path, PathBuf},
};

use bollard::{
    models::{ContainerSummary, MountPoint, Volume},
    query_parameters::{ListContainersOptionsBuilder, ListVolumesOptions, RemoveVolumeOptions},
};
use tokio::task::spawn_blocking;

use super::{DockerRuntime, containers::bare, error::EngineResult as _};
use crate::container::{ContainerMounts, EngineVolume, RuntimeError};

impl DockerRuntime {
    pub(super) async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        let listed = self.client().await?.list_volumes(None::<ListVolumesOptions>).await;
        let volumes = listed.engine(self, "list volumes")?.volumes.unwrap_or_default();
        Ok(volumes.into_iter().map(describe_volume).collect())
    }

    /// Removes a volume durably, if this process can reach the engine's files.
    pub(super) async fn drop_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let volume = client.inspect_volume(name).await.engine(self, "volume")?;
        let removal = client.remove_volume(name, None::<RemoveVolumeOptions>);
        removal.await.engine(self, "remove volume")?;

        // The engine flushes the removal of the labels, but not of the directory. After a power cut,
        // the volume would return, and look like one that JACO has not created.
        let Some(parent) = locate_parent(&volume).map(Path::to_owned) else { return Ok(()) };
        let flush = spawn_blocking(move || jaco_durable::flush_directory(&parent)).await;
        if let Err(error) = flush.unwrap_or_else(|panic| Err(io::Error::other(panic)))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(volume = name, %error, "a removed volume may return after a power cut");
        }
        Ok(())
    }

    pub(super) async fn list_running_mounts(&self) -> Result<Vec<ContainerMounts>, RuntimeError> {
        // Without `all`, the engine lists the containers that run, are paused or restart.
        let options = ListContainersOptionsBuilder::default().build();
        let listed = self.client().await?.list_containers(Some(options)).await;
        let describe = |container: ContainerSummary| {
            let name = container.names.into_iter().flatten().next().unwrap_or_default();
            let labels = container.labels.unwrap_or_default().into_iter().collect();
            let mounts = container.mounts.into_iter().flatten();
            let mounts: Vec<_> = mounts.filter_map(|mount| self.locate_mount(mount)).collect();
            ContainerMounts::from_mounts(bare(&name), labels, &mounts)
        };
        Ok(listed.engine(self, "list")?.into_iter().map(describe).collect())
    }

    /// Returns the volume name or host path of a mount, and whether it is writable. Leaves out the
    /// copies of files that this driver makes for one container.
    fn locate_mount(&self, mount: MountPoint) -> Option<(String, bool)> {
        let location = match mount.typ.as_deref()? {
            "volume" => mount.name?,
            "bind" => mount
                .source
                .filter(|path| self.files.container_directory(path.as_ref()).is_none())?,
            _ => return None,
        };
        Some((location, mount.rw.unwrap_or_default()))
    }
}

/// Returns the directory in which the engine keeps the directory of a local volume.
fn locate_parent(volume: &Volume) -> Option<&Path> {
    let data = Path::new(&volume.mountpoint);
    if volume.driver != "local" || !data.ends_with("_data") {
        return None;
    }
    data.parent()?.parent()
}

fn describe_volume(found: Volume) -> EngineVolume {
    let mut volume = EngineVolume {
        name: found.name,
        labels: found.labels.into_iter().collect(),
        driver: found.driver,
        options: found.options.into_iter().collect(),
        path: None,
        lineage_file: None,
        is_out_of_reach: false,
    };

    let directory = PathBuf::from(found.mountpoint);
    if volume.is_plain_directory() && directory.is_dir() {
        // The engine gives each volume a directory with `_data` in it, and removes that as a whole.
        if directory.ends_with("_data") {
            volume.lineage_file = Some(directory.with_file_name("jaco-lineage"));
        }
        volume.path = Some(directory);
    }
    volume.is_out_of_reach = volume.is_plain_directory() && volume.path.is_none();
    volume
}
