//! Lists the volumes of this node for the cluster.

use std::{collections::BTreeMap, fs, io, path::Path, sync::Arc};

use futures::future::join_all;
use jaco_control::{
    admission::{ForeignContainer, FoundVolume, NodeInventory, VolumeCreator, VolumeQuery},
    contents::ContentStore,
    rpc::{Membership, VolumeData},
};
use jaco_model::model::{
    COPIES_VOLUME_PREFIX, DeploymentName, FILE_VOLUME_PREFIX, Lineage, StorageName,
};
use jaco_runtime::{
    container::{
        ContainerMounts, ContainerRuntime, DiskSpace, EngineVolume, Labels, RuntimeError,
        identify_directory, label,
    },
    reconcile::VolumeFiles,
};
use jaco_state::state::{DataHistory, State, VolumeRecord, is_host_path};

use crate::node::transfers::mark_file::{Mark, locate_directory_mark};

/// The label with the project of a container or a volume of Docker Compose.
const COMPOSE_PROJECT: &str = "com.docker.compose.project";

/// The files that PostgreSQL, MySQL and MongoDB keep in their data directories.
const DATABASE_FILES: [&str; 3] = ["PG_VERSION", "ibdata1", "WiredTiger"];
/// A volume with more entries is not just the parent of a data directory.
const MAX_SEARCHED_ENTRIES: usize = 16;

/// Returns whether a directory or one of its children is the data directory of a database.
fn has_database_files(volume: &Path) -> bool {
    let is_database = |directory: &Path| {
        DATABASE_FILES.iter().any(|file| directory.join(file).symlink_metadata().is_ok())
    };

    // A container controls the directory, so links are not followed.
    let entries = fs::read_dir(volume).into_iter().flatten().flatten().take(MAX_SEARCHED_ENTRIES);
    let mut children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    is_database(volume) || children.any(|child| is_database(&child.path()))
}

/// Returns whether a directory has more than a new file system or a fresh checkout would have.
pub(in crate::node) fn has_files(directory: &str) -> io::Result<bool> {
    let is_placeholder =
        |name: &str| name.starts_with('.') || name.starts_with("README") || name == "lost+found";
    let mut entries = fs::read_dir(directory)?.flatten();
    Ok(entries.any(|entry| !is_placeholder(&entry.file_name().to_string_lossy())))
}

/// The volumes of a member.
pub(crate) struct NodeVolumes {
    pub(crate) membership: Arc<Membership>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) files: Arc<VolumeFiles>,
    pub(crate) contents: Arc<ContentStore>,
    pub(crate) transfers: Arc<dyn VolumeData>,
}

impl NodeVolumes {
    /// Lists the volumes of the engine and the recorded host paths, with the facts that a query
    /// asks for.
    pub(crate) async fn take_inventory(
        &self,
        query: &VolumeQuery,
    ) -> Result<NodeInventory, RuntimeError> {
        let state = self.membership.state.newest();
        let mut inventory = NodeInventory::default();
        inventory.mounts_subpaths = self.runtime.mounts_subpaths();
        let disk = self.runtime.volume_disk().await.ok().flatten();
        inventory.is_out_of_space = disk.is_some_and(DiskSpace::is_exhausted);

        let is_recorded =
            |name: &str| state.volume_record(&name.into(), self.membership.id).is_some();
        let volumes = self.runtime.volumes().await?;
        if let Some(deployment) = &query.deployment {
            inventory.left_data = self.list_left_data(&state, deployment, &volumes);
        }
        for volume in volumes {
            if is_recorded(&volume.name) || !has_random_name(&volume.name) {
                let found = self.describe(&state, &volume, query.deployment.as_ref()).await;
                inventory.volumes.insert(volume.name.into(), found);
            }
        }

        // The data of a recorded host path is in the volume or the directory that its record names.
        for volume in state.volumes() {
            if volume.node != self.membership.id || !is_host_path(&volume.name) {
                continue;
            }
            let location = self.locate(&volume.name);
            if let Some(found) = inventory.volumes.remove(location.as_str()) {
                inventory.volumes.insert(volume.name.clone(), found);
            } else if location.starts_with('/') && self.runtime.has_host_path(&location).await? {
                let record = state.volume_record(&volume.name, volume.node);
                let is_other_data = record.is_some_and(|record| is_other_data(record, None));
                inventory.volumes.insert(
                    volume.name.clone(),
                    FoundVolume { is_other_data, ..FoundVolume::default() },
                );
            }
        }

        if query.measure {
            let recorded = inventory.volumes.iter_mut().filter(|(name, _)| is_recorded(name));
            join_all(recorded.map(|(name, found)| async {
                found.size_bytes = self.files.size(&self.locate(name)).await
            }))
            .await;
        }
        if query.deployment.is_some() {
            inventory.foreign_containers = self.list_foreign_containers(&inventory).await?;
        }
        Ok(inventory)
    }

    /// Lists the data that `delete --volumes` has left in place: external volumes, and the
    /// directories of a deployment that still have files.
    fn list_left_data(
        &self,
        state: &State,
        deployment: &DeploymentName,
        volumes: &[EngineVolume],
    ) -> BTreeMap<StorageName, Lineage> {
        let find = |name: &str| volumes.iter().find(|volume| volume.name == name);
        let store = find(&format!("{COPIES_VOLUME_PREFIX}{}", self.membership.cluster));
        let locate_mark = |DataHistory { volume, location, .. }: &DataHistory| {
            if !location.starts_with('/') {
                return find(location)?.lineage_file.clone();
            }
            let is_left = volume.deployment == *deployment && has_files(location).ok()?;
            let store = store.filter(|_| is_left)?.path.as_ref()?;
            Some(locate_directory_mark(store, &volume.name))
        };

        let left = state.data_histories().filter(|history| {
            history.node == self.membership.name
                && !history.is_forgotten
                && state.volume(&history.volume.name).is_none()
                && state.find_last_history(&history.volume.name) == Some(history)
        });
        let describe = |history: &DataHistory| {
            let mark = Mark::read(&locate_mark(history)?).ok()??;
            (mark.lineage.id == history.lineage)
                .then(|| (history.volume.name.clone(), mark.lineage))
        };
        left.filter_map(describe).collect()
    }

    /// Describes a volume. Looks into it if it holds a sent file or directory of the `applied`
    /// deployment.
    async fn describe(
        &self,
        state: &State,
        volume: &EngineVolume,
        applied: Option<&DeploymentName>,
    ) -> FoundVolume {
        let mut own =
            state.volume_records().filter(|record| record.volume.node == self.membership.id);
        let located = own.find(|record| record.location() == volume.name);
        let mut found = FoundVolume {
            creator: self.identify_creator(&volume.labels),
            driver: volume.driver.clone(),
            options: volume.options.clone(),
            is_other_data: located.is_some_and(|record| is_other_data(record, Some(volume))),
            is_out_of_reach: volume.is_out_of_reach,
            ..FoundVolume::default()
        };
        let Some(deployment) = applied else { return found };
        let name = &StorageName::from(volume.name.as_str());

        let record = state.volume_record(name, self.membership.id);
        if record.is_none_or(|record| record.spare || record.volume.deployment == *deployment)
            && let Some(path) = &volume.path
            && let Ok(mut entries) = tokio::fs::read_dir(path).await
        {
            found.is_empty = matches!(entries.next_entry().await, Ok(None));
        }

        if record.is_some_and(|record| record.volume.deployment == *deployment)
            && let Some(path) = volume.path.clone().or_else(|| volume.find_bound_directory())
        {
            let search = tokio::task::spawn_blocking(move || has_database_files(&path));
            found.has_database = search.await.unwrap_or_default();
        }

        let holds_sent_content = name.starts_with(&format!("jaco_{deployment}_dir"))
            || name.starts_with(&format!("{FILE_VOLUME_PREFIX}{deployment}_"));
        if holds_sent_content {
            found.is_unwritten = self.is_unwritten(state, deployment, name).await;
        }
        found
    }

    fn identify_creator(&self, labels: &Labels) -> VolumeCreator {
        if self.is_own(labels)
            && let Some(name) = labels.get(label::DEPLOYMENT)
            && let Ok(deployment) = name.parse()
        {
            return VolumeCreator::Cluster(deployment);
        }
        match labels.get(COMPOSE_PROJECT) {
            Some(project) => VolumeCreator::Compose { project: project.clone() },
            None => VolumeCreator::Other,
        }
    }

    /// Returns whether the volume of a sent file or directory still has only what was sent.
    async fn is_unwritten(&self, state: &State, deployment: &DeploymentName, volume: &str) -> bool {
        let content = state.active_revision(deployment).and_then(|revision| {
            revision
                .services
                .values()
                .find_map(|service| service.schedule.initial_contents.get(volume))
        });
        let archive =
            content.and_then(|content| self.contents.read(&self.membership.keyring, content));
        let sent = archive.as_ref().map(|archive| archive.as_slice());

        // What cannot be read counts as data.
        matches!(self.files.is_written(volume, sent).await, Ok(false))
    }

    /// Lists the running containers that the cluster does not manage, and that may write to data.
    async fn list_foreign_containers(
        &self,
        inventory: &NodeInventory,
    ) -> Result<Vec<ForeignContainer>, RuntimeError> {
        let running = self.runtime.running_mounts().await?.into_iter();
        let foreign = running
            .filter(|container| !self.is_own(&container.labels) && !container.written.is_empty());

        // A volume with a `device` stands for that path, so the container writes there too.
        let describe = |container: ContainerMounts| {
            let devices = container
                .written
                .iter()
                .filter_map(|name| inventory.volumes.get(name.as_str())?.options.get("device"));
            let written = container.written.iter().chain(devices).cloned().collect();
            ForeignContainer {
                name: container.name,
                project: container.labels.get(COMPOSE_PROJECT).cloned(),
                written,
            }
        };
        Ok(foreign.map(describe).collect())
    }

    /// Returns the host path or the engine name of a volume of this node.
    pub(super) fn locate(&self, name: &str) -> String {
        let state = self.membership.state.newest();
        match state.volume_record(&name.into(), self.membership.id) {
            Some(record) => record.location(),
            None => name.to_owned(),
        }
    }

    fn is_own(&self, labels: &Labels) -> bool {
        labels.get(label::CLUSTER) == Some(&self.membership.cluster.to_string())
    }
}

/// Returns whether storage lacks the mark or the identity that its row has. An unreadable mark
/// keeps containers from starting, so it counts as lacking.
pub(in crate::node) fn is_other_data(record: &VolumeRecord, volume: Option<&EngineVolume>) -> bool {
    if let Some(expected) = &record.directory {
        return identify_directory(&expected.path).ok().as_ref() != Some(expected);
    }
    let lacks_mark =
        |volume: &EngineVolume| volume.lacks_lineage(&record.data_lineage().id).unwrap_or(true);
    record.is_marked && volume.is_some_and(lacks_mark)
}

/// Returns whether the engine has chosen the name of a volume.
pub(in crate::node) fn has_random_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
