//! Gives the API access to the containers of this node, and converts the values and errors of the container
//! engine.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use jaco_control::{
    admission::{NodeInventory, VolumeQuery},
    contents::ContentStore,
    repos::NodeRepos,
    rpc::{
        Archive, CommandInput, Containers, Duplex, IncomingArchive, Measurement, OwnImages,
        OwnMonitoring, RunningCommand, VolumeData,
    },
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ClusterId, ExecCommand, PathInfo, RegistryPath, ReplicaId},
};
use jaco_runtime::{
    container::{ContainerRuntime, ContainerStatus, Credential, Exec, RuntimeError, Stats, label},
    pressure::{NodeSampler, replica_usage},
};
use tokio::{sync::watch, time::Instant};

use super::{exec, tasks::TaskEngine, volumes::inventory::NodeVolumes};
use crate::node::images::registries::check_login;

/// Number of containers that are measured in parallel.
const MAX_PARALLEL_MEASUREMENTS: usize = 16;

/// Accesses containers through the container engine.
pub(crate) struct EngineContainers {
    pub(crate) runtime: Arc<TaskEngine>,
    /// Files of manifests that containers mount.
    pub(crate) contents: Arc<ContentStore>,
    /// Images of the engine. `None` if the API has no access to them.
    pub(crate) own_images: Option<Arc<dyn OwnImages>>,
    /// The volumes of the node while it is a member.
    pub(crate) volumes: watch::Receiver<Weak<NodeVolumes>>,
    pub(crate) monitoring: Option<Arc<dyn OwnMonitoring>>,
    pub(crate) repos: watch::Receiver<Weak<NodeRepos>>,
}

/// Converts an error of the container engine into an error of the API.
pub(in crate::node) fn convert_runtime_error(error: RuntimeError) -> ApiError {
    let code = match &error {
        RuntimeError::Unreachable { .. }
        | RuntimeError::TimedOut { .. }
        | RuntimeError::BadEndpoint { .. }
        | RuntimeError::EngineTooOld { .. } => ErrorCode::EngineUnreachable,
        // The container was replaced or removed after the state was read.
        RuntimeError::NotFound { .. } | RuntimeError::NotRunning { .. } => {
            ErrorCode::ReplicaNotRunning
        }
        RuntimeError::CannotExecute { .. } => ErrorCode::ExecFailed,
        RuntimeError::NoSuchPath { .. } => ErrorCode::PathNotFound,
        RuntimeError::NoNetwork { .. } | RuntimeError::PortUnreachable { .. } => {
            ErrorCode::PortUnreachable
        }
        RuntimeError::BrokenOff { .. } | RuntimeError::Refused { status: 400, .. } => {
            ErrorCode::ValidationFailed
        }
        _ => ErrorCode::EngineError,
    };
    let message = match &error {
        // The caller knows the replica, not the id of its container.
        RuntimeError::PortUnreachable { port, source, .. } => {
            format!("cannot connect to port {port}: {source}")
        }
        RuntimeError::NoNetwork { .. } => "the container has no network of its own".to_owned(),
        other => other.to_string(),
    };
    let answer = ApiError::new(code, message);
    match error {
        RuntimeError::CannotExecute { exit_code, .. } => answer.with("exit_code", exit_code),
        _ => answer,
    }
}

/// The time for which a command waits for its container, which each copy of a volume pauses.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts a command in a container, as soon as that is not paused.
async fn exec_after_pause(
    runtime: &dyn ContainerRuntime,
    container: &str,
    command: &ExecCommand,
) -> Result<Exec, RuntimeError> {
    let deadline = Instant::now() + PAUSE_TIMEOUT;
    let mut was_running = false;
    loop {
        let error = match runtime.exec(container, command).await {
            Err(error @ RuntimeError::NotRunning { .. }) if Instant::now() < deadline => error,
            result => return result,
        };

        match runtime.inspect(container).await?.status {
            ContainerStatus::Paused => was_running = false,
            // The pause may have ended since the refusal.
            ContainerStatus::Running if !was_running => was_running = true,
            _ => return Err(error),
        }
        tokio::time::sleep(PAUSE_POLL_INTERVAL).await;
    }
}

#[async_trait]
impl Containers for EngineContainers {
    async fn check(
        &self,
        cluster: ClusterId,
        replica: &ReplicaId,
        container: &str,
    ) -> Result<(), ApiError> {
        let found = self.runtime.inspect(container).await.map_err(convert_runtime_error)?;
        let is = |key: &str, value: String| found.labels.get(key) == Some(&value);
        if is(label::CLUSTER, cluster.to_string()) && is(label::REPLICA, replica.to_string()) {
            return Ok(());
        }
        let message = format!("replica {replica} has no such container on this node");
        Err(ApiError::new(ErrorCode::ReplicaNotFound, message))
    }

    async fn run(
        &self,
        container: &str,
        command: ExecCommand,
        input: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, ApiError> {
        let running = exec_after_pause(&*self.runtime, container, &command).await;
        Ok(exec::connect_streams(running.map_err(convert_runtime_error)?, input))
    }

    async fn attach(
        &self,
        task: &ReplicaId,
        input: BoxStream<'static, CommandInput>,
    ) -> Result<RunningCommand, ApiError> {
        self.runtime.attach_client(task, input).await.map_err(convert_runtime_error)
    }

    async fn path(&self, container: &str, path: &str) -> Result<PathInfo, ApiError> {
        self.runtime.path(container, path).await.map_err(convert_runtime_error)
    }

    async fn copy_out(&self, container: &str, path: &str) -> Result<Archive, ApiError> {
        let tar = self.runtime.copy_out(container, path).await.map_err(convert_runtime_error)?;
        Ok(tar.map_err(convert_runtime_error).boxed())
    }

    async fn copy_in(
        &self,
        container: &str,
        path: &str,
        tar: IncomingArchive,
    ) -> Result<(), ApiError> {
        self.runtime.copy_in(container, path, tar).await.map_err(convert_runtime_error)
    }

    async fn connect(&self, container: &str, port: u16) -> Result<Box<dyn Duplex>, ApiError> {
        let connection =
            self.runtime.connect(container, port).await.map_err(convert_runtime_error)?;
        Ok(Box::new(connection.0))
    }

    async fn host_paths(&self, paths: Vec<String>) -> Result<Vec<String>, ApiError> {
        let mut found = Vec::new();
        for path in paths {
            if self.runtime.has_host_path(&path).await.map_err(convert_runtime_error)? {
                found.push(path);
            }
        }
        Ok(found)
    }

    fn monitoring(&self) -> Option<Arc<dyn OwnMonitoring>> {
        self.monitoring.clone()
    }

    fn repos(&self) -> Option<Arc<NodeRepos>> {
        self.repos.borrow().upgrade()
    }

    fn volume_data(&self) -> Option<Arc<dyn VolumeData>> {
        Some(self.volumes.borrow().upgrade()?.transfers.clone())
    }

    async fn inventory(&self, query: VolumeQuery) -> Result<NodeInventory, ApiError> {
        let volumes = self.volumes.borrow().upgrade();
        let volumes = volumes
            .ok_or_else(|| ApiError::new(ErrorCode::EngineUnreachable, "the node is starting"))?;
        volumes.take_inventory(&query).await.map_err(convert_runtime_error)
    }

    async fn check_login(
        &self,
        registry: &RegistryPath,
        username: &str,
        password: &str,
    ) -> Result<bool, ApiError> {
        let username = username.to_owned();
        let password = password.to_owned();
        let credential = Credential { username, password };
        check_login(&*self.runtime, registry, &credential).await
    }

    fn contents(&self) -> Option<Arc<ContentStore>> {
        Some(Arc::clone(&self.contents))
    }

    fn own_images(&self) -> Option<Arc<dyn OwnImages>> {
        self.own_images.clone()
    }

    async fn measure(
        &self,
        interval: Duration,
        containers: Vec<(ReplicaId, String)>,
    ) -> Result<Measurement, ApiError> {
        let measurement_error = |e| ApiError::new(ErrorCode::Internal, format!("{e}"));
        let mut sampler = NodeSampler::new().map_err(measurement_error)?;
        let before = self.read_stats(containers).await;
        tokio::time::sleep(interval).await;
        let node = sampler.sample().map_err(measurement_error)?;
        let same_containers =
            before.iter().map(|(replica, container, _)| (replica.clone(), container.clone()));
        let now = self.read_stats(same_containers.collect()).await;
        let replicas = before
            .into_iter()
            .zip(now)
            .map(|((replica, _, before), (_, _, now))| {
                let usage = before.and_then(|(then, before)| {
                    let (at, now) = now?;
                    Ok(replica_usage(&before, &now, at.duration_since(then)))
                });
                (replica, usage.map_err(convert_runtime_error))
            })
            .collect();
        Ok(Measurement { node, replicas })
    }
}

/// The resource counters of a container with the time of the measurement.
type TimedStats = Result<(Instant, Stats), RuntimeError>;

impl EngineContainers {
    /// Reads the counters of containers, in the order of the list.
    async fn read_stats(
        &self,
        containers: Vec<(ReplicaId, String)>,
    ) -> Vec<(ReplicaId, String, TimedStats)> {
        let count = |(replica, container): (ReplicaId, String)| async move {
            let stats = self.runtime.stats(&container).await;
            let timed = stats.map(|stats| (Instant::now(), stats));
            (replica, container, timed)
        };
        futures::stream::iter(containers.into_iter().map(count))
            .buffered(MAX_PARALLEL_MEASUREMENTS)
            .collect()
            .await
    }
}
