//! Serves the volumes of a host to other nodes, but not its containers.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_control::{
    admission::{NodeInventory, VolumeQuery},
    contents::ContentStore,
    rpc::{
        Archive, CommandInput, Containers, Duplex, IncomingArchive, Measurement, OwnImages,
        RunningCommand, VolumeData,
    },
};
use jaco_engine::node::NodeRepos;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ClusterId, ExecCommand, PathInfo, ReplicaId},
};

/// The volumes and the files of manifests of a member.
pub(super) struct RelayedStorage {
    pub(super) own: Weak<dyn Containers>,
    pub(super) contents: Arc<ContentStore>,
    pub(super) data: Arc<dyn VolumeData>,
}

fn refuse<T>() -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::Internal, "simulated streams do not reach containers"))
}

#[async_trait]
impl Containers for RelayedStorage {
    async fn inventory(&self, query: VolumeQuery) -> Result<NodeInventory, ApiError> {
        let stopped = || ApiError::new(ErrorCode::NodeUnreachable, "the node has stopped");
        self.own.upgrade().ok_or_else(stopped)?.inventory(query).await
    }

    fn volume_data(&self) -> Option<Arc<dyn VolumeData>> {
        Some(Arc::clone(&self.data))
    }

    fn repos(&self) -> Option<Arc<NodeRepos>> {
        self.own.upgrade()?.repos()
    }

    fn own_images(&self) -> Option<Arc<dyn OwnImages>> {
        self.own.upgrade()?.own_images()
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
