//! Lists the volumes of this node for the cluster.

use std::sync::Arc;

use futures::future::join_all;
use jaco_api::model::{DeploymentName, FILE_VOLUME_PREFIX};
use jaco_runtime::{
    container::{ContainerMounts, ContainerRuntime, EngineVolume, Labels, RuntimeError, label},
    reconcile::VolumeFiles,
};

use crate::{
    admission::{ForeignContainer, FoundVolume, NodeInventory, VolumeCreator, VolumeQuery},
    contents::ContentStore,
    rpc::{Membership, VolumeData},
    state::{State, is_host_path},
};

/// The label with the project of a container or a volume of Docker Compose.
const COMPOSE_PROJECT: &str = "com.docker.compose.project";

/// The volumes of a member.
pub(crate) struct NodeVolumes {
    pub(crate) membership: Arc<Membership>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) files: Arc<VolumeFiles>,
    pub(crate) contents: Arc<ContentStore>,
    pub(crate) transfers: Arc<dyn VolumeData>,
}

impl NodeVolumes {
    /// Lists the volumes of the engine and the recorded host paths, with the facts that a query asks for.
    pub(crate) async fn take_inventory(
        &self,
        query: &VolumeQuery,
    ) -> Result<NodeInventory, RuntimeError> {
        let state = self.membership.state.newest();
        let mut inventory = NodeInventory::default();
        inventory.mounts_subpaths = self.runtime.mounts_subpaths();
        let is_recorded = |name: &str| state.volume_record(name, self.membership.id).is_some();
        for volume in self.runtime.volumes().await? {
            if is_recorded(&volume.name) || !has_random_name(&volume.name) {
                let found = self.describe(&state, &volume, query.deployment.as_ref()).await;
                inventory.volumes.insert(volume.name, found);
            }
        }
        for volume in
            state.volumes().filter(|v| v.node == self.membership.id && is_host_path(&v.name))
        {
            let location = self.locate(&volume.name);
            if let Some(found) = inventory.volumes.remove(&location) {
                inventory.volumes.insert(volume.name.clone(), found);
            } else if location.starts_with('/') && self.runtime.has_host_path(&location).await? {
                inventory.volumes.insert(volume.name.clone(), FoundVolume::default());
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

    /// Describes a volume. Looks into it if it holds a sent file or directory of the `applied` deployment.
    async fn describe(
        &self,
        state: &State,
        volume: &EngineVolume,
        applied: Option<&DeploymentName>,
    ) -> FoundVolume {
        let EngineVolume { name, labels, .. } = volume;
        let owner = labels
            .get(label::DEPLOYMENT)
            .filter(|_| self.is_own(labels))
            .and_then(|name| name.parse().ok());
        let creator = match (owner, labels.get(COMPOSE_PROJECT)) {
            (Some(deployment), _) => VolumeCreator::Cluster(deployment),
            (None, Some(project)) => VolumeCreator::Compose { project: project.clone() },
            (None, None) => VolumeCreator::Other,
        };
        let mut found = FoundVolume {
            creator,
            driver: volume.driver.clone(),
            options: volume.options.clone(),
            ..FoundVolume::default()
        };
        let Some(deployment) = applied else { return found };
        if let Some(path) = volume
            .path
            .as_ref()
            .filter(|_| state.volume_record(name, self.membership.id).is_none_or(|r| r.spare))
            && let Ok(mut entries) = tokio::fs::read_dir(path).await
        {
            found.is_empty = matches!(entries.next_entry().await, Ok(None));
        }
        let prefixes =
            [format!("jaco_{deployment}_dir"), format!("{FILE_VOLUME_PREFIX}{deployment}_")];
        if prefixes.iter().any(|prefix| name.starts_with(prefix)) {
            let mut services = state
                .active_revision(deployment)
                .into_iter()
                .flat_map(|revision| revision.services.values());
            let content = services.find_map(|service| service.schedule.initial_contents.get(name));
            let sent =
                content.and_then(|content| self.contents.read(&self.membership.keyring, content));
            // What cannot be read counts as data.
            found.is_unwritten = matches!(
                self.files.is_written(name, sent.as_ref().map(|archive| archive.as_slice())).await,
                Ok(false)
            );
        }
        found
    }

    async fn list_foreign_containers(
        &self,
        inventory: &NodeInventory,
    ) -> Result<Vec<ForeignContainer>, RuntimeError> {
        let running = self.runtime.running_mounts().await?.into_iter();
        let foreign = running
            .filter(|container| !self.is_own(&container.labels) && !container.written.is_empty());
        let describe = |container: ContainerMounts| {
            let devices = container
                .written
                .iter()
                .filter_map(|name| inventory.volumes.get(name)?.options.get("device"));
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
        state
            .volume_record(name, self.membership.id)
            .map_or_else(|| name.to_owned(), |record| record.location())
    }

    fn is_own(&self, labels: &Labels) -> bool {
        labels.get(label::CLUSTER) == Some(&self.membership.cluster.to_string())
    }
}

/// Returns whether the engine has chosen the name of a volume.
pub(in crate::node::containers) fn has_random_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
