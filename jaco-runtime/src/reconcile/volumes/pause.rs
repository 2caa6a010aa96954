//! Freezes the containers that write to volumes, and runs their hooks around that.
//!
//! A task of its own thaws them, whatever happens to the caller. Each container has a mark on the
//! disk meanwhile, so the next agent thaws what a killed one has left frozen.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    future::pending,
    io,
    path::{Path, PathBuf},
    pin::pin,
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

use super::owed_hooks::OwedHooks;
use crate::{
    container::{
        Container, ContainerMounts, ContainerStatus, ExecControl, RuntimeError, Signal, label,
    },
    reconcile::{engine::SharedEngine, marks, masking::KnownSecrets, worker::hooks},
    spec::cluster_labels,
};

const HOOK_TIMEOUT: Duration = Duration::from_mins(5);
/// The time that an interrupted hook gets to end after each signal.
const HOOK_GRACE: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time that the engine gets for a request during a pause, even if the pause has less left.
const MIN_ENGINE_TIMEOUT: Duration = Duration::from_secs(1);
/// An inspection that takes longer has deadlocked, and ends only with the thaw.
const MAX_INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between two thaws while the engine is down or hangs.
const THAW_RETRY_DELAY: Duration = Duration::from_secs(1);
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

/// The state of a container that the agent has included in a pause.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PausedContainer {
    Held,
    ThawedAt(Instant),
}

/// Returns the containers that have a mark in a directory.
fn read_marks(directory: &Path) -> BTreeMap<String, PausedContainer> {
    let marks = match fs::read_dir(directory) {
        Ok(marks) => marks,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                let path = directory.display();
                tracing::warn!(
                    %path,
                    %error,
                    "cannot find out whether containers were left paused"
                );
            }
            return BTreeMap::new();
        }
    };

    let ids = marks.flatten().map(|mark| mark.file_name().display().to_string());
    ids.map(|id| (id, PausedContainer::Held)).collect()
}

/// The pauses of a node.
pub(in crate::reconcile) struct PauseState {
    directory: Option<PathBuf>,
    containers: Mutex<BTreeMap<String, PausedContainer>>,
    /// The data whose writers must not start.
    locations: Mutex<BTreeSet<String>>,
    /// The data of the pauses that have not ended, including their hooks.
    claimed: Mutex<BTreeSet<String>>,
    pub(super) owed: OwedHooks,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

impl PauseState {
    pub(in crate::reconcile) fn new(directory: Option<PathBuf>) -> Self {
        let owed = OwedHooks::new(directory.as_deref());
        let directory = directory.map(|directory| directory.join("paused"));
        let containers = directory.as_deref().map(read_marks).unwrap_or_default();
        Self {
            directory,
            containers: Mutex::new(containers),
            locations: Mutex::default(),
            claimed: Mutex::default(),
            owed,
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Shows a container that the agent has frozen as running.
    pub(in crate::reconcile) fn hide(&self, container: &mut Container) {
        let mut own = self.containers.lock_anyway();
        own.retain(|_, state| match state {
            PausedContainer::Held => true,
            PausedContainer::ThawedAt(time) => time.elapsed() < THAW_GRACE,
        });

        if container.status == ContainerStatus::Paused && own.contains_key(&container.id) {
            container.status = ContainerStatus::Running;
        }
    }

    /// Returns whether a pause includes any of these volumes or host paths.
    pub(in crate::reconcile) fn covers(&self, written: &[&str]) -> bool {
        self.locations
            .lock_anyway()
            .iter()
            .any(|paused| written.iter().any(|other| shares_data(paused, other)))
    }

    pub(in crate::reconcile) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        let _ = timeout(SHUTDOWN_TIMEOUT, self.tasks.wait()).await;
    }

    /// Returns whether a container is part of a pause.
    pub(super) fn holds(&self, id: &str) -> bool {
        self.containers.lock_anyway().get(id) == Some(&PausedContainer::Held)
    }

    /// Claims data for a pause. Returns false if another pause has some of it.
    fn try_claim(&self, locations: &[String]) -> bool {
        let mut claimed = self.claimed.lock_anyway();
        let is_free = locations.iter().all(|location| !claimed.contains(location));
        if is_free {
            claimed.extend(locations.iter().cloned());
        }
        is_free
    }

    /// Records that a container is part of a pause. Fails if it is part of another one.
    pub(super) fn mark(&self, id: &str) -> Result<(), PauseError> {
        if self.holds(id) {
            return Err(PauseError::Disturbed);
        }

        if let Some(directory) = &self.directory {
            marks::blocking(|| marks::write(directory, id, ""))
                .map_err(|source| RuntimeError::Files { operation: "record a pause", source })?;
        }
        self.containers.lock_anyway().insert(id.to_owned(), PausedContainer::Held);
        Ok(())
    }

    pub(super) fn unmark(&self, id: &str) {
        if let Some(directory) = &self.directory {
            // A mark that stays makes the next agent repeat the thaw and the hooks.
            let _ = fs::remove_file(directory.join(id));
        }
        let thawed = PausedContainer::ThawedAt(Instant::now());
        self.containers.lock_anyway().insert(id.to_owned(), thawed);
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
        if ids.is_empty() {
            return self.hand_over_owed_hooks();
        }

        tracing::info!(containers = ?ids, "resuming containers that an earlier daemon has paused");
        self.pauses.tasks.spawn(async move {
            // A failure is logged, and its hooks stay owed.
            let _ = engine.end_pause(&ids).await;
            engine.hand_over_owed_hooks();
        });
    }

    pub(super) async fn pause_writers<T>(
        self: &Arc<Self>,
        locations: Vec<String>,
        limit: Option<Duration>,
        work: impl Future<Output = T>,
    ) -> Result<(T, Duration), PauseError> {
        let (frozen, is_frozen) = oneshot::channel();
        let (working, done) = oneshot::channel();
        let signals = PauseSignals { frozen, done };
        let engine = Arc::clone(self);
        let pause = self.pauses.tasks.spawn(async move {
            let result = engine.run_pause(&locations, limit, signals).await;
            engine.hand_over_owed_hooks();
            result
        });

        let result = if is_frozen.await.is_ok() { Some(work.await) } else { None };
        // Dropping the sender ends the pause. That also happens if the caller drops this future.
        drop(working);

        let length = pause.await.map_err(|_| PauseError::Disturbed)??;
        let result = result.ok_or(PauseError::Disturbed)?;
        Ok((result, length))
    }

    /// Holds the writers, thaws them in any case, and returns the length of the pause.
    async fn run_pause(
        &self,
        locations: &[String],
        limit: Option<Duration>,
        signals: PauseSignals,
    ) -> Result<Duration, PauseError> {
        // A cancelled pause may still be running its `after` hooks.
        while !self.pauses.try_claim(locations) {
            sleep(POLL_INTERVAL).await;
        }

        let mut marked = Vec::new();
        let holding = self.hold(locations, limit, signals, &mut marked);
        let held = self.pauses.stop.run_until_cancelled(holding).await;

        // Replicas that have waited for this data may start.
        self.pauses.locations.lock_anyway().retain(|location| !locations.contains(location));
        self.storage_changes.send_replace(());
        let thawed = self.end_pause(&marked).await;
        self.pauses.claimed.lock_anyway().retain(|location| !locations.contains(location));

        let began = held.ok_or(PauseError::Disturbed)??;
        let length = thawed? - began;
        if limit.is_some() && !marked.is_empty() {
            // Logging waits until the thaw, so that it cannot lengthen the pause.
            tracing::info!(?locations, ?length, "paused containers for a copy of their data");
        }
        Ok(length)
    }

    pub(super) fn is_writer_starting(&self, locations: &[String]) -> bool {
        self.starting.lock_anyway().values().any(|container| writes_to(container, locations))
    }

    pub(super) async fn list_writers(
        &self,
        locations: &[String],
    ) -> Result<Vec<Container>, PauseError> {
        let running = self.runtime.running_mounts().await?;
        let cluster = self.newest().ok_or(PauseError::Disturbed)?.cluster;
        let own = self.runtime.list(&cluster_labels(cluster)).await?;

        let mut writers = Vec::new();
        for mounts in running {
            if !writes_to(&mounts, locations) {
                continue;
            }
            let Some(found) = own.iter().find(|container| container.name == mounts.name) else {
                return Err(PauseError::ForeignWriter(mounts.name));
            };
            writers.push(self.runtime.inspect(&found.id).await?);
        }
        Ok(writers)
    }

    /// Keeps the writers frozen until the work is done, and returns the time at which that began.
    /// Without a `limit`, it only runs their hooks. The caller must end the pause of the `marked`
    /// containers.
    async fn hold(
        &self,
        locations: &[String],
        limit: Option<Duration>,
        mut signals: PauseSignals,
        marked: &mut Vec<String>,
    ) -> Result<Instant, PauseError> {
        let freezes = limit.is_some();

        // No more writers may start, and those that are starting must appear in the engine's list.
        if freezes {
            self.pauses.locations.lock_anyway().extend(locations.iter().cloned());
        }
        while self.is_writer_starting(locations) {
            sleep(POLL_INTERVAL).await;
        }

        let writers = self.list_writers(locations).await?;
        for container in &writers {
            // A container that the operator has paused must stay paused afterwards.
            if container.status == ContainerStatus::Paused {
                continue;
            }
            self.pauses.mark(&container.id)?;
            marked.push(container.id.clone());
            self.pauses.owed.add(container)?;
            self.run_hooks(CopyHookPoint::Before, container, signals.frozen.closed()).await?;
        }

        let began = Instant::now();
        if let Some(limit) = limit {
            self.freeze(marked, limit.max(MIN_ENGINE_TIMEOUT)).await?;
        }

        // If the caller has gone, `done` is ready immediately.
        let _ = signals.frozen.send(());
        let remaining = || limit.unwrap_or(Duration::MAX).saturating_sub(began.elapsed());
        if timeout(remaining(), signals.done).await.is_err() {
            return Err(PauseError::Expired);
        }

        if freezes {
            let limit = remaining().clamp(MIN_ENGINE_TIMEOUT, MAX_INSPECTION_TIMEOUT);
            let checked = timeout(limit, self.require_frozen(&writers)).await;
            checked.map_err(|_| RuntimeError::TimedOut { operation: "inspect" })??;
        }
        Ok(began)
    }

    /// Freezes containers. It returns only when all requests have ended, because a late one would
    /// undo the thaw, but no container stays frozen beyond the `limit` for that.
    async fn freeze(&self, ids: &[String], limit: Duration) -> Result<(), RuntimeError> {
        let mut requests = pin!(join_all(ids.iter().map(|id| self.runtime.set_paused(id, true))));
        if let Ok(results) = timeout(limit, &mut requests).await {
            return results.into_iter().collect();
        }

        tracing::warn!(containers = ?ids, "the engine is too slow to pause; resuming all writers");
        tokio::select! {
            _ = requests => {}
            _ = join_all(ids.iter().map(|id| self.keep_thawed(id))) => {}
        }
        Err(RuntimeError::TimedOut { operation: "pause" })
    }

    async fn keep_thawed(&self, id: &str) {
        loop {
            // This fails for a container that is not paused.
            let _ = self.runtime.set_paused(id, false).await;
            sleep(THAW_RETRY_DELAY).await;
        }
    }

    /// Fails if a writer is no longer frozen, and so may have changed the data during the work.
    async fn require_frozen(&self, writers: &[Container]) -> Result<(), PauseError> {
        for container in writers {
            if self.runtime.inspect(&container.id).await?.status != ContainerStatus::Paused {
                return Err(PauseError::Disturbed);
            }
        }
        Ok(())
    }

    /// Thaws containers and runs their hooks. Returns the time of the thaw.
    async fn end_pause(&self, ids: &[String]) -> Result<Instant, PauseError> {
        let containers = join_all(ids.iter().map(|id| self.thaw(id))).await;
        let thawed_at = Instant::now();

        // A hook that fails must not keep the other containers from running theirs.
        let mut failure = None;
        for (id, container) in ids.iter().zip(containers) {
            if let Some(container) = container?
                && container.status.is_alive()
            {
                let outcome = self.run_hooks(CopyHookPoint::After, &container, pending()).await;
                if outcome.is_ok() || self.outlives_its_hooks(&container).await {
                    self.pauses.owed.settle(&container);
                }
                failure = outcome.err().or(failure);
            }
            self.pauses.unmark(id);
        }

        if let Some(error) = failure {
            tracing::warn!(%error, "a hook has failed after a copy");
            return Err(error);
        }
        Ok(thawed_at)
    }

    /// Returns whether a container keeps running, so that its hooks have failed by themselves.
    async fn outlives_its_hooks(&self, container: &Container) -> bool {
        sleep(HOOK_GRACE).await;
        let now = self.runtime.inspect(&container.id).await;
        now.is_ok_and(|now| now.status.is_alive() && now.started_at == container.started_at)
    }

    /// Retries until a container is not paused, and returns it unless it has been removed.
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
                Err(_) => sleep(THAW_RETRY_DELAY).await,
                Ok(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Runs the hooks of a container, unless they are `cancelled`. None of them outlives the call.
    pub(super) async fn run_hooks(
        &self,
        point: CopyHookPoint,
        container: &Container,
        cancelled: impl Future<Output = ()>,
    ) -> Result<(), PauseError> {
        let commands = ContainerLabels(&container.labels)
            .copy_hooks(point)
            .map_err(|error| PauseError::Hook(format!("{}: {error}", container.name)))?;

        let [deployment, service] = [label::DEPLOYMENT, label::SERVICE]
            .map(|key| container.labels.get(key).map_or("", String::as_str));
        let secrets = KnownSecrets::from_service(self.newest().as_deref(), deployment, service);
        let secrets = commands.iter().fold(secrets, KnownSecrets::with_hook);

        let mut unfinished = None;
        let id = &container.id;
        let running = hooks::run_in_order(
            &*self.runtime,
            id,
            &commands,
            &secrets,
            HOOK_TIMEOUT,
            &mut unfinished,
        );
        let outcome = tokio::select! {
            biased;
            () = cancelled => None,
            outcome = running => Some(outcome),
        };

        if let Some(hook) = unfinished {
            tracing::info!(container = container.name, %point, "ending an unfinished hook");
            end_command(&*hook).await;
        }

        let outcome = outcome.ok_or(PauseError::Disturbed)??;
        outcome.map_err(|failed| {
            PauseError::Hook(failed.reason(format!("{}: `{point}`", container.name)).message)
        })
    }
}

/// Ends a command, by force if it ignores a hangup.
async fn end_command(command: &dyn ExecControl) {
    for signal in [Signal::Hangup, Signal::Kill] {
        if let Err(error) = command.signal(signal).await {
            return tracing::warn!(%error, "cannot end a hook");
        }
        if timeout(HOOK_GRACE, command.wait()).await.is_ok() {
            return;
        }
    }
}

fn writes_to(container: &ContainerMounts, locations: &[String]) -> bool {
    container
        .written
        .iter()
        .any(|written| locations.iter().any(|location| shares_data(written, location)))
}
