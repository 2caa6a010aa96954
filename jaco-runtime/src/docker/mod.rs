//! Driver for Docker Engine 20.10 and newer over its Unix socket.
//!
//! The client connects, negotiates the API version and reads the engine's configuration at its first use and at every
//! call of [`version`](ContainerRuntime::version), so the engine may be replaced while a node runs. The driver makes no
//! decisions and remembers nothing else.

mod attach;
mod body;
mod check;
mod configuration;
mod containers;
mod counters;
mod disks;
mod error;
mod events;
mod exec;
mod files;
mod freezer;
mod hijack;
mod images;
mod log_gaps;
mod logs;
mod memory;
#[cfg(test)]
mod mock;
mod needs;
mod networks;
mod processes;
mod request;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bollard::{API_DEFAULT_VERSION, ClientVersion, Docker};
use jaco_model::{
    model::{DiskFault, Timestamp},
    sync::LockExt as _,
};

use self::{
    configuration::{CONTAINERD_CONFIG, EngineConfig},
    containers::AnonymousVolumes,
    error::EngineResult as _,
};
use crate::container::{
    AssignedFile, Capability, Connection, Container, ContainerLogQuery, ContainerMounts,
    ContainerRequest, ContainerRuntime, ContainerSummary, Credential, DiskSpace, EngineImage,
    EngineVersion, EngineVolume, EventStream, Exec, ExecCommand, ImageRef, Labels, LogStream,
    Network, NetworkRequest, PathInfo, PullProgress, RuntimeError, Stats, StoredImage, TarSource,
    TarStream, Volume, VolumeRequest,
};

/// Default path of the engine's socket.
pub const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// API version of Docker 20.10, the oldest supported one.
const MIN_API_VERSION: ClientVersion = ClientVersion { major_version: 1, minor_version: 41 };
/// Time limit for a response of the engine.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for stopping a container, which takes as long as its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Default limit for the logs of a container, in bytes.
pub const DEFAULT_LOG_LIMIT: u64 = 30 << 20;

/// Docker Engine over its Unix socket. Clones share the connection.
#[derive(Debug, Clone)]
pub struct DockerRuntime {
    socket: PathBuf,
    session: Arc<Mutex<Option<EngineSession>>>,
    files: memory::MemoryFiles,
    /// The platforms that registries have listed, by digest.
    platforms: Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>,
    /// Limit for the logs of a container, in bytes. Absent when the engine decides.
    log_limit: Option<u64>,
    /// The counters of the containers that have been measured, by id.
    counters: Arc<Mutex<BTreeMap<String, counters::CounterFiles>>>,
}

/// A connection to an engine, with the configuration of this engine.
#[derive(Debug, Clone)]
struct EngineSession {
    client: Docker,
    config: EngineConfig,
}

impl DockerRuntime {
    /// Connects to the engine at `$DOCKER_HOST` or at the default socket.
    ///
    /// # Errors
    /// As [`Self::connect_to`].
    pub async fn connect() -> Result<Self, RuntimeError> {
        match std::env::var("DOCKER_HOST") {
            Ok(host) if !host.is_empty() => Self::connect_to(&host).await,
            _ => Self::connect_to(DEFAULT_SOCKET).await,
        }
    }

    /// Connects to the engine at a path or `unix://` URL.
    ///
    /// # Errors
    /// [`RuntimeError::BadEndpoint`], [`RuntimeError::Unreachable`] or
    /// [`RuntimeError::EngineTooOld`].
    pub async fn connect_to(endpoint: &str) -> Result<Self, RuntimeError> {
        let runtime = Self::lazy(endpoint)?;
        runtime.client().await?;
        Ok(runtime)
    }

    /// Returns a driver for the engine at a path or `unix://` URL without connecting to it.
    ///
    /// # Errors
    /// [`RuntimeError::BadEndpoint`] when the address is invalid.
    pub fn lazy(endpoint: &str) -> Result<Self, RuntimeError> {
        let bad = |problem: &str| {
            let endpoint = endpoint.to_owned();
            let problem = problem.to_owned();
            Err(RuntimeError::BadEndpoint { endpoint, problem })
        };
        let path = match endpoint.split_once("://") {
            Some(("unix", path)) => path,
            Some((scheme, _)) => {
                return bad(&format!("{scheme} is not supported, only unix sockets are"));
            }
            None => endpoint,
        };
        if !Path::new(path).is_absolute() {
            return bad("the path of the socket is not absolute");
        }
        let files = memory::MemoryFiles::default();
        let socket = PathBuf::from(path);
        let log_limit = Some(DEFAULT_LOG_LIMIT);
        Ok(Self {
            socket,
            session: Arc::default(),
            platforms: Arc::default(),
            files,
            log_limit,
            counters: Arc::default(),
        })
    }

    /// Stores secrets and configs of containers below this absolute path instead of `/run/jaco/files`. A tmpfs is
    /// mounted there unless the path already is in one. The engine must see the same files at this path. Two nodes on
    /// one host need different paths.
    #[must_use]
    pub fn files_at(mut self, directory: &Path) -> Self {
        self.files = memory::MemoryFiles::at(directory);
        self
    }

    /// Stores files that containers may change, such as `/etc/resolv.conf`, below this absolute path on a disk. The
    /// engine must see the same files at this path. Two nodes on one host need different paths.
    #[must_use]
    pub fn writable_files_at(mut self, directory: &Path) -> Self {
        self.files = self.files.writable_at(directory);
        self
    }

    /// Stores the files of [`Self::writable_files_at`] below the engine's data root instead, where this process can write there.
    /// Containers can grow them without limit, like their own layers.
    #[must_use]
    pub fn with_files_on_engine_disk(mut self) -> Self {
        self.files = self.files.prefer_engine_disk();
        self
    }

    /// Limits the logs that the engine keeps of each new container to this many bytes, instead of
    /// [`DEFAULT_LOG_LIMIT`]. `None` leaves the limit to the engine. Services may set their own limits.
    #[must_use]
    pub fn with_log_limit(mut self, bytes: Option<u64>) -> Self {
        self.log_limit = bytes;
        self
    }

    /// Returns the path of the engine's socket.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    fn cached_session(&self) -> std::sync::MutexGuard<'_, Option<EngineSession>> {
        self.session.lock_anyway()
    }

    /// Returns the client. Connects if necessary.
    async fn client(&self) -> Result<Docker, RuntimeError> {
        Ok(self.session().await?.client)
    }

    /// Returns the session. Connects if necessary.
    async fn session(&self) -> Result<EngineSession, RuntimeError> {
        let known = self.cached_session().clone();
        match known {
            Some(session) => Ok(session),
            // The future is large and rarely needed.
            None => Box::pin(self.connect_session()).await,
        }
    }

    /// Connects, negotiates the API version and reads the engine's configuration.
    async fn connect_session(&self) -> Result<EngineSession, RuntimeError> {
        let path = self.socket.to_string_lossy();
        let timeout = REQUEST_TIMEOUT.as_secs();
        let client = Docker::connect_with_unix(&path, timeout, API_DEFAULT_VERSION)
            .engine(self, "connect")?;
        let client = client.negotiate_version().await.engine(self, "version")?;
        let spoken = client.client_version();
        if (spoken.major_version, spoken.minor_version)
            < (MIN_API_VERSION.major_version, MIN_API_VERSION.minor_version)
        {
            let found = spoken.to_string();
            let needed = MIN_API_VERSION.to_string();
            return Err(RuntimeError::EngineTooOld { found, needed });
        }
        let client = client.with_request_modifier(move |sent| request::correct(sent, spoken));
        let info = client.info().await.engine(self, "info")?;
        if let Some(root) = &info.docker_root_dir {
            self.files.use_engine_directory(root.as_ref());
        }
        let containerd = tokio::fs::read_to_string(CONTAINERD_CONFIG).await.unwrap_or_default();
        let session = EngineSession { client, config: EngineConfig::from_info(&info, &containerd) };
        *self.cached_session() = Some(session.clone());
        Ok(session)
    }
}

#[async_trait]
impl ContainerRuntime for DockerRuntime {
    fn capabilities(&self) -> BTreeSet<Capability> {
        Capability::all()
    }

    async fn ping(&self) -> Result<(), RuntimeError> {
        self.client().await?.ping().await.engine(self, "ping")?;
        Ok(())
    }

    async fn version(&self) -> Result<EngineVersion, RuntimeError> {
        let EngineSession { client, config } = self.connect_session().await?;
        if let Some(limitation) = config.limitation {
            tracing::warn!(limitation, "this node does not fully support its container engine");
        }
        let version = client.version().await.engine(self, "version")?;
        let name = version.platform.map(|p| p.name).filter(|n| !n.is_empty());
        let platform =
            format!("{}/{}", version.os.unwrap_or_default(), version.arch.unwrap_or_default());
        Ok(EngineVersion {
            name: name.unwrap_or_else(|| "Docker Engine".to_owned()),
            version: version.version.unwrap_or_default(),
            api: client.client_version().to_string(),
            platform,
            cpus: config.cpus,
            memory_bytes: config.memory_bytes,
        })
    }
    fn keeps_containers(&self) -> bool {
        self.cached_session().as_ref().is_some_and(|session| session.config.live_restore)
    }

    async fn image_present(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        self.has_image(image).await
    }
    async fn image_fetched_at(&self, image: &ImageRef) -> Result<Option<Timestamp>, RuntimeError> {
        self.image_tagged_at(image).await
    }
    async fn image_volumes(&self, image: &ImageRef) -> Result<BTreeSet<String>, RuntimeError> {
        self.volumes_of_image(image).await
    }
    async fn image_ports(&self, image: &ImageRef) -> Result<Option<BTreeSet<u16>>, RuntimeError> {
        self.ports_of_image(image).await
    }
    async fn pull(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        self.fetch_image(image, credential, progress).await
    }
    async fn check_login(&self, host: &str, credential: &Credential) -> Result<bool, RuntimeError> {
        self.log_in(host, credential).await?;
        Ok(true)
    }

    async fn allows_plain_registry(&self, host: &str) -> Result<bool, RuntimeError> {
        self.allows_registry_without_tls(host).await
    }
    async fn registry_digest(
        &self,
        image: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<String>, RuntimeError> {
        self.find_digest_in_registry(image, credential).await
    }
    async fn registry_platforms(&self, digest: &str) -> Result<BTreeSet<String>, RuntimeError> {
        Ok(self.platforms.lock_anyway().get(digest).cloned().unwrap_or_default())
    }
    async fn images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        self.list_images().await
    }
    async fn remove_image(&self, image: &EngineImage) -> Result<(), RuntimeError> {
        self.delete_image(image).await
    }
    async fn image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        self.measure_image_disk().await
    }
    async fn stored_image(&self, image: &ImageRef) -> Result<Option<StoredImage>, RuntimeError> {
        self.find_image(image).await
    }
    async fn stored_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        self.all_images().await
    }
    async fn name_image(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        self.tag(id, name).await
    }
    async fn save_image(&self, image: &ImageRef) -> Result<TarStream, RuntimeError> {
        self.export(image).await
    }
    async fn load_image(&self, archive: TarSource) -> Result<(), RuntimeError> {
        self.import(archive).await
    }
    fn reuses_blobs(&self) -> bool {
        self.cached_session().as_ref().is_some_and(|session| session.config.has_containerd_images)
    }
    fn completes_images(&self) -> bool {
        self.cached_session().as_ref().is_some_and(|session| session.config.completes_images)
    }

    async fn networks(&self, labels: &Labels) -> Result<Vec<Network>, RuntimeError> {
        self.list_networks(labels).await
    }
    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        self.make_network(request).await
    }
    async fn remove_network(&self, id: &str) -> Result<(), RuntimeError> {
        self.drop_network(id).await
    }
    async fn replace_network(
        &self,
        id: &str,
        request: &NetworkRequest,
    ) -> Result<(), RuntimeError> {
        self.renew_network(id, request).await
    }

    async fn volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError> {
        self.find_volume(name).await
    }
    async fn create_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        self.make_volume(request).await
    }
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.drop_volume(name).await
    }
    async fn volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        self.list_volumes().await
    }
    async fn volume_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        self.measure_volume_disk().await
    }

    async fn disk_fault(
        &self,
        known: Option<DiskFault>,
    ) -> Result<Option<DiskFault>, RuntimeError> {
        self.examine_disks(known).await
    }
    async fn running_mounts(&self) -> Result<Vec<ContainerMounts>, RuntimeError> {
        self.list_running_mounts().await
    }
    fn pulls_from_registries(&self) -> bool {
        true
    }
    fn mounts_subpaths(&self) -> bool {
        let session = self.cached_session();
        session.as_ref().is_some_and(|s| needs::supports_subpaths(s.client.client_version()))
    }

    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError> {
        self.list_containers(labels).await
    }
    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError> {
        self.inspect_container(id).await
    }
    async fn mounted_volumes(&self, id: &str) -> Result<BTreeMap<String, String>, RuntimeError> {
        self.volumes_of_container(id).await
    }
    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        self.make_container(request).await
    }
    async fn has_processes(&self, id: &str) -> Result<bool, RuntimeError> {
        Ok(!processes::list(id).await?.is_empty())
    }

    async fn kill_processes(&self, id: &str) -> Result<(), RuntimeError> {
        processes::kill(id).await
    }

    async fn set_paused(&self, id: &str, is_paused: bool) -> Result<(), RuntimeError> {
        if is_paused {
            self.client().await?.pause_container(id).await.engine(self, "pause")
        } else {
            self.unpause(id).await
        }
    }
    async fn start(&self, id: &str) -> Result<(), RuntimeError> {
        self.start_container(id).await
    }
    async fn restore_files(&self, id: &str, files: &[AssignedFile]) -> Result<(), RuntimeError> {
        self.restore_missing_files(id, files).await
    }
    async fn stop(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_container(id, None).await
    }
    async fn stop_within(&self, id: &str, limit: Duration) -> Result<(), RuntimeError> {
        self.stop_container(id, Some(limit)).await
    }
    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        self.drop_container(id, AnonymousVolumes::Remove).await
    }
    async fn remove_keeping_volumes(&self, id: &str) -> Result<(), RuntimeError> {
        self.drop_container(id, AnonymousVolumes::Keep).await
    }

    async fn logs(&self, id: &str, query: &ContainerLogQuery) -> Result<LogStream, RuntimeError> {
        self.read_logs(id, query).await
    }
    async fn events(&self, labels: &Labels) -> Result<EventStream, RuntimeError> {
        self.subscribe(labels).await
    }
    async fn stats(&self, id: &str) -> Result<Stats, RuntimeError> {
        self.measure(id).await
    }

    async fn exec(&self, id: &str, request: &ExecCommand) -> Result<Exec, RuntimeError> {
        self.run_command(id, request).await
    }
    async fn attach(&self, id: &str) -> Result<Exec, RuntimeError> {
        self.attach_streams(id).await
    }
    async fn path(&self, id: &str, path: &str) -> Result<PathInfo, RuntimeError> {
        self.stat_path(id, path).await
    }
    async fn copy_out(&self, id: &str, path: &str) -> Result<TarStream, RuntimeError> {
        self.download_archive(id, path).await
    }
    async fn copy_in(&self, id: &str, path: &str, tar: TarSource) -> Result<(), RuntimeError> {
        self.upload_archive(id, path, tar).await
    }
    async fn has_host_path(&self, path: &str) -> Result<bool, RuntimeError> {
        self.host_path_exists(path).await
    }
    async fn connect(&self, id: &str, port: u16) -> Result<Connection, RuntimeError> {
        self.connect_to_port(id, port).await
    }
    async fn is_listening(&self, id: &str, port: u16) -> Result<bool, RuntimeError> {
        self.probe_port(id, port).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_path_or_a_unix_url() {
        for text in ["/run/docker.sock", "unix:///run/docker.sock"] {
            assert_eq!(DockerRuntime::lazy(text).unwrap().socket(), Path::new("/run/docker.sock"));
        }
        for text in ["tcp://10.0.0.1:2375", "docker.sock", "unix://docker.sock", ""] {
            let error = DockerRuntime::lazy(text).unwrap_err();
            assert!(matches!(error, RuntimeError::BadEndpoint { .. }), "{text}: {error}");
        }
    }

    #[tokio::test]
    async fn an_engine_that_is_not_there_is_unreachable() {
        let error = DockerRuntime::connect_to("/nonexistent/docker.sock").await.unwrap_err();
        assert!(error.is_unreachable(), "{error:?}");
    }
}
