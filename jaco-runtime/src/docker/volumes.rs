//! Lists the volumes of the Docker engine and the containers that write to them.

use std::path::PathBuf;

use bollard::{
    models::{ContainerSummary, MountPoint, Volume},
    query_parameters::{ListContainersOptionsBuilder, ListVolumesOptions},
};

use super::{DockerRuntime, containers::bare, error::EngineResult as _};
use crate::container::{ContainerMounts, EngineVolume, RuntimeError};

impl DockerRuntime {
    pub(super) async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        let listed = self.client().await?.list_volumes(None::<ListVolumesOptions>).await;
        let volumes = listed.engine(self, "list volumes")?.volumes.unwrap_or_default();
        Ok(volumes.into_iter().map(describe_volume).collect())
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

fn describe_volume(found: Volume) -> EngineVolume {
    let mut volume = EngineVolume {
        name: found.name,
        labels: found.labels.into_iter().collect(),
        driver: found.driver,
        options: found.options.into_iter().collect(),
        path: None,
        lineage_file: None,
    };

    let directory = PathBuf::from(found.mountpoint);
    if volume.is_plain_directory() && directory.is_dir() {
        // The engine gives each volume a directory with `_data` in it, and removes that as a whole.
        if directory.ends_with("_data") {
            volume.lineage_file = Some(directory.with_file_name("jaco-lineage"));
        }
        volume.path = Some(directory);
    }
    volume
}
