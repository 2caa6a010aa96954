//! Runs one worker per replica and wakes it when its containers may have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use jaco_model::{
    delay::backoff,
    model::{Assignment, ReplicaId, Timestamp},
    sync::{LockExt as _, replace_if_different},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, MissedTickBehavior},
};
use tokio_util::sync::CancellationToken;

use super::OfflineAgent;
use super::{
    EngineStatus,
    diff::{self, WorkerAssignment},
    engine::{DependencyWatch, SharedEngine},
    engine_status::EngineStatusPublisher,
    housekeeping,
    images::cleaner::ImageCleaner,
    killed::KilledContainers,
    network_readiness::{NetworkProgress, NetworkReadinessWatch},
    report::{AgentReport, ObservationStore, Reporter, wait_until},
    volumes::{MountedVolumes, files::VolumeFiles},
    worker::{SharedWorkerState, Worker, replica_of},
};
use crate::{
    container::{
        ContainerRuntime, ContainerSummary, Credentials, EngineEvent, EventAction, EventStream,
        ImageSource, NoCredentials, NoImageSource, RuntimeError,
    },
    spec,
};

/// Time between two checks of all containers, which need no event.
const FULL_PASS_INTERVAL: Duration = Duration::from_secs(30);
/// First and longest delay between two attempts to connect to the engine. The cluster replaces the replicas of the node
/// after a few seconds, so an engine that is back must be noticed at once.
const RECONNECT_DELAYS: (Duration, Duration) =
    (Duration::from_millis(250), Duration::from_millis(500));
/// Time limit for the version and the container list of the engine. A slower engine counts as down.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(20);

/// The parts and settings of an agent.
pub struct AgentOptions {
    /// The engine.
    pub runtime: Arc<dyn ContainerRuntime>,
    /// The newest assignment. `None` before the node knows its cluster.
    pub assignments: watch::Receiver<Option<Arc<Assignment>>>,
    /// Receives the reports.
    pub reports: mpsc::Sender<AgentReport>,
    /// Logins at registries.
    pub credentials: Arc<dyn Credentials>,
    /// Present time on the engine's host.
    pub now: Timestamp,
    /// Directory for data that must survive a restart: which hooks have ended, and when images were fetched.
    pub directory: Option<PathBuf>,
    /// Network that the node prepares for its containers. Absent when the engine does everything.
    pub underlay: Option<NetworkReadinessWatch>,
}

impl AgentOptions {
    /// Returns options with anonymous pulls.
    #[must_use]
    pub fn new(
        runtime: Arc<dyn ContainerRuntime>,
        assignments: watch::Receiver<Option<Arc<Assignment>>>,
        reports: mpsc::Sender<AgentReport>,
    ) -> Self {
        let now = Timestamp::from_system_time(std::time::SystemTime::now());
        let credentials = Arc::new(NoCredentials);
        let directory = None;
        let underlay = None;
        Self { runtime, assignments, reports, credentials, now, directory, underlay }
    }
    /// Sets the present time on the engine's host.
    #[must_use]
    pub fn at(mut self, now: Timestamp) -> Self {
        self.now = now;
        self
    }
    /// Sets the directory of the agent.
    #[must_use]
    pub fn keeping(mut self, directory: PathBuf) -> Self {
        self.directory = Some(directory);
        self
    }
    /// Sets the network that the node prepares for its containers.
    #[must_use]
    pub fn with_network_readiness(mut self, readiness: NetworkReadinessWatch) -> Self {
        self.underlay = Some(readiness);
        self
    }
    /// Sets the logins at registries.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Arc<dyn Credentials>) -> Self {
        self.credentials = credentials;
        self
    }
}

impl std::fmt::Debug for AgentOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AgentOptions").finish_non_exhaustive()
    }
}

/// The runtime agent of a node. Dropping it stops the agent, but not the containers.
#[derive(Debug)]
pub struct RuntimeAgent {
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
    status: watch::Receiver<EngineStatus>,
    present: watch::Receiver<Option<BTreeSet<String>>>,
    tidied: watch::Receiver<Option<Arc<Assignment>>>,
    mounted: watch::Receiver<BTreeMap<ReplicaId, MountedVolumes>>,
    image_cleaner: Arc<ImageCleaner>,
    volume_files: Arc<VolumeFiles>,
    offline: OfflineAgent,
}

impl RuntimeAgent {
    /// Starts the agent. It does nothing before the first assignment.
    #[must_use]
    pub fn start(options: AgentOptions) -> Self {
        Self::start_on_node(options, None, None, Arc::new(NoImageSource))
    }

    /// Starts the agent on a node of a cluster. With `progress`, a container starts only when DNS and firewall know the
    /// replicas that it may depend on. With `dependencies`, replicas start in order after an outage of the host or the
    /// container engine, and failed ones are tried again when another service has become healthy. Images come from `nodes`
    /// where the pull policy allows that, and else from their registries.
    #[must_use]
    pub fn start_on_node(
        options: AgentOptions,
        progress: Option<Arc<dyn NetworkProgress>>,
        dependencies: Option<DependencyWatch>,
        nodes: Arc<dyn ImageSource>,
    ) -> Self {
        let stop = CancellationToken::new();
        let (status, seen) = watch::channel(EngineStatus::Connecting);
        let (present_sender, present) = watch::channel(None);
        let AgentOptions {
            runtime, credentials, assignments, directory, underlay: readiness, ..
        } = options;
        let runtime = Arc::new(super::bounded::BoundedEngine::new(runtime));
        let engine = SharedEngine::new(runtime, credentials, assignments, directory);
        let engine = engine.with_network_readiness(readiness).with_progress(progress);
        let engine = Arc::new(engine.with_dependencies(dependencies).with_nodes(nodes));
        engine.recover_pauses();
        let tidied = engine.tidied.subscribe();
        let observations = Arc::new(ObservationStore::default());
        let mounted = observations.mounted();
        let began = (Instant::now(), options.now);
        let image_cleaner = Arc::new(ImageCleaner::new(Arc::clone(&engine), began));
        let volume_files = Arc::new(VolumeFiles::new(Arc::clone(&engine)));
        let offline =
            OfflineAgent { engine: Arc::clone(&engine), observations: Arc::clone(&observations) };
        let agent = Agent {
            observations,
            workers: BTreeMap::new(),
            tasks: JoinSet::new(),
            actual: BTreeSet::new(),
            sidecars: BTreeMap::new(),
            events: None,
            attempts: 0,
            connect_at: Instant::now(),
            began,
            seen: None,
            engine,
            present_sender,
        };
        let task = tokio::spawn(agent.run(options.reports, status, stop.clone()));
        Self {
            stop,
            task,
            status: seen,
            present,
            tidied,
            mounted,
            image_cleaner,
            volume_files,
            offline,
        }
    }

    /// Returns the ids of the replicas that have a worker or containers here. `None` while the engine is not connected.
    #[must_use]
    pub fn present_replicas(&self) -> watch::Receiver<Option<BTreeSet<String>>> {
        self.present.clone()
    }

    /// Returns the newest assignment whose networks are clean: the engine has no network of the cluster that the
    /// assignment does not need, and none with other addresses. `None` before the first check.
    #[must_use]
    pub fn tidied(&self) -> watch::Receiver<Option<Arc<Assignment>>> {
        self.tidied.clone()
    }

    /// Returns the anonymous volumes that the containers of this node's replicas mount.
    #[must_use]
    pub fn mounted_volumes(&self) -> watch::Receiver<BTreeMap<ReplicaId, MountedVolumes>> {
        self.mounted.clone()
    }

    /// Returns the part of the agent that removes images. It begins when the caller runs it.
    #[must_use]
    pub fn image_cleaner(&self) -> Arc<ImageCleaner> {
        Arc::clone(&self.image_cleaner)
    }

    /// Returns the part of the agent that inspects the files in volumes.
    #[must_use]
    pub fn volume_files(&self) -> Arc<VolumeFiles> {
        Arc::clone(&self.volume_files)
    }

    /// Returns the part of the agent that works before its assignment has caught up.
    #[doc(hidden)]
    #[must_use]
    pub fn offline(&self) -> OfflineAgent {
        self.offline.clone()
    }

    /// Returns the list in which the node notes the containers that it kills.
    #[doc(hidden)]
    #[must_use]
    pub fn killed_containers(&self) -> KilledContainers {
        self.offline.engine.killed.clone()
    }

    /// Returns the status of the engine. An engine that keeps its containers running while it restarts is down only
    /// after it has been away for 30 seconds.
    #[must_use]
    pub fn engine(&self) -> watch::Receiver<EngineStatus> {
        self.status.clone()
    }

    /// Stops the agent and waits for its tasks. Containers keep running.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        self.volume_files.engine.pauses.shutdown().await;
        // The runtime has already reported a panic.
        let _ = (&mut self.task).await;
    }
}

impl Drop for RuntimeAgent {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

struct WorkerHandle {
    assignment: watch::Sender<WorkerAssignment>,
    shared: Arc<SharedWorkerState>,
}

struct Agent {
    engine: Arc<SharedEngine>,
    observations: Arc<ObservationStore>,
    workers: BTreeMap<String, WorkerHandle>,
    tasks: JoinSet<String>,
    /// Replicas that had containers at the last full pass.
    actual: BTreeSet<String>,
    /// The sidecars of each main service's replica.
    sidecars: BTreeMap<String, Vec<String>>,
    events: Option<EventStream>,
    attempts: u32,
    connect_at: Instant,
    began: (Instant, Timestamp),
    /// The assignment that was applied last.
    seen: Option<Arc<Assignment>>,
    present_sender: watch::Sender<Option<BTreeSet<String>>>,
}

impl Agent {
    async fn run(
        mut self,
        reports: mpsc::Sender<AgentReport>,
        status: watch::Sender<EngineStatus>,
        stop: CancellationToken,
    ) {
        let mut helpers = JoinSet::new();
        let engine = self.engine.clone();
        let observations = self.observations.clone();
        helpers.spawn(Reporter { engine, observations, reports }.run());
        helpers.spawn(housekeeping::run(self.engine.clone(), self.observations.clone()));
        let mut status = EngineStatusPublisher::new(status);
        // Dropping the future cancels pending work. The task sets abort their tasks.
        let _ = stop.run_until_cancelled(self.work(&mut status)).await;
        self.tasks.shutdown().await;
        helpers.shutdown().await;
    }

    async fn work(&mut self, status: &mut EngineStatusPublisher) {
        let mut assignments = self.engine.assignment.clone();
        let mut link = self.engine.link();
        let mut pass = tokio::time::interval(FULL_PASS_INTERVAL);
        pass.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.engine.marks.load();
        self.engine.fetch_times.load();
        self.engine.fetched_images.load();
        self.apply_assignment();
        loop {
            tokio::select! {
                changed = assignments.changed() => match changed {
                    Ok(()) => self.apply_assignment(),
                    // The sender is gone: everything stays as it is.
                    Err(_) => std::future::pending().await,
                },
                event = next_event(&mut self.events) => self.handle_event(event),
                () = tokio::time::sleep_until(self.connect_at),
                    if self.events.is_none() && self.seen.is_some() => self.connect().await,
                _ = pass.tick(), if self.events.is_some() => self.full_pass().await,
                Some(ended) = self.tasks.join_next() => self.handle_worker_end(ended),
                Ok(()) = link.changed() => {
                    let now = link.borrow_and_update().status.clone();
                    if matches!(now, EngineStatus::Down { .. }) && self.events.take().is_some() {
                        self.connect_at = Instant::now() + RECONNECT_DELAYS.0;
                        self.publish_held_replicas();
                    }
                    status.update(now, self.engine.runtime.keeps_containers());
                }
                () = wait_until(status.due_at()) => status.publish_delayed(),
            }
        }
    }

    /// Applies the newest assignment to the workers. Also called when the set of containers has changed.
    fn apply_assignment(&mut self) {
        let Some(assignment) = self.engine.newest() else { return };
        let mut known = self.actual.clone();
        known.extend(self.workers.keys().cloned());
        for (key, assigned) in diff::worker_assignments(&assignment, &known) {
            match self.workers.get(&key) {
                Some(worker) => {
                    worker.assignment.send_if_modified(|old| {
                        let differs = old.differs(&assigned);
                        *old = assigned;
                        differs
                    });
                }
                None => self.spawn_worker(key, assigned),
            }
        }
        self.sidecars.clear();
        for (id, replica) in &assignment.replicas {
            if let Some(main) = &replica.beside {
                self.sidecars.entry(main.replica.to_string()).or_default().push(id.to_string());
            }
        }
        let needs = |a: &Assignment| (a.caught_up, a.networks.clone(), a.remove_volumes.clone());
        self.engine.carry_over_tidied(&assignment);
        let earlier = self.seen.replace(assignment.clone());
        if earlier.as_deref().map(needs) != Some(needs(&assignment)) {
            self.engine.freed.notify_one();
        }
        self.publish_held_replicas();
        self.engine.storage_changes.send_replace(());
        if earlier.is_some_and(|earlier| earlier.cluster != assignment.cluster) {
            // The event stream belongs to the containers of the former cluster.
            self.events = None;
            self.connect_at = Instant::now();
        }
    }

    /// Publishes the replicas that have a worker or containers here. Between two full passes, events keep the set
    /// correct.
    fn publish_held_replicas(&self) {
        let present = self.events.is_some().then(|| {
            let mut present = self.actual.clone();
            present.extend(self.workers.keys().cloned());
            present
        });
        self.present_sender.send_if_modified(|previous| replace_if_different(previous, present));
    }

    fn spawn_worker(&mut self, key: String, assigned: WorkerAssignment) {
        let (assignment, receiver) = watch::channel(assigned);
        let shared = Arc::new(SharedWorkerState::default());
        let engine = self.engine.clone();
        let observations = self.observations.clone();
        let worker =
            Worker::new(key.clone(), receiver, shared.clone(), engine, observations, self.began);
        self.workers.insert(key.clone(), WorkerHandle { assignment, shared });
        self.tasks.spawn(async move {
            worker.run().await;
            key
        });
    }

    /// Removes a worker that has ended. A replica that was assigned again in the meantime gets a new one.
    fn handle_worker_end(&mut self, ended: Result<String, tokio::task::JoinError>) {
        match ended {
            Ok(key) => {
                self.workers.remove(&key);
                self.actual.remove(&key);
                if let Ok(id) = key.parse::<ReplicaId>() {
                    self.observations.forget(&id);
                }
            }
            Err(error) => {
                tracing::error!(%error, "the worker of a replica failed, starting another one");
                let lost: Vec<String> = self
                    .workers
                    .iter()
                    .filter(|(_, worker)| worker.assignment.is_closed())
                    .map(|(key, _)| key.clone())
                    .collect();
                for key in lost.iter() {
                    self.workers.remove(key);
                }
            }
        }
        self.apply_assignment();
    }

    /// Wakes the workers that an event concerns, or handles the end of the event stream.
    fn handle_event(&mut self, event: Option<Result<EngineEvent, RuntimeError>>) {
        let event = match event {
            Some(Ok(event)) => event,
            Some(Err(error)) => return self.disconnected(&error.to_string()),
            None => return self.disconnected("the event stream of the container engine has ended"),
        };
        let Some(key) = replica_of(&event.labels) else { return };
        if matches!(event.action, EventAction::Died | EventAction::Removed) {
            self.engine.storage_changes.send_replace(());
        }
        let main = self.sidecars.iter().find(|(_, all)| all.iter().any(|c| c == key));
        let main = main.map(|(id, _)| id);
        for other in self.sidecars.get(key).into_iter().flatten().chain(main) {
            if let Some(worker) = self.workers.get(other) {
                worker.shared.wake.notify_one();
            }
        }
        match self.workers.get(key) {
            Some(worker) => {
                if event.action == EventAction::OutOfMemory {
                    *worker
                        .shared
                        .oom_kills
                        .lock_anyway()
                        .entry(event.container.clone())
                        .or_default() += 1;
                }
                worker.shared.wake.notify_one();
            }
            None => {
                self.actual.insert(key.to_owned());
                self.apply_assignment();
            }
        }
    }

    fn disconnected(&mut self, reason: &str) {
        self.events = None;
        self.publish_held_replicas();
        self.connect_at = Instant::now() + RECONNECT_DELAYS.0;
        self.engine.mark_down(reason);
    }

    /// Connects to the engine. Subscribes to its events before the full pass, so that no change is missed.
    async fn connect(&mut self) {
        let Some(assignment) = self.engine.newest() else { return };
        let runtime = self.engine.runtime.clone();
        let labels = spec::cluster_labels(assignment.cluster);
        let reached = tokio::time::timeout(ENGINE_TIMEOUT, async {
            let version = runtime.version().await?;
            Ok::<_, RuntimeError>((version, runtime.events(&labels).await?))
        });
        let reached = reached.await.unwrap_or(Err(RuntimeError::TimedOut { operation: "version" }));
        match reached {
            Ok((version, events)) => {
                self.attempts = 0;
                self.events = Some(events);
                self.engine.mark_up(version);
                self.full_pass().await;
            }
            Err(error) => {
                self.engine.mark_down(&error.to_string());
                let delay = backoff(RECONNECT_DELAYS.0, self.attempts, RECONNECT_DELAYS.1);
                self.connect_at = Instant::now() + delay;
                self.attempts += 1;
            }
        }
    }

    /// Lists all containers of the cluster and wakes the workers whose containers differ from what they saw.
    async fn full_pass(&mut self) {
        let Some(assignment) = self.engine.newest() else { return };
        let labels = spec::cluster_labels(assignment.cluster);
        // Containers that are created during the request are not in this list.
        let mut marked = self.engine.marks.containers();
        let runtime = self.engine.runtime.clone();
        let listing = tokio::time::timeout(ENGINE_TIMEOUT, runtime.list(&labels));
        tokio::pin!(listing);
        let mut events = Vec::new();
        let listed = loop {
            tokio::select! {
                listed = &mut listing => break listed,
                event = next_event(&mut self.events) => match event {
                    Some(Ok(event)) => events.push(event),
                    // If the engine restarts, the next one answers this request and those of the workers. They must know
                    // of the restart before that.
                    end => return self.handle_event(end),
                },
            }
        };
        let containers = match listed {
            Ok(Ok(containers)) => containers,
            Ok(Err(error)) => return self.disconnected(&error.to_string()),
            Err(_) => {
                return self.disconnected("the container engine does not list its containers");
            }
        };
        marked.retain(|id| containers.iter().all(|c| c.id != *id));
        self.engine.marks.forget(marked);
        let mut by_replica: BTreeMap<String, Vec<&ContainerSummary>> = BTreeMap::new();
        for container in &containers {
            if let Some(key) = replica_of(&container.labels) {
                by_replica.entry(key.to_owned()).or_default().push(container);
            }
        }
        for (key, worker) in &self.workers {
            let now: BTreeMap<_, _> = by_replica
                .get(key)
                .into_iter()
                .flatten()
                .map(|c| (c.id.clone(), c.status))
                .collect();
            let seen = worker.shared.seen.lock_anyway();
            if seen.needs_inspection || seen.statuses != now {
                worker.shared.wake.notify_one();
            }
        }
        self.actual = by_replica.into_keys().collect();
        self.apply_assignment();
        self.engine.freed.notify_one();
        for event in events {
            self.handle_event(Some(Ok(event)));
        }
    }
}

/// Returns the next event. Waits forever without a stream.
async fn next_event(events: &mut Option<EventStream>) -> Option<Result<EngineEvent, RuntimeError>> {
    match events {
        Some(events) => events.next().await,
        None => std::future::pending().await,
    }
}
