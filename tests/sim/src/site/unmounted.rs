//! Boots a host without the disk of its data, and mounts that disk again.

use std::{fs, path::PathBuf};

use jaco_runtime::{
    ContainerRuntime as _,
    container::{EngineVolume, VolumeRequest, label},
};

use super::{Site, is_foreign};
use crate::scenario::Deployment;

/// The directory of a host in which its operators keep their projects.
pub(super) const PROJECTS: &str = "projects";

impl Site {
    pub(crate) fn has_unmounted_disk(&self) -> bool {
        !self.unmounted.is_empty()
    }

    /// Returns the directory with the files that a host does not see.
    pub(crate) fn locate_unmounted(&self, at: usize) -> PathBuf {
        self.locate_host(at).with_extension("unmounted")
    }

    /// Takes the disk away from a host that is switched off. The mount points of its projects stay.
    pub async fn unmount_disk(&mut self, at: usize) {
        let host = self.locate_host(at);
        let hidden = self.locate_unmounted(at);
        fs::create_dir_all(&host).expect("the scratch directory has room");
        fs::rename(&host, &hidden).expect("the disk is mounted");
        fs::create_dir(&host).expect("the scratch directory has room");
        for project in fs::read_dir(hidden.join(PROJECTS)).into_iter().flatten().flatten() {
            let mount_point = host.join(PROJECTS).join(project.file_name()).join("data");
            fs::create_dir_all(mount_point).expect("the scratch directory has room");
        }

        let volumes = self.clear_engine(at).await;
        self.unmounted.insert(at, volumes);
    }

    /// Gives a host that is switched off its disk back, which hides whatever it has written since.
    pub async fn mount_disk(&mut self, at: usize) {
        let Some(volumes) = self.unmounted.remove(&at) else { return };
        self.clear_engine(at).await;
        for EngineVolume { name, labels, .. } in volumes {
            let request = VolumeRequest { name, labels, ..VolumeRequest::default() };
            let created = self.cluster.host(at).engine().create_volume(&request).await;
            created.expect("an engine in memory creates it");
        }

        fs::remove_dir_all(self.locate_host(at)).expect("the directory exists");
        fs::rename(self.locate_unmounted(at), self.locate_host(at))
            .expect("the disk was unmounted");
    }

    /// Removes containers and volumes from an engine, and returns the volumes. Those of a scenario
    /// have no files, and stay.
    async fn clear_engine(&self, at: usize) -> Vec<EngineVolume> {
        let engine = self.cluster.host(at).engine();
        let is_of_scenario =
            |name: Option<&String>| name.is_some_and(|name| Deployment::exists(name));
        for container in engine.containers().iter().filter(|container| !is_foreign(container)) {
            if !is_of_scenario(container.labels.get(label::DEPLOYMENT)) {
                engine.remove_behind(&container.id);
            }
        }

        let mut removed = Vec::new();
        for volume in engine.volumes().await.expect("the engine has restarted") {
            let is_kept = is_of_scenario(volume.labels.get(label::DEPLOYMENT));
            if !is_kept && engine.remove_volume(&volume.name).await.is_ok() {
                removed.push(volume);
            }
        }
        removed
    }
}
