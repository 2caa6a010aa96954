//! Lists the volumes of a host for other nodes.
//!
//! A node's own list is only reachable through its TLS port and its own client, so the simulated streams use this stand-in.
//! It reports what the real list reports for an engine in memory: every volume with its creator, as written and not empty.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{ClusterId, ExecCommand, PathInfo, ReplicaId, volume_location},
};
use jaco_engine::{
    admission::{NodeInventory, VolumeQuery},
    contents::ContentStore,
    rpc::{
        Archive, CommandInput, Containers, Duplex, IncomingArchive, Measurement, Membership,
        RunningCommand, VolumeData,
    },
};
use jaco_runtime::{ContainerRuntime, RuntimeError, container::label};
use serde_json::{Map, Value, json};

/// The volumes and the files of manifests of a member.
pub(in crate::world) struct RelayedStorage {
    pub(in crate::world) membership: Arc<Membership>,
    pub(in crate::world) runtime: Arc<dyn ContainerRuntime>,
    pub(in crate::world) contents: Arc<ContentStore>,
    pub(in crate::world) data: Arc<dyn VolumeData>,
}

impl RelayedStorage {
    async fn list_volumes(&self) -> Result<Map<String, Value>, RuntimeError> {
        let cluster = self.membership.cluster.to_string();
        let state = self.membership.state.newest();
        let mut volumes = Map::new();
        for volume in self.runtime.volumes().await? {
            let is_own = volume.labels.get(label::CLUSTER) == Some(&cluster);
            let owner = volume.labels.get(label::DEPLOYMENT).filter(|_| is_own);
            let creator = owner.map_or(json!("Other"), |owner| json!({ "Cluster": owner }));
            let record = state.volume_record(&volume.name, self.membership.id);
            let is_other_data = record.is_some_and(|record| {
                record.is_marked && volume.lacks_lineage(&record.data_lineage().id).unwrap_or(true)
            });
            let found = json!({"creator": creator, "driver": volume.driver, "is_other_data": is_other_data});
            volumes.insert(volume.name, found);
        }
        for row in state.volumes().filter(|row| row.node == self.membership.id) {
            let path = volume_location(&row.name);
            if path != row.name && self.runtime.has_host_path(path).await? {
                volumes.insert(row.name.clone(), json!({}));
            }
        }
        Ok(volumes)
    }
}

fn refuse<T>() -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::Internal, "simulated streams do not reach containers"))
}

#[async_trait]
impl Containers for RelayedStorage {
    async fn inventory(&self, _: VolumeQuery) -> Result<NodeInventory, ApiError> {
        let volumes = self.list_volumes().await;
        let volumes =
            volumes.map_err(|error| ApiError::new(ErrorCode::EngineError, error.to_string()))?;
        let inventory =
            json!({ "volumes": volumes, "mounts_subpaths": self.runtime.mounts_subpaths() });
        Ok(serde_json::from_value(inventory).expect("nodes exchange inventories in this format"))
    }
    fn volume_data(&self) -> Option<Arc<dyn VolumeData>> {
        Some(Arc::clone(&self.data))
    }

    fn contents(&self) -> Option<Arc<ContentStore>> {
        Some(Arc::clone(&self.contents))
    }

    async fn check(&self, _: ClusterId, _: &ReplicaId, _: &str) -> Result<(), ApiError> {
        refuse()
    }
    async fn run(
        &self,
        _: &str,
        _: ExecCommand,
        _: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, ApiError> {
        refuse()
    }
    async fn path(&self, _: &str, _: &str) -> Result<PathInfo, ApiError> {
        refuse()
    }
    async fn copy_out(&self, _: &str, _: &str) -> Result<Archive, ApiError> {
        refuse()
    }
    async fn copy_in(&self, _: &str, _: &str, _: IncomingArchive) -> Result<(), ApiError> {
        refuse()
    }
    async fn connect(&self, _: &str, _: u16) -> Result<Box<dyn Duplex>, ApiError> {
        refuse()
    }
    async fn measure(
        &self,
        _: Duration,
        _: Vec<(ReplicaId, String)>,
    ) -> Result<Measurement, ApiError> {
        refuse()
    }
}
