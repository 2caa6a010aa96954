//! The container engine of a simulated host, as one process of its node accesses it.
//!
//! In: requests of the node. Out: answers of the engine in memory. There are none if the node was stopped or
//! the engine hangs. An observer learns of every change before and after it, and can make the engine report a
//! change that it does not make.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::model::{AssignedFile, DiskFault, ExecCommand, Timestamp};
use jaco_runtime::{
    Capability, ContainerRuntime, RuntimeError,
    container::{
        Connection, Container, ContainerLogQuery, ContainerMounts, ContainerRequest,
        ContainerSummary, Credential, DiskSpace, EngineImage, EngineVersion, EngineVolume,
        EventStream, Exec, ImageRef, Labels, LogStream, Network, NetworkRequest, PathInfo,
        PullProgress, Stats, StoredImage, TarSource, TarStream, Volume, VolumeRequest,
    },
    testing::FakeRuntime,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A change in a container engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// Creates a container with these labels.
    Create(String, Labels),
    /// Starts a container.
    Start(String),
    /// Stops a container.
    Stop(String),
    /// Removes a container.
    Remove(String),
    /// Creates a network.
    CreateNetwork(String),
    /// Removes a network.
    RemoveNetwork(String),
    /// Creates a volume.
    CreateVolume(String),
    /// Removes a volume.
    RemoveVolume(String),
}

/// Observes the changes that nodes make in their container engines.
pub trait EngineChangeObserver: Send + Sync + 'static {
    /// Observes that a node's engine is about to make a change.
    fn asked(&self, _host: &str, _act: &Act) {}
    /// Observes a change that the engine has made.
    fn done(&self, _host: &str, _act: &Act) {}
    /// Returns true if the engine must report success without making the change.
    fn lies(&self, _host: &str, _act: &Act) -> bool {
        false
    }
}

/// An observer that does nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoObserver;

impl EngineChangeObserver for NoObserver {}

/// The connection of one node process to the engine of its host.
pub(super) struct EngineLink {
    pub(super) host: String,
    pub(super) engine: FakeRuntime,
    /// Cancelled when the node has ended. Its requests have no effect from then on.
    pub(super) node_ended: CancellationToken,
    /// While true, the engine answers no request.
    pub(super) hangs: watch::Receiver<bool>,
    /// While true, the node cannot do anything on its host.
    pub(super) frozen: watch::Receiver<bool>,
    pub(super) observer: Arc<dyn EngineChangeObserver>,
}

impl EngineLink {
    fn check_alive(&self) -> Result<(), RuntimeError> {
        if !self.node_ended.is_cancelled() {
            return Ok(());
        }
        let source = std::io::Error::other("the node was stopped").into();
        Err(RuntimeError::Unreachable { endpoint: self.host.clone(), source })
    }

    /// Waits while the engine hangs or the node is frozen.
    async fn wait_until_available(&self) -> Result<(), RuntimeError> {
        self.wait_while(&self.hangs).await?;
        self.wait_while(&self.frozen).await
    }

    async fn wait_while(&self, fault: &watch::Receiver<bool>) -> Result<(), RuntimeError> {
        self.check_alive()?;
        let mut fault = fault.clone();
        let end = fault.wait_for(|is_present| !is_present);
        let _ = self.node_ended.run_until_cancelled(end).await;
        self.check_alive()
    }

    /// Sends a request that changes nothing.
    async fn query<T>(
        &self,
        request: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        self.wait_until_available().await?;
        let answer = request.await;
        self.wait_until_available().await?;
        answer
    }

    /// Sends a request that changes something. The engine answers `pretended` if the observer makes it lie.
    async fn change<T>(
        &self,
        act: Act,
        pretended: T,
        request: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        self.wait_until_available().await?;
        self.observer.asked(&self.host, &act);
        if self.observer.lies(&self.host, &act) {
            return Ok(pretended);
        }
        let answer = request.await;
        if answer.is_ok() {
            self.observer.done(&self.host, &act);
        }
        self.wait_until_available().await?;
        answer
    }
}

// A method with a default body would answer without the engine.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl ContainerRuntime for EngineLink {
    fn capabilities(&self) -> BTreeSet<Capability> {
        self.engine.capabilities()
    }
    async fn ping(&self) -> Result<(), RuntimeError> {
        self.query(self.engine.ping()).await
    }
    async fn version(&self) -> Result<EngineVersion, RuntimeError> {
        self.query(self.engine.version()).await
    }
    fn keeps_containers(&self) -> bool {
        self.engine.keeps_containers()
    }
    async fn is_listening(&self, id: &str, port: u16) -> Result<bool, RuntimeError> {
        self.query(self.engine.is_listening(id, port)).await
    }
    async fn image_present(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        self.query(self.engine.image_present(image)).await
    }
    async fn image_fetched_at(&self, image: &ImageRef) -> Result<Option<Timestamp>, RuntimeError> {
        self.query(self.engine.image_fetched_at(image)).await
    }
    async fn image_volumes(&self, image: &ImageRef) -> Result<BTreeSet<String>, RuntimeError> {
        self.query(self.engine.image_volumes(image)).await
    }
    async fn image_ports(&self, image: &ImageRef) -> Result<Option<BTreeSet<u16>>, RuntimeError> {
        self.query(self.engine.image_ports(image)).await
    }
    async fn pull(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        self.query(self.engine.pull(image, credential, progress)).await
    }
    async fn check_login(&self, host: &str, credential: &Credential) -> Result<bool, RuntimeError> {
        self.query(self.engine.check_login(host, credential)).await
    }

    async fn allows_plain_registry(&self, host: &str) -> Result<bool, RuntimeError> {
        self.query(self.engine.allows_plain_registry(host)).await
    }
    async fn registry_digest(
        &self,
        image: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<String>, RuntimeError> {
        self.query(self.engine.registry_digest(image, credential)).await
    }
    async fn registry_platforms(&self, digest: &str) -> Result<BTreeSet<String>, RuntimeError> {
        self.engine.registry_platforms(digest).await
    }
    async fn images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        self.query(self.engine.images()).await
    }
    async fn remove_image(&self, image: &EngineImage) -> Result<(), RuntimeError> {
        self.query(self.engine.remove_image(image)).await
    }
    async fn image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        self.query(self.engine.image_disk()).await
    }
    async fn stored_image(&self, image: &ImageRef) -> Result<Option<StoredImage>, RuntimeError> {
        self.query(self.engine.stored_image(image)).await
    }
    async fn stored_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        self.query(self.engine.stored_images()).await
    }
    async fn name_image(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        self.query(self.engine.name_image(id, name)).await
    }
    async fn save_image(&self, image: &ImageRef) -> Result<TarStream, RuntimeError> {
        self.query(self.engine.save_image(image)).await
    }
    async fn load_image(&self, archive: TarSource) -> Result<(), RuntimeError> {
        self.query(self.engine.load_image(archive)).await
    }
    fn reuses_blobs(&self) -> bool {
        self.engine.reuses_blobs()
    }
    fn completes_images(&self) -> bool {
        self.engine.completes_images()
    }
    async fn networks(&self, labels: &Labels) -> Result<Vec<Network>, RuntimeError> {
        self.query(self.engine.networks(labels)).await
    }
    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        let act = Act::CreateNetwork(request.name.clone());
        self.change(act, (), self.engine.create_network(request)).await
    }
    async fn remove_network(&self, id: &str) -> Result<(), RuntimeError> {
        self.change(Act::RemoveNetwork(id.to_owned()), (), self.engine.remove_network(id)).await
    }
    /// Makes two changes, as the engine in memory does, so that the observer learns of both.
    async fn replace_network(
        &self,
        id: &str,
        request: &NetworkRequest,
    ) -> Result<(), RuntimeError> {
        self.remove_network(id).await?;
        self.create_network(request).await
    }
    async fn volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError> {
        self.query(self.engine.volume(name)).await
    }
    async fn volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        self.query(self.engine.volumes()).await
    }
    async fn volume_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        self.query(self.engine.volume_disk()).await
    }
    async fn disk_fault(
        &self,
        known: Option<DiskFault>,
    ) -> Result<Option<DiskFault>, RuntimeError> {
        self.query(self.engine.disk_fault(known)).await
    }
    async fn set_paused(&self, id: &str, is_paused: bool) -> Result<(), RuntimeError> {
        self.query(self.engine.set_paused(id, is_paused)).await
    }
    async fn has_processes(&self, id: &str) -> Result<bool, RuntimeError> {
        self.wait_while(&self.frozen).await?;
        self.engine.has_processes(id).await
    }

    async fn kill_processes(&self, id: &str) -> Result<(), RuntimeError> {
        self.wait_while(&self.frozen).await?;
        self.engine.kill_processes(id).await
    }

    async fn running_mounts(&self) -> Result<Vec<ContainerMounts>, RuntimeError> {
        self.query(self.engine.running_mounts()).await
    }
    fn pulls_from_registries(&self) -> bool {
        self.engine.pulls_from_registries()
    }
    fn mounts_subpaths(&self) -> bool {
        self.engine.mounts_subpaths()
    }
    async fn create_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        let act = Act::CreateVolume(request.name.clone());
        self.change(act, (), self.engine.create_volume(request)).await
    }
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.change(Act::RemoveVolume(name.to_owned()), (), self.engine.remove_volume(name)).await
    }
    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError> {
        self.query(self.engine.list(labels)).await
    }
    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError> {
        self.query(self.engine.inspect(id)).await
    }
    async fn mounted_volumes(&self, id: &str) -> Result<BTreeMap<String, String>, RuntimeError> {
        self.query(self.engine.mounted_volumes(id)).await
    }
    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let act = Act::Create(request.name.clone(), request.labels.clone());
        self.change(act, request.name.clone(), self.engine.create(request)).await
    }
    async fn start(&self, id: &str) -> Result<(), RuntimeError> {
        self.change(Act::Start(id.to_owned()), (), self.engine.start(id)).await
    }
    async fn restore_files(&self, id: &str, files: &[AssignedFile]) -> Result<(), RuntimeError> {
        self.query(self.engine.restore_files(id, files)).await
    }
    async fn stop(&self, id: &str) -> Result<(), RuntimeError> {
        self.change(Act::Stop(id.to_owned()), (), self.engine.stop(id)).await
    }
    async fn stop_within(&self, id: &str, most: Duration) -> Result<(), RuntimeError> {
        self.change(Act::Stop(id.to_owned()), (), self.engine.stop_within(id, most)).await
    }
    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        self.change(Act::Remove(id.to_owned()), (), self.engine.remove(id)).await
    }
    async fn remove_keeping_volumes(&self, id: &str) -> Result<(), RuntimeError> {
        let act = Act::Remove(id.to_owned());
        self.change(act, (), self.engine.remove_keeping_volumes(id)).await
    }
    async fn logs(&self, id: &str, query: &ContainerLogQuery) -> Result<LogStream, RuntimeError> {
        self.query(self.engine.logs(id, query)).await
    }
    async fn events(&self, labels: &Labels) -> Result<EventStream, RuntimeError> {
        self.query(self.engine.events(labels)).await
    }
    async fn stats(&self, id: &str) -> Result<Stats, RuntimeError> {
        self.query(self.engine.stats(id)).await
    }
    async fn exec(&self, id: &str, request: &ExecCommand) -> Result<Exec, RuntimeError> {
        self.query(self.engine.exec(id, request)).await
    }
    async fn attach(&self, id: &str) -> Result<Exec, RuntimeError> {
        self.query(self.engine.attach(id)).await
    }
    async fn path(&self, id: &str, path: &str) -> Result<PathInfo, RuntimeError> {
        self.query(self.engine.path(id, path)).await
    }
    async fn copy_out(&self, id: &str, path: &str) -> Result<TarStream, RuntimeError> {
        self.query(self.engine.copy_out(id, path)).await
    }
    async fn copy_in(&self, id: &str, path: &str, tar: TarSource) -> Result<(), RuntimeError> {
        self.query(self.engine.copy_in(id, path, tar)).await
    }
    async fn has_host_path(&self, path: &str) -> Result<bool, RuntimeError> {
        self.query(self.engine.has_host_path(path)).await
    }
    async fn connect(&self, id: &str, port: u16) -> Result<Connection, RuntimeError> {
        self.query(self.engine.connect(id, port)).await
    }
}

#[cfg(test)]
mod tests {
    use jaco_runtime::testing::conformance;

    use super::*;

    const IMAGE: &str = "busybox:1";

    #[tokio::test(start_paused = true)]
    async fn a_node_can_use_the_whole_engine_of_its_simulated_host() {
        let engine = FakeRuntime::new();
        engine.build_image(IMAGE, &[b"files"]);
        let link = EngineLink {
            host: "a".to_owned(),
            engine,
            node_ended: CancellationToken::new(),
            hangs: watch::channel(false).1,
            frozen: watch::channel(false).1,
            observer: Arc::new(NoObserver),
        };
        let report = conformance::run(&link, IMAGE).await;
        report.assert_passed();
        assert_eq!(report.skipped(), BTreeSet::new());
    }
}
