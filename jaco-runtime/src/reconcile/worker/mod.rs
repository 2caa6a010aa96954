//! The worker of one replica: looks at its containers, decides, takes one step and looks again.

pub(super) mod hooks;
mod steps;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::{
    model::{AssignedReplica, Health, ReplicaId, Timestamp},
    sync::LockExt as _,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    EngineStatus,
    diff::WorkerAssignment,
    engine::{DependencyWatch, EngineConnection, SharedEngine, wait_for_change},
    hooks::run_of,
    images::NodeImage,
    last_output::LastOutput,
    memory::{Now, WorkerMemory},
    observe,
    report::{ObservationStore, ObservedReplica, wait_until},
    sidecar::MainContainer,
    step,
    volumes::{files::is_file_volume, is_named_in},
};
use crate::{
    container::{Container, ContainerStatus, ImageRef, RuntimeError, label},
    health, spec,
};
use jaco_model::model::Intent;

/// The containers as the worker saw them last. The agent compares them to decide whether to wake the worker.
#[derive(Debug, Default)]
pub(crate) struct SeenContainers {
    /// Status by container id.
    pub(crate) statuses: BTreeMap<String, ContainerStatus>,
    /// True when a list of containers does not show everything: the result of a health check, or the main container of
    /// a sidecar.
    pub(crate) needs_inspection: bool,
}

/// State that a worker shares with the agent.
#[derive(Default)]
pub(crate) struct SharedWorkerState {
    /// Wakes the worker when its containers may have changed.
    pub(crate) wake: Notify,
    /// The containers as the worker saw them last.
    pub(crate) seen: Mutex<SeenContainers>,
    /// The out-of-memory kills since the worker last looked, by container id.
    pub(crate) oom_kills: Mutex<BTreeMap<String, u32>>,
}

/// The worker of one replica.
pub(crate) struct Worker {
    key: String,
    assignments: watch::Receiver<WorkerAssignment>,
    shared: Arc<SharedWorkerState>,
    engine: Arc<SharedEngine>,
    observations: Arc<ObservationStore>,
    link: watch::Receiver<EngineConnection>,
    dependencies: Option<DependencyWatch>,
    /// Changes with the logins at registries.
    logins: Option<watch::Receiver<u64>>,
    /// Changes when a replica that waits for its data should look again.
    storage_changes: watch::Receiver<()>,
    is_offline: watch::Receiver<bool>,
    memory: Option<WorkerMemory>,
    session: u64,
    fetch: Option<(ImageRef, AbortOnDropHandle<Result<(), RuntimeError>>)>,
    /// Hooks that are running.
    hooks: Option<hooks::RunningHooks>,
    /// The last assigned version of the replica, for the time after it is no longer assigned.
    last: Option<Arc<AssignedReplica>>,
    last_output: LastOutput,
    /// The container whose volumes were recorded last.
    volumes_recorded_for: Option<String>,
    /// The container whose writable files were recorded last, with their volumes and the number of its files.
    files_recorded_for: Option<(String, BTreeMap<String, String>, usize)>,
    /// The container that the engine last reported as removed.
    removed: Option<String>,
    /// Time since which the container is to be stopped for good.
    stopping_since: Option<Duration>,
    began: (Instant, Timestamp),
}

/// Says when the worker looks again.
enum NextPass {
    /// At once.
    Now,
    /// At the next change, or at this time.
    Wait(Option<Duration>),
    /// Never: there is nothing left to do.
    Never,
}

impl Worker {
    pub(crate) fn new(
        key: String,
        assignments: watch::Receiver<WorkerAssignment>,
        shared: Arc<SharedWorkerState>,
        engine: Arc<SharedEngine>,
        observations: Arc<ObservationStore>,
        began: (Instant, Timestamp),
    ) -> Self {
        let link = engine.link();
        let dependencies = engine.dependencies.clone();
        let logins = engine.login_changes();
        let storage_changes = engine.storage_changes.subscribe();
        let is_offline = engine.is_offline.subscribe();
        let session = 0;
        let memory = None;
        let fetch = None;
        let removed = None;
        let hooks = None;
        let last = None;
        let stopping_since = None;
        let volumes_recorded_for = None;
        Self {
            key,
            assignments,
            shared,
            engine,
            observations,
            link,
            dependencies,
            logins,
            storage_changes,
            is_offline,
            files_recorded_for: None,
            memory,
            session,
            fetch,
            hooks,
            last,
            last_output: LastOutput::default(),
            volumes_recorded_for,
            removed,
            stopping_since,
            began,
        }
    }

    /// Runs until the replica is no longer assigned and has no container.
    pub(crate) async fn run(mut self) {
        loop {
            if !self.wait_for_engine().await {
                return;
            }
            match self.reconcile().await {
                Ok(NextPass::Now) => {}
                Ok(NextPass::Wait(until)) => self.wait(until).await,
                Ok(NextPass::Never) => return,
                Err(error) if error.is_unreachable() => self.engine.mark_down(&error.to_string()),
                Err(error) => {
                    let now = self.now().at;
                    let pause = self.memory.get_or_insert_default().pause(&error, now);
                    tracing::warn!(
                        replica = self.key, %error, ?pause,
                        "cannot reconcile the replica, retrying"
                    );
                    self.wait(Some(now + pause)).await;
                }
            }
        }
    }

    /// Waits until the engine is up. Returns false when the agent has stopped.
    async fn wait_for_engine(&mut self) -> bool {
        let up = |link: &EngineConnection| matches!(link.status, EngineStatus::Up(_));
        let Ok(session) = self.link.wait_for(up).await.map(|link| link.session) else {
            return false;
        };
        let other = std::mem::replace(&mut self.session, session) != session;
        if other && let Some(memory) = self.memory.as_mut() {
            memory.engine_was_away();
        }
        true
    }

    /// Returns true if the engine has answered all the time since [`Self::wait_for_engine`].
    fn is_engine_unchanged(&self) -> bool {
        let link = self.link.borrow();
        link.session == self.session && matches!(link.status, EngineStatus::Up(_))
    }

    fn now(&self) -> Now {
        let at = self.began.0.elapsed();
        Now { at, wall: self.began.1.after(at) }
    }

    /// Inspects the containers, records what it sees and takes one step.
    async fn reconcile(&mut self) -> Result<NextPass, RuntimeError> {
        let assigned = self.assignments.borrow_and_update().clone();
        let replica = assigned.replica.clone();
        if let Some(replica) = &replica {
            self.memory.get_or_insert_with(|| WorkerMemory::seeded(replica)).align(replica);
        }
        let inspected = self.inspect_containers(&assigned).await;
        let mut containers =
            inspected.inspect_err(|_| self.record_engine_error(replica.as_deref()))?;
        let runtime = &*self.engine.runtime;
        let hooks = self.memory.as_ref().map(|memory| &memory.hooks);
        self.last_output.explain_failure(runtime, replica.as_deref(), hooks, &mut containers).await;
        let main_container = self.inspect_main_container(&assigned).await?;
        if !self.is_engine_unchanged() {
            // A restarted engine may have answered a request that its predecessor did not accept any more. Its containers
            // have ended because of the restart.
            return Ok(NextPass::Now);
        }
        let main = MainContainer::new(replica.as_deref(), main_container.as_ref());
        let now = self.now();
        let generation = replica.as_ref().map_or(0, |r| r.generation);
        let (current, others) = step::split(generation, &format!("jaco.{}", self.key), &containers);
        let mut memory = self.memory.take().unwrap_or_default();
        if let Some(replica) = &replica {
            self.last = Some(replica.clone());
        }
        let last = self.last.clone();
        let is_offline = *self.is_offline.borrow_and_update();
        if (assigned.caught_up || is_offline)
            && let Some(replica) = replica.as_deref()
        {
            memory.is_resumed |= is_offline && step::may_resume(replica, current, &others);
            self.record_volumes(replica, current, main_container.as_ref()).await?;
            self.record_writable_files(replica, current);
            let run = current.filter(|c| c.status.is_alive()).map(run_of);
            if let Some(run) = run.filter(|run| self.engine.marks.has(run)) {
                memory.hooks.mark_already_ended(&run);
            }
            let oom_kills = std::mem::take(&mut *self.shared.oom_kills.lock_anyway());
            if let Some(c) = current {
                memory.count_oom_kills(c, oom_kills.get(&c.id).copied().unwrap_or_default());
                if self.is_listening(c, memory.awaited_ports(replica, c, now.at)).await {
                    memory.listening = Some(run_of(c));
                }
            }
            if current.is_some_and(|c| !c.status.is_alive() && self.engine.killed.take(&c.id)) {
                // It starts again like a container that has ended with its engine.
                memory.engine_was_away();
            }
            memory.look(replica, current, main, now);
            if let Some(watch) = &mut self.dependencies {
                let status = watch.borrow_and_update().clone();
                memory.look_at_dependencies(replica, status.as_deref(), now.at);
            }
            self.cancel_unwanted_fetch(replica, &mut memory);
            // A replica that may have completed is reported when that is decided.
            if memory.completes_at.is_none() {
                self.record_observation(replica, current, (&others, main), &memory, now.at).await;
            }
        }
        let is_resumed = is_offline
            && memory.is_resumed
            && replica.as_deref().is_some_and(|assigned| assigned.intent == Intent::Run);
        let desired = step::choose_desired(
            replica.as_deref(),
            last.as_deref(),
            assigned.caught_up || is_resumed,
        );
        let next = step::next(desired, current, &others, main, &memory, now.at);
        if !memory.is_paused(now.at) {
            self.cancel_superseded_hooks(desired, current, &next, &mut memory);
            if matches!(next, step::WorkerStep::Wait(_)) && memory.engine_error.is_some() {
                memory.clear_pauses();
                self.shared.wake.notify_one();
            }
        }
        self.memory = Some(memory);
        if replica.is_none() && assigned.caught_up && containers.is_empty() {
            return Ok(NextPass::Never);
        }
        self.execute(&assigned, desired, next, &containers, main_container.as_ref()).await
    }

    /// Explains why a replica does not start while the engine cannot even describe its containers.
    fn record_engine_error(&self, replica: Option<&AssignedReplica>) {
        let reason = self.memory.as_ref().and_then(|memory| memory.engine_error.clone());
        if let Some((replica, reason)) = replica.zip(reason) {
            self.observations.record_reason(replica, self.session, reason);
        }
    }

    /// Returns whether a container accepts connections on one of these ports.
    async fn is_listening(&self, container: &Container, ports: BTreeSet<u16>) -> bool {
        let attempts =
            ports.into_iter().map(|port| self.engine.runtime.is_listening(&container.id, port));
        futures::future::join_all(attempts).await.into_iter().any(|result| result.unwrap_or(false))
    }

    /// Returns all containers of the replica in full.
    async fn inspect_containers(
        &self,
        assigned: &WorkerAssignment,
    ) -> Result<Vec<Container>, RuntimeError> {
        let runtime = &self.engine.runtime;
        let mut containers = Vec::new();
        for found in runtime.list(&spec::replica_labels(assigned.cluster, &self.key)).await? {
            match runtime.inspect(&found.id).await {
                Ok(mut container) => {
                    self.engine.pauses.hide(&mut container);
                    if let Some(replica) = &assigned.replica {
                        container.health = health::check_result(&container, &replica.observed);
                    }
                    containers.push(container);
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        *self.shared.seen.lock_anyway() = SeenContainers {
            statuses: containers.iter().map(|c| (c.id.clone(), c.status)).collect(),
            needs_inspection: assigned.replica.as_deref().is_some_and(|r| r.beside.is_some())
                || containers.iter().any(|c| c.health != Health::None),
        };
        Ok(containers)
    }

    /// Returns the main container of a sidecar, in the generation that is assigned.
    pub(super) async fn inspect_main_container(
        &self,
        assigned: &WorkerAssignment,
    ) -> Result<Option<Container>, RuntimeError> {
        let Some(main) = assigned.replica.as_deref().and_then(|r| r.beside.as_ref()) else {
            return Ok(None);
        };
        let key = main.replica.to_string();
        let runtime = &self.engine.runtime;
        let mut found = Vec::new();
        for listed in runtime.list(&spec::replica_labels(assigned.cluster, &key)).await? {
            match runtime.inspect(&listed.id).await {
                Ok(mut container) => {
                    self.engine.pauses.hide(&mut container);
                    found.push(container);
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        let (main_container, _) = step::split(main.generation, &format!("jaco.{key}"), &found);
        Ok(main_container.cloned())
    }

    /// Records the state of the replica for the next report.
    async fn record_observation(
        &mut self,
        replica: &AssignedReplica,
        current: Option<&Container>,
        (others, main): (&[&Container], MainContainer<'_>),
        memory: &WorkerMemory,
        at: Duration,
    ) {
        let observation = observe::observation(replica, current, others, main, memory, at);
        let runtime = &*self.engine.runtime;
        let log_tail =
            self.last_output.of_failure(runtime, replica, observation.as_ref(), current).await;
        let prepared = observe::prepared(replica, memory);
        let observed = ObservedReplica {
            session: self.session,
            log_tail,
            observation,
            prepared: replica.prepare.clone().zip(prepared),
            had_prepared: replica.prepared.is_some(),
        };
        self.observations.record(&replica.id, observed);
    }

    /// Records the anonymous volumes of a container once, without those of its main container.
    async fn record_volumes(
        &mut self,
        replica: &AssignedReplica,
        current: Option<&Container>,
        main_container: Option<&Container>,
    ) -> Result<(), RuntimeError> {
        let is_new = |c: &&Container| self.volumes_recorded_for.as_ref() != Some(&c.id);
        let Some((current, spec)) = current.filter(is_new).zip(replica.spec.as_deref()) else {
            return Ok(());
        };
        let runtime = &self.engine.runtime;
        let mut volumes = runtime.mounted_volumes(&current.id).await?;
        // Only its own specification can tell: the replica's next one may name other volumes.
        volumes.retain(|_, name| !is_file_volume(name) && !is_named_in(spec, name));
        if let Some(main_container) = main_container {
            let borrowed = runtime.mounted_volumes(&main_container.id).await?;
            volumes.retain(|_, name| borrowed.values().all(|other| other != name));
        }
        self.observations.record_mounted(&replica.id, volumes);
        self.volumes_recorded_for = Some(current.id.clone());
        Ok(())
    }

    /// Waits for a new assignment, a wake-up, the end of a fetch or of hooks, a change of the engine, of the logins or, if
    /// it matters, of the dependencies or the storage, or a time.
    async fn wait(&mut self, until: Option<Duration>) {
        let until = until.map(|at| self.began.0 + at);
        let at = self.began.0.elapsed();
        let matters = self.memory.as_ref().is_some_and(|memory| memory.needs_dependencies(at));
        let dependencies = self.dependencies.as_mut().filter(|_| matters);
        let waits_for_data =
            self.memory.as_ref().is_some_and(|memory| memory.volume_wait.is_some());
        let storage_changes = waits_for_data.then_some(&mut self.storage_changes);
        let fetched = async {
            match &mut self.fetch {
                Some((_, task)) => task.await,
                None => std::future::pending().await,
            }
        };
        let hooks_end = async {
            match &mut self.hooks {
                Some(running) => (&mut running.task).await,
                None => std::future::pending().await,
            }
        };
        let result = tokio::select! {
            changed = self.assignments.changed() => {
                if changed.is_err() {
                    // The agent has stopped and ends this task.
                    std::future::pending::<()>().await;
                }
                return;
            }
            () = self.shared.wake.notified() => return,
            _ = self.link.changed() => return,
            Ok(()) = self.is_offline.changed() => return,
            () = wait_for_change(dependencies) => return,
            () = wait_for_change(self.logins.as_mut()) => {
                let images = self.memory.iter_mut().flat_map(|memory| memory.images.values_mut());
                return images.for_each(NodeImage::retry_now);
            }
            () = wait_for_change(storage_changes) => {
                return self.memory().volume_wait.iter_mut().for_each(|wait| wait.until = at);
            }
            () = wait_until(until) => return,
            result = fetched => result,
            outcome = hooks_end => {
                let broke_off = |stopped: tokio::task::JoinError| RuntimeError::NotUnderstood {
                    operation: "running hooks",
                    source: stopped.into(),
                };
                return self.handle_hooks_end(outcome.map_err(broke_off).flatten());
            }
        };
        match result {
            Ok(result) => self.handle_fetch_end(result),
            Err(stopped) => self.handle_fetch_end(Err(RuntimeError::NotUnderstood {
                operation: "fetching an image",
                source: stopped.into(),
            })),
        }
    }
}

/// Returns the replica id in the labels of a container.
pub(crate) fn replica_of(labels: &BTreeMap<String, String>) -> Option<&str> {
    let text = labels.get(label::REPLICA)?;
    text.parse::<ReplicaId>().ok().map(|_| text.as_str())
}
