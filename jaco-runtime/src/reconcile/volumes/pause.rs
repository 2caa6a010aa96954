//! Freezes the containers that write to volumes, and runs their hooks around that.
//!
//! A task of its own thaws them, whatever happens to the caller. Each container has a mark on the disk meanwhile, so the next agent
//! thaws what a killed one has left frozen.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::join_all;
use jaco_model::{
    model::{ContainerLabels, CopyHookPoint, shares_data},
    sync::LockExt as _,
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    container::{Container, ContainerMounts, ContainerStatus, RuntimeError},
    reconcile::{engine::SharedEngine, marks, worker::hooks},
    spec::cluster_labels,
};

const HOOK_TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a worker may still see the result of an inspection from before the thaw.
const THAW_GRACE: Duration = Duration::from_secs(5);
/// The time for which an agent that stops waits for the thaw.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why the writers of a volume could not be held still.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PauseError {
    /// The engine has failed, or cannot pause containers.
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    /// A container that does not belong to the cluster writes to the data.
    #[error("the container {0}, which JACO does not manage, writes to the data; stop it first")]
    ForeignWriter(String),
    /// A hook has failed.
    #[error("{0}")]
    Hook(String),
    /// The time limit has ended the pause.
    #[error("the pause has reached its time limit")]
    Expired,
    /// A container was stopped, started or thawed meanwhile, or the agent has stopped.
    #[error("a container has changed during the pause")]
    Disturbed,
}

/// The pauses of a node.
pub(in crate::reconcile) struct PauseState {
    directory: Option<PathBuf>,
    /// The containers that the agent has frozen, each with the time of its thaw.
    containers: Mutex<BTreeMap<String, Option<Instant>>>,
    /// The data whose writers must not start.
    locations: Mutex<BTreeSet<String>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl PauseState {
    pub(in crate::reconcile) fn new(directory: Option<PathBuf>) -> Self {
        let directory = directory.map(|directory| directory.join("paused"));
        let marks = directory.iter().flat_map(fs::read_dir).flatten().flatten();
        let containers =
            Mutex::new(marks.map(|mark| (mark.file_name().display().to_string(), None)).collect());
        Self {
            directory,
            containers,
            locations: Mutex::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Shows a container that the agent has frozen as running.
    pub(in crate::reconcile) fn hide(&self, container: &mut Container) {
        let mut own = self.containers.lock_anyway();
        own.retain(|_, thawed| thawed.is_none_or(|at| at.elapsed() < THAW_GRACE));
        if container.status == ContainerStatus::Paused && own.contains_key(&container.id) {
            container.status = ContainerStatus::Running;
        }
    }

    pub(in crate::reconcile) fn covers(&self, written: &[&str]) -> bool {
        self.locations
            .lock_anyway()
            .iter()
            .any(|own| written.iter().any(|other| shares_data(own, other)))
    }

    pub(in crate::reconcile) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        let _ = timeout(SHUTDOWN_TIMEOUT, self.tasks.wait()).await;
    }

    fn mark(&self, id: &str) -> Result<(), PauseError> {
        if self.containers.lock_anyway().get(id) == Some(&None) {
            return Err(PauseError::Disturbed);
        }
        let written = marks::blocking(|| {
            self.directory.iter().try_for_each(|directory| marks::write(directory, id, ""))
        });
        written.map_err(|source| RuntimeError::Files { operation: "record a pause", source })?;
        self.containers.lock_anyway().insert(id.to_owned(), None);
        Ok(())
    }
}

/// The messages between a pause and the work that it is for.
struct PauseSignals {
    frozen: oneshot::Sender<()>,
    done: oneshot::Receiver<()>,
}

impl SharedEngine {
    /// Thaws the containers that an earlier agent has left frozen.
    pub(in crate::reconcile) fn recover_pauses(self: &Arc<Self>) {
        let engine = Arc::clone(self);
        let ids = Vec::from_iter(self.pauses.containers.lock_anyway().keys().cloned());
        if !ids.is_empty() {
            self.pauses.tasks.spawn(async move { engine.end_pause(&ids).await });
        }
    }

    pub(super) async fn pause_writers<T>(
        self: &Arc<Self>,
        locations: Vec<String>,
        limit: Option<Duration>,
        work: impl Future<Output = T>,
    ) -> Result<(T, Duration), PauseError> {
        let (frozen, is_frozen) = oneshot::channel();
        let (working, done) = oneshot::channel();
        let engine = Arc::clone(self);
        let pause = self.pauses.tasks.spawn(async move {
            let mut marked = Vec::new();
            let holding =
                engine.hold(&locations, limit, PauseSignals { frozen, done }, &mut marked);
            let held = engine.pauses.stop.run_until_cancelled(holding).await;
            engine.pauses.locations.lock_anyway().retain(|location| !locations.contains(location));
            engine.storage_changes.send_replace(());
            let thawed = engine.end_pause(&marked).await;
            held.ok_or(PauseError::Disturbed)?.and_then(|began| Ok(thawed? - began))
        });
        let result = if is_frozen.await.is_ok() { Some(work.await) } else { None };
        drop(working);
        let length = pause.await.map_err(|_| PauseError::Disturbed)??;
        Ok((result.ok_or(PauseError::Disturbed)?, length))
    }

    pub(super) async fn list_writers(
        &self,
        locations: &[String],
    ) -> Result<Vec<Container>, PauseError> {
        let running = self.runtime.running_mounts().await?;
        let own = self
            .runtime
            .list(&cluster_labels(self.newest().ok_or(PauseError::Disturbed)?.cluster))
            .await?;
        let mut writers = Vec::new();
        for ContainerMounts { name, .. } in
            running.into_iter().filter(|container| writes_to(container, locations))
        {
            let found = own
                .iter()
                .find(|container| container.name == name)
                .ok_or(PauseError::ForeignWriter(name))?;
            writers.push(self.runtime.inspect(&found.id).await?);
        }
        Ok(writers)
    }

    /// Keeps the writers frozen until the work is done, and returns the time at which that began.
    async fn hold(
        &self,
        locations: &[String],
        limit: Option<Duration>,
        signals: PauseSignals,
        marked: &mut Vec<String>,
    ) -> Result<Instant, PauseError> {
        if limit.is_some() {
            self.pauses.locations.lock_anyway().extend(locations.iter().cloned());
        }
        while self.starting.lock_anyway().values().any(|container| writes_to(container, locations))
        {
            sleep(POLL_INTERVAL).await;
        }
        let writers = self.list_writers(locations).await?;
        for container in
            writers.iter().filter(|container| container.status != ContainerStatus::Paused)
        {
            self.pauses.mark(&container.id)?;
            marked.push(container.id.clone());
            self.run_hooks(CopyHookPoint::Before, container).await?;
        }
        let began = Instant::now();
        let freezing =
            marked.iter().filter(|_| limit.is_some()).map(|id| self.runtime.set_paused(id, true));
        join_all(freezing).await.into_iter().collect::<Result<(), _>>()?;
        let _ = signals.frozen.send(());
        let _ =
            timeout(limit.unwrap_or(Duration::MAX).saturating_sub(began.elapsed()), signals.done)
                .await
                .map_err(|_| PauseError::Expired)?;
        for container in writers.iter().filter(|_| limit.is_some()) {
            if self.runtime.inspect(&container.id).await?.status != ContainerStatus::Paused {
                return Err(PauseError::Disturbed);
            }
        }
        Ok(began)
    }

    /// Thaws containers and runs their hooks. Returns the time of the thaw.
    async fn end_pause(&self, ids: &[String]) -> Result<Instant, PauseError> {
        let containers = join_all(ids.iter().map(|id| self.thaw(id))).await;
        let mut result = Ok(Instant::now());
        for (id, container) in ids.iter().zip(containers) {
            if let Some(container) = container?.filter(|container| container.status.is_alive()) {
                result = self.run_hooks(CopyHookPoint::After, &container).await.and(result);
            }
            self.pauses
                .directory
                .iter()
                .for_each(|directory| drop(fs::remove_file(directory.join(id))));
            self.pauses.containers.lock_anyway().insert(id.clone(), Some(Instant::now()));
        }
        result.inspect_err(|error| tracing::warn!(%error, "a hook has failed after a copy"))
    }

    async fn thaw(&self, id: &str) -> Result<Option<Container>, RuntimeError> {
        loop {
            // This fails for a container that is not paused.
            let _ = self.runtime.set_paused(id, false).await;
            match self.runtime.inspect(id).await {
                Ok(container) if container.status != ContainerStatus::Paused => {
                    return Ok(Some(container));
                }
                Err(error) if error.is_not_found() => return Ok(None),
                Err(error) if self.pauses.stop.is_cancelled() => return Err(error),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn run_hooks(
        &self,
        point: CopyHookPoint,
        container: &Container,
    ) -> Result<(), PauseError> {
        let commands = ContainerLabels(&container.labels)
            .copy_hooks(point)
            .map_err(|error| PauseError::Hook(format!("{}: {error}", container.name)))?;
        let outcome =
            hooks::run_in_order(&*self.runtime, &container.id, &commands, HOOK_TIMEOUT).await?;
        outcome.map_err(|failed| {
            PauseError::Hook(failed.reason(format!("{}: `{point}`", container.name)).message)
        })
    }
}

fn writes_to(container: &ContainerMounts, locations: &[String]) -> bool {
    container
        .written
        .iter()
        .any(|written| locations.iter().any(|location| shares_data(written, location)))
}
