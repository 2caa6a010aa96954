//! Remembers the containers and volumes of the engine, so that the node can stop writers and copy
//! their data while the engine is dead.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{model::Replica, sync::LockExt as _};
use jaco_runtime::{
    ContainerRuntime, RuntimeError,
    container::{ContainerRequest, ContainerSummary, EngineVolume, Labels, label},
    reconcile::KilledContainers,
};

/// An engine that remembers its last responses.
pub(crate) struct RememberingEngine {
    inner: Arc<dyn ContainerRuntime>,
    /// The ids of the containers, by replica. The agent creates or lists each before it starts it.
    containers: Mutex<BTreeMap<String, BTreeSet<String>>>,
    volumes: Mutex<Vec<EngineVolume>>,
    /// Exists once the node has seen the processes of a container. A node that runs in a container
    /// itself sees none, and must not conclude that they have ended.
    visibility_mark: PathBuf,
    /// The agent's list, once it has started.
    killed: OnceLock<KilledContainers>,
}

impl RememberingEngine {
    pub(crate) fn new(inner: Arc<dyn ContainerRuntime>, visibility_mark: PathBuf) -> Self {
        Self {
            inner,
            containers: Mutex::default(),
            volumes: Mutex::default(),
            visibility_mark,
            killed: OnceLock::new(),
        }
    }

    /// Notes the containers that are killed from now on in the agent's list.
    pub(crate) fn report_kills_to(&self, killed: KilledContainers) {
        self.killed.get_or_init(|| killed);
    }

    /// Returns the volumes that the engine had when it last listed them.
    pub(crate) fn recall_volumes(&self) -> Vec<EngineVolume> {
        self.volumes.lock_anyway().clone()
    }

    /// Returns the ids of the containers that replicas may have.
    pub(crate) fn recall_containers<'a>(
        &self,
        replicas: impl IntoIterator<Item = &'a Arc<Replica>>,
    ) -> BTreeSet<String> {
        let known = self.containers.lock_anyway();
        let mut ids = BTreeSet::new();
        for replica in replicas {
            ids.extend(known.get(&replica.id.to_string()).into_iter().flatten().cloned());
            // This daemon may never have reached the engine.
            ids.extend(replica.observed.container.clone());
        }
        ids
    }

    /// Returns whether the node is known to see the processes of containers.
    pub(crate) fn sees_processes(&self) -> bool {
        self.visibility_mark.exists()
    }

    /// Returns true only if it is certain that none of these containers runs.
    pub(crate) async fn have_ended(&self, ids: &BTreeSet<String>) -> Result<bool, RuntimeError> {
        for id in ids {
            if self.inner.has_processes(id).await? {
                self.record_visibility();
                return Ok(false);
            }
        }
        Ok(ids.is_empty() || self.sees_processes())
    }

    /// Kills containers without the engine.
    pub(crate) async fn kill(&self, ids: &BTreeSet<String>) -> Result<(), RuntimeError> {
        for id in ids {
            if self.inner.has_processes(id).await? {
                tracing::warn!(container = id, "killing a container without the engine");
                self.report_kill(id);
                self.inner.kill_processes(id).await?;
            }
        }
        Ok(())
    }

    /// Kills a container through the engine.
    pub(crate) async fn stop_now(&self, id: &str) -> Result<(), RuntimeError> {
        self.report_kill(id);
        self.inner.stop_within(id, Duration::ZERO).await
    }

    fn report_kill(&self, id: &str) {
        if let Some(killed) = self.killed.get() {
            killed.add(id);
        }
    }

    fn record_visibility(&self) {
        let mark = &self.visibility_mark;
        let written = mark
            .parent()
            .map_or(Ok(()), jaco_durable::create_private_directory)
            .and_then(|()| fs::write(mark, ""));
        if let Err(error) = written {
            tracing::debug!(%error, "cannot record that the processes of containers are visible");
        }
    }
}

#[async_trait]
impl jaco_runtime::Delegate for RememberingEngine {
    fn inner(&self) -> &dyn ContainerRuntime {
        &*self.inner
    }

    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let id = self.inner.create(request).await?;
        if let Some(replica) = request.labels.get(label::REPLICA) {
            self.containers.lock_anyway().entry(replica.clone()).or_default().insert(id.clone());
        }
        Ok(id)
    }

    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError> {
        let listed = self.inner.list(labels).await?;
        if let Some(replica) = labels.get(label::REPLICA) {
            let mut known = self.containers.lock_anyway();
            if listed.is_empty() {
                known.remove(replica);
            } else {
                known.insert(
                    replica.clone(),
                    listed.iter().map(|container| container.id.clone()).collect(),
                );
            }
        }
        Ok(listed)
    }

    async fn volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        let listed = self.inner.volumes().await?;
        self.volumes.lock_anyway().clone_from(&listed);
        Ok(listed)
    }
}
