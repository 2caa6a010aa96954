//! Tests which file volumes are removed.

use std::sync::Arc;

use async_trait::async_trait;
use tempfile::TempDir;
use tokio::sync::watch;

use super::*;
use crate::{
    container::{ContainerRequest, ContainerRuntime, Labels, NoCredentials},
    reconcile::MountedVolumes,
    testing::{FakeRuntime, Op, sample},
};

const VOLUME: &str = "jaco-file_shop_settings";

/// An engine that may fail to say what a container mounts.
struct UnsureEngine {
    inner: FakeRuntime,
    failure: Option<fn() -> RuntimeError>,
}

#[async_trait]
impl crate::Delegate for UnsureEngine {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.inner
    }

    async fn mounted_volumes(&self, id: &str) -> Result<MountedVolumes, RuntimeError> {
        match self.failure {
            Some(fail) => Err(fail()),
            None => self.inner.mounted_volumes(id).await,
        }
    }
}

/// A node with an unwritten [`VOLUME`].
struct FileNode {
    fake: FakeRuntime,
    engine: SharedEngine,
    assignment: watch::Sender<Option<Arc<Assignment>>>,
    _directory: TempDir,
}

fn own_labels() -> Labels {
    spec::cluster_labels(sample::assignment([]).cluster)
}

impl FileNode {
    async fn new(failure: Option<fn() -> RuntimeError>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let fake = FakeRuntime::new();
        fake.keep_volumes_in(directory.path()).add_image("app:1");
        let (assignment, watched) = watch::channel(Some(Arc::new(sample::assignment([]))));
        let runtime = Arc::new(UnsureEngine { inner: fake.clone(), failure });
        let engine = SharedEngine::new(runtime, Arc::new(NoCredentials), watched, None);

        let node = Self { fake, engine, assignment, _directory: directory };
        node.add_volume(VOLUME, own_labels()).await;
        node
    }

    async fn add_volume(&self, name: &str, labels: Labels) {
        let request = VolumeRequest { name: name.to_owned(), labels, ..VolumeRequest::default() };
        self.fake.create_volume(&request).await.unwrap();
    }

    async fn add_container(&self, volume: &str) {
        let spec =
            ContainerSpec { mounts: vec![Mount::volume(volume, "/v")], ..sample::spec("app:1") };
        let request = ContainerRequest {
            name: "old".to_owned(),
            labels: own_labels(),
            spec: Arc::new(spec),
            networks: Vec::new(),
            files: Vec::new(),
            lead: None,
        };
        self.fake.create(&request).await.unwrap();
    }

    /// Tidies up, and returns how often the engine has been asked to remove a volume.
    async fn count_removals(&self) -> Result<usize, RuntimeError> {
        self.engine.remove_unused_file_volumes(sample::assignment([]).cluster).await?;
        Ok(self.fake.count(Op::RemoveVolume))
    }
}

#[tokio::test]
async fn only_the_file_volumes_of_this_cluster_are_removed() {
    let node = FileNode::new(None).await;
    node.add_volume("jaco_shop_data", own_labels()).await;
    node.add_volume("jaco-file_foreign_settings", Labels::new()).await;

    node.count_removals().await.unwrap();
    assert_eq!(node.fake.volume_names(), ["jaco-file_foreign_settings", "jaco_shop_data"]);
}

#[tokio::test]
async fn a_file_volume_stays_while_a_replica_without_a_container_names_it() {
    let node = FileNode::new(None).await;
    for (volume, removals) in [(VOLUME, 0), ("jaco-file_shop_other", 1)] {
        let mut facts = AssignedVolumes::default();
        facts.files.insert("/settings".to_owned(), volume.to_owned());
        let mut spec = sample::spec("app:1");
        facts.attach(&mut spec);
        let assignment = sample::assignment([sample::replica_of("shop.web.1", 1, spec)]);
        node.assignment.send_replace(Some(Arc::new(assignment)));

        assert_eq!(node.count_removals().await.unwrap(), removals, "{volume}");
    }
}

#[tokio::test]
async fn a_file_volume_stays_while_a_container_may_write_to_it() {
    let is_gone: fn() -> RuntimeError = || RuntimeError::NotFound { message: String::new() };
    let hangs: fn() -> RuntimeError = || RuntimeError::TimedOut { operation: "inspect" };
    for (mounted, failure, removals) in [
        (VOLUME, None, Some(0)),
        ("other", None, Some(1)),
        ("other", Some(is_gone), Some(1)),
        ("other", Some(hangs), None),
    ] {
        let node = FileNode::new(failure).await;
        node.add_container(mounted).await;
        assert_eq!(node.count_removals().await.ok(), removals, "{mounted}");
    }
}
